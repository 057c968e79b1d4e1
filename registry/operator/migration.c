/* The state and the report are two rows of T_META. A command carries one of them in the same
 * encoding. */
#include "registry/operator/migration.h"

#include "base/net/http_client.h"
#include "registry/core/reader_state.h"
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
    const int64_t age_ms = now_ms - report->synced_ms;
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

static void migration_encode(struct buf *out, const struct reg_migration *state)
{
    buf_put_u8(out, MIGRATION_FORMAT);
    buf_put_u8(out, state->phase);
    buf_put_bytes(out, state->consul.addresses);
    buf_put_bytes(out, state->consul.sealed_token);
    buf_put_bytes(out, state->consul.ca_file);
    buf_put_bytes(out, state->consul.client_cert);
    buf_put_bytes(out, state->consul.client_key);
    buf_put_bytes(out, state->consul.tls_server_name);
    buf_put_u8(out, state->skip_unknown);
    buf_put_u32(out, state->command_timeout_s);
    buf_put_u64(out, state->own_acl_index);
    buf_put_bytes(out, state->failure);
    buf_put_bytes(out, state->moving);
    buf_put_u64(out, state->version);
    buf_put_u64(out, (uint64_t)state->since_ms);
    buf_put_u64(out, (uint64_t)state->held_since_ms);
    buf_put_u64(out, state->pause_ms);
}

static int migration_decode(struct rd in, struct reg_migration *state)
{
    const uint8_t format = rd_u8(&in);
    state->phase = rd_u8(&in);
    state->consul.addresses = rd_bytes(&in);
    state->consul.sealed_token = rd_bytes(&in);
    state->consul.ca_file = rd_bytes(&in);
    state->consul.client_cert = rd_bytes(&in);
    state->consul.client_key = rd_bytes(&in);
    state->consul.tls_server_name = rd_bytes(&in);
    state->skip_unknown = rd_u8(&in) != 0;
    state->command_timeout_s = rd_u32(&in);
    state->own_acl_index = rd_u64(&in);
    state->failure = rd_bytes(&in);
    state->moving = rd_bytes(&in);
    state->version = rd_u64(&in);
    state->since_ms = (int64_t)rd_u64(&in);
    state->held_since_ms = (int64_t)rd_u64(&in);
    state->pause_ms = rd_u64(&in);
    const bool valid = format == MIGRATION_FORMAT && state->phase < MIGRATION_PHASES;
    return valid && rd_done(&in) ? 0 : E_CORRUPT;
}

static void migration_report_encode(struct buf *out, const struct reg_migration_report *report)
{
    buf_put_u8(out, MIGRATION_FORMAT);
    buf_put_u64(out, (uint64_t)report->synced_ms);
    buf_put_u64(out, report->synced_version);
    buf_put_u32(out, report->lag_ms);
    buf_put_u32(out, report->differences);
    buf_put_u8(out, report->consul_index_ahead);
    buf_put_bytes(out, report->error);
    if (report->topology.len + report->omitted.len > 0) {
        buf_put_bytes(out, report->topology);
        buf_put_bytes(out, report->omitted);
    }
}

static int migration_report_decode(struct rd in, struct reg_migration_report *report)
{
    const uint8_t format = rd_u8(&in);
    report->synced_ms = (int64_t)rd_u64(&in);
    report->synced_version = rd_u64(&in);
    report->lag_ms = rd_u32(&in);
    report->differences = rd_u32(&in);
    report->consul_index_ahead = rd_u8(&in) != 0;
    report->error = rd_bytes(&in);
    const bool is_extended = rd_left(&in) > 0;
    report->topology = is_extended ? rd_bytes(&in) : slice_of(NULL, 0);
    report->omitted = is_extended ? rd_bytes(&in) : slice_of(NULL, 0);
    const bool valid = format == MIGRATION_FORMAT && report->synced_ms >= 0 &&
                       is_extended == (report->topology.len + report->omitted.len > 0);
    return valid && rd_done(&in) ? 0 : E_CORRUPT;
}

void migration_topology_encode(struct buf *out, const struct migration_topology *topology)
{
    buf_put_bytes(out, topology->primary);
    buf_put_bytes(out, topology->datacenters.raw);
    buf_put_bytes(out, topology->servers.raw);
}

struct migration_topology migration_topology_of(const struct reg_migration_report *report)
{
    struct rd in = rd_of(report->topology);
    struct migration_topology topology;
    topology.primary = rd_bytes(&in);
    topology.datacenters.raw = rd_bytes(&in);
    topology.servers.raw = rd_bytes(&in);
    const bool is_valid =
        rd_ok(&in) && reg_list_valid(topology.datacenters) && reg_list_valid(topology.servers);
    return is_valid ? topology : (struct migration_topology){.primary = {NULL, 0}};
}

void reg_command_migration(struct buf *out, const struct reg_migration_op *op)
{
    const size_t start = reg_command_begin(out, REG_CMD_MIGRATION);
    buf_put_u8(out, op->verb);
    if (op->verb == MIGRATION_SET) {
        migration_encode(out, &op->state);
    } else if (op->verb == MIGRATION_REPORT) {
        migration_report_encode(out, &op->report);
    } else {
        buf_put_u64(out, op->consul_index);
        buf_put_bytes(out, op->commands);
    }
    reg_command_end(out, start);
}

int reg_migration_op_decode(struct slice body, struct reg_migration_op *op)
{
    struct rd in = rd_of(body);
    *op = (struct reg_migration_op){.verb = rd_u8(&in)};
    switch (op->verb) {
        case MIGRATION_SET:
            return migration_decode(in, &op->state);
        case MIGRATION_REPORT:
            return migration_report_decode(in, &op->report);
        case MIGRATION_MIRROR:
            op->consul_index = rd_u64(&in);
            op->commands = rd_bytes(&in);
            return rd_done(&in) && op->consul_index <= INT64_MAX / 2 ? 0 : E_CORRUPT;
        default:
            return E_CORRUPT;
    }
}

/* ---- rows ---- */

void migration_load(struct tx *tx, struct reg_migration *out)
{
    struct slice row;
    *out = (struct reg_migration){.phase = MIGRATION_OFF};
    if (tx_get(tx, T_META, STATE_KEY, &row)) {
        stored_must(migration_decode(rd_of(row), out), "state of the migration");
    }
}

void migration_store(struct reg *r, const struct reg_migration *state)
{
    buf_reset(&r->scratch);
    migration_encode(&r->scratch, state);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "state of the migration");
    tx_put(r->tx, T_META, STATE_KEY, buf_slice(&r->scratch));
}

void migration_store_report(struct reg *r, const struct reg_migration_report *report)
{
    buf_reset(&r->scratch);
    migration_report_encode(&r->scratch, report);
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
        stored_must(migration_report_decode(rd_of(row), out), "report of the migration");
    }
}

int reg_migration_copy(struct reg_reader *reader, struct buf *storage, struct reg_migration *out)
{
    buf_reset(storage);
    reg_read_begin(reader);
    reg_migration_get(reader, out);
    migration_encode(storage, out);
    reg_read_end(reader);
    if (!buf_ok(storage)) {
        *out = (struct reg_migration){.phase = out->phase, .version = out->version};
        return E_NOMEM;
    }
    return migration_decode(rd_of(buf_slice(storage)), out);
}
