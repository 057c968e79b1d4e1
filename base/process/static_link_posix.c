/* The link type is detected at run time, so that the same objects serve both kinds of program. */
#include "base/process/static_link.h"

#include <link.h>
#include <nss.h>
#include <openssl/crypto.h>
#include <stddef.h>
#include <string.h>
#include <sys/auxv.h>

/* A dynamic program names its loader in a program header. AT_BASE would not do: it is also 0 when
 * the loader is run as a command with the program as its argument. */
bool static_link_detected(void)
{
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): getauxval() returns addresses as integers */
    const ElfW(Phdr) *headers = (const ElfW(Phdr) *)getauxval(AT_PHDR);
    const size_t count = getauxval(AT_PHNUM);
    for (size_t i = 0; i < count; i++) {
        if (headers[i].p_type == PT_INTERP) {
            return false;
        }
    }
    return true;
}

int static_link_isolate(struct errmsg *e)
{
    /* These are all databases of nsswitch.conf(5). glibc contains the sources "files" and "dns". */
    static const char *const databases[] = {
        "aliases",  "ethers", "group",     "gshadow",   "hosts", "initgroups", "netgroup",
        "networks", "passwd", "protocols", "publickey", "rpc",   "services",   "shadow"};
    if (!static_link_detected()) {
        return 0;
    }
    for (size_t i = 0; i < sizeof databases / sizeof databases[0]; i++) {
        const char *sources = strcmp(databases[i], "hosts") == 0 ? "files dns" : "files";
        if (__nss_configure_lookup(databases[i], sources) != 0) {
            return err_set(e, E_NOMEM, "cannot select the sources of the name database \"%s\"",
                           databases[i]);
        }
    }
    if (OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL) != 1) {
        return err_set(e, E_NOMEM, "cannot initialize OpenSSL");
    }
    return 0;
}
