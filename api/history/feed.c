/* GET /v1/x/feed: connects the change log to the channels of api/http/read/channel.h.
 *
 * A channel's name encodes its query: a byte of flags, the service and the key prefix. Any thread
 * can therefore render a subscriber's initial output from the name alone.
 *
 * Small changes are written on the event loop, once for all channels. A subscriber that reconnects,
 * or meets a command that is too large for the loop, replays the change log on a thread. If that is
 * too large as well, the subscriber is reset. */
#include "api/history/feed.h"

#include <assert.h>
#include <stdlib.h>

#include "api/endpoints/common.h"
#include "api/history/handlers.h"
#include "registry/acl/acl_object.h"
#include "registry/catalog/service_names.h"
#include "registry/query/visibility.h"

enum { NAME_AS_EVENTS = 1, NAME_CATALOG = 2, NAME_KEYS = 4 };
enum {
    QUERY_SIZE_MAX = 4096,
    WATCHES_MAX = 4,
    /* Beyond these limits a reset is cheaper than a replay. */
    REPLAY_INDEXES_MAX = 20000,
    REPLAY_ROWS_MAX = 200000,
    REPLAY_BYTES_MAX = 8 * 1024 * 1024,
};

static const struct feed_limits loop_limits = {.batch_rows = 256, .command_rows = 2000};
static const struct feed_limits thread_limits = {REPLAY_ROWS_MAX, REPLAY_ROWS_MAX};

static void name_encode(struct buf *b, const struct feed_query *q)
{
    buf_put_u8(b, (uint8_t)((q->as_events ? NAME_AS_EVENTS : 0) | (q->catalog ? NAME_CATALOG : 0) |
                            (q->keys ? NAME_KEYS : 0)));
    buf_put_u32(b, (uint32_t)q->service.len);
    for (size_t i = 0; i < q->service.len; i++) { /* service names ignore case */
        buf_add_char(b, slice_lower(q->service.p[i]));
    }
    buf_add_slice(b, q->prefix);
}

static struct feed_query name_decode(struct slice name)
{
    struct rd in = rd_of(name);
    const uint8_t flags = rd_u8(&in);
    const struct slice service = rd_bytes(&in);
    return (struct feed_query){.as_events = (flags & NAME_AS_EVENTS) != 0,
                               .catalog = (flags & NAME_CATALOG) != 0,
                               .keys = (flags & NAME_KEYS) != 0,
                               .service = service,
                               .prefix = rd_raw(&in, rd_left(&in))};
}

/* ---- Channels ---- */

struct feed {
    struct feed_target target;
    struct api_channel *channel;
    struct reg_watch *watch;
    bool is_invalidated; /* buffered lines may contain a purged value */
    unsigned n_watches;
    struct feed_watch {
        struct reg_sub sub;
        struct feed *feed;
    } watches[WATCHES_MAX];
    char name[]; /* the memory of target.query */
};

static void feed_on_touched(struct reg_sub *sub)
{
    api_channel_touch(container_of(sub, struct feed_watch, sub)->feed->channel);
}

static void on_invalidated(struct reg_sub *sub)
{
    container_of(sub, struct feed_watch, sub)->feed->is_invalidated = true;
    feed_on_touched(sub);
}

static void on_channel_mark(struct feed_target *t, uint64_t index)
{
    struct api_channel *channel = container_of(t, struct feed, target)->channel;
    api_channel_mark(channel, index);
    t->is_full = api_channel_is_full(channel);
}

static void on_channel_add(struct feed_target *t, struct slice object)
{
    api_channel_add(container_of(t, struct feed, target)->channel, object);
}

static bool add_watch(struct feed *f, enum reg_watch_kind kind, struct slice name)
{
    assert(f->n_watches < WATCHES_MAX);
    struct feed_watch *watch = &f->watches[f->n_watches++];
    watch->feed = f;
    watch->sub.touched = kind == REG_W_KEY ? on_invalidated : feed_on_touched;
    list_init(&watch->sub.link);
    return reg_watch_add(f->watch, &watch->sub, kind, name) == 0;
}

static bool add_watches(struct feed *f)
{
    const struct slice none = {NULL, 0};
    const struct feed_query *q = &f->target.query;
    if (q->catalog) {
        return add_watch(f, REG_W_NODES, none) && add_watch(f, REG_W_INSTANCES, none) &&
               add_watch(f, REG_W_CHECKS, none);
    }
    if (q->service.len > 0 && !add_watch(f, REG_W_SERVICE, q->service)) {
        return false;
    }
    /* No key has an empty name, so only a purge or a restore, which touch all keys, touches it. */
    return !q->keys || (add_watch(f, REG_W_PREFIX, q->prefix) && add_watch(f, REG_W_KEY, none));
}

static void feed_close(void *feed)
{
    struct feed *f = feed;
    for (unsigned i = 0; i < f->n_watches; i++) {
        reg_watch_remove(f->watch, &f->watches[i].sub);
    }
    free(f);
}

static void *feed_open(struct api_channel *channel, struct api_req *r, struct slice name)
{
    struct feed *f = calloc(1, sizeof *f + name.len);
    if (f == NULL) {
        return NULL;
    }
    memcpy(f->name, name.p, name.len);
    const struct feed_query q = name_decode(slice_of(f->name, name.len));
    const struct acl *acl = api_channel_acl(channel);
    f->channel = channel;
    f->watch = reg_reader_watch(r->reader);
    f->target = (struct feed_target){.query = q,
                                     .acl = acl,
                                     .listing = key_listing_of(r->server, acl, q.prefix),
                                     .out = api_channel_out(channel),
                                     .mark = on_channel_mark,
                                     .add = on_channel_add};
    if (q.service.len > 0) {
        api_channel_reads(channel, DEMAND_SERVICE, q.service);
    } else if (q.keys) {
        api_channel_reads(channel, DEMAND_KEYS, q.prefix);
    }
    if (!add_watches(f)) {
        feed_close(f);
        return NULL;
    }
    return f;
}

struct feed_poll {
    struct list targets;
    bool is_invalidated;
};

static void collect_target(void *feed, void *arg)
{
    struct feed *f = feed;
    struct feed_poll *poll = arg;
    poll->is_invalidated = poll->is_invalidated || f->is_invalidated;
    f->is_invalidated = f->target.line_is_open = f->target.is_full = false;
    list_push(&poll->targets, &f->target.link);
}

static int feed_poll(struct api_channels *all, struct reg_reader *rd, uint64_t from, uint64_t *upto)
{
    struct feed_poll poll = {.is_invalidated = false};
    list_init(&poll.targets);
    api_channels_each(all, collect_target, &poll);
    if (poll.is_invalidated) {
        return E_AGAIN;
    }
    const int rc = feed_write_changes(&poll.targets, rd, from, loop_limits, upto);
    return rc == E_TOOBIG ? E_AGAIN : rc;
}

static void feed_heartbeat(void *feed, uint64_t index)
{
    struct feed *f = feed;
    f->target.line_is_open = false; /* a failed poll leaves it set, and discards the line */
    feed_end(&f->target, index);
}

/* ---- Initial output ---- */

struct feed_replay {
    struct feed_target target;
    struct api_start *start;
};

static void on_replay_mark(struct feed_target *t, uint64_t index)
{
    api_start_mark(container_of(t, struct feed_replay, target)->start, index, t->out->len);
}

static void on_replay_add(struct feed_target *t, struct slice object)
{
    t->is_full = t->is_full || t->out->len + object.len > REPLAY_BYTES_MAX;
    if (!t->is_full) {
        buf_add_slice(t->out, object);
    }
}

/* Writes the changes that the subscriber has missed. Returns false if it needs a reset instead. */
static bool replay_changes(struct api_req *r, struct api_start *start, struct feed_target *t)
{
    struct list targets;
    const uint64_t newest = reg_read_index(r->reader);
    const bool on_thread = api_is_long_read(r);
    if (start->from == 0 || start->from > newest || newest - start->from > REPLAY_INDEXES_MAX) {
        return false;
    }
    list_init(&targets);
    list_push(&targets, &t->link);
    (void)reg_read_as(r->reader, NULL); /* so that hidden changes count toward the limits */
    const int rc = feed_write_changes(&targets, r->reader, start->from,
                                      on_thread ? thread_limits : loop_limits, &start->upto);
    (void)reg_read_as(r->reader, r->acl);
    if (rc == 0 && start->upto == newest && !t->is_full) {
        return true;
    }
    if (rc == E_NOTFOUND || on_thread) {
        return false;
    }
    t->out->failed = true; /* the request is rendered again on a thread */
    return true;
}

static void feed_start(struct api_req *r, struct buf *out)
{
    struct api_start *start = r->user;
    struct feed_target target = {.query = name_decode(start->name), .acl = r->acl, .out = out};
    target.listing = key_listing_of(r->server, r->acl, target.query.prefix);
    struct feed_replay replay = {.target = target, .start = start};
    replay.target.mark = on_replay_mark;
    replay.target.add = on_replay_add;
    api_start_unmark(start);
    if (replay_changes(r, start, &replay.target)) {
        feed_end(&replay.target, start->upto);
        return;
    }
    api_start_unmark(start);
    buf_reset(out);
    (void)reg_read_as(r->reader, r->acl);
    feed_write_state(&target, r->reader);
    start->upto = reg_read_index(r->reader);
    feed_end(&target, start->upto);
}

static const struct api_source feed_source = {.open = feed_open,
                                              .close = feed_close,
                                              .poll = feed_poll,
                                              .heartbeat = feed_heartbeat,
                                              .start = feed_start};

/* ---- The endpoint ---- */

/* Returns true if the changes after @index may include a value that the subscriber cannot see. It
 * also returns true if there are too many changes to examine on the loop. */
static bool replays_earlier_values(struct api_req *r, const struct feed_query *q, uint64_t index)
{
    const uint64_t newest = reg_read_index(r->reader);
    if (!q->keys || r->acl == NULL || index >= newest || acl_check_tree(r->acl, q->prefix)) {
        return false;
    }
    const struct key_listing listing = key_listing_of(r->server, r->acl, q->prefix);
    struct reg_history history;
    struct reg_change change;
    reg_history(r->reader, &history);
    bool found = history.from_index == 0 || index < history.from_index ||
                 newest - index > REPLAY_INDEXES_MAX;
    struct reg_changelog *log = reg_changelog_forward(r->reader, index);
    reg_changelog_filter_kinds(log, 1U << REG_KIND_KV);
    reg_changelog_filter_prefix(log, q->prefix);
    for (unsigned rows = 0; !found && reg_changelog_next(log, &change); rows++) {
        reg_changelog_read_after(log);
        found = rows == loop_limits.command_rows ||
                (change.exists && key_listing_includes(&listing, change.after.kv.key) &&
                 !reg_kv_value_is_visible(r->reader, r->acl, &change.after.kv));
    }
    reg_changelog_end(log);
    return found;
}

/* Returns false if the subscriber needs the whole state instead of the changes after @index. */
static bool can_resume(struct api_req *r, const struct feed_query *q, uint64_t index)
{
    const struct slice none = {NULL, 0};
    struct reg_acl token;
    reg_read_begin(r->reader);
    /* After feed_await_index(), a higher index belongs to another cluster. A stale server may
     * only be behind, so its channel waits for that index for a few seconds. */
    const bool is_foreign = api_consistency(r) != API_STALE && index > reg_read_index(r->reader);
    const bool permissions_changed =
        r->who != NULL &&
        (reg_index(r->reader, REG_W_ACL_POLICIES, none) > index ||
         reg_index(r->reader, REG_W_ACL_ROLES, none) > index ||
         (reg_acl_find(r->reader, REG_ACL_TOKEN, slice_str(r->who->accessor), &token) &&
          token.modify_index > index));
    const bool can = !is_foreign && !permissions_changed && !replays_earlier_values(r, q, index);
    reg_read_end(r->reader);
    return can;
}

/* Reads the index to resume from. A browser that reconnects sends it in a header. */
static bool parse_from(struct api_req *r, uint64_t *from)
{
    const struct slice header = api_header(r, "Last-Event-ID");
    const struct slice text = header.len > 0 ? header : api_value(r, "from");
    *from = 0;
    return text.len == 0 || slice_to_u64(text, UINT64_MAX, from);
}

static bool parse_format(struct api_req *r, bool *as_events)
{
    const struct slice as = api_value(r, "as");
    const struct slice accept = api_header(r, "Accept");
    const struct slice type = SLICE_LIT("text/event-stream");
    *as_events = slice_is(as, "events") || (as.len == 0 && accept.len > 0 &&
                                            memmem(accept.p, accept.len, type.p, type.len) != NULL);
    return as.len == 0 || *as_events || slice_is(as, "lines");
}

/* Returns the error message if the caller lacks a permission for @q, and otherwise NULL. */
static const char *find_denial(struct api_req *r, const struct feed_query *q)
{
    const char *catalog_denial = NULL;
    if (q->catalog) {
        catalog_denial = api_denial_any(r, ACL_SERVICE);
    } else if (q->service.len > 0) {
        catalog_denial = api_denial(r, ACL_SERVICE, q->service, ACL_READ);
    }
    if (catalog_denial != NULL) {
        api_suggest_nodes(r);
    }
    const char *key_denial = NULL;
    if (q->keys) {
        key_denial = api_reads_any(r, ACL_KEY)
                         ? key_listing_denial(r, q->prefix)
                         : api_denial_tree(r, q->prefix, key_listing_access(r->server));
    }
    return catalog_denial != NULL ? catalog_denial : key_denial;
}

static void feed_subscribe(struct api_req *r)
{
    struct feed_query q = {.service = api_value(r, "service")};
    uint64_t from;
    q.keys = api_param(r, "key", &q.prefix);
    q.catalog = q.service.len == 0 && !q.keys;
    if (!parse_format(r, &q.as_events) || !parse_from(r, &from)) {
        api_reply_error(r, 400,
                        "Invalid value for ?as or ?from: ?as must be events or lines, and ?from "
                        "must be an index");
        return;
    }
    if (api_flag(r, "at")) {
        api_reply_error(r, 400, "The feed does not support ?at: use ?from to start after an index");
        return;
    }
    if (q.service.len + q.prefix.len > QUERY_SIZE_MAX) {
        api_reply_error(r, 400, "?service or ?key is too long");
        return;
    }
    const char *denial = find_denial(r, &q);
    if (denial != NULL) {
        api_reply_denied(r, denial);
        return;
    }
    struct buf *name = api_buf(r);
    name_encode(name, &q);
    api_follow(r, &feed_source, buf_slice(name),
               q.as_events ? "text/event-stream" : "application/x-ndjson",
               from != 0 && can_resume(r, &q, from) ? from : 0);
}

/* A follower can apply an entry, and report its index, before the leader's store has it. Only a
 * consistent read waits for all committed entries, so only it shows that an index is foreign. */
static void feed_await_index(struct api_req *r)
{
    uint64_t from;
    reg_read_begin(r->reader);
    const bool is_ahead = parse_from(r, &from) && from > reg_read_index(r->reader);
    reg_read_end(r->reader);
    if (is_ahead && api_consistency(r) != API_STALE) {
        api_await_fresh(r, true, feed_subscribe);
    } else {
        feed_subscribe(r);
    }
}

void feed_get(struct api_req *r)
{
    api_await_read(r, feed_await_index);
}
