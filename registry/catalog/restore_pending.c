/* The placeholder of a cluster-owned instance with a port is a TCP check, so that the instance
 * recovers without an operator. Other placeholders are not probed. */
#include "registry/catalog/restore_pending.h"

#include <string.h>

#include "base/net/host.h"
#include "registry/catalog/commands.h"
#include "registry/catalog/write/rows.h"

#define PLACEHOLDER_PREFIX "_restored:"
#define PLACEHOLDER_NOTES                                                                       \
    "This instance was restored from a snapshot and has no health check. Register it again to " \
    "remove this check."
#define PROBE_INTERVAL "10s"
#define PROBE_INTERVAL_NS ((int64_t)10 * 1000000000)

bool reg_check_is_pending(const struct reg_check *c)
{
    return slice_is(c->output, REG_PENDING_OUTPUT) && reg_status_of(c->status) == REG_CRITICAL;
}

bool reg_check_is_placeholder(const struct reg_check *c)
{
    return slice_starts(c->check_id, SLICE_LIT(PLACEHOLDER_PREFIX));
}

void pending_mark(const struct reg *r,
                  struct reg_check *c,
                  uint64_t index,
                  char since[REG_SINCE_SIZE])
{
    c->status = SLICE_LIT("critical");
    c->output = SLICE_LIT(REG_PENDING_OUTPUT);
    c->modify_index = index;
    reg_since_set(c, (struct reg_since){.index = index, .ms = r->wall_ns / 1000000}, since);
}

static struct slice placeholder_id(struct buf *id, struct slice service_id)
{
    buf_add_str(id, PLACEHOLDER_PREFIX);
    buf_add_slice(id, service_id);
    stored_must(buf_ok(id) ? 0 : E_NOMEM, "check ID");
    return buf_slice(id);
}

static void define_tcp_probe(struct reg_check *c, const struct reg_service *s, struct buf *target)
{
    const struct slice host = host_of(s->address);
    const bool ipv6 = memchr(host.p, ':', host.len) != NULL;
    buf_printf(target, "%s%.*s%s:%d", ipv6 ? "[" : "", SLICE_ARGS(host), ipv6 ? "]" : "",
               (int)s->port);
    stored_must(buf_ok(target) ? 0 : E_NOMEM, "check target");
    c->type = SLICE_LIT("tcp");
    c->interval = SLICE_LIT(PROBE_INTERVAL);
    c->probe = (struct reg_probe){
        .kind = REG_PROBE_TCP, .target = buf_slice(target), .interval_ns = PROBE_INTERVAL_NS};
}

void pending_put_placeholder(struct reg *r, const struct reg_service *s)
{
    struct buf id = BUF_INIT;
    struct buf target = BUF_INIT;
    struct reg_check existing;
    char since[REG_SINCE_SIZE];
    struct reg_check c = {
        .node = s->node,
        .check_id = placeholder_id(&id, s->id),
        .name = SLICE_LIT("Restored instance"),
        .notes = SLICE_LIT(PLACEHOLDER_NOTES),
        .service_id = s->id,
        .service_name = s->name,
        .service_tags = reg_check_tags(s->tags),
        .origin = reg_origin_is_agent(s->origin) ? REG_ORIGIN_AGENT : REG_ORIGIN_CATALOG,
        .create_index = r->state.index,
    };
    if (s->origin == REG_ORIGIN_CLUSTER && s->address.len > 0 && s->port > 0) {
        define_tcp_probe(&c, s, &target);
    }
    pending_mark(r, &c, r->state.index, since);
    if (!rows_find_check(r, c.node, c.check_id, &existing)) {
        rows_put_check(r, &c);
    }
    buf_fini(&target);
    buf_fini(&id);
}

static void remove_check(struct reg *r, struct slice node, struct slice check_id)
{
    struct reg_result unused = {.ok = true};
    apply_deregister(r, &(struct reg_deregister){.node = node, .check_id = check_id}, &unused);
}

bool pending_is_replaced(const struct reg *r, const struct reg_check *c)
{
    return r->cache == NULL && r->command_type == REG_CMD_REGISTER && reg_check_is_pending(c);
}

void pending_on_register(struct reg *r, struct slice node, struct slice service_id)
{
    struct buf id = BUF_INIT;
    struct reg_check c;
    if (r->cache == NULL && rows_find_check(r, node, placeholder_id(&id, service_id), &c) &&
        slice_eq(c.service_id, service_id)) {
        remove_check(r, node, buf_slice(&id));
    }
    buf_fini(&id);
}

void pending_on_result(struct reg *r, const struct reg_check *c)
{
    if (r->cache == NULL && reg_status_of(c->status) == REG_PASSING &&
        reg_check_is_placeholder(c)) {
        remove_check(r, c->node, c->check_id);
    }
}
