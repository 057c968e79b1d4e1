/* An agent reports in rounds, and each pair at most once in a round. A round can need several
 * reports, so frequent consumers cannot keep the others out. */
#include "registry/lookups/agent_lookups.h"

#include <string.h>
#include <sys/param.h>

#include "registry/catalog/write/addresses.h"
#include "registry/core/reader_state.h"
#include "registry/lookups/demand_parts.h"

enum { PROXY_BIT = 0x80 };

bool agent_lookups_are_urgent(struct reg *store)
{
    return store->demand->is_round_unfinished || atomic_load(&store->demand->has_new_pair);
}

/* Appends at most @rows_max rows of @table, and returns their number. */
static unsigned agent_lookups_take_table(struct demand *d,
                                         struct demand_table *table,
                                         unsigned rows_max,
                                         int64_t now_s,
                                         struct buf *out)
{
    unsigned rows = 0;
    pthread_mutex_lock(&table->lock);
    for (size_t i = 0; i < table->n_sets * DEMAND_SET && rows < rows_max; i++) {
        struct demand_pair *pair = &table->pairs[i];
        if (pair->unreported == 0 || pair->next_round > d->round) {
            continue;
        }
        buf_put_bytes(out, slice_str(d->names[pair->service].text));
        buf_put_bytes(out, slice_str(pair->name != 0 ? d->names[pair->name].text : ""));
        buf_add(out, pair->address, sizeof pair->address);
        const bool is_proxy = pair->origin == DEMAND_FROM_PROXY;
        buf_put_u8(out, pair->way | (is_proxy ? PROXY_BIT : 0));
        /* After a long outage, older lookups would inflate the rate. */
        buf_put_u32(out, (uint32_t)MIN(pair->unreported, (uint64_t)pair->now + pair->before));
        buf_put_u32(out, (uint32_t)MAX(now_s - pair->last_s, 0));
        pair->unreported = 0;
        pair->next_round = d->round + 1;
        rows++;
    }
    pthread_mutex_unlock(&table->lock);
    return rows;
}

void agent_lookups_take(struct reg *store, bool is_periodic, int64_t now_s, struct buf *out)
{
    struct demand *d = store->demand;
    const bool has_dropped = atomic_exchange(&d->dropped_s, 0) != 0;
    unsigned rows = 0;
    atomic_store(&d->has_new_pair, false);
    d->round += is_periodic && !d->is_round_unfinished;
    buf_put_u8(out, has_dropped);
    pthread_mutex_lock(&d->lock);
    for (struct list *link = d->tables.next; link != &d->tables; link = link->next) {
        rows += agent_lookups_take_table(d, container_of(link, struct demand_table, link),
                                         AGENT_LOOKUPS_ROWS_MAX - rows, now_s, out);
    }
    pthread_mutex_unlock(&d->lock);
    d->is_round_unfinished = rows == AGENT_LOOKUPS_ROWS_MAX;
    if (rows == 0 && !has_dropped) {
        buf_reset(out);
    }
}

bool agent_lookups_next(struct rd *in, struct agent_lookup *out)
{
    if (rd_left(in) == 0) {
        return false;
    }
    *out = (struct agent_lookup){.service = rd_bytes(in)};
    const struct slice accessor = rd_bytes(in);
    if (accessor.len == UUID_LEN) {
        memcpy(out->accessor, accessor.p, UUID_LEN);
    }
    for (size_t i = 0; i < sizeof out->address; i++) {
        out->address[i] = rd_u8(in);
    }
    const uint8_t protocol = rd_u8(in);
    out->way = protocol & (PROXY_BIT - 1);
    out->is_proxy = (protocol & PROXY_BIT) != 0;
    out->count = rd_u32(in);
    out->age_s = rd_u32(in);
    in->failed = in->failed || out->service.len == 0 || out->way >= DEMAND_WAYS || out->count == 0;
    return rd_ok(in);
}

static bool agent_lookup_is_loopback(const struct agent_lookup *row)
{
    static const unsigned char v4_prefix[] = {[10] = 0xff, [11] = 0xff, [12] = 127};
    static const unsigned char v6[DEMAND_ADDRESS] = {[15] = 1};
    return memcmp(row->address, v4_prefix, sizeof v4_prefix) == 0 ||
           memcmp(row->address, v6, sizeof v6) == 0;
}

void agent_lookups_count(struct reg_reader *rd,
                         struct slice report,
                         struct slice node_address,
                         int64_t now_s)
{
    uint8_t ip[IP_MAX];
    unsigned char host[DEMAND_ADDRESS] = {[10] = 0xff, [11] = 0xff};
    const size_t ip_size = reg_ip_parse(node_address, ip);
    memcpy(host + sizeof host - ip_size, ip, ip_size);
    struct rd in = rd_of(report);
    const bool has_dropped = rd_u8(&in) != 0;
    struct agent_lookup row;
    for (unsigned i = 0; i < AGENT_LOOKUPS_ROWS_MAX && agent_lookups_next(&in, &row); i++) {
        const bool is_local = ip_size > 0 && agent_lookup_is_loopback(&row);
        demand_count(rd, &(struct demand_read){
                             .subject = demand_subject(DEMAND_SERVICE, row.service),
                             .service = row.service,
                             .address = is_local ? host : row.address,
                             .accessor = row.accessor,
                             .way = row.way,
                             .origin = row.is_proxy ? DEMAND_FROM_PROXY : DEMAND_FROM_CLIENT,
                             .now_s = MAX(now_s - row.age_s, 1),
                             .reported = row.count});
    }
    if (has_dropped || !rd_done(&in)) {
        atomic_store(&rd->reg->demand->dropped_s, now_s);
    }
}
