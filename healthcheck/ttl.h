/* TTL checks: the deadline that each update pushes back, and the texts around it.
 *
 * Pure: the caller brings the time, and keeps the timer and the notes. Used inside this folder
 * only. */
#ifndef HEALTHCHECK_TTL_H_
#define HEALTHCHECK_TTL_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"
#include "registry/port.h"

struct hc_ttl {
    uint64_t ttl_ns;
    uint64_t due_ns; /* when it expires; HC_NEVER once it has, until the next update */
    bool noted;      /* an update has come */
};

/* Begin to count at @now_ns. */
void hc_ttl_init(struct hc_ttl *ttl, int64_t ttl_ns, uint64_t now_ns);

/* An update with the note @output arrived: the deadline moves to @now_ns + TTL. The note as it is
 * to be shown, cut after @output_max bytes with a tail that says so, is appended to @out. Returns
 * 0; E_NOMEM: nothing changed. */
int hc_ttl_update(struct hc_ttl *ttl,
                  struct slice output,
                  size_t output_max,
                  uint64_t now_ns,
                  struct buf *out);

/* Returns how long an expiry has to be postponed at @now_ns because the server did not accept
 * updates, or 0. After refused updates the check gets a full TTL. After updates that only waited
 * for an election, it gets the time to deliver them. */
uint64_t hc_ttl_postponement(const struct hc_ttl *ttl, struct reg_contact contact, uint64_t now_ns);

/* The deadline has passed: append the text of the expiry to @out, which repeats the last note. It
 * will not come again before the next update. */
void hc_ttl_expire(struct hc_ttl *ttl, struct slice last, struct buf *out);

#endif
