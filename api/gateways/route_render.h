/* For api/ only: routes as the configuration of gateways (GET /v1/routes/render/<format>).
 *
 * What a format's file gets is ready to be written: the wanted routes in the order in which they
 * match, and the upstreams that they lead to. Equal states give equal bytes.
 *
 * What comes from a registration is of three kinds. Texts of routes were checked when they were
 * merged (registry/routes/route_check.h). Names of services and instances may hold anything: they go out
 * by route_name(), or through the JSON writer. Addresses are looked at here: instances at odd ones
 * are left out. */
#ifndef API_GATEWAYS_ROUTE_RENDER_H_
#define API_GATEWAYS_ROUTE_RENDER_H_

#include "api/gateways/route_access.h"
#include "api/gateways/route_backend.h"
#include "api/gateways/route_query.h"
#include "api/gateways/route_settings.h"
#include "api/gateways/split_weights.h"
#include "base/text/json.h"
#include "registry/routes/route_json.h"

/* Where requests go: instances of a service, with a tag if the routes want one, spoken to in one
 * way. */
struct route_upstream {
    struct slice name; /* letters, digits, "-", "_" and ".", less than 1,000 of them; unique */
    struct slice service;
    struct slice subset;
    struct slice port; /* its name; empty: the default one */
    uint8_t scheme;
    bool verify_none;    /* https: take any certificate; */
    bool tls_by_address; /* ... this and the next are read by route_tls_name() (route_tls.h) */
    struct slice tls_name;
    const struct route_backend *backends; /* only with `rendering.listed` or `is_split` */
    unsigned n_backends;
    unsigned n_backups; /* instances in other zones, which follow @n_backends: route_zone.h */
    bool falls_back;    /* the backends are those of another datacenter: route_fallback.h */
    bool zoned;         /* the service is zone-aware, and the request has a zone or ?zone= */
    /* Routes with different upstream settings have upstreams with the same name. All but one of
     * these have a variant other than 0; see format_upstream_id(). */
    const struct route_settings *settings;
    uint64_t variant;
    /* The backends are the instances of an imported route, and differ from those of the service.
     * A format that can list instances must not use discovery then. */
    bool selects;
    /* The weights come from a traffic split, so the gateway must not use discovery. */
    bool is_split;
    bool omits_peers;  /* it lacks the instances of other services that share its routes */
    unsigned position; /* of one of its routes in the table */
    unsigned first;    /* route to it; rendering.next leads on */
    struct slice text; /* the format's own: what it says of each route to here */
};

struct rendering {
    struct api_req *r;
    const struct reg_route *const *routes;
    unsigned n;
    const struct slice *names;              /* their ids by route_name() */
    /* For each of @routes, the route of the table whose rank it has. They differ for a derived rule
     * (rules/rules.h), and for the replacement of an omitted route. */
    const struct reg_route *const *published;
    const struct route_settings *const *settings; /* of each route */
    const int64_t *priorities; /* with ?layout=admin (route_priority.h); otherwise NULL */
    const bool *needs_encoded_slash; /* of each route, as in struct route_rule */
    const bool *denied;                     /* of each route: answer 403 in its place */
    struct route_upstream *const *to;       /* of each route */
    const unsigned *next;                   /* the next route to the same upstream; @n at the end */
    const struct route_upstream *upstreams; /* in the order of their first routes */
    unsigned n_upstreams;
    bool instances;       /* endpoints=inline: all backends are to be listed */
    bool listed;          /* they are known: some may be listed, where discovery would lose them */
    struct slice auth;    /* ?auth_by=: what the gateway calls its way to authenticate */
    struct slice listen;  /* ?listen=: where the gateway listens, or the format's default */
    struct slice ca_file; /* ?ca_file=: the authorities that targets behind https are verified by,
                           * as the gateway finds them; empty: those of its system */
    struct slice trusted_proxies; /* ?trusted_proxies= (route_proxies.h); empty if it is absent */
    bool serves_unprotected;      /* ?unprotected=serve: a proxy in front authenticates clients */
    int64_t stream_close_delay_ns; /* ?stream_close_delay=, for Caddy; 0 if it is absent */
    struct route_access access; /* set only with ?partial */
    struct buf *lossy;
    const char *last_lossy;
    struct buf *scratch; /* the format's own; a failure of it fails the rendering */
    void *user;          /* from the format */
};

enum route_format_flag {
    FORMAT_INLINE = 1 << 0, /* the default of ?endpoints= is inline */
    /* The user's own configuration authenticates. Without this flag, a route that requires
     * authentication is denied, unless there is ?auth_by= or ?unprotected=serve. */
    FORMAT_USER_AUTH = 1 << 1,
    FORMAT_ADMIN_LAYOUT = 1 << 2, /* it supports ?layout=admin */
    FORMAT_NO_GATEWAY = 1 << 3,   /* it forwards no requests, so it gets no fallback instances */
    FORMAT_REPORTS_ZONE = 1 << 4, /* it can report "zone" as lossy without ?zone= */
    FORMAT_ONLY_INLINE = 1 << 5,  /* it ignores ?endpoints= */
    FORMAT_ONE_CLUSTER = 1 << 6,  /* ?service= selects an upstream, and not the gateway's routes */
    FORMAT_DECODES_SLASH = 1 << 7 /* it matches "%2F" as "/", and applies needs_encoded_slash */
};

/* A row of the table in formats/formats.c. */
struct route_format {
    const char *name;
    void (*render)(struct rendering *g, struct buf *out);
    unsigned flags;           /* enum route_format_flag */
    const char *content_type; /* NULL: JSON */
    const char *listen;       /* the default of ?listen= */
    /* The section of the gateway policy that applies, or NULL. A format with a section also lists
     * the instances that the gateway's discovery would miss. */
    const char *policy_section;
    /* Why this gateway cannot take the route, or NULL. Such a route is left out, and told in
     * X-Route-Lossy and /v1/routes/errors; if it wants authentication all below the fixed front of
     * its path is denied in its place, else an open route might take its requests. Pure. */
    const char *(*refuses)(const struct reg_route *route);
    /* Returns false if the mechanism @auth_by cannot check the scopes of @route, which is then
     * denied. NULL means that every mechanism receives the scopes. */
    bool (*checks_scopes)(const struct reg_route *route, struct slice auth_by);
    enum weight_limit weight_limit;
    void *user; /* for @render, if the format is created for one rendering */
};

/* Returns true if the configuration must list the instances of @u, in any format. */
static inline bool route_lists(const struct rendering *g, const struct route_upstream *u)
{
    return g->instances || u->is_split;
}

/* The name of a service in lower case, by route_name(); a very long one ends in a hash. */
void route_service_name(struct api_req *r, struct buf *b, struct slice service);
/* Returns the name of the upstream of the route at @position, in the request's memory. */
struct slice route_upstream_name(struct api_req *r, const struct route_table *t, unsigned position);
/* The format cannot say @what of some route: name it in X-Route-Lossy. */
void route_lossy(struct rendering *g, const char *what);
/* Returns true if @item is in @list, a value of X-Route-Lossy. */
bool route_lossy_has(struct slice list, struct slice item);
/* The path as an expression for all of it. With @rest, what is to be kept of it is a group of that
 * name ("": a plain one). */
void route_regex(struct buf *b, const struct reg_route *route, const char *rest);
/* Does the service see another path? Then it is @rewrite, "/" and the group @rest; or always the
 * same one, when the route takes one path and strips all of it. */
bool route_moves(const struct reg_route *route);
bool route_moves_to_one(const struct reg_route *route);
/* The front of the new path, or all of it. */
void route_add_target(struct buf *b, const struct reg_route *route);

/* Why a gateway with a rendering in the format @f, and with the parameters of @r, lets no request
 * through to the service by @route, in words; NULL: it does. @f may be NULL. */
const char *route_render_objection(const struct api_req *r,
                                   const struct route_format *f,
                                   const struct reg_route *route);
/* Can a gateway be told this address and port? Others are left out. */
bool route_backend_is_reachable(const struct route_backend *b);
/* Returns true if @r requests a configuration that lists all instances. */
bool route_render_is_inline(struct api_req *r, const struct route_format *f);
/* Returns true if @r accepts a configuration without routes that its token can no longer read. */
bool route_render_is_partial(const struct api_req *r, const struct route_format *f);
/* What is wrong with the parameters of a rendering, or NULL. */
const char *route_render_fault(struct api_req *r);
/* Gather what @f needs and render it; inside a bracket of the reader. Fails @out without memory. */
void route_render(struct api_req *r,
                  const struct route_format *f,
                  const struct route_table *table,
                  struct buf *out);

#endif
