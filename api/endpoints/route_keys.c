/* A pinned route is compared with the routes that are served now. Later claims yield to it. */
#include "api/endpoints/route_keys.h"

#include "api/gateways/claims/claim_list.h"
#include "registry/kv/reserved_keys.h"
#include "registry/routes/route_overlap.h"
#include "registry/routes/route_publish.h"

#define ROUTE_KEYS "routes/"

struct pin_check {
    struct reg_reader *reader;
    const struct acl *acl;
    bool imports;
    struct slice service;
    struct claim_list claims; /* it is read for the first route */
    bool has_claims, is_denied;
    struct buf *denied;
};

static void pin_check_route(void *arg, const struct reg_route *parsed)
{
    struct pin_check *check = arg;
    const struct claim_list *claims = &check->claims;
    struct reg_route pin = *parsed;
    uint64_t since = UINT64_MAX;
    pin.service = check->service;
    if (!check->has_claims) {
        check->has_claims = true;
        check->is_denied = !claim_list_read(&check->claims, check->reader, check->imports);
    }
    for (unsigned i = 0; i < claims->n; i++) {
        const struct reg_route *own = &claims->routes[i];
        if (!own->disabled && routes_match_equally(own, &pin) &&
            slice_eq(own->labels.raw, pin.labels.raw) && slice_ieq(own->service, pin.service)) {
            since = own->claim.since[CLAIM_REQUESTS];
        }
    }
    for (unsigned i = 0; i < claims->n && !check->is_denied; i++) {
        const struct reg_route *other = &claims->routes[i];
        if (route_pin_overrides(&pin, since, other) &&
            !acl_may(check->acl, ACL_SERVICE, other->service, ACL_WRITE)) {
            check->is_denied = true;
            buf_add_slice(check->denied, other->service);
        }
    }
}

/* The value can be a split or a preview. An invalid protected route arrives as a closed route. */
static void pin_check_ignore_error(void *arg, const char *where, const char *text)
{
    (void)arg;
    (void)where;
    (void)text;
}

/* Returns true if @key belongs to a service that @acl may not write, and appends it to @denied. */
static bool route_key_is_denied(const struct acl *acl, struct slice key, struct buf *denied)
{
    struct slice service;
    struct slice id;
    if (!route_key_split(key, &service, &id) || id.len == 0 ||
        acl_may(acl, ACL_SERVICE, service, ACL_WRITE)) {
        return false;
    }
    buf_add_slice(denied, service);
    return true;
}

static bool route_tree_is_denied(struct reg_reader *reader,
                                 const struct acl *acl,
                                 struct slice prefix,
                                 struct buf *denied)
{
    struct reg_iter it;
    struct reg_kv entry;
    bool is_denied = false;
    const struct acl *caller = reg_read_as(reader, NULL);
    reg_kvs(reader, &it, prefix.len > strlen(ROUTE_KEYS) ? prefix : SLICE_LIT(ROUTE_KEYS),
            slice_of(NULL, 0));
    while (!is_denied && reg_kvs_next(&it, &entry)) {
        is_denied = route_key_is_denied(acl, entry.key, denied);
    }
    reg_iter_end(&it);
    (void)reg_read_as(reader, caller);
    return is_denied;
}

static bool route_keys_are_restricted(const struct acl *acl, const struct reg_kv_op *op)
{
    return acl != NULL &&
           (slice_starts(op->key, SLICE_LIT(ROUTE_KEYS)) ||
            (op->verb == REG_KV_DELETE_TREE && slice_starts(SLICE_LIT(ROUTE_KEYS), op->key))) &&
           !acl_check_all(acl, ACL_SERVICE, ACL_WRITE);
}

bool route_keys_find_denied(struct reg_reader *reader,
                            const struct acl *acl,
                            bool imports,
                            const struct reg_kv_op *op,
                            struct buf *service)
{
    if (!route_keys_are_restricted(acl, op)) {
        return false;
    }
    if (op->verb == REG_KV_DELETE_TREE) {
        return route_tree_is_denied(reader, acl, op->key, service);
    }
    struct pin_check check = {.reader = reader, .acl = acl, .imports = imports, .denied = service};
    struct route_about about = {.where = "", .source = ROUTE_KV, .closes = true};
    check.is_denied = route_key_is_denied(acl, op->key, service);
    if (!check.is_denied && kv_sets_value(op) &&
        route_key_split(op->key, &check.service, &about.id) && about.id.len > 0) {
        const struct route_sink sink = {pin_check_route, pin_check_ignore_error, &check};
        (void)route_text(op->value, &about, &sink); /* the sink has the result */
        claim_list_fini(&check.claims);
    }
    return check.is_denied;
}

const char *route_keys_denial(struct api_req *r, const struct reg_kv_op *op)
{
    if (!route_keys_are_restricted(r->acl, op)) {
        return NULL;
    }
    struct buf *service = api_buf(r);
    reg_read_begin(r->reader);
    const bool is_denied =
        route_keys_find_denied(r->reader, r->acl, r->server->settings.route_imports, op, service);
    reg_read_end(r->reader);
    if (!is_denied) {
        return NULL;
    }
    const char *denial = api_denial_stored(r, ACL_SERVICE, buf_slice(service), ACL_WRITE);
    return denial != NULL ? denial : "Permission denied: out of memory";
}
