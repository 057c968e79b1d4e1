/* The log of a channel: a list of parts, of which the oldest go first. The text of a part is an
 * answer's body, so that connections can hold it while a client takes it. A part has room for what
 * comes next: a quarter of the log, so there are few parts, and little of their room is empty. */
#include "api/http/read/channel.h"

#include <assert.h>
#include <stdlib.h>

#include "api/http/request/request.h"

enum { PART_MAX = 64 * 1024 /* bytes of text, unless more comes at once */ };

struct buf *api_channel_out(struct api_channel *c)
{
    return &c->out;
}

const struct acl *api_channel_acl(const struct api_channel *c)
{
    return c->who == NULL ? NULL : c->who->acl;
}

/* Room for @more marks. */
static struct channel_mark *marks_room(struct channel_mark *marks,
                                       unsigned n,
                                       unsigned more,
                                       unsigned *max)
{
    if (n + more <= *max) {
        return marks;
    }
    *max = 2 * n > n + more ? 2 * n : n + more;
    return must(realloc(marks, *max * sizeof *marks));
}

void api_channel_mark(struct api_channel *c, uint64_t index)
{
    if (!buf_ok(&c->out)) {
        return;
    }
    c->marks = marks_room(c->marks, c->n_marks, 1, &c->marks_max);
    c->marks[c->n_marks++] = (struct channel_mark){index, c->out.len};
}

void api_start_mark(struct api_start *s, uint64_t index, size_t end)
{
    s->marks = marks_room(s->marks, s->n_marks, 1, &s->marks_max);
    s->marks[s->n_marks++] = (struct channel_mark){index, end};
}

void api_start_unmark(struct api_start *s)
{
    s->n_marks = 0;
}

size_t channel_marks_end(const struct channel_mark *marks, unsigned n, uint64_t at)
{
    unsigned low = 0;
    unsigned high = n; /* the first behind @at is in [low, high] */
    while (low < high) {
        const unsigned middle = low + (high - low) / 2;
        if (marks[middle].index > at) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low == 0 ? 0 : marks[low - 1].end;
}

/* ---- text that a look writes ---- */

static size_t shared_size(const struct channel_shared *s)
{
    return sizeof *s + answer_size(s->answer);
}

/* Return a reference to a shared text equal to @text. */
static struct channel_shared *shared_get(struct api_channels *all, struct slice text)
{
    struct channel_shared *s = all->last_shared;
    if (s == NULL || !slice_eq(buf_slice(&s->answer->body), text)) {
        s = must(calloc(1, sizeof *s));
        s->answer = channel_copy(text);
        all->bytes += shared_size(s);
        all->last_shared = s;
    }
    s->refs++;
    return s;
}

static void inserts_free(struct api_channels *all, struct channel_insert *inserts, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        struct channel_shared *s = inserts[i].shared;
        if (--s->refs == 0) {
            all->last_shared = all->last_shared == s ? NULL : all->last_shared;
            all->bytes -= shared_size(s);
            answer_unref(s->answer);
            free(s);
        }
    }
    free(inserts);
}

/* Move the inserts of the current look out of @c. The caller frees them with inserts_free(). */
static struct channel_insert *inserts_take(struct api_channel *c, unsigned *n)
{
    size_t len;
    void *inserts = buf_take(&c->inserts, &len);
    *n = (unsigned)(len / sizeof(struct channel_insert));
    return len == 0 ? inserts : must(realloc(inserts, len));
}

/* Discard the text of the current look. */
static void channel_written(struct api_channel *c)
{
    unsigned n;
    struct channel_insert *inserts = inserts_take(c, &n);
    inserts_free(c->all, inserts, n);
    buf_fini(&c->out);
    free(c->marks);
    c->marks = NULL;
    c->n_marks = c->marks_max = 0;
    c->all->pending -= c->pending;
    c->pending = 0;
}

static size_t channel_buffers_size(const struct api_channel *c)
{
    return c->out.cap + c->inserts.cap + c->marks_max * sizeof *c->marks;
}

/* Count the growth of the buffers of @c since the last call. */
static void channel_weigh(struct api_channel *c)
{
    c->all->pending += channel_buffers_size(c) - c->pending;
    c->pending = channel_buffers_size(c);
}

void api_channel_add(struct api_channel *c, struct slice text)
{
    struct api_channels *all = c->all;
    const size_t share = CHANNELS_PENDING_BYTES / all->n;
    if (!buf_ok(&c->out)) {
        return;
    }
    if (text.len < CHANNEL_SHARED_MIN) {
        buf_add_slice(&c->out, text);
    } else {
        const struct channel_insert insert = {c->out.len, shared_get(all, text)};
        buf_add(&c->inserts, &insert, sizeof insert);
        (void)must(buf_ok(&c->inserts) ? c : NULL);
        all->pending_shared += insert.shared->refs == 1 ? text.len : 0;
    }
    channel_weigh(c);
    /* A channel within its share is not made to pay for the others. */
    const bool is_large = c->pending > share || text.len >= CHANNEL_SHARED_MIN;
    if (is_large && all->pending + all->pending_shared > CHANNELS_PENDING_BYTES) {
        channel_written(c);
        c->out.failed = true;
    }
}

bool api_channel_is_full(const struct api_channel *c)
{
    return c->all->pending + c->all->pending_shared >= CHANNELS_PENDING_BYTES / 4;
}

/* ---- parts ---- */

static struct channel_part *part_of(struct list *l)
{
    return container_of(l, struct channel_part, link);
}

static uint64_t part_last(const struct channel_part *p)
{
    return p->marks[p->n_marks - 1].index;
}

/* The memory that it takes, without shared texts. */
static size_t part_size(const struct channel_part *p)
{
    return sizeof *p + answer_size(p->answer) + p->marks_max * sizeof *p->marks +
           p->n_inserts * sizeof *p->inserts;
}

/* Add @p to the totals of its channel and its loop. */
static void part_count(struct api_channel *c, const struct channel_part *p)
{
    c->bytes += part_size(p) + p->shared_cost;
    c->all->bytes += part_size(p);
}

static void part_uncount(struct api_channel *c, const struct channel_part *p)
{
    c->bytes -= part_size(p) + p->shared_cost;
    c->all->bytes -= part_size(p);
}

/* An empty text that may have @room bytes. */
static struct answer *text_new(size_t room)
{
    struct answer *a = must(answer_new());
    a->body.max = room; /* so that it gets no more */
    (void)must(buf_reserve(&a->body, room));
    return a;
}

struct answer *channel_copy(struct slice text)
{
    struct answer *a = text_new(text.len);
    buf_add_slice(&a->body, text);
    return a;
}

/* Add what was written to the last part, where there is room for it. */
static void part_add(struct channel_part *p, struct api_channel *c)
{
    const size_t before = p->answer->body.len;
    assert(p->n_inserts == 0 && (before == 0 || c->inserts.len == 0));
    p->inserts = inserts_take(c, &p->n_inserts);
    for (unsigned i = 0; i < p->n_inserts; i++) {
        const struct channel_shared *s = p->inserts[i].shared;
        p->shared_len += s->answer->body.len;
        p->shared_cost += shared_size(s) / s->refs;
    }
    p->marks = marks_room(p->marks, p->n_marks, c->n_marks, &p->marks_max);
    for (unsigned i = 0; i < c->n_marks; i++) {
        p->marks[p->n_marks++] = (struct channel_mark){c->marks[i].index, before + c->marks[i].end};
    }
    buf_add_slice(&p->answer->body, buf_slice(&c->out));
}

/* ---- the log ---- */

/* Let the oldest part go. */
static void log_drop(struct api_channel *c)
{
    struct channel_part *p = part_of(list_pop(&c->log));
    c->begin = part_last(p);
    part_uncount(c, p);
    inserts_free(c->all, p->inserts, p->n_inserts);
    answer_unref(p->answer);
    free(p->marks);
    free(p);
}

/* What may stay that all clients have. */
static size_t log_spare(const struct api_channel *c)
{
    return (size_t)c->n_clients * CHANNEL_KEEP;
}

/* The last part, with room for @need bytes. @most: what the log may take. */
static struct channel_part *log_room(struct api_channel *c, size_t need, size_t most)
{
    const bool alone = c->inserts.len > 0;
    if (!alone && !list_empty(&c->log)) {
        struct channel_part *last = part_of(c->log.prev);
        if (last->n_inserts == 0 && need <= last->answer->body.cap - last->answer->body.len) {
            return last;
        }
    }
    size_t room = c->bytes > log_spare(c) ? c->bytes : log_spare(c);
    room = (room < most ? room : most) / 4;
    room = room < PART_MAX ? room : PART_MAX;
    struct channel_part *p = must(calloc(1, sizeof *p));
    p->answer = text_new(alone || need > room ? need : room);
    list_push(&c->log, &p->link);
    part_count(c, p);
    return p;
}

static void channel_drop_sign(struct api_channel *c)
{
    answer_unref(c->sign_text);
    c->sign_text = NULL;
}

bool channel_cut(struct api_channel *c, uint64_t now_ms)
{
    const size_t share = CHANNELS_LOG_BYTES / c->all->n;
    const size_t most = share < CHANNEL_BYTES ? share : CHANNEL_BYTES;
    if (c->n_marks == 0) {
        assert(c->out.len == 0);
        return false;
    }
    (void)must(buf_ok(&c->out) ? c : NULL);
    struct channel_part *p = log_room(c, c->out.len, most);
    part_uncount(c, p);
    part_add(p, c);
    p->added_ms = now_ms;
    part_count(c, p);
    c->all->unsent += c->out.len + p->shared_len;
    while (c->bytes > CHANNEL_BYTES && c->log.next != &p->link) { /* see channels_trim() */
        log_drop(c);
    }
    channel_written(c);
    channel_drop_sign(c);
    return true;
}

/* Shorten the logs that exceed @most bytes, until the total is within its limit. */
static void channels_trim_to(struct api_channels *all, size_t most, bool keep_newest)
{
    for (struct list *l = all->list.next; l != &all->list && all->bytes > CHANNELS_LOG_BYTES;
         l = l->next) {
        struct api_channel *c = container_of(l, struct api_channel, link);
        while (c->bytes > most && all->bytes > CHANNELS_LOG_BYTES &&
               !(keep_newest && c->log.next == c->log.prev)) {
            log_drop(c);
        }
    }
}

void channels_trim(struct api_channels *all)
{
    const size_t share = all->n == 0 ? 0 : CHANNELS_LOG_BYTES / all->n;
    channels_trim_to(all, share, true);
    channels_trim_to(all, 0, true); /* a shared text stays until its last channel drops it */
    channels_trim_to(all, share, false);
    channels_trim_to(all, 0, false);
}

void channel_cut_sign(struct api_channel *c)
{
    assert(c->n_marks == 1);
    (void)must(buf_ok(&c->out) ? c : NULL);
    channel_drop_sign(c);
    c->sign_text = channel_copy(buf_slice(&c->out));
    c->sign_index = c->marks[0].index;
    c->n_signs++;
    channel_written(c);
}

void channel_reset(struct api_channel *c, uint64_t begin)
{
    channel_written(c);
    channel_drop_sign(c);
    while (!list_empty(&c->log)) {
        log_drop(c);
    }
    c->begin = begin;
}

void channel_tidy(struct api_channel *c, uint64_t known, uint64_t now_ms)
{
    while (!list_empty(&c->log)) {
        const struct channel_part *p = part_of(c->log.next);
        const bool keep = p->added_ms + CHANNEL_KEEP_MS > now_ms && c->bytes <= log_spare(c);
        if (keep || part_last(p) > known) {
            return;
        }
        log_drop(c);
    }
}

/* From the newest on, where nearly all clients are. */
enum channel_place channel_seek(struct api_channel *c, uint64_t at, struct channel_text *text)
{
    const struct channel_part *p = NULL;
    size_t left = 0;
    if (at < c->begin) {
        return CHANNEL_GONE;
    }
    for (struct list *l = c->log.prev; l != &c->log && part_last(part_of(l)) > at; l = l->prev) {
        p = part_of(l);
        left += p->answer->body.len + p->shared_len;
    }
    if (p == NULL) {
        return CHANNEL_END;
    }
    const size_t begin = channel_marks_end(p->marks, p->n_marks, at);
    *text = (struct channel_text){.answer = p->answer,
                                  .begin = begin,
                                  .end = p->answer->body.len,
                                  .left = left - begin,
                                  .upto = part_last(p),
                                  .inserts = p->inserts,
                                  .n_inserts = p->n_inserts};
    for (; text->n_inserts > 0 && text->inserts->offset < begin; text->n_inserts--) {
        text->left -= text->inserts->shared->answer->body.len;
        text->inserts++;
    }
    return CHANNEL_FOUND;
}
