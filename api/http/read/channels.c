/* All channels of a loop: what is new is looked for once for all of them, and goes out channel by
 * channel. One that has told nothing for a second gives a sign of life; they stand in the order in
 * which that is due, so that not all clients get theirs at the same moment. */
#include <assert.h>
#include <stdlib.h>

#include "api/http/read/channel.h"
#include "api/http/request/authorize.h"
#include "api/http/request/exchange.h"
#include "api/http/request/request.h"
#include "base/err.h"

enum {
    CHANNELS_SIGN_MS = 1000,
    CHANNELS_COUNT_S = 60,
    CHANNELS_EARLY_S = 3, /* then a client is of another cluster, or from before a restore */
    CHANNELS_TURN = 4 * 1024 * 1024 /* bytes that are sent in a turn */
};

/* ---- one channel ---- */

static void channel_free(struct api_channel *c)
{
    follow_retire_starts(c, UINT64_MAX);
    c->all->source->close(c->own);
    c->all->n--;
    channel_reset(c, 0);
    list_remove(&c->link);
    list_remove(&c->sign);
    acl_who_unref(c->who);
    free(c->name);
    free(c);
}

static struct api_channel *channel_open(struct api_channels *all,
                                        struct request *r,
                                        struct slice name)
{
    struct api_channel *c = must(calloc(1, sizeof *c));
    c->all = all;
    c->name = must(malloc(name.len + 1));
    memcpy(c->name, name.p, name.len);
    c->name_len = name.len;
    c->endpoint = r->pub.endpoint;
    c->who = r->pub.who == NULL ? NULL : acl_who_ref(r->pub.who);
    c->begin = all->tail;
    list_init(&c->log);
    list_init(&c->clients);
    list_init(&c->idle);
    list_init(&c->starts);
    list_push(&all->list, &c->link);
    list_push(&all->signs, &c->sign);
    c->told_ms = uv_now(all->loop->uv);
    all->n++;
    c->own = must(all->source->open(c, &r->pub, name));
    return c;
}

struct api_channel *channel_find(struct api_channels *all, struct request *r, struct slice name)
{
    const uint64_t view = r->pub.who == NULL ? 0 : r->pub.who->view;
    for (struct list *l = all->list.next; l != &all->list; l = l->next) {
        struct api_channel *c = container_of(l, struct api_channel, link);
        if (slice_eq(slice_of(c->name, c->name_len), name) &&
            (c->who == NULL) == (r->pub.who == NULL) && (c->who == NULL || c->who->view == view)) {
            return c;
        }
    }
    return channel_open(all, r, name);
}

void api_channel_touch(struct api_channel *c)
{
    c->touched = true;
    c->all->touched = true;
}

void api_channels_each(struct api_channels *all, void (*each)(void *own, void *arg), void *arg)
{
    for (struct list *l = all->list.next; l != &all->list; l = l->next) {
        each(container_of(l, struct api_channel, link)->own, arg);
    }
}

/* Something was told, or could not be: the next sign of life is due a second from now. */
static void channel_signed(struct api_channel *c)
{
    c->told_ms = uv_now(c->all->loop->uv);
    list_remove(&c->sign);
    list_push(&c->all->signs, &c->sign);
}

/* There is something for all of its clients. Returns for how many who had got all. */
static uint64_t channel_wake(struct api_channel *c)
{
    uint64_t n = 0;
    channel_signed(c);
    for (const struct list *l = c->idle.next; l != &c->idle; l = l->next) {
        n++;
    }
    list_splice(&c->all->ready, &c->idle);
    return n;
}

/* Discard the log of @c, which cannot be continued. With @replay each client then gets the changes
 * after its position through a start. Otherwise it gets the whole state. */
static void channel_renew(struct api_channel *c, bool replay)
{
    struct api_channels *all = c->all;
    channel_reset(c, all->tail);
    follow_retire_starts(c, UINT64_MAX);
    for (const struct list *l = c->clients.next; l != &c->clients; l = l->next) {
        struct follower *f = container_of((struct list *)(uintptr_t)l, struct follower, all);
        f->missed = true;
        f->anew = f->anew || !replay;
    }
    list_splice(&all->ready, &c->idle);
}

/* A look had the result @rc, and told all up to @upto. */
static void channels_take(struct api_channels *all, int rc, uint64_t upto)
{
    const bool told = rc == 0;
    const bool partial = upto < reg_reader_seen(all->loop->reader);
    uint64_t n = 0;
    all->tail = upto;
    all->pending_shared = 0;
    for (struct list *l = all->list.next; l != &all->list; l = l->next) {
        struct api_channel *c = container_of(l, struct api_channel, link);
        if (told && buf_ok(&c->out)) {
            n += channel_cut(c, uv_now(all->loop->uv)) ? channel_wake(c) : 0;
        } else if (c->touched || c->behind || c->out.len > 0 || c->inserts.len > 0 ||
                   !buf_ok(&c->out)) {
            channel_renew(c, rc == E_AGAIN);
        }
        c->behind = partial && (c->behind || c->touched);
        c->touched = false;
    }
    channels_trim(all);
    uint64_t wait_ms = n / CHANNEL_PACE_CLIENTS;
    wait_ms = wait_ms < CHANNEL_PACE_MS ? wait_ms : CHANNEL_PACE_MS;
    if (!told) {
        wait_ms = rc == E_AGAIN ? CHANNEL_AGAIN_MS : CHANNEL_RENEW_MS;
    }
    all->next_look_ms = uv_now(all->loop->uv) + wait_ms;
}

void channels_look(struct api_channels *all, bool at_once)
{
    struct api_loop *a = all->loop;
    loop_sync(a);
    const uint64_t seen = reg_reader_seen(a->reader);
    if (!all->touched) {
        all->tail = seen > all->tail ? seen : all->tail;
        return;
    }
    /* Looks must not outrun sending, or the logs would drop text that clients are ready for. */
    if (!at_once && (uv_now(a->uv) < all->next_look_ms || all->unsent > 0)) {
        return;
    }
    uint64_t upto = all->tail;
    all->touched = false;
    reg_read_begin(a->reader);
    const int rc = all->source->poll(all, a->reader, all->tail, &upto);
    reg_read_end(a->reader);
    /* After an error, only changes up to @seen are known to have touched their channels. */
    channels_take(all, rc, rc == 0 || all->tail > seen ? upto : seen);
    all->touched = all->touched || all->tail < seen; /* that was a part of it */
}

/* ---- the loop ---- */

bool channels_have_work(const struct api_loop *a)
{
    return a->channels != NULL && !list_empty(&a->channels->ready);
}

uint64_t channels_deadline(const struct api_loop *a)
{
    const struct api_channels *all = a->channels;
    if (all == NULL || list_empty(&all->signs)) {
        return UINT64_MAX;
    }
    const uint64_t soon_ms = uv_now(a->uv) + 1; /* timers that are due run before channels_turn() */
    uint64_t at_ms =
        container_of(all->signs.next, struct api_channel, sign)->told_ms + CHANNELS_SIGN_MS;
    at_ms = all->touched && all->next_look_ms < at_ms ? all->next_look_ms : at_ms;
    return at_ms > soon_ms ? at_ms : soon_ms;
}

/* Give the signs of life that are due. A server that has lost its leader may miss changes: it gives
 * none, so that clients go elsewhere. */
static void channels_sign(struct api_channels *all)
{
    const struct loop_moment *now = loop_moment(all->loop);
    while (!list_empty(&all->signs)) {
        struct api_channel *c = container_of(all->signs.next, struct api_channel, sign);
        if (c->told_ms + CHANNELS_SIGN_MS > now->at_ms) {
            return;
        }
        if (now->known_leader && !c->touched) {
            all->source->heartbeat(c->own, all->tail);
            channel_cut_sign(c);
            (void)channel_wake(c); /* few enough bytes for all of them */
        } else {
            channel_signed(c);
        }
    }
}

void channels_turn(struct api_loop *a)
{
    struct api_channels *all = a->channels;
    struct list *l;
    size_t sent = 0;
    if (all == NULL || list_empty(&all->list)) {
        return;
    }
    channels_look(all, false);
    channels_sign(all);
    for (int i = 0;
         i < LOOP_WAKES_PER_TURN && sent < CHANNELS_TURN && (l = list_pop(&all->ready)) != NULL;
         i++) {
        sent += follower_go_on(container_of(l, struct follower, link));
    }
    all->unsent = list_empty(&all->ready) || sent >= all->unsent ? 0 : all->unsent - sent;
}

static bool follower_holds(struct api_loop *a, const struct follower *f)
{
    return f->who == NULL ? !loop_has_acls(a)
                          : acl_book_holds(a->book, f->who, authorize_now_ns(a));
}

/* Another server may have told it more than this one has yet. */
static void follower_wait_early(struct follower *f)
{
    const struct api_channels *all = f->channel->all;
    const bool early =
        f->start == NULL && f->at > all->tail && f->at > reg_reader_seen(all->loop->reader);
    f->early_s = early ? (uint8_t)(f->early_s + 1) : 0;
    if (f->early_s > CHANNELS_EARLY_S) {
        f->anew = true;
        list_remove(&f->link);
        list_push(&f->channel->all->ready, &f->link);
    }
}

void api_channel_reads(struct api_channel *c, enum demand_kind kind, struct slice name)
{
    c->demand = kind;
    c->reads = name;
}

/* It reads all the time, and counts as if it asked once a minute. */
static void follower_count(struct follower *f)
{
    const struct api_channel *c = f->channel;
    struct api_loop *a = c->all->loop;
    if (c->demand == DEMAND_NOTHING) {
        return;
    }
    if (f->count_in_s > 0) {
        f->count_in_s--;
        return;
    }
    f->count_in_s = CHANNELS_COUNT_S - 1;
    read_count_client(
        a, &f->client, f->who == NULL || f->who->anonymous ? NULL : f->who->accessor,
        &(struct demand_read){.subject = demand_subject(c->demand, c->reads),
                              .service = c->demand == DEMAND_SERVICE ? c->reads : slice_of(NULL, 0),
                              .way = DEMAND_HTTP});
}

static void channel_recheck_rights(struct api_channel *c)
{
    struct list *next;
    for (struct list *l = c->clients.next; l != &c->clients; l = next) {
        struct follower *f = container_of(l, struct follower, all);
        next = l->next;
        if (!follower_holds(c->all->loop, f)) {
            exchange_abort(f->x); /* it may ask again */
        }
    }
}

void channels_recheck_rights(struct api_loop *a)
{
    for (struct list *l = a->channels == NULL ? NULL : a->channels->list.next;
         l != NULL && l != &a->channels->list; l = l->next) {
        channel_recheck_rights(container_of(l, struct api_channel, link));
    }
}

static void channel_tick(struct api_channel *c)
{
    const uint64_t now_ms = uv_now(c->all->loop->uv);
    uint64_t known = UINT64_MAX;
    for (struct list *l = c->clients.next; l != &c->clients; l = l->next) {
        struct follower *f = container_of(l, struct follower, all);
        follower_wait_early(f);
        follower_count(f);
        known = follower_known(f) < known ? follower_known(f) : known;
    }
    channel_tidy(c, known, now_ms);
    follow_retire_starts(c, now_ms);
}

void channels_tick(struct api_loop *a)
{
    struct api_channels *all = a->channels;
    struct list *next;
    channels_recheck_rights(a);
    for (struct list *l = all == NULL ? NULL : all->list.next; l != NULL && l != &all->list;
         l = next) {
        struct api_channel *c = container_of(l, struct api_channel, link);
        next = l->next;
        if (list_empty(&c->clients) && c->making == 0) {
            channel_free(c);
        } else {
            channel_tick(c);
        }
    }
}

void channels_free(struct api_channels *all)
{
    if (all == NULL) {
        return;
    }
    while (!list_empty(&all->list)) {
        channel_free(container_of(all->list.next, struct api_channel, link));
    }
    free(all);
}

struct api_channels *channels_of(struct api_loop *a, const struct api_source *source)
{
    if (a->channels == NULL) {
        struct api_channels *all = must(calloc(1, sizeof *all));
        all->loop = a;
        all->source = source;
        list_init(&all->list);
        list_init(&all->ready);
        list_init(&all->signs);
        a->channels = all;
    }
    assert(a->channels->source == source);
    return a->channels;
}
