/* The join addresses that have refused this server, for example for its key or certificate.
 *
 * Such an address may belong to an existing cluster, so a server without data must not bootstrap
 * another one. A refusal outlasts an outage of that cluster. It ends when the address accepts this
 * server, or when no join entry leads to the address any more. */
#include <stdio.h>
#include <string.h>

#include "raft/net/peers_parts.h"

static bool refusal_is_current(const struct census *census, const struct refusal *refusal)
{
    return refusal->address[0] != '\0' && refusal->round + 1 >= census->round;
}

static struct refusal *refusal_find(struct census *census, const char *address)
{
    for (unsigned i = 0; i < PEERS_REFUSALS_MAX; i++) {
        if (strcmp(census->refusals[i].address, address) == 0) {
            return &census->refusals[i];
        }
    }
    return NULL;
}

void refusal_add(struct census *census, const char *address, const char *cause)
{
    struct refusal *refusal = refusal_find(census, address);
    for (unsigned i = 0; refusal == NULL && i < PEERS_REFUSALS_MAX; i++) {
        refusal = refusal_is_current(census, &census->refusals[i]) ? NULL : &census->refusals[i];
    }
    if (refusal != NULL) { /* otherwise the other refusals prevent the bootstrap */
        refusal->round = census->round;
        (void)snprintf(refusal->address, sizeof refusal->address, "%s", address);
        (void)snprintf(refusal->cause, sizeof refusal->cause, "%s", cause);
    }
}

void refusal_renew(struct census *census, const char *address)
{
    struct refusal *refusal = refusal_find(census, address);
    if (refusal != NULL) {
        refusal->round = census->round;
    }
}

void refusal_renew_all(struct census *census)
{
    for (unsigned i = 0; i < PEERS_REFUSALS_MAX; i++) {
        if (refusal_is_current(census, &census->refusals[i])) {
            census->refusals[i].round = census->round;
        }
    }
}

void refusal_remove(struct census *census, const char *address)
{
    struct refusal *refusal = refusal_find(census, address);
    if (refusal != NULL) {
        refusal->address[0] = '\0';
    }
}

const struct refusal *peers_refusal(const struct peers *p)
{
    for (unsigned i = 0; i < PEERS_REFUSALS_MAX; i++) {
        if (refusal_is_current(&p->census, &p->census.refusals[i])) {
            return &p->census.refusals[i];
        }
    }
    return NULL;
}
