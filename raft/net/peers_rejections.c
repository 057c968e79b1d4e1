/* The connections between servers that either side rejects, for `rollcall status`.
 *
 * A rejected server tries again every second. A rejection therefore counts only once it has been
 * repeated for a while, which leaves out a single `join` and a server that is just moving. It ends
 * a few seconds after the last attempt. */
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "raft/net/peers_parts.h"

enum { REPEATED_MS = 2000, LIFETIME_MS = 4000 };

static bool rejection_has_ended(const struct peer_rejection *rejection, uint64_t now_ms)
{
    return rejection->last_ms == 0 || now_ms >= rejection->last_ms + LIFETIME_MS;
}

/* Returns the entry of @address, or else an unused one, or NULL. */
static struct peer_rejection *rejection_find(struct peers *p, const char *address, uint64_t now_ms)
{
    struct peer_rejection *unused = NULL;
    for (unsigned i = 0; i < PEERS_REJECTIONS_MAX; i++) {
        struct peer_rejection *rejection = &p->rejections[i];
        if (rejection_has_ended(rejection, now_ms)) {
            unused = unused != NULL ? unused : rejection;
        } else if (strcmp(rejection->address, address) == 0) {
            return rejection;
        }
    }
    if (unused != NULL) {
        unused->first_ms = now_ms;
    }
    return unused;
}

void rejection_add(struct peers *p,
                   bool is_incoming,
                   const char *address,
                   const char *name,
                   const char *cause)
{
    const uint64_t now_ms = clock_mono_ms();
    struct peer_rejection *rejection = rejection_find(p, address, now_ms);
    if (rejection == NULL) {
        return; /* the log has it */
    }
    rejection->is_incoming = is_incoming;
    rejection->last_ms = now_ms;
    /* Only the cause can be truncated. */
    (void)snprintf(rejection->address, sizeof rejection->address, "%s", address);
    (void)snprintf(rejection->name, sizeof rejection->name, "%s", name);
    (void)snprintf(rejection->cause, sizeof rejection->cause, "%s", cause);
}

const struct peer_rejection *peers_rejection_at(const struct peers *p, unsigned i)
{
    const uint64_t now_ms = clock_mono_ms();
    for (unsigned k = 0; k < PEERS_REJECTIONS_MAX; k++) {
        const struct peer_rejection *rejection = &p->rejections[k];
        if (!rejection_has_ended(rejection, now_ms) &&
            rejection->last_ms >= rejection->first_ms + REPEATED_MS && i-- == 0) {
            return rejection;
        }
    }
    return NULL;
}
