/* Finding what the cluster owns by its id, whichever server is asked (registry/catalog/owned.h).
 *
 * This server's own node comes first, since that is all there is in Consul. What is not found there
 * is looked for on the other servers' nodes, and, since it may have been registered through another
 * server a moment ago, once more when this store has caught up. Between the look and the command it
 * can move to another host: the command then finds nothing, and the look is repeated. A store that
 * has not caught up may also know only another host's instance with that id, so what changes
 * something waits for it first; a report that changes nothing is taken at once, and looked after.
 *
 * Who asks from the address of an instance means that host's own, in the first place: in Consul its
 * agent has no others. Who asks from elsewhere, a registrar or a host behind a proxy that does not
 * tell (X-Forwarded-For), cannot be told from others of its kind, and means the ids as they are
 * listed. But a host that had an instance by that id until now says the same thing twice. So it has
 * to do with every instance as with one agent: what it registers under an id replaces what was
 * there. */
#include <string.h>

#include "api/endpoints/client_address.h"
#include "api/endpoints/common.h"
#include "api/endpoints/identity.h"
#include "base/net/url.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/owned.h"

enum {
    LOOKS_MAX = 8,  /* in one request; each further one means that it moved again */
    IDS_MAX = 1024, /* of one host, that one request changes */
    SHOWN_MAX = 8   /* ids in a sentence */
};

/* A loopback address is somewhere else on each machine, unless the servers share one. */
bool owned_is(const struct api_req *r, struct slice address)
{
    struct slice own = slice_str(r->server->address == NULL ? "" : r->server->address);
    bool local = slice_ieq(address, own) || slice_ieq(address, handler_node(r)) ||
                 slice_ieq(address, SLICE_LIT("localhost")) ||
                 (url_is_loopback(address) && !url_is_loopback(own));
    return r->server->cluster_owned && address.len > 0 && !local;
}

/* 127.0.0.1 is local even if the servers use other loopback addresses, because the kernel chooses
 * it as the source of every connection to them. */
bool owned_is_remote(const struct api_req *r, struct slice client)
{
    return owned_is(r, client) && !slice_is(client, "127.0.0.1");
}

/* Another's on this node does not hide the caller's own elsewhere. */
static bool listed_service(struct api_req *r, struct slice id, struct reg_service *s)
{
    struct reg_service other;
    bool here =
        reg_service_find(r->reader, handler_node(r), id, s) && reg_origin_is_agent(s->origin);
    bool own = here && acl_may(r->acl, ACL_SERVICE, s->name, ACL_WRITE);
    bool there = !own && r->server->cluster_owned &&
                 reg_owned_find(r->reader, id, r->acl, &other) &&
                 (!here || acl_may(r->acl, ACL_SERVICE, other.name, ACL_WRITE));
    if (there) {
        *s = other;
    }
    return here || there;
}

static bool listed_check(struct api_req *r, struct slice id, struct reg_check *c)
{
    struct reg_check other;
    bool here =
        reg_check_find(r->reader, handler_node(r), id, c) && reg_check_is_local(r->reader, c);
    bool own =
        here && (c->service_name.len > 0 ? acl_may(r->acl, ACL_SERVICE, c->service_name, ACL_WRITE)
                                         : acl_may(r->acl, ACL_NODE, c->node, ACL_WRITE));
    bool there = !own && r->server->cluster_owned &&
                 reg_owned_find_check(r->reader, id, r->acl, &other) &&
                 (!here || acl_may(r->acl, ACL_SERVICE, other.service_name, ACL_WRITE));
    if (there) {
        *c = other;
    }
    return here || there;
}

/* What the caller's host has: for a change only what the caller may write. */
static const struct acl *client_acl(const struct api_req *r)
{
    return r->method == API_GET ? NULL : r->acl;
}

/* "web@10.0.0.7" may also be the "web" that was there before others were told apart from it. */
static bool service_at(struct api_req *r, struct slice id, struct reg_service *s)
{
    const char *at = id.len == 0 ? NULL : memrchr(id.p, '@', id.len);
    if (at == NULL || !r->server->cluster_owned) {
        return false;
    }
    size_t n = (size_t)(at - id.p);
    return reg_owned_find_of(r->reader, slice_of(at + 1, id.len - n - 1), slice_of(id.p, n), r->acl,
                             s);
}

/* Had the caller's host an instance @id, which is gone? Then it does not mean another host's. */
static bool is_departed(struct api_req *r, struct slice id)
{
    return r->server->cluster_owned && reg_owned_departed(r->reader, api_client(r), id);
}

/* Finds the only instance that has @id with an address suffix. */
static bool sole_service(struct api_req *r, struct slice id, struct reg_service *s)
{
    return r->server->cluster_owned && reg_owned_find_sole(r->reader, id, s);
}

/* Finds the only check that has @id with an address suffix. */
static bool sole_check(struct api_req *r, struct slice id, struct reg_check *c)
{
    struct reg_service s;
    return r->server->cluster_owned && reg_owned_find_sole_check(r->reader, id, c) &&
           reg_service_find(r->reader, c->node, c->service_id, &s) &&
           !is_departed(r, reg_owned_said(s.id, s.address));
}

/* Whether the caller may see what is found, the handler asks. */
bool owned_service(struct api_req *r, struct slice id, struct reg_service *s)
{
    const struct acl *as = reg_read_as(r->reader, NULL);
    bool own = r->server->cluster_owned &&
               reg_owned_find_of(r->reader, api_client(r), id, client_acl(r), s);
    bool found = own || (!is_departed(r, id) && (listed_service(r, id, s) || service_at(r, id, s) ||
                                                 sole_service(r, id, s)));
    (void)reg_read_as(r->reader, as);
    r->is_other_host = found && !own && s->origin == REG_ORIGIN_CLUSTER;
    return found;
}

bool owned_check(struct api_req *r, struct slice id, struct reg_check *c)
{
    const struct acl *as = reg_read_as(r->reader, NULL);
    bool own = r->server->cluster_owned &&
               reg_owned_find_check_of(r->reader, api_client(r), id, client_acl(r), c);
    bool found =
        own || (listed_check(r, id, c) ? !is_departed(r, c->service_id) : sole_check(r, id, c));
    r->is_other_host = found && !own;
    (void)reg_read_as(r->reader, as);
    return found;
}

/* ---- telling hosts apart ---- */

static struct slice apart(struct api_req *r, struct slice id)
{
    struct reg_apart a;
    struct slice told = reg_owned_apart(&a, id, api_client(r));
    return told.len > 0 ? api_copy(r, told) : id;
}

static bool is_apart(struct slice id, struct slice client)
{
    return id.len > client.len && id.p[id.len - client.len - 1] == '@' &&
           slice_eq(slice_of(id.p + id.len - client.len, client.len), client);
}

struct slice owned_check_id(struct api_req *r, struct slice id)
{
    struct reg_check c;
    if (owned_check(r, id, &c)) {
        return c.check_id;
    }
    const struct acl *as = reg_read_as(r->reader, NULL);
    bool of_another = listed_check(r, id, &c);
    (void)reg_read_as(r->reader, as);
    return of_another ? apart(r, id) : id;
}

/* The id for a check of the client's instance @service_id on @host. If @unique, the instance
 * replaces the others with its ID, and their check IDs become free. */
static struct slice check_id_for(struct api_req *r,
                                 struct slice host,
                                 struct slice service_id,
                                 struct slice id,
                                 bool unique)
{
    struct reg_check k;
    struct slice client = api_client(r);
    if (is_apart(id, client)) {
        return id;
    }
    if (reg_owned_find_check_of(r->reader, client, id, NULL, &k) &&
        slice_eq(k.service_id, service_id)) {
        return api_copy(r, k.check_id);
    }
    bool taken = reg_check_find(r->reader, host, id, &k) && !slice_eq(k.service_id, service_id);
    struct reg_service s;
    bool by_other = taken && k.service_id.len > 0 &&
                    reg_service_find(r->reader, host, k.service_id, &s) &&
                    s.origin == REG_ORIGIN_CLUSTER && !reg_same_ip(s.address, client) &&
                    !(unique && slice_eq(reg_owned_said(s.id, s.address), service_id));
    return by_other || is_apart(service_id, client) ? apart(r, id) : id;
}

bool owned_is_of_client(struct api_req *r, const struct reg_service *s)
{
    return s->origin == REG_ORIGIN_CLUSTER && reg_same_ip(s->address, api_client(r));
}

/* Older servers would not find what is told apart. */
static bool is_of_client(struct api_req *r, const struct reg_service *s)
{
    return reg_feature_version(r->server->store) >= FEATURE_OWNERSHIP && owned_is_of_client(r, s);
}

/* Return true if agent/service/ID shows @s to the caller. */
static bool is_readable(const struct api_req *r, const struct reg_service *s)
{
    return acl_may(r->acl, ACL_SERVICE, s->name, ACL_READ);
}

/* The instance has an id: the one that it is listed with, or a free one. */
static void settle_service(struct api_req *r, struct reg_register *c, struct advice *a)
{
    struct slice client = api_client(r);
    const struct slice asked = c->service.id;
    struct reg_service own;
    struct reg_service other;
    bool listed = reg_owned_find_of(r->reader, client, asked, r->acl, &own);
    bool shared = (c->flags & REG_REG_UNIQUE_ID) == 0 &&
                  reg_owned_find_other(r->reader, client, asked, &other);
    c->flags |= REG_REG_OWN_IDS;
    if (listed && shared && slice_eq(own.id, asked)) {
        /* They came through several servers, before ids were told apart: it stays where it is. */
        c->node.name = api_copy(r, own.node);
        c->flags &= ~(uint32_t)(REG_REG_NODE | REG_REG_OWN_IDS);
        c->flags |= REG_REG_BY_HOST;
    } else if (listed || shared) {
        c->service.id = listed ? api_copy(r, own.id) : apart(r, asked);
    }
    if (shared && !slice_eq(c->service.id, asked)) {
        const struct slice at = is_readable(r, &other) ? other.address : SLICE_LIT("another host");
        advise_shared_id(a, asked, at, c->service.id);
    }
}

/* A server that has just returned is still listed as failed. An instance that moved there would be
 * unhealthy until the leader updates serfHealth, so it stays on its owning server. */
static void owned_avoid_failed_node(struct api_req *r, struct reg_register *c)
{
    struct reg_check liveness;
    struct reg_service was;
    if (c->service.origin == REG_ORIGIN_CLUSTER &&
        reg_check_find(r->reader, c->node.name, SLICE_LIT("serfHealth"), &liveness) &&
        reg_status_of(liveness.status) == REG_CRITICAL &&
        (reg_owned_find_of(r->reader, c->service.address, c->service.id, NULL, &was) ||
         (reg_owned_find(r->reader, c->service.id, NULL, &was) &&
          reg_owned_same(&was, &c->service)))) {
        c->node.name = api_copy(r, was.node);
    }
}

void owned_tell_apart(struct api_req *r,
                      struct reg_register *c,
                      struct reg_check *checks,
                      struct advice *a)
{
    struct reg_service was;
    const struct slice address = c->service.address;
    const bool unique = (c->flags & REG_REG_UNIQUE_ID) != 0;
    reg_read_begin(r->reader);
    const struct acl *as = reg_read_as(r->reader, NULL);
    owned_avoid_failed_node(r, c);
    if (is_of_client(r, &c->service)) {
        settle_service(r, c, a);
        for (unsigned i = 0; i < c->n_checks; i++) {
            checks[i].check_id =
                check_id_for(r, c->node.name, c->service.id, checks[i].check_id, unique);
            checks[i].service_id = c->service.id;
        }
    } else if (c->service.origin != REG_ORIGIN_CLUSTER) {
        if (address.len == 0 && !r->server->use_client_address && owned_is(r, api_client(r))) {
            advise_no_address(a, handler_node(r), api_client(r));
        }
    } else if (unique) {
        /* The replacement is intended, so there is no warning. */
    } else if (reg_service_find(r->reader, c->node.name, c->service.id, &was) &&
               was.origin == REG_ORIGIN_CLUSTER) {
        if (!slice_eq(was.address, address)) {
            advise_shared_id(a, c->service.id, was.address, slice_of(NULL, 0));
        }
    } else if (reg_owned_find_other(r->reader, address, c->service.id, &was) &&
               is_readable(r, &was)) {
        advise_doubtful_id(a, c->service.id, was.address);
    }
    identity_advise_endpoint(r, &c->service, checks, c->n_checks, a);
    (void)reg_read_as(r->reader, as);
    reg_read_end(r->reader);
}

void owned_tell_check_apart(struct api_req *r, struct slice host, struct reg_check *c)
{
    struct reg_service s;
    struct advice a = {.reap_min_ns = r->server->reap_min_ns};
    reg_read_begin(r->reader);
    const struct acl *as = reg_read_as(r->reader, NULL);
    if (reg_service_find(r->reader, host, c->service_id, &s) && s.origin == REG_ORIGIN_CLUSTER) {
        if (is_of_client(r, &s)) {
            c->check_id = check_id_for(r, host, c->service_id, c->check_id, false);
        }
        client_address_rewrite_added_check(r, &s, c, &a);
        advise_far_target(&a, c, &s, host);
    }
    advise_check(&a, c);
    if (reg_service_find(r->reader, host, c->service_id, &s)) {
        identity_advise_endpoint(r, &s, c, 1, &a);
    }
    (void)reg_read_as(r->reader, as);
    reg_read_end(r->reader);
    handler_tell_advice(r, &a);
}

bool owned_ambiguous(struct api_req *r, struct slice asked, struct slice host, struct slice id)
{
    struct buf *ids = api_buf(r);
    struct buf *text = api_buf(r);
    struct reg_service s;
    reg_read_begin(r->reader);
    const struct acl *as = reg_read_as(r->reader, NULL);
    if (r->server->cluster_owned && slice_eq(asked, id) &&
        reg_service_find(r->reader, host, id, &s) && s.origin == REG_ORIGIN_CLUSTER &&
        !reg_same_ip(s.address, api_client(r))) {
        reg_owned_ids_apart(r->reader, id, ids);
        buf_add_slice(text, id);
        buf_add_char(text, '@');
        buf_add_slice(text, s.address);
    }
    struct rd it = rd_of(buf_slice(ids));
    bool several = rd_left(&it) > 0;
    for (unsigned n = 0; n <= SHOWN_MAX && rd_left(&it) > 0;) {
        struct slice next = rd_bytes(&it);
        if (!reg_owned_find(r->reader, next, NULL, &s) || !is_readable(r, &s)) {
            continue;
        }
        if (n++ < SHOWN_MAX) {
            buf_add_str(text, ", ");
            buf_add_slice(text, next);
        } else {
            buf_add_str(text, " ...");
        }
    }
    (void)reg_read_as(r->reader, as);
    reg_read_end(r->reader);
    if (several) {
        api_reply_error(
            r, 409, "Several hosts have a service with the ID \"%.*s\". Use one of these IDs: %.*s",
            (int)asked.len, asked.p, (int)text->len, text->p);
    }
    return several;
}

void owned_tell_host(struct api_req *r)
{
    struct advice a = {.reap_min_ns = 0};
    if (owned_is(r, api_client(r))) {
        advise_host(&a, handler_node(r));
        handler_tell_advice(r, &a);
    }
}

bool owned_ids_of_client(struct api_req *r, struct slice *ids)
{
    struct buf *b = api_buf(r);
    bool more = false;
    if (r->server->cluster_owned) {
        reg_read_begin(r->reader);
        const struct acl *as = reg_read_as(r->reader, NULL);
        more = reg_owned_ids_at(r->reader, api_client(r), IDS_MAX, b);
        (void)reg_read_as(r->reader, as);
        reg_read_end(r->reader);
    }
    *ids = buf_slice(b);
    if (more) {
        api_reply_error(r, 400, "More than %d services have your address: specify each by its ID",
                        IDS_MAX);
    }
    return !more;
}

void owned_seek_service(struct api_req *r,
                        struct slice *node,
                        struct slice id,
                        struct slice address)
{
    struct reg_service s;
    if (!r->server->cluster_owned) {
        return;
    }
    reg_read_begin(r->reader);
    const struct acl *as = reg_read_as(r->reader, NULL);
    if (reg_owned_find_beside(r->reader, *node, id, address, &s) && !slice_ieq(s.node, *node) &&
        (address.len == 0 || slice_eq(address, s.address))) {
        *node = api_copy(r, s.node);
    }
    (void)reg_read_as(r->reader, as);
    reg_read_end(r->reader);
}

bool owned_may_have_moved(struct api_req *r, struct slice node)
{
    struct reg_service server;
    if (!r->server->cluster_owned) {
        return false;
    }
    reg_read_begin(r->reader);
    const struct acl *as = reg_read_as(r->reader, NULL);
    bool is = reg_service_find(r->reader, node, SLICE_LIT("consul"), &server) &&
              server.origin == REG_ORIGIN_SYSTEM;
    (void)reg_read_as(r->reader, as);
    reg_read_end(r->reader);
    return is;
}

void owned_seek_check(struct api_req *r, struct slice *node, struct slice check_id)
{
    struct reg_check c;
    struct reg_service server;
    if (!r->server->cluster_owned) {
        return;
    }
    reg_read_begin(r->reader);
    const struct acl *as = reg_read_as(r->reader, NULL);
    if (!reg_check_find(r->reader, *node, check_id, &c) &&
        reg_service_find(r->reader, *node, SLICE_LIT("consul"), &server) &&
        server.origin == REG_ORIGIN_SYSTEM &&
        reg_owned_find_check(r->reader, check_id, r->acl, &c)) {
        *node = api_copy(r, c.node);
    }
    (void)reg_read_as(r->reader, as);
    reg_read_end(r->reader);
}

static bool look(struct api_req *r, unsigned max, api_call_fn then)
{
    if (!r->server->cluster_owned || r->repeats >= max) {
        return false;
    }
    r->repeats++;
    api_await_fresh(r, false, then);
    return true;
}

bool owned_behind(struct api_req *r, api_call_fn then)
{
    return r->repeats == 0 && !api_is_fresh(r) && look(r, 1, then);
}

bool owned_try_fresh(struct api_req *r, api_call_fn then)
{
    bool unsure = r->server->cluster_owned && r->repeats == 0 && !api_is_fresh(r);
    if (unsure) {
        r->repeats++;
        api_try_fresh(r, then);
    }
    return unsure;
}

bool owned_not_found(struct api_req *r, api_call_fn then)
{
    return look(r, 1, then);
}

bool owned_moved(struct api_req *r, api_call_fn then)
{
    return look(r, LOOKS_MAX, then);
}
