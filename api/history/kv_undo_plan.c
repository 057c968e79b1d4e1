/* Merges two sorted scans of the keys: one at the target index and one of the current state. */
#include "api/history/kv_undo_plan.h"

#include <sys/param.h>

#include "api/endpoints/route_keys.h"
#include "api/gateways/split_state.h"
#include "base/text/json_emit.h"
#include "registry/catalog/service_names.h"
#include "registry/feature.h"
#include "registry/history/changelog.h"
#include "registry/history/history_purge.h"
#include "registry/kv/reserved_keys.h"

enum {
    /* A historical read keeps the values that it reconstructs until its transaction ends. */
    KEYS_PER_READ = 64,
    KEY_SHOWN_MAX = 200 /* bytes of a key in an error message */
};

struct comparison {
    struct kv_undo *undo;
    struct reg_reader *then, *now;
    struct reg_iter current_keys;
    struct reg_kv current; /* the first current key that has not been compared */
    bool has_current;
};

enum kv_undo_action kv_undo_decide(const struct reg_kv *target,
                                   const struct reg_kv *current,
                                   bool force)
{
    if (target != NULL && reg_kv_is_purged(target)) {
        return KV_UNDO_PURGED;
    }
    if (current == NULL) {
        return target != NULL ? KV_UNDO_CREATE : KV_UNDO_NONE;
    }
    if (target != NULL && target->flags == current->flags &&
        slice_eq(target->value, current->value)) {
        return KV_UNDO_NONE;
    }
    if (current->session.len > 0 && !force) {
        return KV_UNDO_LOCKED;
    }
    return target != NULL ? KV_UNDO_CHANGE : KV_UNDO_DELETE;
}

static void list_key(struct json *j, struct slice key, const char *field, const char *value)
{
    json_emit(j, "{Key:?", J(key));
    json_put_cstr(j, field, value);
    json_obj_end(j);
}

static void block_key(struct kv_undo *undo, struct slice key, enum kv_undo_action reason)
{
    const int shown = (int)MIN(key.len, KEY_SHOWN_MAX);
    if (undo->skip_blocked) {
        list_key(&undo->skipped, key, "Reason", reason == KV_UNDO_LOCKED ? "locked" : "purged");
    } else if (reason == KV_UNDO_LOCKED) {
        stepped_write_refuse(&undo->write, 409,
                             "A session holds a lock on %.*s. Use -skip-blocked to revert only the "
                             "other keys, or -force to revert locked keys too (API: "
                             "?skip-blocked, ?force)",
                             shown, key.p);
    } else {
        stepped_write_refuse(&undo->write, 409,
                             "The earlier value of %.*s was purged and cannot be restored. Use "
                             "-skip-blocked (API: ?skip-blocked) to revert only the other keys",
                             shown, key.p);
    }
}

/* Blocks @target if it is a traffic split that /v1/routes/split would refuse. Returns true then. */
static bool block_unmet_split(const struct comparison *c, const struct reg_kv *target)
{
    struct kv_undo *undo = c->undo;
    struct slice service;
    struct route_split split;
    if (!route_split_is_key(target->key, &service) ||
        route_split_parse(target->value, &split, NULL) != 0) {
        return false;
    }
    const struct split_group *empty =
        split_find_empty_group(c->now, &split, service, undo->route_imports);
    if (empty != NULL && undo->skip_blocked) {
        list_key(&undo->skipped, target->key, "Reason", "split_unmet");
    } else if (empty != NULL) {
        stepped_write_refuse(&undo->write, 409,
                             "The earlier split of %.*s gives %u%% to the tag %s, which has no "
                             "passing instance. Use -force to restore it anyway, or -skip-blocked "
                             "to revert only the other keys (API: ?force, ?skip-blocked)",
                             (int)MIN(service.len, KEY_SHOWN_MAX), service.p, empty->percent,
                             empty->tag);
    }
    return empty != NULL;
}

/* Parses the split in @entry, which can be NULL. @out has no groups if there is no valid one. */
static void read_split(const struct reg_kv *entry, struct route_split *out)
{
    struct slice service;
    if (entry == NULL || !route_split_is_key(entry->key, &service) ||
        route_split_parse(entry->value, out, NULL) != 0) {
        out->n_groups = 0;
        out->for_lookups = false;
    }
}

/* Blocks a change or a deletion after which the split no longer applies to lookups, because they
 * would return the instances without a share again. Returns true if it has blocked @key. */
static bool block_lost_lookups(struct kv_undo *undo,
                               struct slice key,
                               const struct route_split *before,
                               const struct route_split *after)
{
    if (!before->for_lookups || after->for_lookups) {
        return false;
    }
    if (undo->skip_blocked) {
        list_key(&undo->skipped, key, "Reason", "split_lookups");
    } else {
        stepped_write_refuse(&undo->write, 409,
                             "The earlier state of %.*s does not apply to lookups, so they would "
                             "return all instances again. Change the split with `rollcall routes "
                             "split`, or use -force or -skip-blocked (API: ?force, ?skip-blocked)",
                             (int)MIN(key.len, KEY_SHOWN_MAX), key.p);
    }
    return true;
}

static void put_split(struct json *j, const char *field, const struct route_split *split)
{
    struct buf text = BUF_INIT;
    route_split_describe_stored(&text, split);
    json_key(j, field);
    json_emit(j, "?", J(&text));
    buf_fini(&text);
}

/* Returns the number of passing instances of @service that lookups omit under @split. */
static unsigned count_omitted(struct reg_reader *reader,
                              const struct route_split *split,
                              struct slice service)
{
    const struct split_state state = split_state_of_lookups(reader, split, service);
    unsigned count = 0;
    for (unsigned i = 0; i <= split->n_groups; i++) {
        count += state.shares[i] > 0 ? 0 : state.counts[i];
    }
    return count;
}

/* Writes the warning about the split in @key. @before or @after applies to lookups. */
static void put_split_warning(const struct comparison *c,
                              struct slice key,
                              const struct route_split *before,
                              const struct route_split *after)
{
    struct buf text = BUF_INIT;
    struct slice service;
    if (!after->for_lookups && route_split_is_key(key, &service)) {
        const unsigned count = count_omitted(c->now, before, service);
        if (count > 0) {
            buf_printf(&text, "Lookups then also return %u passing %s without a share", count,
                       count == 1 ? "instance" : "instances");
        }
    }
    json_put_optional_str(&c->undo->keys, "Warning", buf_slice(&text));
    buf_fini(&text);
}

static void refuse_modified_key(struct kv_undo *undo, struct slice key)
{
    stepped_write_refuse(&undo->write, 409, "Key modified after the ?cas index: %.*s", (int)key.len,
                         key.p);
}

/* Requires the permissions that a route, a split or a preview needs besides that for its key. */
static void undo_require_services(const struct comparison *c, const struct reg_kv_op *op)
{
    struct stepped_write *write = &c->undo->write;
    struct buf service = BUF_INIT;
    if (route_keys_find_denied(c->now, write->acl, c->undo->route_imports, op, &service)) {
        stepped_write_require(write, ACL_SERVICE, buf_slice(&service));
        stepped_write_refuse(write, 500, "Out of memory"); /* unless the service is the reason */
    }
    buf_fini(&service);
}

/* Plans one key. At least one of @target and @current is not NULL. */
static void plan_key(const struct comparison *c,
                     const struct reg_kv *target,
                     const struct reg_kv *current)
{
    static const char *const verbs[] = {
        [KV_UNDO_CREATE] = "create", [KV_UNDO_CHANGE] = "change", [KV_UNDO_DELETE] = "delete"};
    struct kv_undo *undo = c->undo;
    const struct slice key = target != NULL ? target->key : current->key;
    const enum kv_undo_action action = kv_undo_decide(target, current, undo->force);
    if (action == KV_UNDO_NONE || kv_is_reserved(key) ||
        !key_listing_includes(&undo->listing, key)) {
        return;
    }
    stepped_write_require(&undo->write, ACL_KEY, key);
    if (action == KV_UNDO_LOCKED || action == KV_UNDO_PURGED) {
        block_key(undo, key, action);
        return;
    }
    struct route_split before;
    struct route_split after;
    read_split(current, &before);
    read_split(target, &after);
    if (!undo->force && ((target != NULL && block_unmet_split(c, target)) ||
                         block_lost_lookups(undo, key, &before, &after))) {
        return;
    }
    if (current != NULL && current->modify_index > undo->cas) {
        refuse_modified_key(undo, key);
    }
    struct reg_txn_op op = {.kind = REG_TXN_KV, .kv = {.verb = REG_KV_DELETE_CAS, .key = key}};
    if (target != NULL) {
        op.kv.verb = REG_KV_CAS;
        op.kv.value = target->value;
        op.kv.flags = target->flags;
        undo->write.growth += (int64_t)(key.len + target->value.len);
    }
    if (current != NULL) {
        op.kv.index = current->modify_index;
        undo->write.growth -= (int64_t)(key.len + current->value.len);
    }
    undo_require_services(c, &op.kv);
    write_plan_add(&undo->write.plan, &op, 1, 1);
    json_emit(&undo->keys, "{Key:?,Act:?", J(key), J(verbs[action]));
    if (before.for_lookups || after.for_lookups) {
        put_split(&undo->keys, "SplitBefore", &before);
        put_split(&undo->keys, "SplitAfter", &after);
        put_split_warning(c, key, &before, &after);
    }
    json_obj_end(&undo->keys);
}

/* Plans the current keys that sort before @target, and then @target. NULL plans all that remain. */
static void plan_through(struct comparison *c, const struct reg_kv *target)
{
    while (c->has_current && c->undo->write.status == 0) {
        const int order = target != NULL ? slice_cmp(c->current.key, target->key) : -1;
        if (order > 0) {
            break;
        }
        plan_key(c, order == 0 ? target : NULL, &c->current);
        c->has_current = reg_kvs_next(&c->current_keys, &c->current);
        if (order == 0) {
            return;
        }
    }
    if (target != NULL) {
        plan_key(c, target, NULL);
    }
}

static void begin_target_read(struct comparison *c)
{
    reg_read_begin(c->then);
    (void)reg_read_as(c->then, c->undo->listing.acl);
    if (reg_read_at(c->then, c->undo->target) != 0) {
        stepped_write_refuse(&c->undo->write, 410, "History is no longer retained for that time");
    }
}

/* Applies ?cas to deleted keys, which have no ModifyIndex to compare. */
static void check_deletions(struct comparison *c)
{
    struct kv_undo *undo = c->undo;
    struct reg_change change;
    struct reg_kv target;
    struct reg_changelog *log = reg_changelog_forward(c->now, undo->cas);
    reg_changelog_filter_kinds(log, 1U << REG_KIND_KV);
    if (undo->recurse) {
        reg_changelog_filter_prefix(log, undo->key);
    } else {
        reg_changelog_filter_row(log, REG_KIND_KV, undo->key, SLICE_LIT(""));
    }
    begin_target_read(c);
    while (undo->write.status == 0 && reg_changelog_next(log, &change)) {
        if (!change.exists && key_listing_includes(&undo->listing, change.before.kv.key) &&
            reg_kv_find(c->then, change.before.kv.key, &target)) {
            refuse_modified_key(undo, target.key);
        }
    }
    reg_read_end(c->then);
    reg_changelog_end(log);
}

static void plan_prefix(struct comparison *c)
{
    struct kv_undo *undo = c->undo;
    struct buf after = BUF_INIT;
    reg_kvs(c->now, &c->current_keys, undo->key, slice_of(NULL, 0));
    c->has_current = reg_kvs_next(&c->current_keys, &c->current);
    for (unsigned n = KEYS_PER_READ; n == KEYS_PER_READ && undo->write.status == 0;) {
        struct reg_iter it;
        struct reg_kv target = {.key = {NULL, 0}};
        begin_target_read(c);
        reg_kvs(c->then, &it, undo->key, buf_slice(&after));
        for (n = 0; n < KEYS_PER_READ && reg_kvs_next(&it, &target); n++) {
            plan_through(c, &target);
        }
        reg_iter_end(&it);
        buf_reset(&after);
        buf_add_slice(&after, target.key);
        if (!buf_ok(&after)) {
            stepped_write_refuse(&undo->write, 503, "Out of memory while comparing the keys");
        }
        undo->write.filtered |= reg_read_hid(c->then);
        reg_read_end(c->then);
    }
    plan_through(c, NULL);
    reg_iter_end(&c->current_keys);
    /* With the key list policy, the mark must not reveal whether unlisted keys exist. */
    undo->write.filtered |= reg_read_hid(c->now) || undo->listing.check_each_key;
    buf_fini(&after);
}

static void plan_single_key(struct comparison *c)
{
    struct reg_kv target;
    begin_target_read(c);
    const bool existed = reg_kv_find(c->then, c->undo->key, &target);
    const bool exists = reg_kv_find(c->now, c->undo->key, &c->current);
    if (existed || exists) {
        plan_key(c, existed ? &target : NULL, exists ? &c->current : NULL);
    }
    reg_read_end(c->then);
}

void kv_undo_plan(void *arg)
{
    struct kv_undo *undo = arg;
    struct comparison c = {.undo = undo};
    if (reg_reader_open(undo->store, NULL, NULL, &c.then) != 0 ||
        reg_reader_open(undo->store, NULL, NULL, &c.now) != 0) {
        stepped_write_refuse(&undo->write, 503, "Too many large reads are in progress; try again");
    } else {
        reg_read_begin(c.now);
        (void)reg_read_as(c.now, undo->listing.acl);
        undo->index = reg_read_index(c.now);
        if (undo->cas < undo->index) {
            check_deletions(&c);
        }
        if (undo->recurse) {
            plan_prefix(&c);
        } else {
            plan_single_key(&c);
        }
        reg_read_end(c.now);
    }
    reg_reader_close(c.then);
    reg_reader_close(c.now);
}
