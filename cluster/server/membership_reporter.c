/* An event carries the whole state of a connection, so a connection is queued at most once. A new
 * session queues all open connections. It omits those that have ended, except for a leave, which
 * the leader cannot infer from an agent's absence. */
#include "cluster/server/membership_reporter.h"

#include <search.h>
#include <stdlib.h>

/* Ended connections that wait for a report. Beyond this, a new session replaces their events. */
enum { ENDED_MAX = 65536 };

struct reported_connection {
    uint64_t id; /* the key in `by_id` while it is open */
    void *owner;
    struct list link;       /* in `open`, `ended` or `unconfirmed` */
    struct list queue_link; /* in `queue` */
    uint64_t connected_ms;
    char *claim;
    size_t claim_len;
    uint8_t leave;
    uint8_t loss;
    bool ended;
    bool sent;      /* in this session */
    bool dismissed; /* the leader has refused it, or has removed its node */
};

struct reporter {
    uint64_t term;
    uint64_t session;
    uint64_t sequence;
    uint64_t polled_ms;
    uint64_t next_departure;
    uint64_t next_id;
    uint64_t retry_ms;
    uint64_t session_in_flight;
    bool has_leader;
    bool polled;
    bool in_flight;
    bool failed;
    bool stopping;
    bool stopped;
    size_t n_ended;
    void *by_id; /* tsearch() */
    struct list open;
    struct list ended;       /* not sent yet */
    struct list unconfirmed; /* ended, and in the report in flight */
    struct list queue;
};

static void reported_free(struct reporter *reporter, struct reported_connection *connection)
{
    if (connection->ended) {
        reporter->n_ended--;
    } else {
        (void)tdelete(&connection->id, &reporter->by_id, u64_order);
    }
    list_remove(&connection->link);
    list_remove(&connection->queue_link);
    free(connection->claim);
    free(connection);
}

static void reported_free_all(struct reporter *reporter, struct list *connections)
{
    for (struct list *link = connections->next, *next; link != connections; link = next) {
        next = link->next;
        reported_free(reporter, container_of(link, struct reported_connection, link));
    }
}

void reporter_repeat(struct reporter *reporter, struct reported_connection *connection)
{
    if (!connection->dismissed && list_empty(&connection->queue_link)) {
        list_push(&reporter->queue, &connection->queue_link);
    }
}

static void reporter_begin_session(struct reporter *reporter)
{
    struct list ended;
    struct list *link;
    reporter->session++;
    reporter->sequence = 0;
    reporter->next_departure = 0;
    list_init(&ended);
    list_splice(&ended, &reporter->unconfirmed);
    list_splice(&ended, &reporter->ended);
    while ((link = list_pop(&ended)) != NULL) {
        struct reported_connection *connection =
            container_of(link, struct reported_connection, link);
        if (connection->leave == 0 || reporter->n_ended > ENDED_MAX / 2) {
            reported_free(reporter, connection);
        } else {
            list_push(&reporter->ended, link);
            reporter_repeat(reporter, connection);
        }
    }
    for (link = reporter->open.next; link != &reporter->open; link = link->next) {
        struct reported_connection *connection =
            container_of(link, struct reported_connection, link);
        connection->sent = false;
        reporter_repeat(reporter, connection);
    }
}

/* ---- connections ---- */

bool reporter_update(struct reporter *reporter,
                     struct reported_connection *connection,
                     struct slice claim)
{
    char *copy = malloc(claim.len);
    if (copy == NULL) {
        return false;
    }
    memcpy(copy, claim.p, claim.len);
    free(connection->claim);
    connection->claim = copy;
    connection->claim_len = claim.len;
    reporter_repeat(reporter, connection);
    return true;
}

struct reported_connection *reporter_connect(struct reporter *reporter,
                                             struct slice claim,
                                             void *owner,
                                             uint64_t now_ms)
{
    struct reported_connection *connection = malloc(sizeof *connection);
    if (connection == NULL) {
        return NULL;
    }
    *connection = (struct reported_connection){
        .id = ++reporter->next_id, .owner = owner, .connected_ms = now_ms};
    list_init(&connection->queue_link);
    list_push(&reporter->open, &connection->link);
    if (tsearch(&connection->id, &reporter->by_id, u64_order) == NULL ||
        !reporter_update(reporter, connection, claim)) {
        reported_free(reporter, connection);
        return NULL;
    }
    return connection;
}

struct slice reporter_claim(const struct reported_connection *connection)
{
    return slice_of(connection->claim, connection->claim_len);
}

void reporter_leave(struct reporter *reporter,
                    struct reported_connection *connection,
                    enum agent_leave mode)
{
    if (connection->leave != AGENT_LEAVE_NOW) {
        connection->leave = (uint8_t)mode;
        reporter_repeat(reporter, connection);
    }
}

void reporter_disconnect(struct reporter *reporter,
                         struct reported_connection *connection,
                         enum member_loss loss)
{
    if (connection->dismissed || (!connection->sent && connection->leave == 0)) {
        reported_free(reporter, connection);
        return;
    }
    (void)tdelete(&connection->id, &reporter->by_id, u64_order);
    connection->ended = true;
    connection->loss = (uint8_t)loss;
    list_remove(&connection->link);
    list_push(&reporter->ended, &connection->link);
    reporter_repeat(reporter, connection);
    if (++reporter->n_ended > ENDED_MAX) {
        reporter_begin_session(reporter);
    }
}

/* ---- reports ---- */

void reporter_set_term(struct reporter *reporter, uint64_t term)
{
    reporter->has_leader = term != 0;
    if (term != 0 && term != reporter->term) {
        reporter->term = term;
        reporter->polled_ms = 0;
        reporter->retry_ms = 0;
        reporter->failed = false;
        reporter_begin_session(reporter);
    }
}

void reporter_on_poll(struct reporter *reporter, const struct membership_poll *poll)
{
    /* The poll of a new leader can arrive before its term is known. */
    reporter->polled = true;
    if (poll->term == reporter->term) {
        reporter->polled_ms = poll->leader_ms;
    }
}

void reporter_stop(struct reporter *reporter)
{
    reporter->stopping = true;
}

uint64_t reporter_due_ms(const struct reporter *reporter)
{
    if (!reporter->has_leader || reporter->in_flight || reporter->stopped) {
        return UINT64_MAX;
    }
    if (reporter->stopping) {
        return reporter->sequence > 0 ? 0 : UINT64_MAX;
    }
    return reporter->polled || !list_empty(&reporter->queue) ? reporter->retry_ms : UINT64_MAX;
}

static void reporter_encode_events(struct reporter *reporter, uint64_t now_ms, struct buf *out)
{
    struct list *link;
    for (unsigned i = 0; i < REPORTER_EVENTS_MAX && out->len < REPORTER_SIZE_MAX &&
                         (link = list_pop(&reporter->queue)) != NULL;
         i++) {
        struct reported_connection *connection =
            container_of(link, struct reported_connection, queue_link);
        const bool needs_claim = !connection->ended || connection->leave != 0;
        const struct connection_event event = {
            .connection = connection->id,
            .age_ms = now_ms - connection->connected_ms,
            .leave = connection->leave,
            .ended = connection->ended,
            .loss = connection->loss,
            .claim = needs_claim ? reporter_claim(connection) : slice_of(NULL, 0),
        };
        connection_event_encode(out, &event);
        connection->sent = true;
        if (connection->ended) {
            list_remove(&connection->link);
            list_push(&reporter->unconfirmed, &connection->link);
        }
    }
}

void reporter_encode(struct reporter *reporter, uint64_t now_ms, struct buf *out)
{
    struct buf events = BUF_INIT;
    reporter_encode_events(reporter, now_ms, &events);
    const struct membership_message message = {
        .kind = MEMBERSHIP_REPORT,
        .report = {.term = reporter->term,
                   .session = reporter->session,
                   .sequence = reporter->sequence++,
                   .polled_ms = reporter->polled_ms,
                   .departures = reporter->next_departure,
                   .complete = list_empty(&reporter->queue),
                   .stopping = reporter->stopping,
                   .events = buf_slice(&events)},
    };
    membership_message_encode(out, &message);
    out->failed = out->failed || !buf_ok(&events);
    buf_fini(&events);
    reporter->polled = false;
    reporter->in_flight = true;
    reporter->session_in_flight = reporter->session;
    reporter->stopped = reporter->stopping;
}

bool reporter_sent(struct reporter *reporter,
                   const struct membership_summary *summary,
                   uint64_t now_ms)
{
    reporter->in_flight = false;
    if (reporter->session_in_flight != reporter->session) {
        return false;
    }
    reporter->failed = summary == NULL;
    if (summary == NULL) {
        reporter->retry_ms = now_ms + REPORTER_RETRY_MS;
        reporter_begin_session(reporter);
        return false;
    }
    reporter->next_departure = summary->next_departure;
    reported_free_all(reporter, &reporter->unconfirmed);
    return true;
}

void *reporter_on_verdict(struct reporter *reporter, const struct member_verdict *verdict)
{
    uint64_t **found = tfind(&verdict->connection, &reporter->by_id, u64_order);
    if (found == NULL) {
        return NULL;
    }
    struct reported_connection *connection = container_of(*found, struct reported_connection, id);
    if (connection->dismissed) {
        return NULL;
    }
    if (verdict->kind != VERDICT_REGISTERED) {
        connection->dismissed = true;
        list_remove(&connection->queue_link);
    }
    return connection->owner;
}

bool reporter_reaches_leader(const struct reporter *reporter)
{
    return reporter->has_leader && !reporter->failed;
}

struct reporter *reporter_new(uint64_t session)
{
    struct reporter *reporter = calloc(1, sizeof *reporter);
    if (reporter == NULL) {
        return NULL;
    }
    reporter->session = session;
    list_init(&reporter->open);
    list_init(&reporter->ended);
    list_init(&reporter->unconfirmed);
    list_init(&reporter->queue);
    return reporter;
}

void reporter_free(struct reporter *reporter)
{
    if (reporter != NULL) {
        reported_free_all(reporter, &reporter->open);
        reported_free_all(reporter, &reporter->ended);
        reported_free_all(reporter, &reporter->unconfirmed);
        free(reporter);
    }
}
