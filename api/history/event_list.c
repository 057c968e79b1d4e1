/* Merges events, so that one incident does not push the others out of the list:
 *
 * - Instances of a service that change in the same way become one event with a count.
 * - The failures and recoveries of one instance become a flapping event.
 * - The instances that leave a server become one event, which is part of that server's failure.
 * - The keys of one command become one event. So do keys of one folder and author without a note.
 *
 * A merged event is listed at the time of its newest change. Two rules keep that from misleading:
 *
 * - A change is not listed above a later change of the same instance, node or key. The exception is
 *   a key that is created and deleted repeatedly, such as a lock. It has one event for each action.
 * - A group of instances does not span an opposite change of its service. Otherwise a rolling
 *   restart would look like an outage of all instances.
 */
#include "api/history/event_list.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/hash_map.h"

enum {
    MERGE_GAP_MS = 4 * 60 * 1000, /* the longest time between two merged changes */
    MERGE_CANDIDATES = 8,         /* the last events of the list that a change can join */
    DROPPED_MAX = 256,            /* events beyond the limit, after which merging stops */
    MEMBERS_NAMED = 3,
};

struct slot {
    struct event event;
    char *texts; /* the memory of the event's slices */
    unsigned named_members;
    uint64_t oldest_index; /* of its keys */
    bool is_bulk_delete;   /* it stays separate, so that its index can be used for an undo */
    bool is_closed;        /* an opposite change of its service precedes it */
};

struct event_list {
    unsigned n;
    unsigned limit;
    unsigned dropped;
    bool lists_keys;
    bool failed;
    struct slot deletion;     /* the keys that the current command deletes, if the count is not 0 */
    struct hash_map subjects; /* the set of (slot, subject) */
    struct slot slots[];
};

struct event_list *event_list_new(unsigned limit, bool lists_keys)
{
    struct event_list *list = calloc(1, sizeof *list + limit * sizeof list->slots[0]);
    if (list != NULL) {
        list->limit = limit;
        list->lists_keys = lists_keys;
    }
    return list;
}

void event_list_free(struct event_list *list)
{
    for (unsigned i = 0; i < list->n; i++) {
        free(list->slots[i].texts);
    }
    free(list->deletion.texts);
    hash_map_fini(&list->subjects);
    free(list);
}

/* Replaces the event of @slot with a deep copy of @e, whose texts may point into the slot. */
static void slot_store(struct event_list *list, struct slot *slot, struct event e)
{
    struct slice *const texts[] = {&e.service, &e.instance, &e.node,        &e.previous_node,
                                   &e.members, &e.key,      &e.object,      &e.reason,
                                   &e.author,  &e.server,   &e.missing.raw, &e.short_reason};
    size_t size = 0;
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        size += texts[i]->len;
    }
    char *memory = malloc(size + 1);
    if (memory == NULL) {
        list->failed = true;
        return;
    }
    char *next = memory;
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        if (texts[i]->len > 0) {
            texts[i]->p = memcpy(next, texts[i]->p, texts[i]->len);
            next += texts[i]->len;
        }
    }
    free(slot->texts);
    slot->texts = memory;
    slot->event = e;
}

static uint64_t subject_key(const struct event_list *list,
                            const struct slot *slot,
                            uint64_t subject)
{
    return subject ^ hash64_mix((uint64_t)(slot - list->slots));
}

/* Records that @slot contains @subject. Returns false if it already did. */
static bool slot_add_subject(struct event_list *list, const struct slot *slot, uint64_t subject)
{
    return hash_map_put(&list->subjects, subject_key(list, slot, subject), 0);
}

static bool slot_has_subject(const struct event_list *list,
                             const struct slot *slot,
                             uint64_t subject)
{
    return hash_map_find(&list->subjects, subject_key(list, slot, subject)) != NULL;
}

/* Returns true if merging @e into @slot would list it above a later change of its subject. Moves
 * and repeated writes are ignored, because their order does not affect the subject's state. */
static bool would_reorder(const struct event_list *list,
                          const struct slot *slot,
                          const struct event *e)
{
    for (const struct slot *below = slot + 1; below < list->slots + list->n; below++) {
        const struct event *later = &below->event;
        const bool has_subject = below->is_bulk_delete
                                     ? e->type == EVENT_KEY && slice_starts(e->key, later->key)
                                     : slot_has_subject(list, below, e->subject);
        if (has_subject && later->type != EVENT_MOVED &&
            (e->type != EVENT_KEY || later->action != e->action)) {
            return true;
        }
    }
    return false;
}

/* Adds the instance of @e to the first few that the event of @slot names. */
static void slot_name_member(struct event_list *list, struct slot *slot, const struct event *e)
{
    if (e->service.len == 0 || slot->named_members > MEMBERS_NAMED) {
        return;
    }
    struct event named = slot->event;
    struct buf members = BUF_INIT;
    buf_add_slice(&members, named.members);
    buf_add_str(&members, named.members.len > 0 ? ", " : "");
    if (slot->named_members++ == MEMBERS_NAMED) {
        buf_add_str(&members, "...");
    } else {
        buf_add_str(&members, e->shows_node ? "node " : "");
        buf_add_slice(&members, e->shows_node ? e->node : e->instance);
    }
    named.members = buf_slice(&members);
    list->failed = list->failed || !buf_ok(&members);
    slot_store(list, slot, named);
    buf_fini(&members);
}

static unsigned first_candidate(const struct event_list *list)
{
    return list->n > MERGE_CANDIDATES ? list->n - MERGE_CANDIDATES : 0;
}

static bool is_near(const struct event *newer, int64_t ms)
{
    return newer->first_ms - ms < MERGE_GAP_MS;
}

bool event_list_accepts(const struct event_list *list, int64_t ms)
{
    bool accepts = list->n < list->limit;
    for (unsigned i = first_candidate(list); !accepts && i < list->n; i++) {
        accepts = is_near(&list->slots[i].event, ms);
    }
    return accepts && list->dropped < DROPPED_MAX && !list->failed;
}

static void event_list_add_changes(struct event *newer, const struct event *older)
{
    newer->count += older->count;
    newer->first_ms = older->first_ms;
    newer->until_ms = newer->until_ms == older->until_ms ? newer->until_ms : 0;
}

static bool has_same_author(const struct event *a, const struct event *b)
{
    return slice_eq(a->author, b->author) && slice_eq(a->server, b->server) &&
           a->is_undo == b->is_undo;
}

/* ---- Instances and nodes ---- */

static bool is_check_result(const struct event *e)
{
    return e->type <= EVENT_FLAPPING && e->from != REG_IS_MAINTAINED && e->from != REG_IS_AWAY &&
           e->to != REG_IS_MAINTAINED && e->to != REG_IS_AWAY;
}

/* Only a recovery starts a flapping event, so that a failure that still lasts stays separate. */
static bool merge_flapping(struct event_list *list, struct slot *slot, const struct event *e)
{
    struct event merged = slot->event;
    if (!is_check_result(&merged) || !is_check_result(e) || merged.subject != e->subject ||
        merged.to != REG_IS_PASSING || e->from == REG_STATES ||
        (merged.type == EVENT_HEALTH && merged.count > 1) || would_reorder(list, slot, e)) {
        return false;
    }
    merged.type = EVENT_FLAPPING;
    merged.from = e->to;
    if (merged.reason.len == 0 || e->to == REG_IS_CRITICAL) {
        merged.reason = e->reason;
        merged.short_reason = e->short_reason;
    }
    event_list_add_changes(&merged, e);
    slot_store(list, slot, merged);
    return true;
}

static struct slice skip_non_letters(struct slice s)
{
    while (s.len > 0 && (slice_lower(s.p[0]) < 'a' || slice_lower(s.p[0]) > 'z')) {
        s = slice_from(s, 1);
    }
    return s;
}

/* Each check's output names its own address, so only the letters are compared. */
static bool is_same_failure(struct slice a, struct slice b)
{
    for (;; a = slice_from(a, 1), b = slice_from(b, 1)) {
        a = skip_non_letters(a);
        b = skip_non_letters(b);
        if (a.len == 0 || b.len == 0 || a.p[0] != b.p[0]) {
            return a.len == 0 && b.len == 0;
        }
    }
}

static bool has_same_reason(const struct event *a, const struct event *b)
{
    if (a->type != EVENT_HEALTH) {
        return slice_eq(a->reason, b->reason);
    }
    const bool fails = a->to == REG_IS_CRITICAL || a->to == REG_IS_WARNING;
    return !fails || is_same_failure(a->reason, b->reason);
}

/* Merges equal changes of different instances, and repeated changes of a node or ACL object. */
static bool merge_equal(struct event_list *list, struct slot *slot, const struct event *e)
{
    struct event *newer = &slot->event;
    if (newer->type != e->type || newer->from != e->from || newer->to != e->to ||
        newer->action != e->action || newer->moved > 0 || !slice_eq(newer->service, e->service) ||
        !slice_eq(newer->object, e->object) || !has_same_author(newer, e) ||
        !has_same_reason(newer, e)) {
        return false;
    }
    if (slot->is_closed || (e->type != EVENT_ACL && would_reorder(list, slot, e))) {
        return false;
    }
    if (e->service.len > 0 ? !slot_add_subject(list, slot, e->subject)
                           : newer->subject != e->subject) {
        return false;
    }
    event_list_add_changes(newer, e);
    slot_name_member(list, slot, e);
    return true;
}

/* Returns 1 if @e adds an instance or makes it healthy, -1 for the opposite, and otherwise 0. */
static int capacity_change(const struct event *e)
{
    if (e->type == EVENT_HEALTH) {
        const bool was_healthy = e->from != REG_STATES && reg_state_is_healthy(e->from);
        return (int)reg_state_is_healthy(e->to) - (int)was_healthy;
    }
    return (int)(e->type == EVENT_REGISTERED) - (int)(e->type == EVENT_DEREGISTERED);
}

/* Keeps older changes out of the groups of the service of @e that have the opposite effect. */
static void close_opposite_groups(struct event_list *list, const struct event *e)
{
    for (unsigned i = first_candidate(list); e->service.len > 0 && i < list->n; i++) {
        const struct event *group = &list->slots[i].event;
        if (capacity_change(group) * capacity_change(e) < 0 &&
            slice_eq(group->service, e->service)) {
            list->slots[i].is_closed = true;
        }
    }
}

static bool is_server_failure(const struct event *e)
{
    return e->type == EVENT_HEALTH && e->service.len == 0 && e->to == REG_IS_AWAY;
}

/* Returns the oldest listed event about the health of @node or a move from it, if it is near. */
static struct slot *find_server_event(struct event_list *list, struct slice node, int64_t ms)
{
    for (unsigned i = list->n; i-- > 0;) {
        const struct event *e = &list->slots[i].event;
        const bool is_about_node = e->type <= EVENT_FLAPPING && e->service.len == 0;
        if (is_about_node ? slice_ieq(e->node, node)
                          : e->type == EVENT_MOVED && slice_ieq(e->previous_node, node)) {
            return is_near(e, ms) ? &list->slots[i] : NULL;
        }
    }
    return NULL;
}

/* A move with an author is a client's new registration, and not part of a failover. */
static bool merge_move(struct event_list *list, const struct event *e)
{
    struct slot *slot = find_server_event(list, e->previous_node, e->ms);
    if (slot == NULL || !has_same_author(&slot->event, e)) {
        return false;
    }
    struct event *newer = &slot->event;
    if (is_server_failure(newer)) {
        newer->moved++;
        return true;
    }
    if (newer->type != EVENT_MOVED || !slot_add_subject(list, slot, e->subject)) {
        return false;
    }
    if (!slice_eq(newer->service, e->service)) {
        newer->service.len = newer->instance.len = 0;
        newer->node = newer->previous_node;
    } else if (!slice_eq(newer->node, e->node)) {
        newer->node.len = 0;
    }
    event_list_add_changes(newer, e);
    slot_name_member(list, slot, e);
    return true;
}

/* Replaces the moves that followed a server's failure with the failure itself. */
static bool merge_server_failure(struct event_list *list, const struct event *e)
{
    struct slot *slot = find_server_event(list, e->node, e->ms);
    if (slot == NULL || slot->event.type != EVENT_MOVED || !has_same_author(&slot->event, e)) {
        return false;
    }
    struct event failure = *e;
    failure.index = slot->event.index; /* keeps the list sorted */
    failure.ms = slot->event.ms;
    failure.moved = slot->event.count;
    slot_store(list, slot, failure);
    return true;
}

/* ---- Keys ---- */

/* Returns the longest prefix of @a that ends with a slash and is also a prefix of @b. */
static struct slice common_folder(struct slice a, struct slice b)
{
    size_t len = 0;
    for (size_t i = 0; i < a.len && i < b.len && a.p[i] == b.p[i]; i++) {
        len = a.p[i] == '/' ? i + 1 : len;
    }
    return slice_of(a.p, len);
}

static bool merge_key(struct event_list *list, struct slot *slot, const struct event *e)
{
    struct event *newer = &slot->event;
    if (newer->type != EVENT_KEY || slot->is_bulk_delete || newer->action != e->action ||
        !has_same_author(newer, e) || !has_same_reason(newer, e)) {
        return false;
    }
    if (newer->keys > 1 || newer->subject != e->subject) {
        const struct slice folder = common_folder(newer->key, e->key);
        const bool is_routine = folder.len > 0 && e->reason.len == 0;
        if (list->lists_keys || (!is_routine && slot->oldest_index != e->index) ||
            (!slot_has_subject(list, slot, e->subject) && would_reorder(list, slot, e))) {
            return false;
        }
        newer->key = folder;
        newer->keys += slot_add_subject(list, slot, e->subject) ? 1 : 0;
    }
    slot->oldest_index = e->index;
    newer->is_approximate = newer->is_approximate || e->is_approximate;
    event_list_add_changes(newer, e);
    return true;
}

/* ---- Adding events ---- */

typedef bool (*merge_fn)(struct event_list *list, struct slot *slot, const struct event *e);

static bool merge_with(struct event_list *list, const struct event *e, merge_fn merge)
{
    for (unsigned i = first_candidate(list); i < list->n; i++) {
        if (is_near(&list->slots[i].event, e->ms) && merge(list, &list->slots[i], e)) {
            return true;
        }
    }
    return false;
}

static bool try_merge(struct event_list *list, const struct event *e)
{
    if (e->type == EVENT_KEY) {
        return e->keys == 1 && merge_with(list, e, merge_key);
    }
    if (e->type == EVENT_MOVED) {
        return merge_move(list, e);
    }
    return e->type < EVENT_LEADER &&
           ((is_server_failure(e) && merge_server_failure(list, e)) ||
            merge_with(list, e, merge_flapping) || merge_with(list, e, merge_equal));
}

static void merge_or_append(struct event_list *list, const struct event *e)
{
    close_opposite_groups(list, e);
    if (try_merge(list, e) || e->count == 0) {
        return;
    }
    if (list->n == list->limit) {
        list->dropped++;
        return;
    }
    struct slot *slot = &list->slots[list->n++];
    slot->oldest_index = e->index;
    slot->is_bulk_delete = e->keys > 1;
    slot_store(list, slot, *e);
    slot_name_member(list, slot, e);
    (void)slot_add_subject(list, slot, e->subject); /* the slot is new */
}

static void finish_deletion(struct event_list *list)
{
    if (list->deletion.event.count > 0) {
        merge_or_append(list, &list->deletion.event);
        list->deletion.event.count = 0;
    }
}

void event_list_add(struct event_list *list, const struct event *e)
{
    struct event *deletion = &list->deletion.event;
    if (deletion->index != e->index) {
        finish_deletion(list);
    }
    if (e->type != EVENT_KEY || e->action != EVENT_DELETED) {
        merge_or_append(list, e);
    } else if (deletion->count == 0) {
        slot_store(list, &list->deletion, *e);
    } else {
        deletion->key = common_folder(deletion->key, e->key);
        deletion->is_approximate = e->is_approximate;
        deletion->count += e->count;
        deletion->keys = deletion->count;
    }
}

void event_list_write(struct event_list *list, struct buf *out)
{
    struct json j = json_to(out);
    finish_deletion(list);
    json_arr(&j);
    for (unsigned i = 0; i < list->n; i++) {
        event_write(&j, &list->slots[i].event);
    }
    json_arr_end(&j);
    out->failed = out->failed || list->failed || list->subjects.failed;
}
