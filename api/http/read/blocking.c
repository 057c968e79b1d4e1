/* How: groups sit in a hash table by query; a group is also in the dirty list, or in the waking
 * list, or in both. One that was only signalled to is in the list of these instead of the dirty
 * one. A group that wakes moves all its waiters to `waking` at once (a splice) and is drained from
 * there over as many turns as it takes; one whose index is already higher goes back.
 */
#include "api/http/read/blocking.h"

#include <assert.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/intrusive/hash_table.h"
#include "base/rand.h"

struct group {
    struct blocking *blocking;
    struct hash_node node;
    uint64_t index;
    struct list waiters;
    struct list waking;
    struct list dirty_link;
    struct list waking_link;
    struct answer *answer; /* for those in waking */
    size_t answer_bytes;   /* its part of blocking->answer_bytes */
    struct acl_who *who;
    struct reg_sub subs[API_WATCH_MAX];
    unsigned n_subs;
    unsigned signals; /* a bit for each of subs that is a mere signal */
    unsigned pins;
    uint32_t touches;
    uint32_t touches_seen; /* when it went away */
    bool away;
    bool signalled; /* dirty_link is in that list */
    bool owes;      /* a waiter's index is below that of the group */
    bool wake_all;  /* those in waking, whatever their index */
    bool missing;
    size_t key_len;
    char key[];
};

struct blocking {
    struct reg_watch *watch;
    struct hash_table groups;
    size_t names; /* their bytes */
    uint64_t names_max;
    uint64_t seed; /* of the hashes: clients choose the names */
    struct list dirty;
    struct list signalled;
    uint64_t room_us; /* when the next signal may go out */
    struct list waking;
    size_t answer_bytes;  /* of the groups in @waking */
    struct heap deadlines;
    size_t n; /* waiters */
};

struct blocking *blocking_new(struct reg_watch *watch, uint64_t names_max)
{
    struct blocking *b = calloc(1, sizeof *b);
    if (b == NULL) {
        return NULL;
    }
    b->watch = watch;
    b->names_max = names_max;
    rand_bytes(&b->seed, sizeof b->seed);
    list_init(&b->dirty);
    list_init(&b->signalled);
    list_init(&b->waking);
    return b;
}

void blocking_free(struct blocking *b)
{
    if (b == NULL) {
        return;
    }
    assert(b->n == 0);
    assert(b->groups.len == 0);
    hash_table_fini(&b->groups);
    free(b);
}

/* ---- groups ---- */

static void mark_dirty(struct group *g)
{
    g->touches++;
    if (list_empty(&g->waiters) && list_empty(&g->waking)) {
        g->index = 0; /* only pinned: the next to come looks */
    } else if (!g->away && (g->signalled || list_empty(&g->dirty_link))) {
        list_remove(&g->dirty_link);
        g->signalled = false;
        list_push(&g->blocking->dirty, &g->dirty_link);
    }
}

static void mark_signalled(struct group *g)
{
    if (g->away || (list_empty(&g->waiters) && list_empty(&g->waking))) {
        mark_dirty(g);
    } else if (list_empty(&g->dirty_link)) {
        g->signalled = true;
        list_push(&g->blocking->signalled, &g->dirty_link);
    }
}

static void on_touched(struct group *g, unsigned sub)
{
    if ((g->signals >> sub & 1) != 0) {
        mark_signalled(g);
    } else {
        mark_dirty(g);
    }
}

static void on_touched_0(struct reg_sub *sub)
{
    on_touched(container_of(sub, struct group, subs[0]), 0);
}
static void on_touched_1(struct reg_sub *sub)
{
    on_touched(container_of(sub, struct group, subs[1]), 1);
}
static void on_touched_2(struct reg_sub *sub)
{
    on_touched(container_of(sub, struct group, subs[2]), 2);
}
static void on_touched_3(struct reg_sub *sub)
{
    on_touched(container_of(sub, struct group, subs[3]), 3);
}
static void (*const on_touched_at[])(struct reg_sub *sub) = {on_touched_0, on_touched_1,
                                                             on_touched_2, on_touched_3};
static_assert(sizeof on_touched_at / sizeof on_touched_at[0] == API_WATCH_MAX,
              "one callback per place");

static struct group *group_new(struct blocking *b, uint64_t hash, struct slice key)
{
    struct group *g = b->names + key.len > b->names_max ? NULL : malloc(sizeof *g + key.len);
    if (g == NULL) {
        return NULL;
    }
    *g = (struct group){.blocking = b, .key_len = key.len};
    memcpy(g->key, key.p, key.len);
    list_init(&g->waiters);
    list_init(&g->waking);
    list_init(&g->dirty_link);
    list_init(&g->waking_link);
    hash_table_insert(&b->groups, &g->node, hash);
    b->names += key.len;
    return g;
}

static void unsubscribe(struct group *g)
{
    for (unsigned i = 0; i < g->n_subs; i++) {
        reg_watch_remove(g->blocking->watch, &g->subs[i]);
    }
    g->n_subs = 0;
}

/* Replace the answer for the waiters that are being woken. @answer may be NULL. */
static void set_answer(struct group *g, struct answer *answer)
{
    struct answer *old = g->answer;
    g->blocking->answer_bytes -= g->answer_bytes;
    g->answer = answer == NULL ? NULL : answer_ref(answer);
    g->answer_bytes = answer == NULL ? 0 : answer_size(answer);
    g->blocking->answer_bytes += g->answer_bytes;
    answer_unref(old);
}

static void free_if_unused(struct group *g)
{
    if (g->pins > 0 || !list_empty(&g->waiters) || !list_empty(&g->waking)) {
        return;
    }
    struct blocking *b = g->blocking;
    hash_table_remove(&b->groups, &g->node);
    b->names -= g->key_len;
    list_remove(&g->dirty_link);
    list_remove(&g->waking_link);
    unsubscribe(g);
    set_answer(g, NULL);
    acl_who_unref(g->who);
    free(g);
}

static uint64_t hash_of(const struct blocking *b, struct slice key)
{
    return hash64_mix(hash64(b->seed, key));
}

struct group *group_find(struct blocking *b, struct slice key)
{
    uint64_t hash = hash_of(b, key);
    HASH_TABLE_MATCHES(node, &b->groups, hash) {
        struct group *g = container_of(node, struct group, node);
        if (slice_eq(group_key(g), key)) {
            return g;
        }
    }
    return NULL;
}

struct group *group_get(struct blocking *b, struct slice key)
{
    struct group *g = group_find(b, key);
    if (g == NULL) {
        g = group_new(b, hash_of(b, key), key);
    }
    if (g != NULL) {
        g->pins++;
    }
    return g;
}

void group_set_who(struct group *g, struct acl_who *who)
{
    if (g->who == NULL && who != NULL) {
        g->who = acl_who_ref(who);
    }
}

struct acl_who *group_who(const struct group *g)
{
    return g->who;
}

void group_pin(struct group *g)
{
    g->pins++;
}

void group_unpin(struct group *g)
{
    assert(g->pins > 0);
    g->pins--;
    free_if_unused(g);
}

struct slice group_key(const struct group *g)
{
    return slice_of(g->key, g->key_len);
}

uint64_t group_index(const struct group *g)
{
    return g->index;
}

bool group_dirty(const struct group *g)
{
    return g->away || (!g->signalled && !list_empty(&g->dirty_link));
}

uint32_t group_touches(const struct group *g)
{
    return g->touches;
}

bool group_missing(const struct group *g)
{
    return g->missing;
}

void group_set_missing(struct group *g, bool missing)
{
    g->missing = missing;
}

bool group_accepts_gzip(const struct group *g)
{
    const struct list *const lists[] = {&g->waiters, &g->waking};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        for (struct list *link = lists[i]->next; link != lists[i]; link = link->next) {
            if (waiter_exchange(container_of(link, struct waiter, link))->accepts_gzip) {
                return true;
            }
        }
    }
    return false;
}

void group_mark(struct group *g)
{
    mark_dirty(g);
}

void group_away(struct group *g)
{
    assert(!g->away);
    g->away = true;
    g->touches_seen = g->touches;
}

void group_back(struct group *g)
{
    assert(g->away);
    g->away = false;
    if (g->touches != g->touches_seen) {
        mark_dirty(g);
    }
}

void group_owe(struct group *g)
{
    g->owes = true;
    mark_signalled(g);
}

bool group_owes(const struct group *g)
{
    return g->owes;
}

void group_subscribe(struct group *g, const struct api_resource *res)
{
    assert(res->n_watch <= API_WATCH_MAX);
    unsubscribe(g);
    g->signals = 0;
    for (unsigned i = 0; i < res->n_watch; i++) {
        g->subs[i] = (struct reg_sub){.touched = on_touched_at[i]};
        g->signals |= res->watch[i].signal ? 1u << i : 0;
        list_init(&g->subs[i].link);
        g->n_subs = i + 1;
        if (!res->watch[i].index_only &&
            reg_watch_add(g->blocking->watch, &g->subs[i], res->watch[i].kind,
                          res->watch[i].name) != 0) {
            mark_dirty(g);
        }
    }
}

void group_set(struct group *g, uint64_t index, struct answer *answer, bool all)
{
    g->index = index;
    if (answer == NULL) {
        return;
    }
    g->owes = false;
    set_answer(g, answer); /* those still being woken get the newer answer */
    g->wake_all = all;
    list_splice(&g->waking, &g->waiters);
    if (list_empty(&g->waking_link)) {
        list_push(&g->blocking->waking, &g->waking_link);
    }
}

/* ---- waiters ---- */

void waiter_park(struct group *g, struct waiter *w, uint64_t index, uint64_t deadline_ms)
{
    assert(w->group == NULL);
    w->index = index;
    w->group = g;
    list_push(&g->waiters, &w->link);
    heap_set(&g->blocking->deadlines, &w->deadline, deadline_ms);
    g->blocking->n++;
}

void waiter_unpark(struct waiter *w)
{
    struct group *g = w->group;
    if (g == NULL) {
        return;
    }
    heap_remove(&w->deadline);
    g->blocking->n--;
    list_remove(&w->link);
    w->group = NULL;
    acl_who_unref(w->who);
    w->who = NULL;
    free_if_unused(g);
}

struct group *blocking_take_dirty(struct blocking *b)
{
    struct list *l = list_pop(&b->dirty);
    if (l == NULL) {
        return NULL;
    }
    struct group *g = container_of(l, struct group, dirty_link);
    g->pins++;
    return g;
}

bool blocking_has_room(const struct blocking *b, uint64_t now_ms)
{
    return b->room_us <= now_ms * 1000;
}

/* A second's signals may go out at once, if there were none for a second. */
void blocking_take_room(struct blocking *b, uint64_t now_ms, uint64_t n)
{
    const uint64_t second_us = 1000000;
    const uint64_t now_us = now_ms * 1000;
    const uint64_t least_us = now_us > second_us ? now_us - second_us : 0;
    b->room_us = b->room_us > least_us ? b->room_us : least_us;
    b->room_us += n * (second_us / BLOCKING_SIGNALS);
}

struct group *blocking_take_signalled(struct blocking *b, uint64_t now_ms)
{
    struct list *l = blocking_has_room(b, now_ms) ? list_pop(&b->signalled) : NULL;
    if (l == NULL) {
        return NULL;
    }
    struct group *g = container_of(l, struct group, dirty_link);
    uint64_t n = 0;
    for (const struct list *w = g->waiters.next; w != &g->waiters; w = w->next) {
        n++;
    }
    blocking_take_room(b, now_ms, n);
    g->signalled = false;
    g->pins++;
    return g;
}

/* All of @g's waiters are handed out. */
static void end_waking(struct group *g)
{
    list_remove(&g->waking_link);
    set_answer(g, NULL);
    free_if_unused(g);
}

struct waiter *blocking_take_woken(struct blocking *b, struct answer **answer)
{
    while (!list_empty(&b->waking)) {
        struct group *g = container_of(b->waking.next, struct group, waking_link);
        struct list *l = list_pop(&g->waking);
        if (l == NULL) {
            end_waking(g);
            continue;
        }
        struct waiter *w = container_of(l, struct waiter, link);
        if (w->index >= g->index && !g->wake_all) {
            list_push(&g->waiters, l); /* it waits for more than has happened */
            continue;
        }
        *answer = answer_ref(g->answer);
        g->pins++;
        waiter_unpark(w);
        group_unpin(g);
        return w;
    }
    return NULL;
}

struct waiter *blocking_due(struct blocking *b, uint64_t now_ms)
{
    struct heap_node *first = b->deadlines.first;
    return first != NULL && first->due <= now_ms ? container_of(first, struct waiter, deadline)
                                                 : NULL;
}

void blocking_hurry(struct blocking *b, bool (*still)(void *arg, struct waiter *w), void *arg)
{
    struct hash_cursor cursor = {0};
    for (struct hash_node *node; (node = hash_table_next(&b->groups, &cursor)) != NULL;) {
        struct group *g = container_of(node, struct group, node);
        struct list *const lists[] = {&g->waiters, &g->waking};
        for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
            for (struct list *link = lists[i]->next; link != lists[i]; link = link->next) {
                struct waiter *w = container_of(link, struct waiter, link);
                if (w->deadline.due != 0 && !still(arg, w)) {
                    heap_set(&b->deadlines, &w->deadline, 0);
                }
            }
        }
    }
}

uint64_t blocking_deadline(const struct blocking *b)
{
    const uint64_t due_ms = heap_next_due(&b->deadlines);
    const uint64_t room_ms = list_empty(&b->signalled) ? UINT64_MAX : b->room_us / 1000 + 1;
    return due_ms < room_ms ? due_ms : room_ms;
}

bool blocking_has_work(const struct blocking *b, uint64_t now_ms)
{
    return !list_empty(&b->dirty) || !list_empty(&b->waking) ||
           (!list_empty(&b->signalled) && blocking_has_room(b, now_ms));
}

size_t blocking_answer_bytes(const struct blocking *b)
{
    return b->answer_bytes;
}

size_t blocking_count(const struct blocking *b)
{
    return b->n;
}
