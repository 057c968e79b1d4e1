/* Keeps restarts and moves from renewing a silent TTL check of a server.
 *
 * The first restart or move after a heartbeat grants a whole TTL, because it may have prevented the
 * next heartbeat. Until a heartbeat arrives, the owning server then saves the remaining time in the
 * store (registry/catalog/continuity/saved_ttl.h), and a further restart or move continues with
 * that time. Heartbeats cause no write, except one that deletes a saved time.
 *
 * A client agent keeps these times in its local state (registry/cache/ttl_port.h). Probe thread
 * only. */
#ifndef HEALTHCHECK_TTL_SAVER_H_
#define HEALTHCHECK_TTL_SAVER_H_

#include "healthcheck/probes/schedule.h"

struct hc;
struct hc_check;
struct reg_check;

struct hc_ttl_saver {
    struct hc_timer timer;
    uint64_t step_ns; /* the time until the next saving */
    /* The registry index at which the server first accepted heartbeats, or else UINT64_MAX. */
    uint64_t contact_index;
    bool has_resumed; /* the checks from before this server's start have been continued */
};

void hc_ttl_saver_start(struct hc *hc);
void hc_ttl_saver_stop(struct hc *hc);
/* Notices the end of the server's start. Call it in each iteration of the loop. */
void hc_ttl_saver_turn(struct hc *hc);

/* Continues the TTL of the new @check, if its row @stored has come from another server without a
 * registration. Call it in a read transaction. */
void hc_ttl_saver_adopt(struct hc_check *check, const struct reg_check *stored);
/* Makes the next heartbeat of @check delete its saved time, before that heartbeat is acknowledged.
 * Call it outside a read transaction. */
void hc_ttl_saver_expect_heartbeat(struct hc_check *check);

#endif
