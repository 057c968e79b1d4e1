/* The lookups that a client agent has served from its cache, on their way to its server.
 *
 *     report = u8 lookups were dropped, row ...
 *     row    = bytes service, bytes token accessor, 16 bytes address, u8 protocol,
 *              u32 lookups since the last report, u32 seconds since the last lookup
 *
 * The highest bit of the protocol marks the address of a proxy whose client is unknown.
 *
 * The server counts and names these consumers like its own. */
#ifndef REGISTRY_LOOKUPS_AGENT_LOOKUPS_H_
#define REGISTRY_LOOKUPS_AGENT_LOOKUPS_H_

#include "base/rand.h"
#include "registry/lookups/demand.h"

enum { AGENT_LOOKUPS_ROWS_MAX = 256 }; /* in one report; further reports carry the rest */

/* ---- on the connection thread of a client agent ---- */

/* Returns true if a consumer is new, or did not fit into the last report. */
bool agent_lookups_are_urgent(struct reg *store);
/* Writes a report to the empty buffer @out, or nothing if there is nothing to report. A consumer
 * is reported again only after a call with @is_periodic. */
void agent_lookups_take(struct reg *store, bool is_periodic, int64_t now_s, struct buf *out);

/* ---- on a server ---- */

struct agent_lookup {
    struct slice service;
    char accessor[UUID_LEN + 1];
    unsigned char address[DEMAND_ADDRESS];
    uint8_t way; /* enum demand_way */
    bool is_proxy;
    uint32_t count;
    uint32_t age_s;
};
/* Decodes the next row. Returns false at the end, and for a malformed row. */
bool agent_lookups_next(struct rd *in, struct agent_lookup *out);
/* Counts the rows of @report, outside a read transaction. A caller on the agent's own host gets
 * @node_address. A malformed report marks the statistics as incomplete. */
void agent_lookups_count(struct reg_reader *rd,
                         struct slice report,
                         struct slice node_address,
                         int64_t now_s);

#endif
