/* The command's encoding and what readers ask. How instances move is owned_move.c. */
#include "registry/catalog/owned.h"

#include <string.h>

#include "base/err.h"
#include "base/hash.h"
#include "registry/catalog/departed.h"
#include "registry/catalog/write/addresses.h"
#include "registry/codec.h"
#include "registry/core/reader_state.h"
#include "registry/core/state.h"

COMMAND_CODEC(reg_rehome, reg_command_rehome, REG_CMD_REHOME, BYTES(node), VALID_LIST(to));

bool reg_service_same_place(const struct reg_service *a, const struct reg_service *b)
{
    return a->address.len > 0 && slice_eq(a->address, b->address) && a->port == b->port;
}

bool reg_same_ip(struct slice a, struct slice b)
{
    uint8_t one[IP_MAX];
    uint8_t other[IP_MAX];
    size_t n = reg_ip_parse(a, one);
    return n > 0 && n == reg_ip_parse(b, other) && memcmp(one, other, n) == 0;
}

bool reg_owned_same(const struct reg_service *a, const struct reg_service *b)
{
    return a->origin == REG_ORIGIN_CLUSTER && b->origin == REG_ORIGIN_CLUSTER &&
           a->address.len > 0 &&
           (slice_eq(a->address, b->address) || reg_same_ip(a->address, b->address));
}

struct slice reg_owned_apart(struct reg_apart *a, struct slice id, struct slice address)
{
    a->len = id.len + 1 + address.len;
    if (id.len == 0 || address.len == 0 || a->len > sizeof a->text) {
        return slice_of(NULL, 0);
    }
    memcpy(a->text, id.p, id.len);
    a->text[id.len] = '@';
    memcpy(a->text + id.len + 1, address.p, address.len);
    return slice_of(a->text, a->len);
}

struct slice reg_owned_said(struct slice id, struct slice address)
{
    const char *at = id.len == 0 ? NULL : memrchr(id.p, '@', id.len);
    const size_t n = at == NULL ? 0 : (size_t)(at - id.p);
    return n > 0 && reg_same_ip(slice_from(id, n + 1), address) ? slice_of(id.p, n) : id;
}

/* What is looked for on the node of each server. */
struct look {
    struct slice id;
    struct slice apart;       /* of the host at @address: this id before the other */
    const struct acl *writer; /* only what it may write; NULL: anything */
    struct slice address;     /* only at this one; empty: anywhere */
    const struct reg_service *rival_of;
    void *out;
};

/* Iterate over the servers' own nodes: the first of which @has is true. */
static bool find_host(struct reg_reader *rd,
                      bool (*has)(struct reg_reader *rd, struct slice node, const struct look *l),
                      const struct look *l)
{
    struct reg_iter it;
    struct reg_service server;
    bool found = false;
    reg_instances(rd, &it, SLICE_LIT("consul"));
    while (!found && reg_instances_next(&it, &server)) {
        found = server.origin == REG_ORIGIN_SYSTEM && has(rd, server.node, l);
    }
    reg_iter_end(&it);
    return found;
}

static bool has_service(struct reg_reader *rd, struct slice node, const struct look *l)
{
    struct reg_service *s = l->out;
    return reg_service_find(rd, node, l->id, s) && s->origin == REG_ORIGIN_CLUSTER &&
           (l->address.len == 0 || slice_eq(l->address, s->address)) &&
           acl_may(l->writer, ACL_SERVICE, s->name, ACL_WRITE);
}

static bool has_check(struct reg_reader *rd, struct slice node, const struct look *l)
{
    struct reg_check *c = l->out;
    struct reg_service s;
    return reg_check_find(rd, node, l->id, c) && reg_origin_is_agent(c->origin) &&
           c->service_id.len > 0 &&
           has_service(rd, node,
                       &(struct look){.id = c->service_id, .writer = l->writer, .out = &s});
}

bool reg_owned_find(struct reg_reader *rd,
                    struct slice id,
                    const struct acl *writer,
                    struct reg_service *out)
{
    return find_host(rd, has_service, &(struct look){.id = id, .writer = writer, .out = out}) ||
           (writer != NULL && reg_owned_find(rd, id, NULL, out));
}

bool reg_owned_find_check(struct reg_reader *rd,
                          struct slice check_id,
                          const struct acl *writer,
                          struct reg_check *out)
{
    return find_host(rd, has_check, &(struct look){.id = check_id, .writer = writer, .out = out}) ||
           (writer != NULL && reg_owned_find_check(rd, check_id, NULL, out));
}

bool reg_owned_find_beside(struct reg_reader *rd,
                           struct slice node,
                           struct slice id,
                           struct slice address,
                           struct reg_service *out)
{
    struct reg_service server;
    struct reg_service other;
    struct look l = {.id = id, .address = address, .out = &other};
    bool here = reg_service_find(rd, node, id, out);
    if ((here && (address.len == 0 || slice_eq(address, out->address))) ||
        !reg_service_find(rd, node, SLICE_LIT("consul"), &server) ||
        server.origin != REG_ORIGIN_SYSTEM) {
        return here;
    }
    bool there = find_host(rd, has_service, &l);
    if (!there && !here) {
        l.address = slice_of(NULL, 0);
        there = find_host(rd, has_service, &l);
    }
    if (there) {
        *out = other;
    }
    return here || there;
}

/* Never what is looked for, so that all are looked at. */
static bool add_name(struct reg_reader *rd, struct slice node, const struct look *l)
{
    struct reg_service s;
    struct look any = {.id = l->id, .out = &s};
    if (has_service(rd, node, &any)) {
        buf_put_bytes(l->out, s.name);
    }
    return false;
}

/* An instance that is told apart from others with the id before the '@' of @l->apart. */
static bool apart_next(struct reg_iter *it, const struct look *l, struct reg_service *s)
{
    while (reg_node_services_next(it, s)) {
        struct slice address = slice_of(s->id.p + l->apart.len, s->id.len - l->apart.len);
        if (s->origin == REG_ORIGIN_CLUSTER && reg_same_ip(address, s->address)) {
            return true;
        }
    }
    return false;
}

static bool add_apart_name(struct reg_reader *rd, struct slice node, const struct look *l)
{
    struct reg_iter it;
    struct reg_service s;
    reg_node_services_like(rd, &it, node, l->apart);
    while (apart_next(&it, l, &s)) {
        buf_put_bytes(l->out, s.name);
    }
    reg_iter_end(&it);
    return false;
}

static bool add_apart_id(struct reg_reader *rd, struct slice node, const struct look *l)
{
    struct reg_iter it;
    struct reg_service s;
    reg_node_services_like(rd, &it, node, l->apart);
    while (apart_next(&it, l, &s)) {
        buf_put_bytes(l->out, s.id);
    }
    reg_iter_end(&it);
    return false;
}

/* Call @add for each server, with the beginning of the ids that are told apart from @id. */
static void each_apart(struct reg_reader *rd,
                       struct slice id,
                       struct buf *out,
                       bool (*add)(struct reg_reader *rd, struct slice node, const struct look *l))
{
    struct buf begin = BUF_INIT;
    buf_add_slice(&begin, id);
    buf_add_char(&begin, '@');
    if (buf_ok(&begin)) {
        (void)find_host(rd, add, &(struct look){.apart = buf_slice(&begin), .out = out});
    }
    out->failed = out->failed || !buf_ok(&begin);
    buf_fini(&begin);
}

void reg_owned_names(struct reg_reader *rd, struct slice id, struct buf *names)
{
    (void)find_host(rd, add_name, &(struct look){.id = id, .out = names});
    each_apart(rd, id, names, add_apart_name);
}

void reg_owned_ids_apart(struct reg_reader *rd, struct slice id, struct buf *ids)
{
    each_apart(rd, id, ids, add_apart_id);
}

/* The matches of a search that stops at the second one. */
struct sole {
    unsigned count;
    struct reg_service service;
    struct reg_check check;
};

static bool sole_count_services(struct reg_reader *rd, struct slice node, const struct look *l)
{
    struct sole *sole = l->out;
    struct reg_iter it;
    struct reg_service s;
    reg_node_services_like(rd, &it, node, l->apart);
    while (sole->count < 2 && apart_next(&it, l, &s)) {
        sole->service = s;
        sole->count++;
    }
    reg_iter_end(&it);
    return sole->count > 1;
}

static bool sole_count_checks(struct reg_reader *rd, struct slice node, const struct look *l)
{
    struct sole *sole = l->out;
    struct reg_iter it;
    struct reg_check c;
    struct reg_service s;
    reg_node_checks_like(rd, &it, node, l->apart);
    while (sole->count < 2 && reg_checks_next(&it, &c)) {
        /* The suffix of a check also separates different instances that use one check ID. */
        if (reg_origin_is_agent(c.origin) && reg_service_find(rd, node, c.service_id, &s) &&
            s.origin == REG_ORIGIN_CLUSTER && reg_owned_said(s.id, s.address).len < s.id.len &&
            reg_same_ip(slice_from(c.check_id, l->apart.len), s.address)) {
            sole->check = c;
            sole->count++;
        }
    }
    reg_iter_end(&it);
    return sole->count > 1;
}

static bool find_sole(struct reg_reader *rd,
                      struct slice id,
                      bool (*count)(struct reg_reader *rd, struct slice node, const struct look *l),
                      struct sole *sole)
{
    char prefix[REG_NAME_MAX];
    if (id.len == 0 || id.len >= sizeof prefix) {
        return false;
    }
    memcpy(prefix, id.p, id.len);
    prefix[id.len] = '@';
    const struct look l = {.apart = slice_of(prefix, id.len + 1), .out = sole};
    return !find_host(rd, count, &l) && sole->count == 1;
}

bool reg_owned_find_sole(struct reg_reader *rd, struct slice id, struct reg_service *out)
{
    struct sole sole = {.count = 0};
    const bool found = find_sole(rd, id, sole_count_services, &sole);
    *out = sole.service;
    return found;
}

bool reg_owned_find_sole_check(struct reg_reader *rd, struct slice id, struct reg_check *out)
{
    struct sole sole = {.count = 0};
    const bool found = find_sole(rd, id, sole_count_checks, &sole);
    *out = sole.check;
    return found;
}

/* Likewise. */
static bool add_rival(struct reg_reader *rd, struct slice node, const struct look *l)
{
    struct reg_service s;
    if (reg_service_find(rd, node, l->id, &s) && reg_origin_is_agent(s.origin) &&
        (reg_service_same_place(&s, l->rival_of) || reg_owned_same(&s, l->rival_of))) {
        buf_put_bytes(l->out, s.name);
    }
    return false;
}

void reg_owned_rivals(struct reg_reader *rd, const struct reg_service *s, struct buf *names)
{
    (void)find_host(rd, add_rival, &(struct look){.id = s->id, .rival_of = s, .out = names});
}

/* ---- ids that leave out the host ---- */

static bool is_of(const struct reg_service *s, const struct look *l)
{
    return s->origin == REG_ORIGIN_CLUSTER && reg_same_ip(s->address, l->address) &&
           acl_may(l->writer, ACL_SERVICE, s->name, ACL_WRITE);
}

static bool has_service_of(struct reg_reader *rd, struct slice node, const struct look *l)
{
    struct reg_service *s = l->out;
    return (l->apart.len > 0 && reg_service_find(rd, node, l->apart, s) && is_of(s, l)) ||
           (reg_service_find(rd, node, l->id, s) && is_of(s, l));
}

static bool is_check_of(struct reg_reader *rd, const struct reg_check *c, const struct look *l)
{
    struct reg_service s;
    return reg_origin_is_agent(c->origin) && c->service_id.len > 0 &&
           reg_service_find(rd, c->node, c->service_id, &s) && is_of(&s, l);
}

static bool has_check_of(struct reg_reader *rd, struct slice node, const struct look *l)
{
    struct reg_check *c = l->out;
    return (l->apart.len > 0 && reg_check_find(rd, node, l->apart, c) && is_check_of(rd, c, l)) ||
           (reg_check_find(rd, node, l->id, c) && is_check_of(rd, c, l));
}

bool reg_owned_find_of(struct reg_reader *rd,
                       struct slice address,
                       struct slice id,
                       const struct acl *writer,
                       struct reg_service *out)
{
    struct reg_apart a;
    const struct look l = {.id = id,
                           .apart = reg_owned_apart(&a, id, address),
                           .address = address,
                           .writer = writer,
                           .out = out};
    return address.len > 0 && find_host(rd, has_service_of, &l);
}

bool reg_owned_find_check_of(struct reg_reader *rd,
                             struct slice address,
                             struct slice check_id,
                             const struct acl *writer,
                             struct reg_check *out)
{
    struct reg_apart a;
    const struct look l = {.id = check_id,
                           .apart = reg_owned_apart(&a, check_id, address),
                           .address = address,
                           .writer = writer,
                           .out = out};
    return address.len > 0 && find_host(rd, has_check_of, &l);
}

bool reg_owned_departed(const struct reg_reader *rd, struct slice address, struct slice id)
{
    return departed_has(rd->reg, rd->tx, address, id);
}

static bool has_other(struct reg_reader *rd, struct slice node, const struct look *l)
{
    struct reg_service *s = l->out;
    return reg_service_find(rd, node, l->id, s) && s->origin == REG_ORIGIN_CLUSTER &&
           !reg_same_ip(s->address, l->address);
}

bool reg_owned_find_other(struct reg_reader *rd,
                          struct slice address,
                          struct slice id,
                          struct reg_service *out)
{
    return find_host(rd, has_other, &(struct look){.id = id, .address = address, .out = out});
}

void reg_owned_at(struct reg_reader *rd, struct reg_iter *it, struct slice address)
{
    uint8_t ip[IP_MAX];
    const size_t n = reg_ip_parse(address, ip);
    reg_instances_at(rd, it, ip, n);
}

bool reg_owned_ids_at(struct reg_reader *rd, struct slice address, unsigned max, struct buf *ids)
{
    uint8_t ip[IP_MAX];
    size_t n = reg_ip_parse(address, ip);
    struct reg_iter it;
    struct reg_service s;
    bool more = false;
    if (n == 0) {
        return false;
    }
    reg_instances_at(rd, &it, ip, n);
    while (!more && reg_instances_next(&it, &s)) {
        if (s.origin != REG_ORIGIN_CLUSTER) {
            continue;
        }
        more = max == 0;
        if (!more) {
            buf_put_bytes(ids, s.id);
            max--;
        }
    }
    reg_iter_end(&it);
    return more;
}

bool reg_owned_any(struct reg_reader *rd, struct slice node)
{
    struct reg_iter it;
    struct reg_service s;
    bool found = false;
    reg_node_services(rd, &it, node);
    while (!found && reg_node_services_next(&it, &s)) {
        found = s.origin == REG_ORIGIN_CLUSTER;
    }
    reg_iter_end(&it);
    return found;
}
