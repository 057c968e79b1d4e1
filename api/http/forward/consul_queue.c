/* A blocking query holds a WATCH slot, and repeats its poll there. Without one, it moves between
 * the lists of the queue:
 *
 *     READ ── first poll ──► WATCH ── next round ──► POLL ── a slot is free ──► blocking polls
 *                              ▲                      │                               │
 *                              └───── unchanged ──────┤                               ▼
 *                                                     └─────── changed or due ────► READ
 *
 * The first poll uses the query's own token, so that a denial is returned at once. In later rounds,
 * the queries with one target share one poll, because Consul's index does not depend on the token.
 * The list of events is the exception, so its target includes the token.
 *
 * Other loops also free slots, so the timer repeats while a call waits. */
#include "api/http/forward/consul_queue.h"

#include <inttypes.h>
#include <stdio.h>

#include "api/http/read/read_options.h"
#include "api/http/target.h"
#include "base/hash.h"

enum {
    QUEUE_WAITING_MAX = 16384, /* short requests of one kind, or polled queries */
    QUEUE_WAIT_MS = 10000,     /* of a short request */
    QUEUE_ELECTION_MS = 10000,
    QUEUE_ROUND_MS = 500,
    QUEUE_RETRY_MS = 5,
    QUEUE_EXPIRY_MS = 100
};

/* Replaces the index as the result of a poll for a key that does not exist. Consul's is above 0. */
enum { QUEUE_KEY_IS_MISSING = 0 };

static void on_queue_timer(uv_timer_t *timer);

static uint64_t queue_now_ms(const struct consul_queue *queue)
{
    return uv_now(queue->loop->uv);
}

static void queue_schedule(struct consul_queue *queue, uint64_t delay_ms)
{
    if (queue->has_timer && (!uv_is_active((uv_handle_t *)&queue->timer) ||
                             delay_ms < uv_timer_get_due_in(&queue->timer))) {
        (void)uv_timer_start(&queue->timer, on_queue_timer, delay_ms, 0); /* it is not closing */
    }
}

static struct consul_call *queue_first(const struct consul_queue *queue, enum consul_slot slot)
{
    const struct list *list = &queue->waiting[slot];
    return list_empty(list) ? NULL : container_of(list->next, struct consul_call, link);
}

/* ---- slots and lists ---- */

void consul_call_release(struct consul_call *call)
{
    struct consul_queue *queue = call->queue;
    if (call->is_waiting) {
        list_remove(&call->link);
        queue->n_waiting[call->slot]--;
    } else if (call->is_blocking && queue->has_timer) {
        queue->n_abandoned[0]++;
        queue_schedule(queue, QUEUE_EXPIRY_MS);
    } else if (call->has_slot) {
        consul_budget_release(call->slot);
        queue->n_held[call->slot]--;
        if (queue->n_waiting[call->slot] > 0 && call->slot != CONSUL_SLOT_WATCH) {
            queue_schedule(queue, 0);
        }
    }
    call->is_waiting = call->has_slot = call->is_blocking = false;
}

static bool call_acquire(struct consul_call *call, enum consul_slot slot)
{
    if (!consul_budget_acquire(slot, call->queue->n_held[slot] == 0)) {
        return false;
    }
    consul_call_release(call);
    call->queue->n_held[slot]++;
    call->slot = slot;
    call->has_slot = true;
    return true;
}

/* Ends the wait of the request, in the queue or in the forwarder. */
static void call_end_wait(struct consul_call *call)
{
    struct request *r = call->request;
    if (r->forward != NULL) {
        forward_cancel(r);
        return;
    }
    if (call->is_parked) {
        r->exchange->ops->waits(r->exchange, false);
        call->is_parked = false;
    }
    request_cancel_wait(r);
}

void consul_call_cancel(struct consul_call *call)
{
    call_end_wait(call);
    consul_call_release(call);
}

static void on_call_wait_canceled(struct request *r)
{
    (void)r; /* the call is released when the request is freed */
}

static void call_enqueue(struct consul_call *call, enum consul_slot slot)
{
    static const struct wait_type type = {.cancel = on_call_wait_canceled};
    struct consul_queue *queue = call->queue;
    struct request *r = call->request;
    consul_call_cancel(call);
    call->slot = slot;
    call->is_waiting = true;
    call->since_ms = queue_now_ms(queue);
    list_push(&queue->waiting[slot], &call->link);
    queue->n_waiting[slot]++;
    request_wait(r, &type);
    if (call->index > 0) {
        r->exchange->ops->waits(r->exchange, true);
        call->is_parked = true;
    }
    queue_schedule(queue, slot == CONSUL_SLOT_WATCH ? QUEUE_EXPIRY_MS : 0);
}

/* Sends the poll or the request of @call. It may free the request. */
static void call_send(struct consul_call *call)
{
    struct request *r = call->request;
    call->since_ms = queue_now_ms(call->queue);
    const uint64_t left_ms = MAX(call->deadline_ms, call->since_ms + 1) - call->since_ms;
    call->is_blocking = call->has_slot && call->slot == CONSUL_SLOT_WATCH;
    call->poll.wait_ms = call->is_blocking ? MIN(left_ms, CONSUL_BLOCK_MS) : 1;
    call_end_wait(call);
    /* It responds in either case. */
    (void)forward_start_with(r->loop->forwarder, r, call->index > 0 ? &call->poll : call->external);
}

static void call_reject(struct consul_call *call)
{
    consul_call_cancel(call);
    forward_reject(call->request, NULL, 429,
                   "Too many requests wait for a connection to Consul, so nothing was changed. Try "
                   "again later");
}

/* ---- polling ---- */

/* Queues the caller's own request, which Consul then serves without waiting. */
static void call_stop_polling(struct consul_call *call)
{
    call->index = 0;
    if (call->request->loop->stopping) {
        call_send(call); /* the forwarder rejects it */
    } else {
        call_enqueue(call, CONSUL_SLOT_READ);
    }
}

static bool call_lists_events(const struct consul_call *call)
{
    return slice_starts(call->request->pub.path, SLICE_LIT("/v1/event/"));
}

static bool call_reads_one_key(const struct consul_call *call)
{
    const struct api_req *pub = &call->request->pub;
    return slice_starts(pub->path, SLICE_LIT("/v1/kv/")) && !api_flag(pub, "recurse") &&
           !api_flag(pub, "keys");
}

/* The index of the list of events is a hash. */
static bool call_has_changed(const struct consul_call *call, uint64_t index)
{
    if (call->lacks_key || index == QUEUE_KEY_IS_MISSING) {
        return call->lacks_key != (index == QUEUE_KEY_IS_MISSING);
    }
    return call_lists_events(call) ? index != call->index : index > call->index;
}

/* A missing key has the index of the whole store. As in Consul, the query does not return for the
 * changes of other keys, so its next poll waits with the newer @index. */
static void call_note_missing_key(struct consul_call *call, uint64_t index)
{
    struct api_req *pub = &call->request->pub;
    call->lacks_key = call->lacks_key || index <= call->index;
    if (!call->lacks_key || index <= call->index) {
        return;
    }
    call->index = index;
    (void)snprintf(call->index_text, sizeof call->index_text, "%" PRIu64, index); /* it fits */
    for (unsigned i = 0; i < pub->n_params; i++) {
        if (slice_is(pub->params[i].name, "index")) {
            pub->params[i].value = slice_str(call->index_text);
        }
    }
}

static void call_apply_index(struct consul_call *call, uint64_t index)
{
    const uint64_t now_ms = queue_now_ms(call->queue);
    if (call_has_changed(call, index) || now_ms >= call->deadline_ms) {
        call_stop_polling(call);
    } else if ((call->slot == CONSUL_SLOT_WATCH && now_ms >= call->since_ms + QUEUE_ROUND_MS) ||
               (call->slot == CONSUL_SLOT_READ && call_acquire(call, CONSUL_SLOT_WATCH))) {
        call_send(call);
    } else {
        call_enqueue(call, CONSUL_SLOT_WATCH);
    }
}

/* Returns true if the poll is repeated, because an election in Consul may have caused @status. */
static bool call_outlasts_error(struct consul_call *call, int status)
{
    const uint64_t now_ms = queue_now_ms(call->queue);
    if (status < 500 || call->failing_ms == 0) {
        call->failing_ms = status < 500 ? 0 : now_ms;
    }
    return status >= 500 && now_ms < call->failing_ms + QUEUE_ELECTION_MS &&
           !call->queue->loop->stopping;
}

static void on_poll_failure(struct forward_external *poll)
{
    call_stop_polling(container_of(poll, struct consul_call, poll));
}

static void on_poll_response(struct forward_external *poll, struct forward_response *response)
{
    struct consul_call *call = container_of(poll, struct consul_call, poll);
    const int status = response->http.status;
    uint64_t index;
    call->is_blocking = false;
    if (call_outlasts_error(call, status)) {
        call_enqueue(call, CONSUL_SLOT_WATCH);
        return;
    }
    if ((status != 200 && status != 404) || call->request->loop->stopping ||
        !slice_to_u64(forward_response_header(response, "X-Consul-Index"), UINT64_MAX, &index)) {
        call_stop_polling(call);
        return;
    }
    if (status == 404 && call_reads_one_key(call)) {
        call_note_missing_key(call, index);
        index = QUEUE_KEY_IS_MISSING;
    }
    if (call->slot == CONSUL_SLOT_POLL) { /* without memory, the others poll too */
        (void)hash_map_put(&call->queue->indexes, call->target, index);
    }
    call_apply_index(call, index);
}

/* Prepares the polls of a blocking query. Returns NULL, or the error in its parameters. */
static const char *call_begin_polling(struct consul_call *call, uint64_t arrived_ms)
{
    struct request *r = call->request;
    const struct api_server *server = r->pub.server;
    struct read_options options;
    const char *error = read_options_parse(r, &options);
    if (error != NULL) {
        return error;
    }
    call->external->wait_ms = 1;
    const int64_t wait_ns =
        options.wait_ns > 0 ? options.wait_ns : server->settings.wait_default_ns;
    call->index = options.index;
    call->deadline_ms = arrived_ms + (uint64_t)MIN(wait_ns, server->settings.wait_max_ns) / 1000000;
    struct buf *text = api_buf(&r->pub);
    target_shared_query(r->raw_query, true, text);
    call->target = hash64_pair(call->external->path, buf_slice(text));
    if (call_lists_events(call)) {
        call->target = hash64(call->target, r->pub.token);
    }
    buf_reset(text);
    buf_add_slice(text, call->external->param);
    if (slice_starts(r->pub.path, SLICE_LIT("/v1/kv/")) && api_flag(&r->pub, "recurse")) {
        /* The names have the index of the prefix, and are much shorter than the values. */
        buf_printf(text, "%skeys&separator=/", text->len > 0 ? "&" : "");
    }
    call->poll = (struct forward_external){.path = call->external->path,
                                           .param = buf_slice(text),
                                           .collects = true,
                                           .on_response = on_poll_response,
                                           .on_failure = on_poll_failure};
    return NULL;
}

static void queue_poll(struct consul_queue *queue)
{
    struct consul_call *call;
    if (queue->n_waiting[CONSUL_SLOT_POLL] == 0 &&
        queue_now_ms(queue) >= queue->round_ms + QUEUE_ROUND_MS) {
        queue->round_ms = queue_now_ms(queue);
        hash_map_clear(&queue->indexes);
        while ((call = queue_first(queue, CONSUL_SLOT_WATCH)) != NULL) {
            call_enqueue(call, CONSUL_SLOT_POLL);
        }
    }
    while ((call = queue_first(queue, CONSUL_SLOT_POLL)) != NULL) {
        const uint64_t *index = hash_map_find(&queue->indexes, call->target);
        if (call_acquire(call, CONSUL_SLOT_WATCH) ||
            (index == NULL && call_acquire(call, CONSUL_SLOT_POLL))) {
            call_send(call);
        } else if (index != NULL) {
            call_apply_index(call, *index);
        } else {
            break;
        }
    }
}

/* ---- the timer ---- */

/* A response may free other requests, so each call is taken from a separate list. */
static void queue_expire(struct consul_queue *queue, enum consul_slot slot)
{
    const uint64_t now_ms = queue_now_ms(queue);
    struct list unexamined;
    struct list *link;
    list_init(&unexamined);
    list_splice(&unexamined, &queue->waiting[slot]);
    while ((link = list_pop(&unexamined)) != NULL) {
        struct consul_call *call = container_of(link, struct consul_call, link);
        list_push(&queue->waiting[slot], link);
        if (call->index > 0 && now_ms >= call->deadline_ms) {
            call_stop_polling(call);
        } else if (slot < CONSUL_SLOT_POLL && now_ms >= call->since_ms + QUEUE_WAIT_MS) {
            call_reject(call);
        }
    }
}

/* Frees the slots of the previous period's abandoned polls, and begins a new period. */
static void queue_free_abandoned(struct consul_queue *queue)
{
    for (; queue->n_abandoned[1] > 0; queue->n_abandoned[1]--) {
        consul_budget_release(CONSUL_SLOT_WATCH);
        queue->n_held[CONSUL_SLOT_WATCH]--;
    }
    queue->n_abandoned[1] = queue->n_abandoned[0];
    queue->n_abandoned[0] = 0;
    queue->period_ms = queue_now_ms(queue);
}

static void on_queue_timer(uv_timer_t *timer)
{
    struct consul_queue *queue = container_of(timer, struct consul_queue, timer);
    struct consul_call *call;
    if (queue_now_ms(queue) >= queue->expired_ms + QUEUE_EXPIRY_MS) {
        queue->expired_ms = queue_now_ms(queue);
        for (enum consul_slot slot = 0; slot < CONSUL_SLOTS; slot++) {
            queue_expire(queue, slot);
        }
    }
    if (queue_now_ms(queue) >= queue->period_ms + CONSUL_BLOCK_END_MS) {
        queue_free_abandoned(queue);
    }
    queue_poll(queue);
    for (enum consul_slot slot = 0; slot < CONSUL_SLOT_POLL; slot++) {
        while ((call = queue_first(queue, slot)) != NULL && call_acquire(call, slot)) {
            call_send(call);
        }
    }
    (void)uv_timer_stop(timer); /* it cannot fail */
    if (queue->n_abandoned[0] + queue->n_abandoned[1] > 0) {
        queue_schedule(queue, QUEUE_EXPIRY_MS);
    }
    for (enum consul_slot slot = 0; slot < CONSUL_SLOTS; slot++) {
        if (queue->n_waiting[slot] > 0) {
            queue_schedule(queue, slot == CONSUL_SLOT_WATCH ? QUEUE_EXPIRY_MS : QUEUE_RETRY_MS);
        }
    }
}

/* ---- the interface ---- */

void consul_queue_submit(struct consul_queue *queue,
                         struct consul_call *call,
                         struct request *r,
                         struct forward_external *external,
                         enum consul_slot slot,
                         uint64_t arrived_ms)
{
    *call = (struct consul_call){.queue = queue, .request = r, .external = external};
    list_init(&call->link);
    const char *error = slot == CONSUL_SLOT_WATCH ? call_begin_polling(call, arrived_ms) : NULL;
    if (error != NULL) {
        request_reject(r, 400, error);
        return;
    }
    /* The first poll of a key does not block, so that it shows whether the key exists. */
    const bool may_block = call->index > 0 && !call_reads_one_key(call);
    if (r->loop->stopping || (may_block && call_acquire(call, CONSUL_SLOT_WATCH))) {
        call_send(call);
        return;
    }
    const unsigned n_polled =
        queue->n_waiting[CONSUL_SLOT_POLL] + queue->n_waiting[CONSUL_SLOT_WATCH];
    slot = slot == CONSUL_SLOT_WATCH ? CONSUL_SLOT_READ : slot;
    if (queue->n_waiting[slot] + (call->index > 0 ? n_polled : 0) >= QUEUE_WAITING_MAX) {
        call_reject(call);
    } else if (queue->n_waiting[slot] == 0 && call_acquire(call, slot)) {
        call_send(call);
    } else {
        call_enqueue(call, slot);
    }
}

void consul_queue_start(struct consul_queue *queue, struct api_loop *a)
{
    queue->loop = a;
    for (enum consul_slot slot = 0; slot < CONSUL_SLOTS; slot++) {
        list_init(&queue->waiting[slot]);
    }
    queue->has_timer = uv_timer_init(a->uv, &queue->timer) == 0; /* it cannot fail */
}

static void on_queue_timer_closed(uv_handle_t *handle)
{
    struct consul_queue *queue = container_of((uv_timer_t *)handle, struct consul_queue, timer);
    loop_release(queue->loop);
}

void consul_queue_stop(struct consul_queue *queue)
{
    struct consul_call *call;
    queue->has_timer = false;
    loop_retain(queue->loop);
    uv_close((uv_handle_t *)&queue->timer, on_queue_timer_closed);
    hash_map_fini(&queue->indexes);
    while (queue->n_abandoned[0] + queue->n_abandoned[1] > 0) {
        queue_free_abandoned(queue);
    }
    for (enum consul_slot slot = 0; slot < CONSUL_SLOTS; slot++) {
        while ((call = queue_first(queue, slot)) != NULL) {
            consul_call_release(call);
            call_send(call); /* the forwarder of a stopping loop rejects it */
        }
    }
}
