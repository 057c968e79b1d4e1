/* The secrets are visible until this code runs, so files and the environment are safer. */
#include "cli/main/args.h"

#include <openssl/crypto.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "base/net/url.h"

/* An address may name a user with a password. */
static const char *const secret_flags[] = {"default", "encrypt", "hcl",   "http-addr", "install",
                                           "remove",  "secret",  "token", "use"};

/* Returns true if @arg is a flag with a secret value. *@value is the text after "=", or NULL. */
static bool is_secret(char *arg, const char *next, char **value)
{
    if (arg[0] != '-') {
        return false;
    }
    const char *name = arg + (arg[1] == '-' ? 2 : 1);
    size_t n = strcspn(name, "=");
    *value = name[n] == '=' ? arg + (name - arg) + n + 1 : NULL;
    for (size_t i = 0; i < sizeof secret_flags / sizeof secret_flags[0]; i++) {
        if (strlen(secret_flags[i]) == n && memcmp(name, secret_flags[i], n) == 0) {
            return true;
        }
    }
    /* A join entry with provider= or exec= may contain a credential. A plain address does not. */
    const char *entry = *value != NULL ? *value : next;
    const bool is_join = strncmp(name, "retry-join", 10) == 0 || strncmp(name, "join", 4) == 0;
    return is_join && entry != NULL && strchr(entry, '=') != NULL;
}

/* Overwrites everything after "=" in the flag @arg, or all of another argument, if it contains a
 * URL or a path with a user or a query. */
static void args_hide_url(char *arg)
{
    char *equals = strchr(arg, '=');
    char *value = arg[0] == '-' && equals != NULL ? equals + 1 : arg;
    if (value[0] != '/' && strstr(value, "://") == NULL) {
        return;
    }
    struct buf shown = BUF_INIT;
    url_show(&shown, slice_str(value));
    if (!buf_ok(&shown) || !slice_is(buf_slice(&shown), value)) {
        memset(value, 'x', strlen(value));
    }
    buf_fini(&shown);
}

/* Moves @copy to memory that core dumps omit, if that has space. */
static char *args_protect(char *copy)
{
    enum { PROTECTED_MAX = 4096 };
    size_t n = strlen(copy) + 1;
    char *safe = n > PROTECTED_MAX ? NULL : OPENSSL_secure_malloc(n);
    if (safe == NULL) {
        return copy;
    }
    memcpy(safe, copy, n);
    explicit_bzero(copy, n);
    free(copy);
    return safe;
}

char **args_take(int argc, char **argv)
{
    static char **copy; /* reachable to the end */
    copy = calloc((size_t)argc + 1, sizeof *copy);
    for (int i = 0; copy != NULL && i < argc; i++) {
        copy[i] = strdup(argv[i]);
        if (copy[i] == NULL) {
            copy = NULL;
        }
    }
    if (copy == NULL) {
        log_fatal("agent", "Out of memory");
    }
    for (int i = 1; i < argc; i++) {
        char *value = NULL;
        if (is_secret(argv[i], i + 1 < argc ? argv[i + 1] : NULL, &value)) {
            value = value == NULL && i + 1 < argc ? argv[++i] : value;
            copy[i] = args_protect(copy[i]);
            memset(value == NULL ? argv[i] + strlen(argv[i]) : value, 'x',
                   value == NULL ? 0 : strlen(value));
        } else {
            args_hide_url(argv[i]);
        }
    }
    return copy;
}
