/* The parameters that determine how a gateway's configuration is written. route_query.h has those
 * that select its routes. */
#ifndef API_GATEWAYS_RENDER_OPTIONS_H_
#define API_GATEWAYS_RENDER_OPTIONS_H_

#include "api/gateways/route_format.h"

/* The texts belong to the request, and are empty if the parameter is absent. */
struct render_options {
    bool is_inline;          /* ?endpoints=inline: the configuration lists all instances */
    bool has_admin_layout;   /* ?layout=admin */
    bool is_partial;         /* ?partial: routes that the token has lost may be omitted */
    bool has_zone;           /* ?zone= is present, even if it is empty */
    bool serves_unprotected; /* ?unprotected=serve: a proxy in front authenticates clients */
    bool resolves_names;     /* ?resolves_names: the caller replaces nginx's host names */
    struct slice auth_by;    /* the gateway's name for its authentication mechanism */
    struct slice listen;
    struct slice ca_file;          /* the trusted CAs for HTTPS instances, at the gateway */
    struct slice trusted_proxies;  /* see route_proxies.h */
    int64_t stream_close_delay_ns; /* for Caddy; 0 if it is absent */
};

/* Fills @out from the parameters of @r and the defaults of @format, which may be NULL. Returns
 * NULL, or a static text about an invalid parameter. */
const char *render_options_parse(const struct api_req *r,
                                 const struct route_format *format,
                                 struct render_options *out);

#endif
