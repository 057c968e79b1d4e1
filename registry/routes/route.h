/* Routes: which requests a service answers, for gateways to pull ready-made.
 *
 * Keyed by (service, id). What instances publish and operators define is merged into this table by
 * route_merge.c; nobody else writes to it. Everything in a record was checked by route_check.h, so
 * its texts hold no blank, quote, backslash (but in a regular expression), control character or
 * anything beyond ASCII.
 *
 * Of two routes that both match a request the first by reg_route_rank() serves it, unless the
 * claim of another service prevents that (api/gateways/claims/route_owner.h). */
#ifndef REGISTRY_ROUTE_H_
#define REGISTRY_ROUTE_H_

#include "registry/query/query.h"

enum {
    ROUTE_PATH_MAX = 1024,
    ROUTE_ID_MAX = 128,
    ROUTE_HOSTS_MAX = 16,
    ROUTE_PRIORITY_MAX = 1000000, /* and down to its negative */
    ROUTES_PER_SERVICE_MAX = 1000,
    ROUTE_GUARDS_MAX = 1000,   /* further routes of a service (route_protect.h) */
    PREVIEW_ROUTES_MAX = 4000, /* further routes of all its previews (route_preview.h) */
    ROUTES_STORED_MAX = ROUTES_PER_SERVICE_MAX + ROUTE_GUARDS_MAX + PREVIEW_ROUTES_MAX,
    ROUTE_TOMBS_MAX = 4096 /* deletions remembered for ?since= */
};

/* In the order in which they match. */
enum route_match { ROUTE_EXACT, ROUTE_TEMPLATE, ROUTE_PREFIX, ROUTE_REGEX };
enum route_auth { ROUTE_AUTH_NONE, ROUTE_AUTH_OPTIONAL, ROUTE_AUTH_REQUIRED };
enum route_scheme { ROUTE_HTTP, ROUTE_HTTPS, ROUTE_GRPC };
/* Gateways deny the requests of a closed route (route_closure.h). */
enum route_closure {
    ROUTE_NOT_CLOSED,
    ROUTE_CLOSES_PATH, /* all requests that it matches */
    /* Only the requests that another route of its service would serve. Such a route is also
     * disabled, so that a client that does not know closed routes ignores it. */
    ROUTE_CLOSES_OWN
};
/* The origin of a route. Up to ROUTE_KV, a later source takes precedence. The sources after it
 * yield to all others (route_metadata.h). */
enum route_source {
    ROUTE_FABIO,
    ROUTE_TRAEFIK,
    ROUTE_TAG,
    ROUTE_META,
    ROUTE_BODY,
    ROUTE_KV,
    ROUTE_PATH_LIST, /* paths in the metadata key `routes` */
    ROUTE_BASE_PATH,
    ROUTE_SOURCES
};

/* Follows the ID of the weaker route in the ID of a guard (route_protect.h). */
#define ROUTE_GUARD_ID ".guard-"
/* The key of the gateway policy (api/gateways/gateway_policy.h). */
#define ROUTE_POLICY_KEY "routes/_policy"
/* The prefix of the keys with the reports of gateways (api/gateways/reports/gateway_record.h). */
#define GATEWAY_PREFIX "rollcall/gateways/"

/* The parts of a route that have an age of their own (route_claim.h). */
enum claim_part { CLAIM_REQUESTS, CLAIM_PROTECTION, CLAIM_PRIORITY, CLAIM_PARTS };

struct route_claim {
    uint64_t since[CLAIM_PARTS]; /* indexes; 0 if the route lacks the part, or predates claims */
    bool is_retained;            /* the service has no instance left */
    bool is_waiting;             /* for the claim of another service; never stored */
};

struct reg_route {
    struct slice service; /* as the service spells it; in lower case where only a key defines it */
    struct slice id;
    uint16_t methods; /* a bit for each of route_verbs[]; 0: any */
    uint8_t match, auth, scheme;
    bool websocket;
    bool disabled;
    int32_t priority;
    uint32_t timeout_ms; /* 0: the gateway's own */
    struct slice path;   /* TEMPLATE: segments "{name}"; PREFIX: without "*"; REGEX: of all of it */
    struct slice strip;  /* what is taken from the path's front on the way to the service ... */
    struct slice rewrite;  /* ... and what is put there instead */
    struct slice subset;   /* a tag: only instances that have it */
    struct slice port;     /* the name of one of their ports; empty: the default one */
    struct slice tls_name; /* HTTPS: sent as server name, and the certificate must say it; lower
                            * case; empty: follows from the instance (api/gateways/route_tls.h) */
    bool verify_none;      /* HTTPS: take any certificate */
    struct reg_list hosts; /* lower case, may begin with "*."; none: any */
    struct reg_list scopes;
    struct reg_list labels;   /* map */
    struct slice plugins;     /* JSON object, by gateway; only of KV */
    uint8_t closure;          /* enum route_closure */
    struct slice pool;        /* of an imported route (route_pool.h); empty otherwise */
    bool is_partial;          /* only the instances in the pool get requests, instead of all */
    uint32_t import_priority; /* in the original tool, where the highest comes first */
    struct route_claim claim;
    /* Not content: a change of these alone is none for a gateway. */
    uint8_t source; /* enum route_source */
    uint64_t revision;
    uint32_t instances;    /* how many publish it */
    uint64_t create_index; /* KV: those of the key */
    uint64_t modify_index;
};

enum { ROUTE_VERBS = 10 };
extern const char *const route_verbs[ROUTE_VERBS];
extern const char *const route_match_names[4];
extern const char *const route_auth_names[3];
extern const char *const route_scheme_names[3];
extern const char *const route_closure_names[3];
extern const char *const route_source_names[ROUTE_SOURCES];

/* Return true if @r takes effect only with the setting `route_imports`. */
static inline bool reg_route_is_import(const struct reg_route *r)
{
    return r->source <= ROUTE_TRAEFIK || r->source > ROUTE_KV;
}

/* The stored form; decoding: 0 or E_CORRUPT, views into @s. */
void reg_route_encode(struct buf *b, const struct reg_route *r);
int reg_route_decode(struct slice s, struct reg_route *r);
/* Of two encoded routes: is all that gateways must know the same? */
bool reg_route_same_content(struct slice a, struct slice b);

/* Checks a decoded route that the parser has not produced. */
bool reg_route_is_well_formed(const struct reg_route *r);

/* Lower comes first. */
uint64_t reg_route_rank(const struct reg_route *r);
/* The bit of a method's name in capitals; 0: unknown. */
uint16_t reg_route_method(struct slice name);

/* ---- look-ups, between reg_read_begin() and reg_read_end() ---- */

bool reg_route_find(struct reg_reader *rd,
                    struct slice service,
                    struct slice id,
                    struct reg_route *out);
/* All routes; those of a service ("" = all). By service name, then id. */
void reg_routes(struct reg_reader *rd, struct reg_iter *it, struct slice service);
bool reg_routes_next(struct reg_iter *it, struct reg_route *out);

/* What was published and cannot be used. */
struct reg_route_error {
    struct slice service;
    struct slice where; /* "instance web-1, Meta route-x" */
    struct slice text;
};
int reg_route_error_decode(struct slice s, struct reg_route_error *out); /* 0 or E_CORRUPT */
void reg_route_errors(struct reg_reader *rd, struct reg_iter *it);
bool reg_route_errors_next(struct reg_iter *it, struct reg_route_error *out);

/* Routes that went, oldest first; one that came back since is among them, too. The first is none:
 * its service is empty. */
struct reg_route_gone {
    uint64_t index;
    struct slice service;
    struct slice id;
};
void reg_routes_gone(struct reg_reader *rd, struct reg_iter *it);
bool reg_routes_gone_next(struct reg_iter *it, struct reg_route_gone *out);
/* Deletions up to this index are not remembered. */
uint64_t reg_routes_forgotten(struct reg_reader *rd);
/* Return true while all routes are merged again, one service at a time. After a restore, the table
 * then lacks some routes, so a gateway must not receive it. */
bool reg_routes_are_rebuilding(struct reg_reader *rd);
/* If this process applied a restore in the last minutes, append the routes from before it. Each is
 * encoded, and written with buf_put_bytes(). ACLs are not applied. */
void reg_routes_before_restore(struct reg_reader *rd, struct buf *records);

#endif
