/* The entry point: hands over to the command named on the command line. */
#include <jansson.h>
#include <malloc.h>
#include <openssl/crypto.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "cli/args.h"
#include "cli/command.h"

/* Each open TLS session keeps its ephemeral key there, so the size limits the sessions to about
 * 130,000. Pages are used on demand, and the size is within the usual RLIMIT_MEMLOCK. */
enum { SECRETS_SIZE = 8 * 1024 * 1024, SECRET_MIN = 64 };

/* JSON brings keys and tokens: nothing of it stays in memory that is free. */
static void wipe_and_free(void *p)
{
    explicit_bzero(p, malloc_usable_size(p)); /* 0 bytes of NULL */
    free(p);
}

int main(int argc, char **argv)
{
    /* Memory for keys and tokens, which core files leave out; without it they are where everything
     * is. */
    (void)CRYPTO_secure_malloc_init(SECRETS_SIZE, SECRET_MIN);
    json_set_alloc_funcs(malloc, wipe_and_free);
    (void)signal(SIGPIPE, SIG_IGN); /* a closed pipe is an error of write(), not the end */
    return cli_run(argc, args_take(argc, argv));
}
