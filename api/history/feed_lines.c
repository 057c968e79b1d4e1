/* Formats the lines of the feed, and writes the whole state for a reset. */
#include "api/history/feed.h"
#include "api/json/render.h"
#include "registry/history/history_purge.h"
#include "registry/query/visibility.h"

static void close_line(struct feed_target *t)
{
    if (t->line_is_open) {
        buf_add_str(t->out, t->query.as_events ? "}\n\n" : "}\n");
        t->line_is_open = false;
    }
}

void feed_add(struct feed_target *t, const struct buf *object)
{
    close_line(t);
    buf_add_str(t->out, t->query.as_events ? "data: " : "");
    if (t->add != NULL) {
        t->add(t, buf_slice(object));
    } else {
        buf_add_slice(t->out, buf_slice(object));
    }
    t->out->failed = t->out->failed || !buf_ok(object);
    t->line_is_open = true;
}

void feed_end(struct feed_target *t, uint64_t index)
{
    if (t->line_is_open) {
        buf_add_str(t->out, ",\"Index\":");
    } else {
        buf_add_str(t->out, t->query.as_events ? "data: {\"Index\":" : "{\"Index\":");
    }
    buf_add_u64(t->out, index);
    buf_add_str(t->out, "}\n");
    if (t->query.as_events) { /* a browser sends the ID when it reconnects */
        buf_add_str(t->out, "id: ");
        buf_add_u64(t->out, index);
        buf_add_str(t->out, "\n\n");
    }
    t->line_is_open = false;
    if (t->mark != NULL) {
        t->mark(t, index);
    }
}

static void put_instance_fields(struct json *j, struct reg_reader *rd, const struct reg_service *s)
{
    struct reg_node node;
    const bool uses_node_address = s->address.len == 0 && reg_node_find(rd, s->node, &node);
    json_put_str(j, "Address", uses_node_address ? node.address : s->address);
    json_put_i64(j, "Port", s->port);
    json_key(j, "Tags");
    render_strings(j, s->tags);
    json_key(j, "Meta");
    render_map(j, s->meta);
    json_obj_member(j, "Weights");
    json_put_i64(j, "Passing", s->weight_passing);
    json_put_i64(j, "Warning", s->weight_warning);
    json_obj_end(j);
}

static void put_key_fields(struct json *j, const struct reg_kv *kv)
{
    json_key(j, "Value");
    if (reg_kv_is_purged(kv)) {
        json_nil(j);
        json_put_bool(j, "Purged", true);
    } else {
        json_base64(j, kv->value);
    }
    json_put_u64(j, "Flags", kv->flags);
    json_put_optional_str(j, "Session", kv->session);
}

static void put_identity(struct json *j, struct feed_object o)
{
    if (o.kind == REG_KIND_SERVICE) {
        json_put_cstr(j, "Kind", "instance");
        json_put_str(j, "Service", o.record->service.name);
        json_put_str(j, "ID", o.record->service.id);
        json_put_str(j, "Node", o.record->service.node);
    } else if (o.kind == REG_KIND_NODE) {
        json_put_cstr(j, "Kind", "node");
        json_put_str(j, "Node", o.record->node.name);
    } else {
        json_put_cstr(j, "Kind", "key");
        json_put_str(j, "Key", o.record->kv.key);
    }
}

struct reg_condition feed_format(struct buf *b, struct reg_reader *rd, struct feed_object o)
{
    struct reg_condition condition = {.checked = false};
    struct json j = json_to(b);
    buf_reset(b);
    json_obj(&j);
    put_identity(&j, o);
    if (!o.exists) {
        json_put_bool(&j, "Gone", true);
        return condition;
    }
    if (o.kind == REG_KIND_KV) {
        put_key_fields(&j, &o.record->kv);
        return condition;
    }
    if (o.kind == REG_KIND_SERVICE) {
        put_instance_fields(&j, rd, &o.record->service);
        reg_condition(rd, &o.record->service, &condition);
    } else {
        json_put_str(&j, "Address", o.record->node.address);
        json_key(&j, "Meta");
        render_map(&j, o.record->node.meta);
        reg_node_condition(rd, o.record->node.name, &condition);
    }
    json_put_cstr(&j, "State", reg_state_name(condition.state));
    json_put_optional_str(&j, "Why", condition.why);
    return condition;
}

bool feed_wants(const struct feed_target *t, struct feed_object o)
{
    const struct feed_query *q = &t->query;
    if (o.kind == REG_KIND_SERVICE) {
        const struct reg_service *s = &o.record->service;
        return (q->catalog || (q->service.len > 0 && slice_ieq(q->service, s->name))) &&
               reg_instance_is_visible(t->acl, s->name, s->node);
    }
    if (o.kind == REG_KIND_NODE) {
        return q->catalog && acl_may(t->acl, ACL_NODE, o.record->node.name, ACL_READ);
    }
    return q->keys && slice_starts(o.record->kv.key, q->prefix) &&
           key_listing_includes(&t->listing, o.record->kv.key);
}

/* Writes the records of @kind that @it returns, and ends @it. */
static void write_all(struct feed_target *t,
                      struct reg_iter *it,
                      enum reg_kind kind,
                      struct buf *line)
{
    struct reg_record record;
    const struct feed_object o = {kind, &record, true};
    while (kind == REG_KIND_SERVICE ? reg_instances_next(it, &record.service)
           : kind == REG_KIND_NODE  ? reg_nodes_next(it, &record.node)
                                    : reg_kvs_next(it, &record.kv)) {
        if (kind != REG_KIND_KV || feed_wants(t, o)) { /* the reader filters the others */
            (void)feed_format(line, it->rd, o);
            feed_add(t, line);
        }
    }
    reg_iter_end(it);
}

void feed_write_state(struct feed_target *t, struct reg_reader *rd)
{
    struct buf line = BUF_INIT;
    struct reg_iter it;
    buf_add_str(&line, "{\"Reset\":true");
    feed_add(t, &line);
    if (t->query.catalog) {
        reg_nodes(rd, &it);
        write_all(t, &it, REG_KIND_NODE, &line);
        reg_all_instances(rd, &it);
        write_all(t, &it, REG_KIND_SERVICE, &line);
    } else if (t->query.service.len > 0) {
        reg_instances(rd, &it, t->query.service);
        write_all(t, &it, REG_KIND_SERVICE, &line);
    }
    if (t->query.keys) {
        reg_kvs(rd, &it, t->query.prefix, slice_of(NULL, 0));
        write_all(t, &it, REG_KIND_KV, &line);
    }
    close_line(t);
    buf_fini(&line);
}
