/* Consul's state.bin is the header {"LastIndex": N}, followed by records. A record is one byte for
 * its type and one MessagePack value, without a length. */
#include "api/migration/consul_import.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/migration/consul_import_private.h"
#include "base/rand.h"

enum { HEADER = -1, FIRST_ENTERPRISE_TYPE = 64, NAME_SHOWN_MAX = 128 };

struct record_type {
    const char *name;
    int (*convert)(struct consul_import *import, const struct msgpack_value *record);
    enum consul_drop drop; /* without a converter */
    const char *fields[2]; /* these name a dropped object; they must not hold a secret */
};

/* The record is a string with two values: the kind, and the request that writes the entry. */
static int import_drop_config_entry(struct consul_import *import,
                                    const struct msgpack_value *record)
{
    struct slice rest = record->type == MSGPACK_BYTES ? record->bytes : slice_of(NULL, 0);
    struct msgpack_reader *reader = msgpack_reader_new();
    const struct msgpack_value *value = NULL;
    struct fields f = {.invalid = NULL};
    char kind[NAME_SHOWN_MAX] = "unknown";
    if (reader == NULL) {
        return E_NOMEM;
    }
    msgpack_reader_begin(reader, true);
    if (msgpack_reader_feed(reader, &rest, &value) == 0 && value->type == MSGPACK_BYTES) {
        (void)snprintf(kind, sizeof kind, "%.*s", SLICE_ARGS(value->bytes)); /* it may be cut */
    }
    msgpack_reader_begin(reader, true);
    value = msgpack_reader_feed(reader, &rest, &value) == 0 ? value : NULL;
    const struct slice name = field_bytes(&f, field_map(&f, value, "Entry"), "Name");
    consul_report_drop(&import->pass.report, CONSUL_DROP_CONFIG_ENTRIES, "%s%s%.*s", kind,
                       name.len > 0 ? "/" : "", SLICE_ARGS(name));
    msgpack_reader_free(reader);
    return 0;
}

static const struct record_type TYPES[] = {
    [CONSUL_REGISTER] = {"Register", .convert = import_registration},
    [CONSUL_KV] = {"KVS", .convert = import_kv},
    [CONSUL_SESSION] = {"Session", .convert = import_session},
    [4] = {"ACL", .drop = CONSUL_DROP_LEGACY_ACL, .fields = {"Type", "Name"}},
    [CONSUL_TOMBSTONE] = {"Tombstone", .convert = import_tombstone},
    [6] = {"CoordinateBatchUpdate", .drop = CONSUL_DROP_COORDINATES},
    [CONSUL_QUERY] = {"PreparedQuery", .convert = import_query},
    [9] = {"Autopilot", .drop = CONSUL_DROP_AUTOPILOT},
    [11] = {"ACLBootstrap", .drop = CONSUL_DROP_INTERNAL},
    [12] = {"Intention", .drop = CONSUL_DROP_CONFIG_ENTRIES,
            .fields = {"SourceName", "DestinationName"}},
    [13] = {"ConnectCA", .drop = CONSUL_DROP_MESH},
    [14] = {"ConnectCAProviderState", .drop = CONSUL_DROP_MESH},
    [15] = {"ConnectCAConfig", .drop = CONSUL_DROP_MESH},
    [CONSUL_INDEX] = {"Index", .convert = import_index},
    [CONSUL_TOKEN] = {"ACLToken", .convert = import_token},
    [CONSUL_POLICY] = {"ACLPolicy", .convert = import_policy},
    [CONSUL_CONFIG_ENTRY] = {"ConfigEntry", .convert = import_drop_config_entry},
    [CONSUL_ROLE] = {"ACLRole", .convert = import_role},
    [CONSUL_BINDING_RULE] = {"ACLBindingRule", .convert = import_binding_rule},
    [CONSUL_AUTH_METHOD] = {"ACLAuthMethod", .convert = import_auth_method},
    [CONSUL_CHUNKS] = {"ChunkingState", .drop = CONSUL_DROP_INTERNAL},
    [30] = {"FederationState", .drop = CONSUL_DROP_FEDERATION},
    [31] = {"SystemMetadata", .drop = CONSUL_DROP_INTERNAL},
    [32] = {"ServiceVirtualIP", .drop = CONSUL_DROP_MESH},
    [33] = {"FreeVirtualIP", .drop = CONSUL_DROP_MESH},
    [34] = {"KindServiceName", .drop = CONSUL_DROP_INTERNAL},
    [35] = {"Peering", .drop = CONSUL_DROP_PEERING, .fields = {"Name", "ID"}},
    [38] = {"PeeringTrustBundle", .drop = CONSUL_DROP_PEERING},
    [40] = {"PeeringSecret", .drop = CONSUL_DROP_PEERING},
    [42] = {"Resource", .drop = CONSUL_DROP_RESOURCES},
};
static const struct record_type UNKNOWN_TYPE = {"Unknown", .drop = CONSUL_DROP_UNKNOWN};

static const struct record_type *import_type_of(int number)
{
    const bool known = number >= 0 && (size_t)number < sizeof TYPES / sizeof TYPES[0] &&
                       TYPES[number].name != NULL;
    return known ? &TYPES[number] : &UNKNOWN_TYPE;
}

int import_check_fields(struct consul_import *import)
{
    if (import->fields.invalid != NULL) {
        return err_set(&import->pass.error, E_CORRUPT, "invalid or missing value: %s",
                       import->fields.invalid);
    }
    return import->fields.out_of_memory ? E_NOMEM : 0;
}

/* ---- records ---- */

static int import_begin_record(struct consul_import *import, uint8_t number)
{
    struct import_pass *pass = &import->pass;
    const struct record_type *type = import_type_of(number);
    pass->type = number;
    pass->in_value = true;
    pass->n_records++;
    pass->record_size++;
    if (type == &UNKNOWN_TYPE && !import->options.skip_unknown) {
        return err_set(&pass->error, E_UNSUPPORTED,
                       "the type %u is from %s. To drop such records, use -skip-unknown (HTTP: "
                       "?skip-unknown)",
                       number,
                       number >= FIRST_ENTERPRISE_TYPE ? "Consul Enterprise"
                                                       : "an unsupported version of Consul");
    }
    msgpack_reader_begin(import->reader, type->convert != NULL || type->fields[0] != NULL);
    return 0;
}

static int import_convert(struct consul_import *import, const struct msgpack_value *record)
{
    struct import_pass *pass = &import->pass;
    const struct record_type *type = import_type_of(pass->type);
    if (type->fields[0] != NULL) {
        const struct slice first = field_bytes(&import->fields, record, type->fields[0]);
        const struct slice second = field_bytes(&import->fields, record, type->fields[1]);
        consul_report_drop(&pass->report, type->drop, "%s: %s=%.*s %s=%.*s", type->name,
                           type->fields[0], SLICE_ARGS(first), type->fields[1], SLICE_ARGS(second));
        return 0;
    }
    if (type->convert == NULL) {
        pass->report.dropped[type->drop] += pass->type != CONSUL_CHUNKS;
        return 0;
    }
    if (record->type != MSGPACK_MAP && pass->type != CONSUL_CONFIG_ENTRY) {
        return err_set(&pass->error, E_CORRUPT, "the record is not a map");
    }
    return type->convert(import, record);
}

static int import_end_record(struct consul_import *import, const struct msgpack_value *record)
{
    struct import_pass *pass = &import->pass;
    pass->in_value = false;
    if (pass->type == HEADER) { /* Consul counts its size as part of the first record */
        pass->last_index = field_u64(&import->fields, record, "LastIndex");
        const int rc = import_check_fields(import);
        return rc != 0 ? rc : snapshot_builder_begin(pass->builder);
    }
    int rc = import_convert(import, record);
    if (rc == 0 && import->options.on_record != NULL) {
        const struct consul_record_info info = {
            .type = import_type_of(pass->type)->name,
            .size = pass->record_size,
            .key = pass->type == CONSUL_KV ? pass->record_name : slice_of(NULL, 0)};
        rc = import->options.on_record(import->options.arg, &info);
    }
    if (rc == 0) {
        fields_reset(&import->fields);
        pass->record_name = slice_of(NULL, 0);
        pass->record_size = 0;
    }
    return rc;
}

/* Consumes the front of *@in, which is not empty. */
static int import_step(struct consul_import *import, struct slice *in)
{
    if (!import->pass.in_value) {
        const uint8_t number = (uint8_t)in->p[0];
        *in = slice_of(in->p + 1, in->len - 1);
        return import_begin_record(import, number);
    }
    const struct msgpack_value *record = NULL;
    const size_t offered = in->len;
    const int rc = msgpack_reader_feed(import->reader, in, &record);
    import->pass.record_size += offered - in->len;
    if (rc == E_AGAIN) {
        return 0;
    }
    return rc != 0 ? rc : import_end_record(import, record);
}

/* Completes pass.error with the position of the error @rc. */
static void import_describe_error(struct import_pass *pass, int rc)
{
    if (pass->error.text[0] == '\0') {
        (void)err_set(&pass->error, rc, "%s",
                      rc == E_TOOBIG ? "the record exceeds Rollcall's limit of 4 MiB or 32 levels"
                                     : err_text(rc));
    }
    struct slice name = pass->record_name;
    name.len = name.len < NAME_SHOWN_MAX ? name.len : NAME_SHOWN_MAX;
    if (pass->type == HEADER) {
        err_prefix(&pass->error, "header");
    } else {
        err_prefix(&pass->error, "record %" PRIu64 " (%s%s%.*s)", pass->n_records,
                   import_type_of(pass->type)->name, name.len > 0 ? " " : "", SLICE_ARGS(name));
    }
}

static void import_feed(void *arg, struct slice in)
{
    struct consul_import *import = arg;
    struct import_pass *pass = &import->pass;
    pass->started = true;
    while (pass->status == 0 && in.len > 0) {
        pass->status = import_step(import, &in);
        if (pass->status != 0) {
            import_describe_error(pass, pass->status);
        }
    }
}

static int import_end(void *arg, const struct archive_meta *meta, struct errmsg *e)
{
    struct consul_import *import = arg;
    struct import_pass *pass = &import->pass;
    int rc = pass->status;
    if (rc == 0 && pass->in_value) {
        rc = err_set(&pass->error, E_CORRUPT, "the data ends within the record");
        import_describe_error(pass, rc);
    }
    if (rc == 0) {
        rc = import->agent_nodes.failed ? E_NOMEM : import_acl_system(import);
    }
    if (rc == 0) {
        rc = snapshot_builder_end(pass->builder,
                                  meta->index > pass->last_index ? meta->index : pass->last_index);
    }
    if (rc == 0) {
        return 0;
    }
    return err_set(e, rc, "cannot read the Consul snapshot: %s",
                   pass->error.text[0] != '\0' ? pass->error.text : err_text(rc));
}

/* ---- life cycle ---- */

static void import_pass_fini(struct consul_import *import)
{
    struct import_pass *pass = &import->pass;
    fields_reset(&import->fields);
    snapshot_builder_free(pass->builder);
    consul_report_fini(&pass->report);
    hash_map_fini(&pass->tokens);
    buf_fini(&pass->accessors);
    hash_map_fini(&pass->services);
    buf_fini(&pass->service_ids);
}

struct consul_import *consul_import_new(const struct consul_import_options *options)
{
    struct consul_import *import = calloc(1, sizeof *import);
    if (import == NULL) {
        return NULL;
    }
    import->reader = msgpack_reader_new();
    if (import->reader == NULL) {
        free(import);
        return NULL;
    }
    import->options = *options;
    import->input = (struct archive_consul_state){import_feed, import_end, import};
    if (options->salt != NULL) {
        memcpy(import->salt, options->salt, sizeof import->salt);
    } else {
        rand_bytes(import->salt, sizeof import->salt);
    }
    return import;
}

void consul_import_free(struct consul_import *import)
{
    if (import != NULL) {
        import_pass_fini(import);
        msgpack_reader_free(import->reader);
        hash_map_fini(&import->agent_nodes);
        free(import);
    }
}

const struct archive_consul_state *consul_import_begin(struct consul_import *import,
                                                       const struct state_visitor *visitor)
{
    import_pass_fini(import);
    import->pass = (struct import_pass){
        .builder = snapshot_builder_new(visitor, import->options.now_ns),
        .in_value = true,
        .type = HEADER,
    };
    import->pass.status = import->pass.builder == NULL ? E_NOMEM : 0;
    msgpack_reader_begin(import->reader, true);
    return &import->input;
}

bool consul_import_is_active(const struct consul_import *import)
{
    return import->pass.started;
}

bool consul_import_is_bootstrapped(const struct consul_import *import)
{
    return import->pass.bootstrap_index != 0;
}

struct consul_report *consul_import_report(struct consul_import *import)
{
    return &import->pass.report;
}
