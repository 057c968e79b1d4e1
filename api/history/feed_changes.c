/* Converts the change log to feed lines. Each object is formatted once for all targets, with the
 * state that it had after its change. */
#include "api/history/feed.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "registry/catalog/service_names.h"
#include "registry/query/visibility.h"
#include "registry/snapshot/snapshot.h"

struct feed_writer {
    struct list *targets;
    struct reg_reader *rd;
    struct buf object;
    unsigned rows_max; /* for one command */
                       /* The current command: */
    uint64_t index;
    unsigned rows;
    struct hash_map written; /* the set of its instances and nodes */
};

static struct feed_target *feed_writer_target_of(struct list *link)
{
    return container_of(link, struct feed_target, link);
}

/* Ends the current command. Returns false if a target accepts no further changes. */
static bool end_command(struct feed_writer *w)
{
    bool has_space = true;
    for (struct list *l = w->targets->next; l != w->targets; l = l->next) {
        if (feed_writer_target_of(l)->line_is_open) {
            feed_end(feed_writer_target_of(l), w->index);
        }
        has_space = has_space && !feed_writer_target_of(l)->is_full;
    }
    w->rows = 0;
    hash_map_clear(&w->written);
    return has_space;
}

/* Writes a line for @t alone, with the checks that it cannot read redacted. */
static void write_filtered(struct feed_writer *w, struct feed_target *t, struct feed_object o)
{
    struct buf object = BUF_INIT;
    const struct acl *previous = reg_read_as(w->rd, t->acl);
    (void)feed_format(&object, w->rd, o);
    (void)reg_read_as(w->rd, previous);
    feed_add(t, &object);
    buf_fini(&object);
}

static void write_object(struct feed_writer *w, struct feed_object o)
{
    struct reg_condition condition = {.checked = false};
    buf_reset(&w->object);
    for (struct list *l = w->targets->next; l != w->targets; l = l->next) {
        struct feed_target *t = feed_writer_target_of(l);
        if (!feed_wants(t, o)) {
            continue;
        }
        if (w->object.len == 0) {
            condition = feed_format(&w->object, w->rd, o);
        }
        /* A check can keep its service name when another service reuses the instance ID. */
        if (condition.checked && !reg_check_is_visible(t->acl, &condition.by)) {
            write_filtered(w, t, o);
        } else {
            feed_add(t, &w->object);
        }
    }
}

/* Writes the instance @id of @node, or the node itself if @id is empty, once for each command. */
static void write_current(struct feed_writer *w, struct slice node, struct slice id)
{
    struct reg_record record;
    if (hash_map_put(&w->written, hash64_pair(node, id), 0) &&
        (id.len > 0 ? reg_service_find(w->rd, node, id, &record.service)
                    : reg_node_find(w->rd, node, &record.node))) {
        write_object(
            w, (struct feed_object){id.len > 0 ? REG_KIND_SERVICE : REG_KIND_NODE, &record, true});
    }
}

/* Writes the instances of a node that a change of its address, or else of its @check, affects. */
static void write_node_instances(struct feed_writer *w,
                                 struct slice node,
                                 const struct reg_check *check)
{
    struct reg_iter it;
    struct reg_record record;
    const struct reg_service *s = &record.service;
    const bool is_liveness = check != NULL && slice_is(check->check_id, "serfHealth");
    reg_node_services(w->rd, &it, node);
    while (reg_node_services_next(&it, &record.service) && ++w->rows <= w->rows_max) {
        if (check == NULL ? s->address.len == 0 : is_liveness || s->origin != REG_ORIGIN_CLUSTER) {
            write_object(w, (struct feed_object){REG_KIND_SERVICE, &record, true});
        }
    }
    reg_iter_end(&it);
}

/* Most changes of a check only replace output that the feed does not show. */
static bool has_same_effect(const struct reg_check *a, const struct reg_check *b)
{
    const enum reg_state state = reg_state_of_check(b);
    return reg_state_of_check(a) == state && slice_eq(a->service_id, b->service_id) &&
           slice_ieq(a->service_name, b->service_name) &&
           (state == REG_IS_PASSING || slice_eq(reg_check_line(a), reg_check_line(b)));
}

static void feed_writer_write_check(struct feed_writer *w, const struct reg_check *check)
{
    write_current(w, check->node, check->service_id);
    if (check->service_id.len == 0) {
        write_node_instances(w, check->node, check);
    }
}

static void write_change(struct feed_writer *w, const struct reg_change *c)
{
    const struct reg_record *before = &c->before;
    const struct reg_record *last = c->exists ? &c->after : before;
    const bool is_update = c->existed && c->exists;
    /* An instance that changes its service is deleted from the old one. */
    if (c->kind != REG_KIND_CHECK &&
        (!c->exists || (is_update && c->kind == REG_KIND_SERVICE &&
                        !slice_ieq(before->service.name, last->service.name)))) {
        write_object(w, (struct feed_object){c->kind, before, false});
    }
    if (c->kind != REG_KIND_CHECK && !c->exists) {
        return;
    }
    switch (c->kind) {
        case REG_KIND_NODE:
            write_current(w, last->node.name, SLICE_LIT(""));
            if (is_update && !slice_eq(before->node.address, last->node.address)) {
                write_node_instances(w, last->node.name, NULL);
            }
            break;
        case REG_KIND_SERVICE:
            write_current(w, last->service.node, last->service.id);
            break;
        case REG_KIND_CHECK:
            if (is_update && !slice_eq(before->check.service_id, last->check.service_id)) {
                feed_writer_write_check(w, &before->check);
            }
            if (!is_update || !has_same_effect(&before->check, &last->check)) {
                feed_writer_write_check(w, &last->check);
            }
            break;
        case REG_KIND_KV:
            write_object(w, (struct feed_object){REG_KIND_KV, last, true});
            break;
    }
}

/* Restricts @log to the kinds that the targets need, and to the key prefix of a sole target. */
static void feed_writer_filter_log(struct reg_changelog *log, struct list *targets)
{
    unsigned kinds = 0;
    for (struct list *l = targets->next; l != targets; l = l->next) {
        const struct feed_query *query = &feed_writer_target_of(l)->query;
        kinds |= query->keys ? 1U << REG_KIND_KV : 0;
        if (query->catalog || query->service.len > 0) {
            kinds |= 1U << REG_KIND_NODE | 1U << REG_KIND_SERVICE | 1U << REG_KIND_CHECK;
        }
        if (targets->next == targets->prev && query->prefix.len > 0) {
            reg_changelog_filter_prefix(log, query->prefix);
        }
    }
    reg_changelog_filter_kinds(log, kinds);
}

int feed_write_changes(struct list *targets,
                       struct reg_reader *rd,
                       uint64_t from,
                       struct feed_limits limits,
                       uint64_t *upto)
{
    struct feed_writer w = {
        .targets = targets, .rd = rd, .rows_max = limits.command_rows, .index = from};
    struct reg_history history;
    struct reg_change c;
    uint64_t last = reg_read_index(rd);
    unsigned batch_rows = 0;
    reg_history(rd, &history);
    if (history.from_index == 0 || from < history.from_index || from < reg_restored_index(rd)) {
        return E_NOTFOUND;
    }
    struct reg_changelog *log = reg_changelog_forward(rd, from);
    feed_writer_filter_log(log, targets);
    while (w.rows <= limits.command_rows && reg_changelog_next(log, &c)) {
        if (c.index != w.index && w.rows > 0) {
            batch_rows += w.rows;
            if (!end_command(&w) || batch_rows >= limits.batch_rows) {
                last = w.index;
                break;
            }
        }
        w.index = c.index;
        w.rows++;
        reg_changelog_read_after(log);
        write_change(&w, &c);
    }
    reg_changelog_end(log);
    const int rc = w.rows > limits.command_rows ? E_TOOBIG : 0;
    if (rc == 0) {
        (void)end_command(&w); /* nothing follows */
        *upto = last;
    }
    buf_fini(&w.object);
    hash_map_fini(&w.written);
    return rc;
}
