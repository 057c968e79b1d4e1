#include "base/net/http_environment.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/text_file.h"

enum { TOKEN_MAX = 4096 };

const char *http_environment(const char *name)
{
    static const char *const prefixes[] = {"ROLLCALL_", "CONSUL_"};
    for (size_t i = 0; i < 2; i++) {
        char key[64];
        (void)snprintf(key, sizeof key, "%s%s", prefixes[i], name); /* names are short literals */
        const char *v = getenv(key);
        if (v != NULL && v[0] != '\0') {
            return v;
        }
    }
    return NULL;
}

bool http_environment_is(const char *name, bool wanted)
{
    const char *text = http_environment(name);
    const struct slice value = slice_str(text != NULL ? text : "");
    return slice_is(value, wanted ? "1" : "0") || slice_ieq(value, slice_str(wanted ? "t" : "f")) ||
           slice_ieq(value, slice_str(wanted ? "true" : "false"));
}

static bool environment_is_invalid(const char *name)
{
    return http_environment(name) != NULL && !http_environment_is(name, true) &&
           !http_environment_is(name, false);
}

const char *http_environment_warning(void)
{
    if (environment_is_invalid("HTTP_SSL")) {
        return "ignoring CONSUL_HTTP_SSL or ROLLCALL_HTTP_SSL: set it to true for HTTPS, or to "
               "false";
    }
    if (environment_is_invalid("HTTP_SSL_VERIFY")) {
        return "ignoring CONSUL_HTTP_SSL_VERIFY or ROLLCALL_HTTP_SSL_VERIFY: set it to true or "
               "false";
    }
    return NULL;
}

static int environment_read_token(const char *path, char **out, struct errmsg *e)
{
    char text[TOKEN_MAX];
    FILE *f = fopen(path, "re");
    if (f == NULL) {
        return err_set(e, err_from_errno(errno), "Error loading token file '%s': %s", path,
                       strerror(errno));
    }
    size_t n = fread(text, 1, sizeof text - 1, f);
    (void)fclose(f); /* only read from */
    struct buf decoded = BUF_INIT;
    buf_add(&decoded, text, n);
    explicit_bzero(text, n);
    const int rc = text_file_decode(&decoded, e);
    if (rc != 0) {
        text_file_wipe(&decoded);
        err_prefix(e, "Error loading token file '%s'", path);
        return rc;
    }
    buf_add_char(&decoded, '\0');
    if (!buf_ok(&decoded)) {
        text_file_wipe(&decoded);
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const char *start = decoded.p + strspn(decoded.p, " \t\r\n");
    n = strcspn(start, " \t\r\n");
    *out = n == 0 ? NULL : strndup(start, n);
    text_file_wipe(&decoded);
    return n > 0 && *out == NULL ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM)) : 0;
}

int http_environment_token(const char *token, const char *file, char **out, struct errmsg *e)
{
    *out = NULL;
    if (token == NULL && file == NULL) {
        token = http_environment("HTTP_TOKEN");
        file = http_environment("HTTP_TOKEN_FILE");
    }
    if (token == NULL) {
        return file != NULL ? environment_read_token(file, out, e) : 0;
    }
    /* A Kubernetes Secret that was created from a file ends with a line break. */
    const size_t length = strcspn(token, "\r\n");
    if (token[length + strspn(token + length, "\r\n")] != '\0') {
        return err_set(e, E_INVAL, "the token contains a line break");
    }
    if (length == 0) {
        return 0;
    }
    *out = strndup(token, length);
    return *out == NULL ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM)) : 0;
}

int http_environment_user(struct http_address *address, struct errmsg *e)
{
    const char *user = http_environment("HTTP_AUTH");
    if (user == NULL || address->user[0] != '\0') {
        return 0;
    }
    if (strlen(user) >= sizeof address->user) {
        return err_set(e, E_TOOBIG, "CONSUL_HTTP_AUTH is too long");
    }
    memcpy(address->user, user, strlen(user) + 1);
    return 0;
}
