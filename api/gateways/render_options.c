/* Formats copy ?listen=, ?auth_by= and ?ca_file= into their output, so these must need no escape.
 */
#include "api/gateways/render_options.h"

#include <limits.h>

#include "api/gateways/route_proxies.h"
#include "base/duration.h"
#include "registry/routes/route_check.h"

static bool is_plain_text(struct slice text, const char *forbidden)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.p[i] < ' ' || text.p[i] > '~' || strchr(forbidden, text.p[i]) != NULL) {
            return false;
        }
    }
    return true;
}

/* Sets *@is_first if the parameter @name is present. Returns false if it has a third value. */
static bool options_choose(const struct api_req *r,
                           const char *name,
                           const char *first,
                           const char *second,
                           bool *is_first)
{
    struct slice value;
    if (!api_param(r, name, &value)) {
        return true;
    }
    *is_first = slice_is(value, first);
    return *is_first || slice_is(value, second);
}

const char *render_options_parse(const struct api_req *r,
                                 const struct route_format *format,
                                 struct render_options *out)
{
    *out = (struct render_options){
        .is_inline = format != NULL && route_format_has(format, FORMAT_INLINE),
        .has_zone = api_flag(r, "zone"),
        .resolves_names = api_flag(r, "resolves_names"),
        .auth_by = api_value(r, "auth_by")};
    if (!options_choose(r, "endpoints", "inline", "discovery", &out->is_inline)) {
        return "Invalid value for ?endpoints: must be discovery or inline";
    }
    if (!options_choose(r, "unprotected", "serve", "deny", &out->serves_unprotected)) {
        return "Invalid value for ?unprotected: must be serve or deny";
    }
    struct slice value;
    out->has_admin_layout = api_param(r, "layout", &value);
    if (out->has_admin_layout && !slice_is(value, "admin")) {
        return "Invalid value for ?layout: must be admin";
    }
    out->is_partial = out->has_admin_layout && format != NULL && format->policy_section != NULL &&
                      api_flag(r, "partial");
    if (!api_param(r, "listen", &out->listen) && format != NULL) {
        out->listen = slice_str(format->listen);
    }
    const bool is_nginx = format != NULL && strcmp(format->name, "nginx") == 0;
    const char *forbidden = is_nginx ? "\"'\\#;{}$" : "\"'\\#";
    if (!is_plain_text(out->listen, forbidden) || !is_plain_text(out->auth_by, forbidden)) {
        return "Invalid value for ?listen or ?auth_by: quotes, '\\', '#' and line breaks are not "
               "allowed, nor are ';', '{', '}' and '$' for nginx";
    }
    if (is_nginx && out->auth_by.len > 0 &&
        memmem(out->auth_by.p, out->auth_by.len, "://", 3) != NULL) {
        return "Invalid value for ?auth_by: must be the path of a password file, or HOST:PORT/PATH "
               "without a scheme";
    }
    if (api_param(r, "trusted_proxies", &out->trusted_proxies) &&
        !route_proxies_valid(out->trusted_proxies)) {
        return "Invalid value for ?trusted_proxies: must be none, or up to 256 different IP "
               "addresses and CIDR ranges, separated by commas";
    }
    if (api_param(r, "stream_close_delay", &value) &&
        (duration_parse(value, &out->stream_close_delay_ns) != 0 ||
         out->stream_close_delay_ns < 0)) {
        return "Invalid value for ?stream_close_delay: must be a duration, such as 1h";
    }
    struct errmsg e;
    if (api_param(r, "ca_file", &out->ca_file) &&
        route_check_name(out->ca_file, "ca_file", PATH_MAX, &e) != 0) {
        return "Invalid value for ?ca_file: must be a path of letters, digits and -._~+,=:@/";
    }
    return NULL;
}
