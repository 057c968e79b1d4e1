/* Formats the lines of the feed, and writes the whole state for a reset. */
#include "api/history/feed.h"
#include "api/json/render.h"
#include "registry/acl/visibility.h"
#include "registry/history/history_purge.h"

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

static struct json begin_object(struct buf *b, const char *kind)
{
    buf_reset(b);
    struct json j = json_to(b);
    json_obj(&j);
    json_put_cstr(&j, "Kind", kind);
    return j;
}

static void put_condition(struct json *j, const struct reg_condition *condition)
{
    json_put_cstr(j, "State", reg_state_name(condition->state));
    if (condition->why.len > 0) {
        json_put_str(j, "Why", condition->why);
    }
}

void feed_format_instance(struct buf *b,
                          struct reg_reader *rd,
                          const struct reg_service *s,
                          const struct reg_condition *condition)
{
    struct json j = begin_object(b, "instance");
    struct reg_node node;
    json_put_str(&j, "Service", s->name);
    json_put_str(&j, "ID", s->id);
    json_put_str(&j, "Node", s->node);
    if (condition == NULL) {
        json_put_bool(&j, "Gone", true);
        return;
    }
    const bool uses_node_address = s->address.len == 0 && reg_node_find(rd, s->node, &node);
    json_put_str(&j, "Address", uses_node_address ? node.address : s->address);
    json_put_i64(&j, "Port", s->port);
    json_key(&j, "Tags");
    render_strings(&j, s->tags);
    json_key(&j, "Meta");
    render_map(&j, s->meta);
    json_key(&j, "Weights");
    json_obj(&j);
    json_put_i64(&j, "Passing", s->weight_passing);
    json_put_i64(&j, "Warning", s->weight_warning);
    json_obj_end(&j);
    put_condition(&j, condition);
}

void feed_format_node(struct buf *b, struct reg_reader *rd, const struct reg_node *n, bool exists)
{
    struct json j = begin_object(b, "node");
    struct reg_condition condition;
    json_put_str(&j, "Node", n->name);
    if (!exists) {
        json_put_bool(&j, "Gone", true);
        return;
    }
    json_put_str(&j, "Address", n->address);
    json_key(&j, "Meta");
    render_map(&j, n->meta);
    reg_node_condition(rd, n->name, &condition);
    put_condition(&j, &condition);
}

void feed_format_key(struct buf *b, const struct reg_kv *kv, bool exists)
{
    struct json j = begin_object(b, "key");
    json_put_str(&j, "Key", kv->key);
    if (!exists) {
        json_put_bool(&j, "Gone", true);
        return;
    }
    json_key(&j, "Value");
    if (reg_kv_is_purged(kv)) {
        json_nil(&j);
        json_put_bool(&j, "Purged", true);
    } else {
        json_base64(&j, kv->value);
    }
    json_put_u64(&j, "Flags", kv->flags);
    if (kv->session.len > 0) {
        json_put_str(&j, "Session", kv->session);
    }
}

bool feed_wants_instance(const struct feed_target *t, const struct reg_service *s)
{
    const bool selected =
        t->query.catalog || (t->query.service.len > 0 && slice_ieq(t->query.service, s->name));
    return selected && reg_instance_is_visible(t->acl, s->name, s->node);
}

bool feed_wants_node(const struct feed_target *t, struct slice name)
{
    return t->query.catalog && acl_may(t->acl, ACL_NODE, name, ACL_READ);
}

bool feed_wants_key(const struct feed_target *t, struct slice key)
{
    return t->query.keys && slice_starts(key, t->query.prefix) &&
           key_listing_includes(&t->listing, key);
}

static void write_nodes(struct feed_target *t, struct reg_reader *rd, struct buf *object)
{
    struct reg_iter it;
    struct reg_node node;
    reg_nodes(rd, &it);
    while (reg_nodes_next(&it, &node)) {
        feed_format_node(object, rd, &node, true);
        feed_add(t, object);
    }
    reg_iter_end(&it);
}

static void write_instances(struct feed_target *t, struct reg_reader *rd, struct buf *object)
{
    struct reg_iter it;
    struct reg_service s;
    struct reg_condition condition;
    if (t->query.catalog) {
        reg_all_instances(rd, &it);
    } else {
        reg_instances(rd, &it, t->query.service);
    }
    while (reg_instances_next(&it, &s)) {
        reg_condition(rd, &s, &condition);
        feed_format_instance(object, rd, &s, &condition);
        feed_add(t, object);
    }
    reg_iter_end(&it);
}

static void write_keys(struct feed_target *t, struct reg_reader *rd, struct buf *object)
{
    struct reg_iter it;
    struct reg_kv kv;
    reg_kvs(rd, &it, t->query.prefix, slice_of(NULL, 0));
    while (reg_kvs_next(&it, &kv)) {
        if (feed_wants_key(t, kv.key)) {
            feed_format_key(object, &kv, true);
            feed_add(t, object);
        }
    }
    reg_iter_end(&it);
}

void feed_write_state(struct feed_target *t, struct reg_reader *rd)
{
    struct buf object = BUF_INIT;
    buf_add_str(&object, "{\"Reset\":true");
    feed_add(t, &object);
    if (t->query.catalog) {
        write_nodes(t, rd, &object);
    }
    if (t->query.catalog || t->query.service.len > 0) {
        write_instances(t, rd, &object);
    }
    if (t->query.keys) {
        write_keys(t, rd, &object);
    }
    close_line(t);
    buf_fini(&object);
}
