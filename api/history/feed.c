/* x/feed: everything that changes, as it changes (feed.h says what is told).
 *
 * The name of a channel is its query: a byte of what is asked for, then the service and the prefix
 * of keys. So what a client gets first can be written from the name alone, on any thread. */
#include "api/history/feed.h"

#include <assert.h>
#include <stdlib.h>

#include "api/console/handlers.h"
#include "api/console/listing.h"
#include "registry/acl/acl_object.h"
#include "registry/catalog/service_names.h"

enum {
    FEED_EVENTS = 1,
    FEED_CATALOG = 2,
    FEED_KEYS = 4,
    FEED_LOOK = 256, /* changes that are told in one look on a loop */
    FEED_AWAY =
        20000, /* ... and to who was away; behind more of them it is quicker to begin anew */
    FEED_NAME_MAX = 4096
};

/* ---- queries and names ---- */

static void name_put(struct buf *b, const struct feed_query *q)
{
    buf_put_u8(b, (uint8_t)((q->events ? FEED_EVENTS : 0) | (q->catalog ? FEED_CATALOG : 0) |
                            (q->keys ? FEED_KEYS : 0)));
    buf_put_u32(b, (uint32_t)q->service.len);
    for (size_t i = 0; i < q->service.len; i++) { /* in any case of letters it is the same */
        buf_add_char(b, slice_lower(q->service.p[i]));
    }
    buf_add_slice(b, q->prefix);
}

static struct feed_query name_read(struct slice name)
{
    struct rd in = rd_of(name);
    const uint8_t what = rd_u8(&in);
    const struct slice service = rd_bytes(&in);
    return (struct feed_query){.events = (what & FEED_EVENTS) != 0,
                               .catalog = (what & FEED_CATALOG) != 0,
                               .keys = (what & FEED_KEYS) != 0,
                               .service = service,
                               .prefix = rd_raw(&in, rd_left(&in))};
}

/* ---- channels ---- */

struct feed_sub {
    struct reg_sub sub;
    struct feed *feed;
};

struct feed {
    struct feed_target target;
    struct api_channel *channel;
    struct reg_watch *watch;
    char *name; /* what the query points into; behind the subscriptions */
    unsigned n_subs, subs_max;
    struct feed_sub subs[];
};

static void on_touched(struct reg_sub *sub)
{
    api_channel_touch(container_of(sub, struct feed_sub, sub)->feed->channel);
}

static void on_mark(struct feed_target *t, uint64_t index)
{
    struct api_channel *c = container_of(t, struct feed, target)->channel;
    api_channel_mark(c, index);
    t->full = api_channel_is_full(c);
}

static void on_add(struct feed_target *t, struct slice object)
{
    api_channel_add(container_of(t, struct feed, target)->channel, object);
}

static bool feed_watch(struct feed *f, enum reg_watch_kind kind, struct slice name)
{
    assert(f->n_subs < f->subs_max);
    struct reg_sub *sub = &f->subs[f->n_subs].sub;
    f->subs[f->n_subs++].feed = f;
    list_init(&sub->link);
    sub->touched = on_touched;
    return reg_watch_add(f->watch, sub, kind, name) == 0;
}

static void feed_close(void *own)
{
    struct feed *f = own;
    for (unsigned i = 0; i < f->n_subs; i++) {
        reg_watch_remove(f->watch, &f->subs[i].sub);
    }
    free(f);
}

/* How many keys a channel of this name watches. */
static unsigned feed_subs(struct slice name)
{
    const struct feed_query q = name_read(name);
    return (q.catalog ? 3U : 0) + (q.service.len > 0 ? 1U : 0) + (q.keys ? 1U : 0);
}

static void *feed_open(struct api_channel *c, struct api_req *r, struct slice name)
{
    const struct slice none = {NULL, 0};
    const unsigned subs = feed_subs(name);
    struct feed *f = calloc(1, sizeof *f + subs * sizeof f->subs[0] + name.len);
    if (f == NULL) {
        return NULL;
    }
    f->subs_max = subs;
    f->name = (char *)&f->subs[subs];
    memcpy(f->name, name.p, name.len);
    f->channel = c;
    f->watch = reg_reader_watch(r->reader);
    f->target.query = name_read(slice_of(f->name, name.len));
    f->target.acl = api_channel_acl(c);
    f->target.listing = key_listing_of(r->server, f->target.acl, f->target.query.prefix);
    f->target.out = api_channel_out(c);
    f->target.mark = on_mark;
    f->target.add = on_add;
    const struct feed_query *q = &f->target.query;
    bool good = true;
    if (q->catalog) {
        good = feed_watch(f, REG_W_NODES, none) && feed_watch(f, REG_W_INSTANCES, none) &&
               feed_watch(f, REG_W_CHECKS, none);
    } else if (q->service.len > 0) {
        api_channel_reads(c, DEMAND_SERVICE, q->service);
        good = feed_watch(f, REG_W_SERVICE, q->service);
    } else {
        api_channel_reads(c, DEMAND_KEYS, q->prefix);
    }
    if (good && q->keys) {
        good = feed_watch(f, REG_W_PREFIX, q->prefix);
    }
    if (!good) {
        feed_close(f);
        return NULL;
    }
    return f;
}

static void feed_add_target(void *own, void *arg)
{
    struct feed *f = own;
    f->target.open = f->target.full = false;
    list_push(arg, &f->target.link);
}

static int feed_look(struct api_channels *all, struct reg_reader *rd, uint64_t from, uint64_t *upto)
{
    struct list targets;
    list_init(&targets);
    api_channels_each(all, feed_add_target, &targets);
    return feed_tell(&targets, rd, from, FEED_LOOK, upto);
}

static void feed_sign(void *own, uint64_t index)
{
    feed_end(&((struct feed *)own)->target, index);
}

/* ---- what a client gets first ---- */

struct feed_starting {
    struct feed_target target;
    struct api_start *start;
};

static void on_start_mark(struct feed_target *t, uint64_t index)
{
    api_start_mark(container_of(t, struct feed_starting, target)->start, index, t->out->len);
}

/* What it has missed. False: it must begin anew. */
static bool start_missed(struct api_req *r, struct api_start *s, struct feed_target *t)
{
    struct list targets;
    const uint64_t newest = reg_read_index(r->reader);
    const unsigned most = api_is_long_read(r) ? FEED_AWAY : FEED_LOOK;
    if (s->from == 0 || s->from > newest || newest - s->from > FEED_AWAY) {
        return false;
    }
    list_init(&targets);
    list_push(&targets, &t->link);
    const int rc = feed_tell(&targets, r->reader, s->from, most, &s->upto);
    const bool told = rc == 0 || rc == E_AGAIN;
    if (told && s->upto < newest && !api_is_long_read(r)) {
        t->out->failed = true; /* too long for the loop: it begins anew on a thread */
    }
    return told;
}

static void feed_start(struct api_req *r, struct buf *out)
{
    struct api_start *s = r->user;
    struct feed_starting x = {
        .target = {.query = name_read(s->name), .acl = r->acl, .out = out, .mark = on_start_mark},
        .start = s};
    struct feed_target *t = &x.target;
    t->listing = key_listing_of(r->server, r->acl, t->query.prefix);
    api_start_unmark(s);
    (void)reg_read_as(r->reader, NULL); /* so that hidden changes count towards the limit */
    if (start_missed(r, s, t)) {
        feed_end(t, s->upto);
        return;
    }
    api_start_unmark(s);
    buf_reset(out);
    t->open = false;
    t->mark = NULL;
    (void)reg_read_as(r->reader, r->acl);
    feed_tell_all(t, r->reader);
    s->upto = reg_read_index(r->reader);
    feed_end(t, s->upto);
}

static const struct api_source feed_source = {.open = feed_open,
                                              .close = feed_close,
                                              .look = feed_look,
                                              .sign = feed_sign,
                                              .start = feed_start};

/* ---- the endpoint ---- */

/* May the caller see other things now than after the change @index? Then what it has is not what it
 * would have been told. */
static bool rights_changed(struct api_req *r, uint64_t index)
{
    const struct slice none = {NULL, 0};
    struct reg_acl token;
    if (r->who == NULL) {
        return false;
    }
    reg_read_begin(r->reader);
    const bool changed =
        reg_index(r->reader, REG_W_ACL_POLICIES, none) > index ||
        reg_index(r->reader, REG_W_ACL_ROLES, none) > index ||
        (reg_acl_find(r->reader, REG_ACL_TOKEN, slice_str(r->who->accessor), &token) &&
         token.modify_index > index);
    reg_read_end(r->reader);
    return changed;
}

/* Where the caller goes on: a browser that comes again says so in a header. */
static bool asked_from(struct api_req *r, uint64_t *from)
{
    const struct slice header = api_header(r, "Last-Event-ID");
    const struct slice text = header.len > 0 ? header : listing_param(r, "from");
    *from = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (text.p[i] < '0' || text.p[i] > '9' || i > 18) {
            return false;
        }
        *from = *from * 10 + (uint64_t)(text.p[i] - '0');
    }
    return true;
}

/* False: there is no such form. */
static bool asked_events(struct api_req *r, bool *events)
{
    const struct slice as = listing_param(r, "as");
    const struct slice accept = api_header(r, "Accept");
    *events =
        slice_is(as, "events") || (as.len == 0 && accept.len > 0 &&
                                   memmem(accept.p, accept.len, "text/event-stream", 17) != NULL);
    return as.len == 0 || *events || slice_is(as, "lines");
}

static bool may_follow(struct api_req *r, const struct feed_query *q)
{
    const char *text = q->catalog           ? api_denial_any(r, ACL_SERVICE)
                       : q->service.len > 0 ? api_denial(r, ACL_SERVICE, q->service, ACL_READ)
                                            : NULL;
    text = text == NULL && q->keys ? api_denial_any(r, ACL_KEY) : text;
    text = text == NULL && q->keys ? key_listing_denial(r, q->prefix) : text;
    if (text != NULL) {
        api_reply_denied(r, text);
    }
    return text == NULL;
}

static void feed_begin(struct api_req *r)
{
    struct feed_query q = {.service = listing_param(r, "service")};
    struct buf *name = api_buf(r);
    uint64_t from;
    q.keys = api_param(r, "key", &q.prefix);
    q.catalog = q.service.len == 0 && !q.keys;
    if (!asked_events(r, &q.events) || !asked_from(r, &from)) {
        api_reply_error(r, 400,
                        "Invalid value for ?as or ?from: ?as must be events or lines, and ?from "
                        "must be an index");
        return;
    }
    if (api_flag(r, "at")) {
        api_reply_error(r, 400, "The feed does not support ?at: use ?from to start after an index");
        return;
    }
    if (q.service.len + q.prefix.len > FEED_NAME_MAX) {
        api_reply_error(r, 400, "?service or ?key is too long");
        return;
    }
    if (may_follow(r, &q)) {
        name_put(name, &q);
        api_follow(r, &feed_source, buf_slice(name),
                   q.events ? "text/event-stream" : "application/x-ndjson",
                   from != 0 && rights_changed(r, from) ? 0 : from);
    }
}

void feed_get(struct api_req *r)
{
    api_await_read(r, feed_begin);
}
