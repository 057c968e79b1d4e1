/* The plan of a gateway's configuration: its routes in matching order, and their upstreams.
 *
 * The plan decides which routes are served, and which instances receive their requests with which
 * weights. A format only prints it. Equal states give equal plans.
 *
 * The texts of routes and the addresses of instances are valid. The names of services and instances
 * can contain any byte, so a format writes them with route_name() or json_emit(). */
#ifndef API_GATEWAYS_GATEWAY_PLAN_H_
#define API_GATEWAYS_GATEWAY_PLAN_H_

#include "api/gateways/lossy_report.h"
#include "api/gateways/route_access.h"
#include "api/gateways/route_decision.h"
#include "api/gateways/route_settings.h"

/* The instances that receive the requests of some routes, and the way to connect to them. */
struct planned_upstream {
    struct slice name; /* from route_upstream_name(); unique together with @variant */
    struct slice service;
    struct slice subset;
    struct slice port; /* its name; empty: the default port */
    uint8_t scheme;
    bool verify_none;    /* HTTPS: accept any certificate */
    bool tls_by_address; /* route_tls_name() reads this and @tls_name */
    struct slice tls_name;
    const struct route_backend *backends; /* with `knows_instances`, or if it is listed */
    unsigned n_backends;
    unsigned n_backups; /* instances in other zones, which follow @n_backends: route_zone.h */
    bool falls_back;    /* the backends are in another datacenter: route_fallback.h */
    bool zoned;         /* the service is zone-aware, and the request has a zone or ?zone= */
    struct slice zone;  /* with @zoned, the preferred zone; can be empty */
    /* Routes with different upstream settings have upstreams with the same name. All but one of
     * these have a variant other than 0; see format_upstream_id(). */
    const struct route_settings *settings;
    uint64_t variant;
    /* The backends are the instances of an imported route, and differ from those of the service.
     * A format that can list instances must not use discovery then. */
    bool selects;
    /* The weights come from a traffic split, so the gateway must not use discovery. */
    bool is_split;
    /* An instance publishes a restriction. Discovery would not ask whether it is admitted. */
    bool is_protected;
    bool discovers_open; /* DNS has the name for the instances that publish no restriction */
    bool omits_peers;    /* it lacks the instances of other services that share its routes */
    unsigned position;   /* of one of its routes in the table */
    unsigned first;      /* the position of its first route in the plan */
    struct slice text;   /* a format can cache a text about the upstream here */
};

struct planned_route {
    const struct reg_route *route;
    /* The route of the table whose rank it has. It differs from @route for a derived rule
     * (rules/rules.h), and for the replacement of a refused route. */
    const struct reg_route *published;
    const struct route_settings *settings;
    struct planned_upstream *upstream;
    struct slice name;              /* its ID, as route_name() writes it */
    int64_t priority;               /* only with ?layout=admin: route_priority.h */
    struct route_decision decision; /* served or denied */
    unsigned next;                  /* the next route to @upstream; `n_routes` after the last */
    bool allows_websocket;
    bool needs_encoded_slash; /* as in struct route_rule */
};

struct gateway_plan {
    const struct route_format *format;
    struct render_options options;
    const struct route_table *table;
    struct planned_route *routes;
    unsigned n_routes;
    struct planned_upstream **upstreams; /* in the order of their first routes */
    unsigned n_upstreams;
    /* Every upstream has its backends, so a format can list those that discovery would miss. */
    bool knows_instances;
    /* The number of instances that a resolver without EDNS learns. UINT_MAX if it learns all. */
    unsigned dns_records_max;
    struct route_access access; /* only with ?partial */
    struct lossy_report lossy;
    struct reg_reader *reader;
    struct buf *scratch; /* for the format; if it fails, so does the configuration */
    struct api_req *request;
};

/* Builds the plan for the routes of @table that @r selects, inside a read transaction. The plan
 * borrows @table and @format, and its memory belongs to @r. @table may be NULL after a failure.
 * Returns 0, E_NOMEM, or E_INVAL if the gateway policy is invalid or the selection has exceeded its
 * limit of steps. gateway_plan_fini() is needed in either case. */
int gateway_plan_build(struct gateway_plan *plan,
                       struct api_req *r,
                       const struct route_table *table,
                       const struct route_format *format,
                       const struct render_options *options);
void gateway_plan_fini(struct gateway_plan *plan);

/* Names @feature in X-Route-Lossy. */
static inline void gateway_plan_report(struct gateway_plan *plan, enum lossy_feature feature)
{
    lossy_report_add(&plan->lossy, feature);
}

/* Returns true if the configuration must list the instances of @u, in any format. */
static inline bool gateway_plan_lists(const struct gateway_plan *plan,
                                      const struct planned_upstream *u)
{
    return plan->options.is_inline || u->is_split || u->is_protected;
}

/* These return zeroed memory and an empty buffer, which live as long as the request. */
void *gateway_plan_alloc(const struct gateway_plan *plan, size_t size);
struct buf *gateway_plan_buf(const struct gateway_plan *plan);

#endif
