/* A read costs a look at one set of four pairs. Only a client that is new to its subject, or comes
 * back after a window, costs more: then its name is looked up. */
#include "registry/lookups/demand.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/net/ip.h"
#include "registry/core/reader_state.h"
#include "registry/lookups/consumer_name.h"
#include "registry/lookups/demand_parts.h"

enum {
    SETS_LEAST = 16,
    BUSY_S = 60, /* who has read since then keeps its place: taking turns there would cost much */
    INDEX_LEAST = 64
};

static_assert(sizeof(struct demand_pair) == 64, "what a pair costs");

const char *const demand_way_names[DEMAND_WAYS] = {"http", "dns", "gateway", "xds"};

uint64_t demand_subject(enum demand_kind kind, struct slice name)
{
    uint64_t h = hash64_step(HASH64_INIT, (unsigned char)kind);
    if (kind == DEMAND_NOTHING) {
        return 0;
    }
    while (kind == DEMAND_KEYS && name.len > 0 && name.p[name.len - 1] != '/') {
        name.len--;
    }
    for (size_t i = 0; kind != DEMAND_ROUTES && i < name.len; i++) {
        const char c = kind == DEMAND_SERVICE ? slice_lower(name.p[i]) : name.p[i];
        h = hash64_step(h, (unsigned char)c);
    }
    return hash64_mix(h) | 1;
}

/* ---- names: under the lock of @d ---- */

struct demand *demand_new(void)
{
    struct demand *d = calloc(1, sizeof *d);
    if (d != NULL) {
        pthread_mutex_init(&d->lock, NULL);
        pthread_mutex_init(&d->view_lock, NULL);
        list_init(&d->tables);
    }
    return d;
}

void demand_free(struct demand *d)
{
    if (d == NULL) {
        return;
    }
    assert(list_empty(&d->tables));
    demand_view_unref(d->view);
    for (unsigned i = 1; i <= d->n_names; i++) {
        free(d->names[i].text);
    }
    free(d->names);
    free(d->index);
    pthread_mutex_destroy(&d->lock);
    pthread_mutex_destroy(&d->view_lock);
    free(d);
}

/* Where the name with @id is in the index, or would be. */
static uint32_t *demand_place(const struct demand *d, uint64_t id)
{
    size_t at = id & (d->n_index - 1);
    while (d->index[at] != 0 && d->names[d->index[at]].id != id) {
        at = (at + 1) & (d->n_index - 1);
    }
    return &d->index[at];
}

/* Let there be room for one name more. False without memory, or when there are enough. */
static bool demand_make_room(struct demand *d)
{
    if (d->names == NULL) { /* what nobody writes to takes no memory */
        d->names = calloc(DEMAND_NAMES_MAX + 1, sizeof *d->names);
    }
    if (d->names == NULL || d->n_names == DEMAND_NAMES_MAX) {
        return false;
    }
    if (2 * ((size_t)d->n_names + 1) <= d->n_index) {
        return true;
    }
    const size_t n = d->n_index == 0 ? INDEX_LEAST : 2 * d->n_index;
    uint32_t *index = calloc(n, sizeof *index);
    if (index == NULL) {
        return false;
    }
    free(d->index);
    d->index = index;
    d->n_index = n;
    for (uint32_t i = 1; i <= d->n_names; i++) {
        *demand_place(d, d->names[i].id) = i;
    }
    return true;
}

/* The number of the name with @id; an empty @name adds none. 0: it has none. */
static uint16_t demand_name_of(struct demand *d, uint64_t id, struct slice name)
{
    uint16_t n = 0;
    pthread_mutex_lock(&d->lock);
    if (d->n_index > 0) {
        n = (uint16_t)*demand_place(d, id);
    }
    if (n == 0 && name.len > 0 && demand_make_room(d)) {
        char *text = strndup(name.p, name.len);
        if (text != NULL) {
            n = ++d->n_names;
            d->names[n] = (struct demand_name){id, text};
            *demand_place(d, id) = n;
        }
    }
    pthread_mutex_unlock(&d->lock);
    if (n == 0 && name.len > 0) {
        atomic_store(&d->dropped_s, clock_wall_ns() / 1000000000);
    }
    return n;
}

uint64_t demand_learn(struct reg_reader *rd, struct slice name)
{
    const uint64_t id = demand_subject(DEMAND_SERVICE, name);
    (void)demand_name_of(rd->reg->demand, id, name); /* else it is not counted */
    return id;
}

/* ---- what a client is called ---- */

void demand_add_address(struct buf *b, const unsigned char address[DEMAND_ADDRESS])
{
    char text[IP_TEXT_SIZE];
    buf_add_str(b, ip_format(ip_unmap(ip_from_bytes(address, DEMAND_ADDRESS)), text));
}

/* Gives @p the name of the client of @r. */
static void demand_christen(struct reg_reader *rd,
                            struct demand_pair *p,
                            const struct demand_read *r)
{
    struct demand *d = rd->reg->demand;
    struct consumer_name found;
    reg_read_begin(rd);
    consumer_name_find(rd, r, &found);
    p->by = found.by & 0xfU;
    p->name = demand_name_of(d, demand_subject(DEMAND_SERVICE, found.name), found.name);
    reg_read_end(rd);
    const struct slice address = slice_str(p->service != 0 ? found.unidentified : "");
    p->unidentified =
        address.len > 0 ? demand_name_of(d, demand_subject(DEMAND_SERVICE, address), address) : 0;
}

/* ---- counting ---- */

static size_t demand_set_of(const struct demand_table *t, const struct demand_pair *p)
{
    uint64_t a;
    uint64_t b;
    memcpy(&a, p->address + 8, sizeof a);
    memcpy(&b, p->address, sizeof b);
    const uint64_t h = hash64_mix(p->subject ^ hash64_mix(a + p->way) ^ hash64_mix(b ^ p->token));
    return (size_t)(h & (t->n_sets - 1)) * DEMAND_SET;
}

static bool demand_is_pair(const struct demand_pair *a, const struct demand_pair *b)
{
    return a->subject == b->subject && a->way == b->way && a->token == b->token &&
           a->origin == b->origin && memcmp(a->address, b->address, sizeof a->address) == 0;
}

/* The place for @p: its own, else a free one, else that which was read the longest time ago. */
static struct demand_pair *demand_seat(const struct demand_table *t, const struct demand_pair *p)
{
    struct demand_pair *set = &t->pairs[demand_set_of(t, p)];
    struct demand_pair *oldest = set;
    for (unsigned i = 0; i < DEMAND_SET; i++) {
        if (demand_is_pair(&set[i], p)) {
            return &set[i];
        }
        oldest = set[i].last_s < oldest->last_s ? &set[i] : oldest;
    }
    return oldest;
}

/* Twice as many places, unless there are enough. Without memory it stays as it is. Returns true
 * if it grew. */
static bool demand_grow(struct demand_table *t)
{
    struct demand_table more = {.n_sets = 2 * t->n_sets};
    if (more.n_sets * DEMAND_SET <= t->pairs_max) {
        more.pairs = calloc(more.n_sets * DEMAND_SET, sizeof *more.pairs);
    }
    if (more.pairs == NULL) {
        return false;
    }
    for (size_t i = 0; i < t->n_sets * DEMAND_SET; i++) {
        if (t->pairs[i].subject != 0) {
            *demand_seat(&more, &t->pairs[i]) = t->pairs[i]; /* half as many share each set */
        }
    }
    free(t->pairs);
    t->pairs = more.pairs;
    t->n_sets = more.n_sets;
    return true;
}

static struct demand_table *demand_table_of(struct reg_reader *rd, const struct demand_read *r)
{
    struct demand *d = rd->reg->demand;
    if (rd->demand != NULL) {
        return rd->demand;
    }
    struct demand_table *t = calloc(1, sizeof *t);
    struct demand_pair *pairs = calloc(SETS_LEAST * DEMAND_SET, sizeof *pairs);
    if (t == NULL || pairs == NULL) {
        free(t);
        free(pairs);
        return NULL;
    }
    t->pairs = pairs;
    t->pairs_max = r->reported != 0 ? DEMAND_AGENT_PAIRS_MAX : DEMAND_PAIRS_MAX;
    t->n_sets = SETS_LEAST;
    pthread_mutex_init(&t->lock, NULL);
    pthread_mutex_lock(&d->lock);
    list_push(&d->tables, &t->link);
    pthread_mutex_unlock(&d->lock);
    rd->demand = t;
    return t;
}

void demand_leave(struct reg_reader *rd)
{
    struct demand_table *t = rd->demand;
    if (t == NULL) {
        return;
    }
    pthread_mutex_lock(&rd->reg->demand->lock);
    list_remove(&t->link);
    pthread_mutex_unlock(&rd->reg->demand->lock);
    pthread_mutex_destroy(&t->lock);
    free(t->pairs);
    free(t);
}

static uint64_t demand_token(const char *accessor)
{
    uint64_t h = 0;
    uint64_t part;
    const size_t n = accessor == NULL ? 0 : strlen(accessor);
    for (size_t i = 0; i + sizeof part <= n; i += sizeof part) {
        memcpy(&part, accessor + i, sizeof part);
        h = hash64_mix(h ^ part);
    }
    return h;
}

/* Adds the lookups of @r to @p. */
static void demand_add(struct demand_pair *p, const struct demand_read *r)
{
    /* The reports of a client agent's threads are not ordered by time. */
    const uint32_t now_s = (uint32_t)(r->reported != 0 ? MAX(r->now_s, p->last_s) : r->now_s);
    const uint32_t windows = now_s / DEMAND_WINDOW_S - p->last_s / DEMAND_WINDOW_S;
    if (windows > 0) {
        p->before = windows == 1 ? p->now : 0;
        p->now = 0;
    }
    p->now += MIN(MAX(r->reported, 1U), UINT32_MAX - p->now);
    p->unreported += p->unreported < UINT32_MAX;
    p->last_s = now_s;
}

/* The subject of @new is read by somebody new. False: it is nothing that is counted, such as names
 * that nobody has: they would take the places of others. */
static bool demand_begin(struct reg_reader *rd,
                         struct demand_pair *new,
                         const struct demand_read *r)
{
    struct demand *d = rd->reg->demand;
    struct reg_iter it;
    struct reg_service s;
    new->since_s = (uint32_t)r->now_s;
    if (r->service.len == 0) {
        new->service = demand_name_of(d, r->subject, r->service);
    } else {
        reg_read_begin(rd);
        reg_instances(rd, &it, r->service);
        const bool exists = reg_instances_next(&it, &s);
        new->service = demand_name_of(d, r->subject, exists ? s.name : slice_of(NULL, 0));
        reg_iter_end(&it);
        reg_read_end(rd);
    }
    if (rd->reg->cache != NULL) { /* the server names the client */
        const struct slice accessor = slice_str(r->accessor != NULL ? r->accessor : "");
        new->name = demand_name_of(d, demand_subject(DEMAND_SERVICE, accessor), accessor);
        return new->service != 0;
    }
    /* A service without instances is counted only if it was looked up while it had some. */
    if (new->service != 0 || (r->service.len == 0 && r->way != DEMAND_DNS)) {
        demand_christen(rd, new, r);
    }
    return new->name != 0;
}

/* Records that a lookup at @time_s is missing from the statistics. */
static void demand_note_loss(struct demand *d, int64_t time_s)
{
    if (time_s > atomic_load(&d->dropped_s)) {
        atomic_store(&d->dropped_s, time_s);
    }
}

/* Count @p if that needs no look at the store. False: it does. */
static bool demand_count_known(struct reg_reader *rd,
                               const struct demand_pair *p,
                               const struct demand_read *r,
                               struct demand_pair **seat)
{
    const struct demand_table *t = rd->demand;
    *seat = demand_seat(t, p);
    if (!demand_is_pair(*seat, p)) {
        const bool is_full = (*seat)->subject != 0 && t->n_sets * DEMAND_SET == t->pairs_max &&
                             r->now_s < (*seat)->last_s + BUSY_S;
        if (is_full) {
            demand_note_loss(rd->reg->demand, r->now_s);
        }
        return is_full;
    }
    if ((*seat)->last_s / DEMAND_WINDOW_S != r->now_s / DEMAND_WINDOW_S && rd->reg->cache == NULL) {
        return false; /* another service may be at that address now */
    }
    demand_add(*seat, r);
    return true;
}

void demand_count(struct reg_reader *rd, const struct demand_read *r)
{
    struct demand_pair p = {.subject = r->subject,
                            .way = r->way,
                            .origin = r->origin & 0xfU,
                            .token = demand_token(r->accessor)};
    struct demand_pair *seat;
    struct demand_table *t = r->subject == 0 ? NULL : demand_table_of(rd, r);
    if (t == NULL) {
        return;
    }
    memcpy(p.address, r->address, sizeof p.address);
    pthread_mutex_lock(&t->lock);
    const bool done = demand_count_known(rd, &p, r, &seat);
    pthread_mutex_unlock(&t->lock); /* names are looked for without it; only this thread adds pairs */
    if (done) {
        return;
    }
    if (demand_is_pair(seat, &p)) {
        p = *seat;
        demand_christen(rd, &p, r);
    } else if (!demand_begin(rd, &p, r)) {
        return;
    }
    pthread_mutex_lock(&t->lock);
    while (seat->subject != 0 && !demand_is_pair(seat, &p) && demand_grow(t)) {
        seat = demand_seat(t, &p);
    }
    if (seat->subject != 0 && !demand_is_pair(seat, &p) &&
        (rd->reg->cache == NULL || seat->unreported > 0)) {
        demand_note_loss(rd->reg->demand, seat->last_s);
    }
    *seat = p;
    demand_add(seat, r);
    pthread_mutex_unlock(&t->lock);
    atomic_store(&rd->reg->demand->has_new_pair, true);
}
