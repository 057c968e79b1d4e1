/* Runs probes for other servers, and defines the queries and results that servers exchange.
 *
 *     check query    u8 1 | u8 urgent | u32 timeout_ms | node | check ID | u64 definition hash
 *     address query  u8 2 | u8 urgent | u32 timeout_ms | "host:port"
 *     result         u8 status | u8 cause | u8 flags | output
 *
 * A check query names the check, and the receiver reads the definition from its own store. Queries
 * therefore stay small, and cannot make a server run a script. Probe thread only; for this folder
 * only. */
#ifndef HEALTHCHECK_REMOTE_H_
#define HEALTHCHECK_REMOTE_H_

#include "healthcheck/checker.h"

enum {
    HC_REMOTE_TIMEOUT_MAX_MS = 120000, /* a longer check timeout is reduced to this */
    HC_REMOTE_OUTPUT_MAX = 4096
};

struct hc_remote_result {
    enum reg_status status;
    enum hc_cause cause; /* if the status is critical */
    bool silent;         /* a UDP probe passed only because nothing refused it */
    bool can_own;        /* no check of the instance would get worse on that server */
    struct slice output;
};

/* Returns the timeout of a remote probe of @def. */
unsigned hc_remote_timeout_ms(const struct reg_probe *def);
/* Sets the host and the zone in @url from the target of @def. Returns false if that is invalid. */
bool hc_remote_parse_target(const struct reg_probe *def, struct url *url);
/* Returns true if @def reaches the same target from every server. Call it in a read transaction. */
bool hc_remote_is_possible(struct hc *hc, const struct reg_probe *def);

/* Encodes a query for @check. A busy server still accepts it if it is @urgent. */
void hc_remote_check_query(struct buf *b,
                           const struct hc_check *check,
                           unsigned timeout_ms,
                           bool urgent);
void hc_remote_address_query(struct buf *b,
                             struct slice address,
                             bool udp,
                             unsigned timeout_ms,
                             bool urgent);
/* Decodes a result, which then points into @bytes. Returns 0 or E_PROTO. */
int hc_remote_result_decode(struct slice bytes, struct hc_remote_result *out);

/* Starts the requests that wait in hc->remote_requests. A query gets one of these codes: 0; E_FULL,
 * too many probes are running; E_AGAIN, the store has another definition or this server was
 * stalled; E_DENIED, this server does not probe external nodes; E_PROTO; E_CANCELED. */
void hc_remote_run(struct hc *hc);
/* Refuses further requests and cancels the running probes. */
void hc_remote_stop(struct hc *hc);

#endif
