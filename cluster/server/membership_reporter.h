/* The reporter tells the leader about the connections of one server.
 *
 * One report is in flight at a time, and the changes that occur meanwhile share the next one. The
 * reporter sends nothing unless a connection has changed or the leader has polled. It is pure: the
 * caller supplies the time and carries the reports. */
#ifndef CLUSTER_SERVER_MEMBERSHIP_REPORTER_H_
#define CLUSTER_SERVER_MEMBERSHIP_REPORTER_H_

#include "cluster/server/membership_protocol.h"

enum {
    REPORTER_EVENTS_MAX = 1024,     /* in one report */
    REPORTER_SIZE_MAX = 256 * 1024, /* bytes of events after which a report ends */
    REPORTER_RETRY_MS = 100         /* after a failed report */
};

struct reporter;
struct reported_connection;

/* @session must differ between the processes of a server. Returns NULL without memory. */
struct reporter *reporter_new(uint64_t session);
/* Also frees all connections. */
void reporter_free(struct reporter *reporter);

/* Adds a connection with a copy of the encoded @claim. Returns NULL without memory. */
struct reported_connection *reporter_connect(struct reporter *reporter,
                                             struct slice claim,
                                             void *owner,
                                             uint64_t now_ms);
/* Returns the encoded claim, which is valid until it is replaced. */
struct slice reporter_claim(const struct reported_connection *connection);
/* Replaces the claim. Returns false, and changes nothing, without memory. */
bool reporter_update(struct reporter *reporter,
                     struct reported_connection *connection,
                     struct slice claim);
/* Reports @connection again, so that the leader verifies its node. */
void reporter_repeat(struct reporter *reporter, struct reported_connection *connection);
void reporter_leave(struct reporter *reporter,
                    struct reported_connection *connection,
                    enum agent_leave mode);
/* The caller must not use @connection afterwards. */
void reporter_disconnect(struct reporter *reporter,
                         struct reported_connection *connection,
                         enum member_loss loss);

/* Sets the term of the current leader, or 0 if no leader is known. */
void reporter_set_term(struct reporter *reporter, uint64_t term);
void reporter_on_poll(struct reporter *reporter, const struct membership_poll *poll);
/* Makes the next report the last one. It is sent only if the leader knows this server's session. */
void reporter_stop(struct reporter *reporter);

/* Returns the earliest time of the next report, or UINT64_MAX if none can or must be sent. */
uint64_t reporter_due_ms(const struct reporter *reporter);
/* Appends the report that is due to @out. reporter_sent() must follow. */
void reporter_encode(struct reporter *reporter, uint64_t now_ms, struct buf *out);
/* Ends the report in flight. @summary is NULL if it failed. Returns true if the summary applies,
 * because its session has not ended. */
bool reporter_sent(struct reporter *reporter,
                   const struct membership_summary *summary,
                   uint64_t now_ms);
/* Records @verdict, and returns the owner of its connection, or NULL if that has ended. */
void *reporter_on_verdict(struct reporter *reporter, const struct member_verdict *verdict);
/* Returns true if a leader is known, and the last report to it did not fail. */
bool reporter_reaches_leader(const struct reporter *reporter);

#endif
