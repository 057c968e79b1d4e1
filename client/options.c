/* Variables count as they do for the command line, and for Consul's clients; but what is neither
 * true nor false is refused: taken for false, it could send a token in the clear. */
#include "client/options.h"

#include <string.h>

#include "base/net/http_environment.h"
#include "client/fail.h"

/* An empty text of the program means none, whatever the environment has. */
static void take_text(const char **text, const char *name)
{
    *text = *text != NULL ? *text : http_environment(name);
    *text = *text != NULL && (*text)[0] != '\0' ? *text : NULL;
}

/* Set *@truth when the variable is @wanted. */
static int take_truth(bool *truth, const char *name, bool wanted, struct rollcall_error *e)
{
    const char *text = http_environment(name);
    *truth = *truth || http_environment_is(name, wanted);
    return text == NULL || http_environment_is(name, true) || http_environment_is(name, false)
               ? 0
               : fail(e, ROLLCALL_EINVAL, "CONSUL_%s=%s is neither true nor false", name, text);
}

int options_take(struct rollcall_options *out,
                 const struct rollcall_options *given,
                 struct rollcall_error *e)
{
    *out = (struct rollcall_options){.size = sizeof *out};
    if (given != NULL && given->size < sizeof given->size) {
        return fail(e, ROLLCALL_EINVAL, "the size field of the options is not set");
    }
    if (given != NULL) {
        memcpy(out, given, given->size < sizeof *out ? given->size : sizeof *out);
    }
    take_text(&out->ca_file, "CACERT");
    take_text(&out->ca_path, "CAPATH");
    take_text(&out->cert_file, "CLIENT_CERT");
    take_text(&out->key_file, "CLIENT_KEY");
    take_text(&out->server_name, "TLS_SERVER_NAME");
    out->addresses = out->addresses != NULL ? out->addresses : http_environment("HTTP_ADDR");
    out->addresses = out->addresses != NULL ? out->addresses : "127.0.0.1:8500";
    int rc = take_truth(&out->https, "HTTP_SSL", true, e);
    return rc == 0 ? take_truth(&out->unverified, "HTTP_SSL_VERIFY", false, e) : rc;
}

bool options_encrypt(const struct rollcall_options *o)
{
    return o->https || strcasestr(o->addresses, "https://") != NULL;
}
