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

/* Returns the entry of @address, or else an unused one, or NULL. A clone has an entry of its own,
 * and can take that of another rejection, so strangers can neither hide nor prolong it. */
static struct peer_rejection *rejection_find(struct peers *p,
                                             const char *address,
                                             bool is_clone,
                                             uint64_t now_ms)
{
    struct peer_rejection *unused = NULL;
    struct peer_rejection *replaceable = NULL;
    for (unsigned i = 0; i < PEERS_REJECTIONS_MAX; i++) {
        struct peer_rejection *rejection = &p->rejections[i];
        if (rejection_has_ended(rejection, now_ms)) {
            unused = unused != NULL ? unused : rejection;
        } else if (rejection->is_clone == is_clone && strcmp(rejection->address, address) == 0) {
            return rejection;
        } else if (is_clone && !rejection->is_clone) {
            replaceable = rejection;
        }
    }
    unused = unused != NULL ? unused : replaceable;
    if (unused != NULL) {
        unused->first_ms = now_ms;
        unused->is_clone = is_clone;
    }
    return unused;
}

static void rejection_update(struct peer_rejection *rejection,
                             bool is_incoming,
                             const char *address,
                             const char *name,
                             const char *cause)
{
    if (rejection == NULL) {
        return; /* the log has it */
    }
    rejection->is_incoming = is_incoming;
    rejection->last_ms = clock_mono_ms();
    /* Only the cause can be truncated. */
    (void)snprintf(rejection->address, sizeof rejection->address, "%s", address);
    (void)snprintf(rejection->name, sizeof rejection->name, "%s", name);
    (void)snprintf(rejection->cause, sizeof rejection->cause, "%s", cause);
}

void rejection_add(struct peers *p,
                   bool is_incoming,
                   const char *address,
                   const char *name,
                   const char *cause)
{
    struct peer_rejection *rejection = rejection_find(p, address, false, clock_mono_ms());
    rejection_update(rejection, is_incoming, address, name, cause);
}

void rejection_add_clone(struct peers *p, const char *address, const char *name, const char *cause)
{
    rejection_update(rejection_find(p, address, true, clock_mono_ms()), true, address, name, cause);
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
