/* The definition that travels has its template filled in, and names its token by the accessor. */
#include "registry/prepared/prepared_failover.h"

#include "registry/prepared/prepared_run.h"
#include "registry/prepared/prepared_token.h"

bool prepared_fails_over(const struct reg_prepared *query)
{
    return query->failover_nearest > 0 || reg_list_count(query->failover_dcs) > 0;
}

static void failover_list_datacenters(const struct reg_prepared *query,
                                      struct reg_federation *federation,
                                      struct buf *out)
{
    struct reg_datacenter known[REG_DATACENTERS_MAX];
    bool is_listed[REG_DATACENTERS_MAX] = {false};
    const unsigned n_known = federation->datacenters(federation, known);
    for (unsigned i = 0; i < n_known && (int32_t)i < query->failover_nearest; i++) {
        is_listed[i] = true;
        buf_put_bytes(out, slice_str(known[i].name));
    }
    const bool has_peers = query->failover_nearest == REG_PREPARED_TARGETS;
    struct slice peer = {NULL, 0};
    struct slice name;
    for (struct rd in = reg_list_iter(query->failover_dcs);
         (!has_peers || reg_list_next(&in, &peer)) && reg_list_next(&in, &name);) {
        for (unsigned i = 0; i < n_known && peer.len == 0; i++) {
            if (!is_listed[i] && slice_is(name, known[i].name)) {
                is_listed[i] = true;
                buf_put_bytes(out, name);
            }
        }
    }
}

static void failover_encode(struct reg_reader *reader,
                            const struct acl_config *acl,
                            struct reg_prepared query,
                            struct buf *out)
{
    if (query.token.len > 0) {
        const struct slice accessor =
            acl == NULL ? slice_of(NULL, 0) : prepared_token_accessor(reader, acl, &query);
        query.token = accessor.len > 0 ? accessor : SLICE_LIT("unknown");
    }
    query.template_type = query.template_regexp = query.session = slice_of(NULL, 0);
    query.near = slice_of(NULL, 0); /* it names a node of this datacenter */
    query.failover_dcs.raw = slice_of(NULL, 0);
    query.failover_nearest = 0;
    reg_prepared_encode(out, &query);
}

void prepared_failover_init(struct prepared_failover *failover,
                            struct reg_reader *reader,
                            const struct acl_config *acl,
                            struct reg_federation *federation,
                            struct slice id_or_name)
{
    struct reg_prepared_run run;
    *failover = (struct prepared_failover){.definition = BUF_INIT, .datacenters = BUF_INIT};
    reg_read_begin(reader);
    if (reg_prepared_begin(&run, reader, id_or_name, NULL) == 0 && prepared_fails_over(&run.q)) {
        failover_list_datacenters(&run.q, federation, &failover->datacenters);
        failover_encode(reader, acl, run.q, &failover->definition);
    }
    reg_prepared_end(&run);
    reg_read_end(reader);
    if (!buf_ok(&failover->definition) || !buf_ok(&failover->datacenters)) {
        prepared_failover_fini(failover);
    }
}

struct slice prepared_failover_next(struct prepared_failover *failover)
{
    struct rd in = rd_of(slice_from(buf_slice(&failover->datacenters), failover->next));
    if (rd_left(&in) == 0) {
        return slice_of(NULL, 0);
    }
    const struct slice name = rd_bytes(&in);
    failover->next = failover->datacenters.len - rd_left(&in);
    return name;
}

void prepared_failover_fini(struct prepared_failover *failover)
{
    buf_fini(&failover->definition);
    buf_fini(&failover->datacenters);
    failover->next = 0;
}
