/* Encoding, decoding and comparing a record all follow from one list of its fields (base/codec.h),
 * so they cannot disagree. A new field is an EXTRA() row, which keeps older records valid. */
#include "registry/model.h"

#include "base/hash.h"
#include "registry/codec.h"

enum { LIST_MAX = 65535 };

COMPARABLE_CODEC(reg_node,
                 E_CORRUPT,
                 REJECT_TRAILING,
                 VERSION(1),
                 BYTES(id),
                 BYTES(name),
                 BYTES(address),
                 LIST(tagged),
                 LIST(meta),
                 BYTES(locality),
                 UNCOMPARED(U64(create_index), U64(modify_index)));

COMPARABLE_CODEC(reg_service,
                 E_CORRUPT,
                 REJECT_TRAILING,
                 VERSION(1),
                 BYTES(node),
                 BYTES(id),
                 BYTES(name),
                 BYTES(kind),
                 LIST(tags),
                 BYTES(address),
                 LIST(tagged),
                 LIST(meta),
                 I32(port),
                 BYTES(socket_path),
                 I32(weight_passing),
                 I32(weight_warning),
                 BOOL(enable_tag_override),
                 BYTES(proxy),
                 BYTES(connect),
                 BYTES(locality),
                 BYTES(token),
                 U8(origin),
                 UNCOMPARED(U64(create_index), U64(modify_index)),
                 EXTRA(routes),
                 EXTRA(ports));

COMPARABLE_CODEC(reg_check,
                 E_CORRUPT,
                 REJECT_TRAILING,
                 VERSION(1),
                 BYTES(node),
                 BYTES(check_id),
                 BYTES(name),
                 BYTES(status),
                 BYTES(notes),
                 BYTES(output),
                 BYTES(service_id),
                 BYTES(service_name),
                 LIST(service_tags),
                 BYTES(type),
                 BYTES(interval),
                 BYTES(timeout),
                 I32(exposed_port),
                 BYTES(definition),
                 U8(probe.kind),
                 BYTES(probe.target),
                 BYTES(probe.method),
                 BYTES(probe.body),
                 LIST(probe.header),
                 BYTES(probe.tls_server_name),
                 LIST(probe.args),
                 BYTES(probe.alias_node),
                 BYTES(probe.shell),
                 BYTES(probe.docker_id),
                 I64(probe.interval_ns),
                 I64(probe.timeout_ns),
                 I64(probe.ttl_ns),
                 I64(probe.deregister_after_ns),
                 I32(probe.success_before_passing),
                 I32(probe.failures_before_warning),
                 I32(probe.failures_before_critical),
                 I32(probe.output_max),
                 BOOL(probe.tls_skip_verify),
                 BOOL(probe.use_tls),
                 BOOL(probe.disable_redirects),
                 U8(origin),
                 UNCOMPARED(U64(create_index), U64(modify_index)),
                 UNCOMPARED(EXTRA(since)));

CODEC(reg_kv,
      E_CORRUPT,
      REJECT_TRAILING,
      VERSION(1),
      BYTES(key),
      U64(flags),
      BYTES(session),
      U64(lock_index),
      U64(create_index),
      U64(modify_index),
      BYTES(value));

CODEC(reg_session,
      E_CORRUPT,
      REJECT_TRAILING,
      VERSION(1),
      BYTES(id),
      BYTES(name),
      BYTES(node),
      U8(behavior),
      I64(lock_delay_ns),
      BYTES(ttl),
      I64(ttl_ns),
      LIST(node_checks),
      LIST(service_checks),
      U64(create_index),
      U64(modify_index));

/* u64 how much higher the last index is, u48 ms: with the former 0, as it is when the status
 * changes, history has little to keep of it. The highest byte of the u64 is the failure. */
struct reg_since reg_since_of(const struct reg_check *c)
{
    struct rd in = rd_of(c->since);
    const uint64_t behind = rd_u64(&in);
    const uint64_t ms = rd_u32(&in);
    const struct reg_since s = {c->modify_index - (behind << 8 >> 8),
                                (int64_t)(ms | (uint64_t)rd_u16(&in) << 32),
                                (uint8_t)(behind >> 56)};
    return rd_ok(&in) ? s : (struct reg_since){0}; /* cache/cache_local.c appends to it */
}

void reg_since_set(struct reg_check *c, struct reg_since since, char room[REG_SINCE_SIZE])
{
    const uint64_t behind = (c->modify_index - since.index) | (uint64_t)since.failure << 56;
    for (unsigned i = 0; i < 8; i++) {
        room[i] = (char)(behind >> 8 * i);
    }
    for (unsigned i = 0; i < 6; i++) {
        room[8 + i] = (char)(since.ms >> 8 * i);
    }
    c->since = slice_of(room, REG_SINCE_SIZE);
}

enum reg_status reg_status_of(struct slice text)
{
    if (slice_is(text, "passing")) {
        return REG_PASSING;
    }
    if (slice_is(text, "warning")) {
        return REG_WARNING;
    }
    return slice_is(text, "critical") ? REG_CRITICAL : REG_STATUS_OTHER;
}

struct reg_list reg_check_tags(struct reg_list tags)
{
    return tags.raw.len <= REG_CHECK_TAGS_MAX ? tags : (struct reg_list){{NULL, 0}};
}

void reg_list_begin(struct reg_list_builder *lb, struct buf *b)
{
    lb->b = b;
    lb->start = b->len;
    lb->n = 0;
    buf_put_u16(b, 0); /* the count, known at the end */
}

void reg_list_add(struct reg_list_builder *lb, struct slice s)
{
    buf_put_bytes(lb->b, s);
    lb->n++;
}

struct reg_list reg_list_end(struct reg_list_builder *lb)
{
    if (lb->n > LIST_MAX) {
        lb->b->failed = true;
    }
    if (!buf_ok(lb->b)) {
        return (struct reg_list){{NULL, 0}};
    }
    char *p = lb->b->p + lb->start;
    p[0] = (char)(lb->n & 0xff);
    p[1] = (char)(lb->n >> 8);
    return (struct reg_list){slice_of(p, lb->b->len - lb->start)};
}

unsigned reg_list_count(struct reg_list l)
{
    struct rd r = rd_of(l.raw);
    return rd_u16(&r);
}

struct rd reg_list_iter(struct reg_list l)
{
    struct rd r = rd_of(l.raw);
    (void)rd_u16(&r); /* an absent list fails here, so the iteration is empty */
    return r;
}

bool reg_list_next(struct rd *it, struct slice *s)
{
    if (rd_left(it) == 0) {
        return false;
    }
    *s = rd_bytes(it);
    return rd_ok(it);
}

bool reg_list_has(struct reg_list l, struct slice s, bool any_case)
{
    struct rd it = reg_list_iter(l);
    struct slice each;
    while (reg_list_next(&it, &each)) {
        if (any_case ? slice_ieq(each, s) : slice_eq(each, s)) {
            return true;
        }
    }
    return false;
}

bool reg_map_get(struct reg_list l, const char *key, struct slice *value)
{
    struct rd it = reg_list_iter(l);
    struct slice k;
    struct slice v;
    while (reg_list_next(&it, &k) && reg_list_next(&it, &v)) {
        if (slice_is(k, key)) {
            *value = v;
            return true;
        }
    }
    return false;
}

bool reg_list_valid(struct reg_list l)
{
    if (reg_list_absent(l)) {
        return true;
    }
    struct rd it = reg_list_iter(l);
    struct slice s;
    unsigned n = 0;
    while (reg_list_next(&it, &s)) {
        n++;
    }
    return rd_done(&it) && n == reg_list_count(l);
}

/* The server's hash is mixed before the key joins it: FNV alone would rank two servers alike for
 * most keys, and one would inherit all from the other. */
uint64_t reg_rendezvous(struct slice server, struct slice key)
{
    return hash64_mix(hash64(hash64_mix(hash64(HASH64_INIT, server)), key));
}
