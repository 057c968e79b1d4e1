/* The state and the report are two rows of T_META. A command carries one of them in the same
 * encoding. */
#include "registry/operator/migration.h"

#include "base/clock.h"
#include "base/net/http_client.h"
#include "registry/codec.h"
#include "registry/core/reader_state.h"
#include "registry/operator/migration_timing.h"
#include "registry/query/members.h"

enum { MIGRATION_FORMAT = 1, REPORT_OVERDUE_MS = 2000 };

#define STATE_KEY SLICE_LIT("migration")
#define REPORT_KEY SLICE_LIT("migration-report")

/* Name, reads_from_consul, holds_writes, rejects_writes. */
static const struct migration_rules RULES[MIGRATION_PHASES] = {
    [MIGRATION_OFF] = {"off", false, false, false},
    [MIGRATION_STARTING] = {"starting", false, true, true},
    [MIGRATION_FOLLOWING] = {"following", true, false, true},
    [MIGRATION_STOPPING] = {"stopping", true, false, true},
    [MIGRATION_TAKE_OVER_CHECK] = {"take-over-check", true, false, true},
    [MIGRATION_TAKE_OVER_FENCE] = {"take-over-fence", true, true, true},
    [MIGRATION_TAKE_OVER_COPY] = {"take-over-copy", true, true, true},
    [MIGRATION_TAKEN_OVER] = {"taken-over", false, false, false},
    [MIGRATION_HAND_BACK_CHECK] = {"hand-back-check", false, false, false},
    [MIGRATION_HAND_BACK_DRAIN] = {"hand-back-drain", false, true, false},
    [MIGRATION_HAND_BACK_COPY] = {"hand-back-copy", false, true, true},
    [MIGRATION_HAND_BACK_UNFENCE] = {"hand-back-unfence", false, true, true},
};

const struct migration_rules *migration_rules_of(uint8_t phase)
{
    return &RULES[phase];
}

bool migration_has_mirror(const struct reg_migration *state,
                          const struct reg_migration_report *report)
{
    return RULES[state->phase].reads_from_consul && report->synced_ms != 0;
}

uint64_t migration_lag_ms(const struct reg_migration_report *report, int64_t now_ms)
{
    const int64_t age_ms = now_ms - report->local_synced_ms;
    return age_ms > REPORT_OVERDUE_MS && age_ms > report->lag_ms ? (uint64_t)age_ms
                                                                 : report->lag_ms;
}

/* ---- settings ---- */

static int migration_check_address(struct slice text, bool *https, struct errmsg *e)
{
    struct http_address address;
    if (http_address_parse(&address, text, false, e) != 0) {
        return E_INVAL;
    }
    if (address.host[0] == '/' || address.path[0] != '\0' || address.user[0] != '\0') {
        return err_set(e, E_INVAL,
                       "an address must have only a scheme, a host and a port, such as "
                       "https://10.0.0.10:8501");
    }
    *https = *https || address.https;
    return 0;
}

static int migration_check_addresses(struct slice list, bool *https, struct errmsg *e)
{
    if (list.len == 0) {
        return err_set(e, E_INVAL, "the address of a Consul server is required");
    }
    for (unsigned count = 1; count <= HTTP_ADDRESSES_MAX; count++) {
        const char *comma = memchr(list.p, ',', list.len);
        struct slice one = slice_of(list.p, comma == NULL ? list.len : (size_t)(comma - list.p));
        list = slice_from(list, comma == NULL ? list.len : one.len + 1);
        while (one.len > 0 && one.p[0] == ' ') {
            one = slice_from(one, 1);
        }
        const int rc = migration_check_address(one, https, e);
        if (rc != 0 || list.len == 0) {
            return rc;
        }
    }
    return err_set(e, E_INVAL, "at most %d addresses are allowed", (int)HTTP_ADDRESSES_MAX);
}

int migration_consul_check(const struct migration_consul *settings, bool *https, struct errmsg *e)
{
    *https = false;
    if ((settings->client_cert.len == 0) != (settings->client_key.len == 0)) {
        return err_set(e, E_INVAL, "a client certificate and its key must be given together");
    }
    return migration_check_addresses(settings->addresses, https, e);
}

/* ---- nodes ---- */

void migration_moving_add(struct buf *moving, const struct migration_host *host)
{
    buf_put_bytes(moving, host->node);
    buf_put_u64(moving, (uint64_t)host->until_ms);
}

bool migration_moving_next(struct rd *moving, struct migration_host *out)
{
    out->node = rd_bytes(moving);
    out->until_ms = (int64_t)rd_u64(moving);
    return rd_ok(moving);
}

bool migration_is_moving(const struct reg_migration *state, struct slice node)
{
    struct migration_host host;
    for (struct rd hosts = rd_of(state->moving); migration_moving_next(&hosts, &host);) {
        if (slice_ieq(host.node, node)) {
            return true;
        }
    }
    return false;
}

bool migration_is_member(struct reg_reader *reader, struct slice node)
{
    return reg_node_is_server(reader, node) || reg_node_is_client_agent(reader, node);
}

bool migration_strip_suffix(struct slice *node)
{
    const struct slice suffix = SLICE_LIT(MIGRATION_NODE_SUFFIX);
    if (node->len <= suffix.len || !slice_ieq(slice_from(*node, node->len - suffix.len), suffix)) {
        return false;
    }
    node->len -= suffix.len;
    return true;
}

/* ---- encoding ---- */

FIELDS(reg_migration,
       VERSION(MIGRATION_FORMAT),
       U8(phase),
       BYTES(consul.addresses),
       BYTES(consul.sealed_token),
       BYTES(consul.ca_file),
       BYTES(consul.client_cert),
       BYTES(consul.client_key),
       BYTES(consul.tls_server_name),
       BOOL(skip_unknown),
       U32(command_timeout_s),
       U64(own_acl_index),
       BYTES(failure),
       BYTES(moving),
       U64(version),
       I64(since_ms),
       I64(held_since_ms),
       U64(pause_ms),
       CHECK(m->phase < MIGRATION_PHASES));

FIELDS(reg_migration_report,
       CLEAR(),
       VERSION(MIGRATION_FORMAT),
       I64(synced_ms),
       CHECK(m->synced_ms >= 0),
       U64(synced_version),
       U32(lag_ms),
       U32(differences),
       BOOL(consul_index_ahead),
       BYTES(error),
       OPTIONAL(m->topology.len + m->omitted.len > 0,
                BYTES(topology),
                BYTES(omitted),
                CHECK(m->topology.len + m->omitted.len > 0)));

FIELDS(migration_topology, BYTES(primary), VALID_LIST(datacenters), VALID_LIST(servers));
ENCODER(migration_topology_encode, migration_topology);

struct migration_topology migration_topology_of(const struct reg_migration_report *report)
{
    struct rd in = rd_of(report->topology);
    struct migration_topology topology;
    migration_topology_unpack(&in, &topology);
    return rd_ok(&in) ? topology : (struct migration_topology){.primary = {NULL, 0}};
}

COMMAND_CODEC(reg_migration_op,
              reg_command_migration,
              REG_CMD_MIGRATION,
              CLEAR(),
              U8(verb),
              WHEN(m->verb == MIGRATION_SET, FIELD(reg_migration, state)),
              WHEN(m->verb == MIGRATION_REPORT, FIELD(reg_migration_report, report)),
              WHEN(m->verb != MIGRATION_SET && m->verb != MIGRATION_REPORT,
                   U64(consul_index),
                   BYTES(commands),
                   CHECK(m->verb == MIGRATION_MIRROR && m->consul_index <= INT64_MAX / 2)));

/* ---- rows ---- */

void migration_load(struct tx *tx, struct reg_migration *out)
{
    struct slice row;
    *out = (struct reg_migration){.phase = MIGRATION_OFF};
    if (tx_get(tx, T_META, STATE_KEY, &row)) {
        stored_must(reg_migration_unpack_row(row, out), "state of the migration");
    }
}

void migration_store(struct reg *r, const struct reg_migration *state)
{
    buf_reset(&r->scratch);
    reg_migration_pack(&r->scratch, state);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "state of the migration");
    tx_put(r->tx, T_META, STATE_KEY, buf_slice(&r->scratch));
}

void migration_store_report(struct reg *r, const struct reg_migration_report *report)
{
    buf_reset(&r->scratch);
    reg_migration_report_pack(&r->scratch, report);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "report of the migration");
    tx_put(r->tx, T_META, REPORT_KEY, buf_slice(&r->scratch));
}

void reg_migration_get(struct reg_reader *reader, struct reg_migration *out)
{
    migration_load(reader->tx, out);
}

void reg_migration_get_report(struct reg_reader *reader, struct reg_migration_report *out)
{
    struct slice row;
    *out = (struct reg_migration_report){.synced_ms = 0};
    if (tx_get(reader->tx, T_META, REPORT_KEY, &row)) {
        stored_must(reg_migration_report_unpack_row(row, out), "report of the migration");
        out->local_synced_ms = clock_wall_ns() / 1000000 - migration_report_age_ms(out);
    }
}

int reg_migration_copy(struct reg_reader *reader, struct buf *storage, struct reg_migration *out)
{
    buf_reset(storage);
    reg_read_begin(reader);
    reg_migration_get(reader, out);
    reg_migration_pack(storage, out);
    reg_read_end(reader);
    if (!buf_ok(storage)) {
        *out = (struct reg_migration){.phase = out->phase, .version = out->version};
        return E_NOMEM;
    }
    return reg_migration_unpack_row(buf_slice(storage), out);
}
