/* The entry point, which runs the command that the command line names. */
#include <openssl/crypto.h>
#include <signal.h>

#include "agent/confine.h"
#include "base/process/static_link.h"
#include "base/text/json_memory.h"
#include "cli/command.h"
#include "cli/interrupt.h"
#include "cli/main/args.h"
#include "cli/main/dispatch.h"

/* Each open TLS session keeps its ephemeral key there, so the size limits the sessions to about
 * 130,000. Pages are used on demand, and the size is within the usual RLIMIT_MEMLOCK. */
enum { SECRETS_SIZE = 8 * 1024 * 1024, SECRET_MIN = 64 };

int main(int argc, char **argv)
{
    cli_interrupt_init();
    /* Core dumps omit this memory. If it is unavailable, keys and tokens use the normal heap. */
    (void)CRYPTO_secure_malloc_init(SECRETS_SIZE, SECRET_MIN);
    struct errmsg e;
    if (static_link_isolate(&e) != 0) {
        return cli_error("Error starting: %s", e.text);
    }
    confine_hide_forbidden_clone3();
    json_memory_install();
    (void)signal(SIGPIPE, SIG_IGN); /* write() reports a closed pipe instead */
    return cli_run(argc, args_take(argc, argv));
}
