/*     opened ─ first request ─► waiting ─ access.h ─► admitted ─ a target can be served ─► serving
 *
 * A request only updates the subscriptions, in any of these states. All responses are sent from
 * xds_streams_send_next(), so that no callback of the engine or the store runs inside another.
 * Finishing a call frees its stream, and is therefore the last step of each function. */
#include "api/xds/stream.h"

#include <stdlib.h>

#include "api/xds/caller.h"
#include "api/xds/subscription.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "base/log/problems.h"
#include "base/protobuf.h"
#include "registry/cache/zone_subnets.h"

enum {
    LOOKUP_INTERVAL_S = 60, /* a stream counts as one lookup in this time */
    ZONE_SIZE_MAX = 512,
    TYPE_SHOWN_MAX = 200,
    FRAMES_KEPT_MAX = 1024 * 1024
};

struct xds_stream {
    struct xds_context *context;
    struct grpc_call *call;
    struct list link;
    struct list in_ready;
    struct xds_client client;
    struct xds_access access;
    struct xds_subscriptions subscriptions;
    uint64_t opened_ms;
    uint64_t n_ticks; /* since the admission */
    bool has_request;
    bool has_own_zone; /* its bootstrap file names the zone */
    struct buf zone;
    uint64_t last_nonce;                /* 0: it has had no response */
    uint64_t unacknowledged[XDS_TYPES]; /* the nonce of such a response, or 0 */
    unsigned blocked_s[XDS_TYPES];      /* for how long changes have waited for that response */
    struct buf rejection_subject;       /* of its problem, which a change of its targets keeps */
};

static void xds_stream_mark_ready(struct xds_stream *stream)
{
    if (list_empty(&stream->in_ready)) {
        list_push(&stream->context->ready_streams, &stream->in_ready);
    }
}

/* ---- conditions ---- */

/* @target is the refused one, or NULL if the cause applies to the whole stream. */
static void xds_stream_report_refusal(const struct xds_stream *stream,
                                      const struct xds_client_target *target,
                                      struct slice cause)
{
    const struct xds_caller caller = xds_caller_describe(&stream->client, target);
    problem_report(FROM_EVENT, CONDITION_XDS_REFUSED, slice_str(caller.subject),
                   "The gRPC client %s gets no instances: %.*s", caller.text, SLICE_ARGS(cause));
}

/* Reports a target that the permissions @who do not cover, if there is one. */
static void xds_stream_report_denial(const struct xds_stream *stream, const struct acl_who *who)
{
    struct buf denial = BUF_INIT;
    const struct xds_client_target *target =
        who != NULL ? xds_subscriptions_find_denial(&stream->subscriptions, who, &denial) : NULL;
    if (target != NULL) {
        xds_stream_report_refusal(stream, target, buf_slice(&denial));
    }
    buf_fini(&denial);
}

/* Reports a rejected response or a missing acknowledgement. Without one, it ends the problem. */
static void xds_stream_review_rejection(struct xds_stream *stream)
{
    for (enum xds_type type = 0; type < XDS_TYPES; type++) {
        const bool is_overdue = stream->blocked_s[type] >= XDS_ACKNOWLEDGEMENT_WAIT_S;
        if (!is_overdue && stream->client.rejections[type] == NULL) {
            continue;
        }
        const struct xds_caller caller = xds_caller_describe(&stream->client, NULL);
        if (stream->rejection_subject.len == 0) {
            buf_add_str(&stream->rejection_subject, caller.subject);
        }
        const struct slice subject = buf_slice(&stream->rejection_subject);
        if (is_overdue) {
            problem_report(FROM_EVENT, CONDITION_XDS_REJECTED, subject,
                           "The gRPC client %s has not acknowledged a %s, and changes have waited "
                           "for at least %d s",
                           caller.text, xds_type_name(type), XDS_ACKNOWLEDGEMENT_WAIT_S);
        } else {
            problem_report(FROM_EVENT, CONDITION_XDS_REJECTED, subject,
                           "The gRPC client %s has rejected a %s: %s", caller.text,
                           xds_type_name(type), stream->client.rejections[type]);
        }
        return;
    }
    if (stream->rejection_subject.len > 0) {
        problem_clear(CONDITION_XDS_REJECTED, buf_slice(&stream->rejection_subject));
        buf_fini(&stream->rejection_subject);
    }
}

/* Ends the stream with an error. Unless that is GRPC_UNAVAILABLE, a retry cannot succeed. */
static void xds_stream_end(struct xds_stream *stream, enum grpc_status status, struct slice why)
{
    metrics_count(stream->context->metrics.refusals, 1);
    log_debug("agent.xds", "Ended an xDS stream: client=\"%s\" status=%d reason=\"%.*s\"",
              xds_caller_describe(&stream->client, NULL).text, (int)status, SLICE_ARGS(why));
    grpc_call_finish(stream->call, status, why);
}

/* Likewise, and reports the condition. */
static void xds_stream_refuse(struct xds_stream *stream, enum grpc_status status, struct slice why)
{
    /* Input that is not xDS raises no condition, and an uncached service has its own. */
    if (stream->has_request &&
        (status == GRPC_PERMISSION_DENIED || status == GRPC_RESOURCE_EXHAUSTED)) {
        xds_stream_report_refusal(stream, NULL, why);
    }
    xds_stream_end(stream, status, why);
}

/* ---- opening and closing ---- */

static void xds_stream_on_change(struct xds_subscriptions *subscriptions)
{
    xds_stream_mark_ready(container_of(subscriptions, struct xds_stream, subscriptions));
}

void *xds_stream_open(struct xds_context *context,
                      struct grpc_call *call,
                      const unsigned char *address,
                      struct slice token)
{
    struct errmsg e = {"This agent is out of memory"};
    struct xds_stream *stream = calloc(1, sizeof *stream);
    if (stream == NULL || xds_client_add(&stream->client, address, &e) != 0) {
        free(stream);
        metrics_count(context->metrics.refusals, 1);
        problem_report(FROM_EVENT, CONDITION_XDS_REFUSED, SLICE_LIT("limit"),
                       "A gRPC client gets no instances: %s", e.text);
        grpc_call_finish(call, GRPC_RESOURCE_EXHAUSTED, slice_str(e.text));
        return NULL;
    }
    stream->context = context;
    stream->call = call;
    stream->opened_ms = uv_now(context->loop);
    stream->subscriptions = (struct xds_subscriptions){.context = context,
                                                       .client = &stream->client,
                                                       .access = &stream->access,
                                                       .listener = grpc_call_listener(call),
                                                       .changed = xds_stream_on_change};
    xds_subscriptions_init(&stream->subscriptions);
    xds_access_offer(&stream->access, token);
    list_init(&stream->in_ready);
    list_push(&context->streams, &stream->link);
    metrics_gauge_add(context->metrics.streams, 1);
    return stream;
}

void xds_stream_on_closed(void *arg)
{
    struct xds_stream *stream = arg;
    metrics_gauge_add(stream->context->metrics.streams, -1);
    list_remove(&stream->link);
    list_remove(&stream->in_ready);
    xds_subscriptions_fini(&stream->subscriptions);
    xds_access_fini(&stream->access);
    xds_client_remove(&stream->client);
    buf_fini(&stream->zone);
    buf_fini(&stream->rejection_subject);
    free(stream);
}

/* ---- requests ---- */

static struct slice xds_stream_zone_of_address(const struct xds_stream *stream)
{
    const struct zone_map *map = &stream->context->server->zones;
    return zone_subnets_name(map,
                             zone_subnets_find(map, stream->client.address, ZONE_ADDRESS_BITS));
}

/* Reads the node of the first request. Returns GRPC_OK, or an error that @e explains. */
static enum grpc_status xds_stream_read_node(struct xds_stream *stream,
                                             struct slice encoded,
                                             struct errmsg *e)
{
    struct xds_node node;
    if (!xds_node_decode(encoded, &node)) {
        (void)err_set(e, E_PROTO, "The field node is not a valid Node");
        return GRPC_INVALID_ARGUMENT;
    }
    if (slice_is(node.user_agent, "envoy")) {
        (void)err_set(e, E_UNSUPPORTED,
                      "This port serves only gRPC clients. Envoy polls the HTTP API; see the "
                      "manual's page on Envoy");
        return GRPC_UNIMPLEMENTED;
    }
    if (node.zone.len > ZONE_SIZE_MAX) {
        (void)err_set(e, E_TOOBIG, "node.locality.zone is longer than %d bytes", ZONE_SIZE_MAX);
        return GRPC_INVALID_ARGUMENT;
    }
    stream->has_own_zone = node.zone.len > 0;
    const struct slice zone = stream->has_own_zone ? node.zone : xds_stream_zone_of_address(stream);
    if (zone.len > 0) {
        buf_add_slice(&stream->zone, zone); /* without memory, no zone is preferred */
    }
    stream->subscriptions.zone = buf_slice(&stream->zone);
    stream->subscriptions.retains_localities =
        slice_starts(node.user_agent, SLICE_LIT("gRPC C-core")) ||
        slice_starts(node.user_agent, SLICE_LIT("gRPC Node"));
    xds_client_describe(&stream->client, &node, zone);
    xds_access_offer(&stream->access, node.token);
    return GRPC_OK;
}

static void xds_stream_acknowledge(struct xds_stream *stream,
                                   enum xds_type type,
                                   const struct xds_request *request)
{
    const uint64_t nonce = slice_to_u64_or(request->nonce, UINT64_MAX, 0);
    if (nonce == 0 || nonce != stream->unacknowledged[type]) {
        return;
    }
    stream->unacknowledged[type] = 0;
    stream->blocked_s[type] = 0;
    if (!request->is_rejection && stream->client.rejections[type] == NULL &&
        stream->rejection_subject.len == 0) {
        return;
    }
    metrics_count(stream->context->metrics.rejections, request->is_rejection ? 1 : 0);
    xds_client_set_rejection(&stream->client, type, request->is_rejection ? &request->error : NULL);
    xds_stream_review_rejection(stream);
}

/* Applies one request. Returns GRPC_OK, or an error that @e explains. */
static enum grpc_status xds_stream_read_request(struct xds_stream *stream,
                                                struct slice message,
                                                struct errmsg *e)
{
    struct xds_request request;
    enum xds_type type;
    const int rc = xds_request_decode(message, &request, e);
    if (rc != 0) {
        return rc == E_TOOBIG ? GRPC_RESOURCE_EXHAUSTED : GRPC_INVALID_ARGUMENT;
    }
    if (!stream->has_request) {
        const enum grpc_status status = xds_stream_read_node(stream, request.node, e);
        if (status != GRPC_OK) {
            return status;
        }
    }
    if (!xds_type_find(request.type_url, &type)) {
        const int shown =
            request.type_url.len < TYPE_SHOWN_MAX ? (int)request.type_url.len : TYPE_SHOWN_MAX;
        (void)err_set(e, E_UNSUPPORTED, "The resource type \"%.*s\" is not supported", shown,
                      shown > 0 ? request.type_url.p : "");
        return GRPC_UNIMPLEMENTED;
    }
    stream->has_request = true;
    if (request.version.len > 0 && (stream->last_nonce == 0 || request.nonce.len == 0)) {
        stream->subscriptions.is_resumed = true;
    }
    xds_stream_acknowledge(stream, type, &request);
    if (request.n_names == 0) {
        stream->unacknowledged[type] = 0; /* a client may ignore a type that it no longer wants */
    }
    return xds_subscriptions_update(&stream->subscriptions, type, &request, e) == 0
               ? GRPC_OK
               : GRPC_RESOURCE_EXHAUSTED;
}

static void xds_stream_on_admission(struct xds_access *access,
                                    enum grpc_status status,
                                    const char *message)
{
    struct xds_stream *stream = container_of(access, struct xds_stream, access);
    struct errmsg e = {""};
    if (status != GRPC_OK) {
        xds_stream_refuse(stream, status, slice_str(message));
        return;
    }
    xds_client_admit(&stream->client, access->who != NULL ? access->who->accessor : "");
    if (xds_subscriptions_start(&stream->subscriptions, &e) != 0) {
        xds_stream_refuse(stream, GRPC_RESOURCE_EXHAUSTED, slice_str(e.text));
        return;
    }
    xds_stream_mark_ready(stream);
}

void xds_stream_on_message(void *arg, struct slice message)
{
    struct xds_stream *stream = arg;
    struct errmsg e;
    const bool is_first = !stream->has_request;
    const enum grpc_status status = xds_stream_read_request(stream, message, &e);
    if (status != GRPC_OK) {
        xds_stream_refuse(stream, status, slice_str(e.text));
    } else if (is_first) {
        xds_access_start(&stream->access, stream->context, xds_stream_on_admission);
    } else {
        xds_stream_on_drained(stream);
    }
}

/* ---- responses ---- */

static bool xds_stream_can_send(const struct xds_stream *stream, enum xds_type type)
{
    return stream->unacknowledged[type] == 0 &&
           xds_subscriptions_are_outdated(&stream->subscriptions, type);
}

void xds_stream_on_drained(void *arg)
{
    struct xds_stream *stream = arg;
    for (int type = 0; type < XDS_TYPES; type++) {
        if (xds_stream_can_send(stream, (enum xds_type)type)) {
            xds_stream_mark_ready(stream);
        }
    }
}

/* Sends one response of each outdated type. Returns their size. */
static size_t xds_stream_send(struct xds_stream *stream)
{
    struct xds_context *context = stream->context;
    struct buf *frames = &context->frames;
    struct answer *tail = NULL; /* only the last type can have one */
    buf_reset(frames);
    for (enum xds_type type = 0; type < XDS_TYPES; type++) {
        if (xds_stream_can_send(stream, type)) {
            const size_t frame = grpc_frame_begin(frames);
            stream->unacknowledged[type] = ++stream->last_nonce;
            xds_response_begin(frames, type, stream->last_nonce);
            tail = xds_subscriptions_encode(&stream->subscriptions, type, frames);
            grpc_frame_end(frames, frame, tail != NULL ? tail->body.len : 0);
            metrics_count(context->metrics.responses, 1);
        }
    }
    if (stream->subscriptions.has_new_denial) {
        stream->subscriptions.has_new_denial = false;
        xds_stream_report_denial(stream, stream->access.who);
    }
    const size_t size = frames->len + (tail != NULL ? tail->body.len : 0);
    if (!buf_ok(frames)) {
        xds_stream_refuse(stream, GRPC_UNAVAILABLE, SLICE_LIT("This agent is out of memory"));
    } else if (size > 0) {
        grpc_call_send(stream->call, buf_slice(frames), tail);
    }
    if (frames->cap > FRAMES_KEPT_MAX) {
        buf_fini(frames);
    }
    return size;
}

bool xds_streams_send_next(struct xds_context *context, size_t *bytes)
{
    struct list *link = list_pop(&context->ready_streams);
    if (link == NULL) {
        return false;
    }
    struct xds_stream *stream = container_of(link, struct xds_stream, in_ready);
    if (!stream->client.is_admitted) {
        return true;
    }
    struct buf cause = BUF_INIT;
    const enum grpc_status status = xds_subscriptions_error(&stream->subscriptions, &cause);
    if (status != GRPC_OK) {
        xds_stream_report_denial(stream, stream->access.who);
        xds_stream_end(stream, status, buf_slice(&cause));
    } else if (grpc_call_is_ready(stream->call) &&
               (stream->last_nonce > 0 || xds_subscriptions_can_serve(&stream->subscriptions))) {
        *bytes += xds_stream_send(stream);
    }
    buf_fini(&cause);
    return true;
}

/* ---- later events ---- */

/* Returns false if it has ended the stream. */
static bool xds_stream_check_access(struct xds_stream *stream)
{
    struct acl_who *now;
    const enum xds_access_change change = xds_access_check(&stream->access, &now);
    struct buf denial = BUF_INIT;
    if (change == XDS_ACCESS_REVOKED) {
        xds_stream_refuse(stream, GRPC_PERMISSION_DENIED,
                          SLICE_LIT("ACL not found: the token was deleted or has expired"));
    } else if (now != NULL &&
               xds_subscriptions_find_denial(&stream->subscriptions, now, &denial) != NULL) {
        xds_stream_report_denial(stream, now);
        xds_stream_end(stream, GRPC_PERMISSION_DENIED, buf_slice(&denial));
    } else if (change == XDS_ACCESS_CHANGED) {
        grpc_call_finish(stream->call, GRPC_UNAVAILABLE,
                         SLICE_LIT("The permissions have changed; connect again"));
    }
    acl_who_unref(now);
    buf_fini(&denial);
    return change == XDS_ACCESS_UNCHANGED;
}

void xds_streams_check_access(struct xds_context *context)
{
    struct list *next;
    for (struct list *link = context->streams.next; link != &context->streams; link = next) {
        struct xds_stream *stream = container_of(link, struct xds_stream, link);
        next = link->next;
        if (stream->client.is_admitted) {
            (void)xds_stream_check_access(stream);
        }
    }
}

/* Renews the records that would otherwise show the client, its token or its problems as gone. */
static void xds_stream_renew(struct xds_stream *stream, uint64_t age_s)
{
    const struct xds_context *context = stream->context;
    const struct acl_who *who = stream->access.who;
    if (who != NULL) {
        xds_context_keep_cached(context, REG_W_ACL_TOKEN, slice_str(who->accessor));
    }
    if (age_s % XDS_REPORT_INTERVAL_S == 1) {
        xds_stream_review_rejection(stream);
        xds_stream_report_denial(stream, who);
    }
    if (age_s % LOOKUP_INTERVAL_S == 0) {
        xds_subscriptions_count_lookups(&stream->subscriptions);
        if (who != NULL) {
            acl_used_note(context->server->acl->used, slice_str(who->accessor),
                          clock_wall_ns() / INT64_C(1000000000));
        }
    }
}

/* Counts a further second for each type whose changes wait for an acknowledgement. */
static void xds_stream_count_blocked(struct xds_stream *stream)
{
    for (enum xds_type type = 0; type < XDS_TYPES; type++) {
        if (stream->unacknowledged[type] == 0 ||
            !xds_subscriptions_are_outdated(&stream->subscriptions, type)) {
            stream->blocked_s[type] = 0;
        } else if (++stream->blocked_s[type] == XDS_ACKNOWLEDGEMENT_WAIT_S) {
            xds_stream_review_rejection(stream);
        }
    }
}

static void xds_stream_tick(struct xds_stream *stream, int64_t now_ns)
{
    const struct acl_who *who = stream->access.who;
    const bool is_silent =
        !stream->has_request &&
        uv_now(stream->context->loop) - stream->opened_ms >= XDS_FIRST_REQUEST_TIMEOUT_MS;
    if (is_silent || grpc_call_is_stalled(stream->call)) {
        xds_stream_refuse(stream, GRPC_DEADLINE_EXCEEDED,
                          SLICE_LIT("The client has not sent a complete request in time"));
        return;
    }
    if (!stream->client.is_admitted) {
        return;
    }
    /* Neither an expiry nor a new default token is a change of the store. */
    const bool may_differ = who != NULL && (!stream->access.has_own_token ||
                                            (who->expires_ns != 0 && who->expires_ns <= now_ns));
    if (may_differ && !xds_stream_check_access(stream)) {
        return;
    }
    if (!stream->has_own_zone &&
        !slice_eq(xds_stream_zone_of_address(stream), buf_slice(&stream->zone))) {
        grpc_call_finish(stream->call, GRPC_UNAVAILABLE,
                         SLICE_LIT("The zone of this address has changed; connect again"));
        return;
    }
    xds_stream_count_blocked(stream);
    xds_stream_renew(stream, ++stream->n_ticks);
}

void xds_streams_tick(struct xds_context *context)
{
    const int64_t now_ns = clock_wall_ns();
    struct list *next;
    for (struct list *link = context->streams.next; link != &context->streams; link = next) {
        next = link->next;
        xds_stream_tick(container_of(link, struct xds_stream, link), now_ns);
    }
}
