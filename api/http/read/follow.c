/* A client that follows a channel is in one list: of those that something can be sent to, of those
 * that have got all, of those that wait for their start, or of none while it takes what was sent.
 * Whatever happens to it makes it ready, and its turn finds out what it needs next:
 *
 *     its start ──► the log, from its place on ──► idle
 *         ▲                    │
 *         └── its place is no longer there: anew
 */
#include <assert.h>
#include <stdlib.h>

#include "api/http/read/channel.h"
#include "api/http/read/long_read.h"
#include "api/http/request/authorize.h"
#include "base/err.h"

enum {
    FOLLOW_PIECE = 256 * 1024, /* bytes in one write */
    FOLLOW_COPY = 4096,
    FOLLOW_BEHIND = 16 * 1024, /* beside a short start: to share it costs less than to make one */
};

/* Texts count as client memory while a start or a client holds them. */
static struct answer *text_hold(const struct api_channel *c, struct answer *text)
{
    return answer_hold(text, &c->all->loop->client_memory.bytes);
}

static void text_release(const struct api_channel *c, struct answer *text)
{
    if (text != NULL) {
        answer_release(text, &c->all->loop->client_memory.bytes);
    }
}

/* ---- starts ---- */

static void start_unref(struct channel_start *s)
{
    if (s != NULL && --s->refs == 0) {
        list_remove(&s->link);
        text_release(s->channel, s->answer);
        free(s->job.marks);
        free(s);
    }
}

/* It serves no one who comes later. */
static void start_retire(struct channel_start *s)
{
    list_remove(&s->link);
    start_unref(s);
}

void follow_retire_starts(struct api_channel *c, uint64_t now_ms)
{
    struct list *next;
    for (struct list *l = c->starts.next; l != &c->starts; l = next) {
        struct channel_start *s = container_of(l, struct channel_start, link);
        next = l->next;
        if (now_ms == UINT64_MAX ||
            (s->answer != NULL && now_ms >= s->made_ms + CHANNEL_START_KEEP_MS)) {
            start_retire(s);
        }
    }
}

/* The text of @answer. Many short ones are there at once when all clients come. */
static struct answer *start_text(const struct channel_start *s, struct answer *answer)
{
    if (answer->body.len > FOLLOW_COPY) {
        return text_hold(s->channel, answer);
    }
    struct answer *copy = text_hold(s->channel, channel_copy(buf_slice(&answer->body)));
    answer_unref(copy);
    return copy;
}

/* Drop a client's reference to @s. A start that no client needs is kept for later clients only
 * while memory is plentiful, because closing slow clients would not free it. */
static void start_leave(struct channel_start *s)
{
    if (s == NULL) {
        return;
    }
    const struct client_memory *memory = &s->channel->all->loop->client_memory;
    if (s->refs == 2 && s->answer != NULL && !list_empty(&s->link) &&
        memory->bytes > memory->max / 4) {
        list_remove(&s->link);
        s->refs--; /* the list's */
    }
    start_unref(s);
}

static void on_start(struct request *r, int status)
{
    struct answer *answer = r->op.read->answer;
    struct channel_start *s =
        container_of((struct api_start *)r->pub.user, struct channel_start, job);
    struct api_channels *all = s->channel->all;
    const bool good = answer != NULL && answer->status == 200;
    struct list *l;
    (void)status;
    s->answer = good ? start_text(s, answer) : NULL;
    s->made_ms = uv_now(all->loop->uv);
    while (good && (l = list_pop(&s->waiting)) != NULL) {
        list_push(&all->ready, l);
    }
    while ((l = list_pop(&s->waiting)) != NULL) { /* they may come again */
        exchange_abort(container_of(l, struct follower, link)->x);
    }
    if (!good && !list_empty(&s->link)) {
        list_remove(&s->link);
        s->refs--; /* the list's */
    }
    s->channel->making--;
    start_unref(s); /* the request's */
}

/* Make what a client gets that was told all up to @from. The caller gets a reference. */
static struct channel_start *start_new(struct api_channel *c,
                                       uint64_t from,
                                       const struct exchange *x)
{
    static const struct wait_type type = {.resume = on_start};
    struct api_loop *a = c->all->loop;
    struct channel_start *s = must(calloc(1, sizeof *s));
    struct request *r = must(request_new(a, NULL));
    s->job = (struct api_start){.name = slice_of(c->name, c->name_len), .from = from};
    s->channel = c;
    s->refs = 3; /* the list's, the request's, and the caller's */
    c->making++;
    list_init(&s->waiting);
    list_push(&c->starts, &s->link);
    memcpy(r->client, x->client == NULL ? r->client : x->client, ACCESS_ADDRESS);
    r->pub.endpoint = c->endpoint;
    r->pub.who = c->who == NULL ? NULL : acl_who_ref(c->who);
    r->pub.acl = api_channel_acl(c);
    r->pub.type = "";
    r->pub.user = &s->job;
    long_read_render(r, c->all->source->start, &type);
    return s;
}

/* One that is being made, or that is not much longer with what the log has behind it. */
static bool start_serves(struct api_channel *c, const struct channel_start *s)
{
    struct channel_text behind;
    if (s->answer == NULL) {
        return true;
    }
    const enum channel_place place = channel_seek(c, s->job.upto, &behind);
    return place == CHANNEL_END ||
           (place == CHANNEL_FOUND && behind.left <= s->answer->body.len + FOLLOW_BEHIND);
}

/* Has it all that a client needs that knows all up to @from? One that tells everything is only for
 * those who need that: others may have been away for too long. */
static bool start_covers(const struct channel_start *s, uint64_t from)
{
    return s->job.from == from ||
           (s->job.from != 0 && s->job.from < from && (s->answer == NULL || s->job.n_marks > 0));
}

/* Returns true if @s has a complete state that may lack a change up to the index @required. */
static bool start_is_outdated(const struct channel_start *s, uint64_t required)
{
    struct channel_text later;
    return s->answer != NULL && s->job.n_marks == 0 && s->job.upto < required &&
           (s->channel->behind || channel_seek(s->channel, s->job.upto, &later) != CHANNEL_END);
}

/* NULL: there is none; else a reference. */
static struct channel_start *start_find(struct api_channel *c, uint64_t from, uint64_t required)
{
    struct list *next;
    for (struct list *l = c->starts.next; l != &c->starts; l = next) {
        struct channel_start *s = container_of(l, struct channel_start, link);
        next = l->next;
        if (!start_serves(c, s) || start_is_outdated(s, required)) {
            start_retire(s);
        } else if (start_covers(s, from)) {
            s->refs++;
            return s;
        }
    }
    return NULL;
}

/* @f gets all that came behind @from, by a start. */
static void follower_start(struct follower *f, uint64_t from)
{
    struct api_channel *c = f->channel;
    struct channel_start *s = start_find(c, from, f->required);
    s = s != NULL ? s : start_new(c, from, f->x);
    f->start = s;
    f->anew = f->missed = false;
    if (s->answer == NULL && !list_empty(&s->link)) {
        list_push(&s->waiting, &f->link);
    } else {
        list_push(c->all->ready.next, &f->link); /* first: send it before the next is rendered */
    }
}

/* What it was to get is not for it. */
static void follower_start_again(struct follower *f, uint64_t from)
{
    start_leave(f->start);
    f->start = NULL;
    f->at = from;
    follower_start(f, from);
}

/* ---- sending ---- */

/* @f is to get this. */
static void follower_set_text(struct follower *f, const struct channel_text *t)
{
    f->text = text_hold(f->channel, t->answer);
    f->inserts = t->n_inserts == 0 ? NULL : must(calloc(t->n_inserts, sizeof *f->inserts));
    f->n_inserts = t->n_inserts;
    f->channel->all->loop->client_memory.bytes += f->n_inserts * sizeof *f->inserts;
    for (unsigned i = 0; i < t->n_inserts; i++) {
        f->inserts[i] = (struct follower_insert){
            t->inserts[i].offset, text_hold(f->channel, t->inserts[i].shared->answer)};
    }
    f->offset = t->begin;
    f->end = t->end;
    f->at = t->upto;
    f->n_signs = f->channel->n_signs; /* it lives */
}

/* Release the text of @f, whether or not it was sent. */
static void follower_drop_text(struct follower *f)
{
    for (unsigned i = f->next_insert; i < f->n_inserts; i++) {
        text_release(f->channel, f->inserts[i].answer);
    }
    f->channel->all->loop->client_memory.bytes -= f->n_inserts * sizeof *f->inserts;
    free(f->inserts);
    f->inserts = NULL;
    f->n_inserts = f->next_insert = 0;
    text_release(f->channel, f->text);
    f->text = NULL;
}

/* Its start is there. False: @f needs nothing of it. */
static bool follower_take_start(struct follower *f)
{
    struct channel_start *s = f->start;
    const struct channel_text t = {.answer = s->answer,
                                   .begin = channel_marks_end(s->job.marks, s->job.n_marks, f->at),
                                   .end = s->answer->body.len,
                                   .upto = s->job.upto};
    const bool needs = t.begin < t.end;
    if (needs) {
        follower_set_text(f, &t);
    }
    f->start = NULL;
    start_leave(s);
    return needs;
}

/* Take the next text for @f. False: there is none yet, or it begins anew. */
static bool follower_take(struct follower *f)
{
    struct api_channel *c = f->channel;
    struct channel_text t;
    if (f->start != NULL && follower_take_start(f)) {
        return true;
    }
    const enum channel_place place = channel_seek(c, f->at, &t);
    f->anew = place == CHANNEL_GONE;
    if (place == CHANNEL_END && c->sign_text != NULL && f->n_signs != c->n_signs &&
        c->sign_index >= f->at) {
        t = (struct channel_text){
            .answer = c->sign_text, .end = c->sign_text->body.len, .upto = c->sign_index};
    } else if (place != CHANNEL_FOUND) {
        return false;
    }
    follower_set_text(f, &t);
    return true;
}

/* Advance *@offset towards @end of @text by one write, and return the bytes passed. */
static struct slice text_piece(const struct answer *text, size_t *offset, size_t end)
{
    const size_t left = end - *offset;
    const struct slice piece =
        slice_of(text->body.p + *offset, left < FOLLOW_PIECE ? left : FOLLOW_PIECE);
    *offset += piece.len;
    return piece;
}

/* Take the next piece of the text of @f. Returns a reference to the text that contains it. */
static struct answer *follower_next_piece(struct follower *f, struct slice *piece)
{
    const struct follower_insert *insert =
        f->next_insert < f->n_inserts ? &f->inserts[f->next_insert] : NULL;
    if (insert == NULL || f->offset < insert->offset) {
        struct answer *own = answer_ref(f->text);
        *piece = text_piece(own, &f->offset, insert == NULL ? f->end : insert->offset);
        if (f->offset == f->end) {
            follower_drop_text(f);
        }
        return own;
    }
    struct answer *shared = answer_ref(insert->answer);
    *piece = text_piece(shared, &f->insert_sent, shared->body.len);
    if (f->insert_sent == shared->body.len) {
        text_release(f->channel, shared);
        f->insert_sent = 0;
        f->next_insert++;
    }
    return shared;
}

/* Send the next part of its text. @f may be gone afterwards. */
static size_t follower_send(struct follower *f)
{
    struct slice part;
    struct answer *text = follower_next_piece(f, &part);
    /* Finish a text in memory before the next client takes one. A client that cannot take the rest
     * then owes it, and can be closed when memory is short. */
    struct list *ready = &f->channel->all->ready;
    const bool first = f->text != NULL && f->text->body.home == NULL && f->inserts == NULL;
    list_push(first ? ready->next : ready, &f->link); /* there may be more */
    f->x->ops->stream_share(f->x, text, part);
    answer_unref(text);
    return part.len;
}

uint64_t follower_known(const struct follower *f)
{
    if (f->anew) {
        return UINT64_MAX;
    }
    if (f->start != NULL) {
        return f->start->answer == NULL ? 0 : f->start->job.upto;
    }
    return f->at;
}

size_t follower_go_on(struct follower *f)
{
    if (!f->x->ops->stream_ready(f->x)) {
        return 0; /* follower_sent() */
    }
    if (f->text != NULL) {
        return follower_send(f);
    }
    if (f->anew || f->missed) {
        follower_start_again(f, f->anew ? 0 : f->at);
        return 0;
    }
    if (f->start != NULL && f->start->answer == NULL) {
        exchange_abort(f->x); /* it could not be made */
        return 0;
    }
    if (f->start != NULL && !start_covers(f->start, f->at)) {
        follower_start_again(f, f->at);
        return 0;
    }
    if (f->start != NULL && start_is_outdated(f->start, f->required)) {
        follower_start_again(f, f->at); /* the rendering began before the client arrived */
        f->required = 0;                /* the next one begins after that */
        return 0;
    }
    if (follower_take(f)) {
        return follower_send(f);
    }
    list_push(f->anew ? &f->channel->all->ready : &f->channel->idle, &f->link);
    return 0;
}

void follower_sent(struct exchange *x)
{
    struct follower *f = x->follower;
    if (f != NULL) {
        list_remove(&f->link);
        list_push(&f->channel->all->ready, &f->link);
    }
}

void follower_leave(struct exchange *x)
{
    struct follower *f = x->follower;
    if (f != NULL) {
        x->follower = NULL;
        list_remove(&f->link);
        list_remove(&f->all);
        f->channel->n_clients--;
        start_leave(f->start);
        follower_drop_text(f);
        acl_who_unref(f->who);
        free(f);
    }
}

/* ---- a client comes ---- */

/* Begin the answer. False: the client has gone. */
static bool follow_answer(struct request *r, const char *content_type)
{
    struct answer *head = response_new(200, content_type);
    buf_add_str(&head->head, "Cache-Control: no-store\r\nX-Accel-Buffering: no\r\n");
    buf_add_slice(&head->head, loop_policy_line(r->loop));
    request_begin_stream(r, head, false);
    return r->exchange != NULL;
}

void api_follow(struct api_req *pub,
                const struct api_source *source,
                struct slice name,
                const char *content_type,
                uint64_t from)
{
    struct request *r = request_of(pub);
    struct exchange *x = r->exchange;
    struct api_channels *all = channels_of(r->loop, source);
    channels_look(all, true);
    struct api_channel *c = channel_find(all, r, name);
    if (x == NULL || !follow_answer(r, content_type)) {
        r->has_responded = true;
        return;
    }
    struct follower *f = must(calloc(1, sizeof *f));
    *f = (struct follower){.x = x,
                           .channel = c,
                           .who = r->pub.who,
                           .at = from,
                           .required = r->read.stale ? 0 : reg_reader_seen(r->loop->reader),
                           .n_signs = c->n_signs,
                           .client = read_demand_client(r)};
    list_push(&c->clients, &f->all);
    c->n_clients++;
    list_init(&f->link);
    r->pub.who = NULL;
    r->exchange = NULL;
    x->request = NULL;
    x->follower = f;
    x->ops->waits(x, true);
    struct channel_text next;
    /* Its start is rendered in channels_turn(), which limits the work and memory of one turn. */
    f->anew = from == 0;
    f->missed = from != 0 && channel_seek(c, from, &next) == CHANNEL_GONE;
    list_push(&all->ready, &f->link);
}
