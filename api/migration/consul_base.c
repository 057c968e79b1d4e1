/* The state is collected first, so that each record is contiguous and its checksum is verified. */
#include "api/migration/consul_base.h"

#include <stdio.h>
#include <stdlib.h>

#include "api/migration/consul_fields.h"
#include "api/migration/consul_record_type.h"
#include "base/hash.h"
#include "registry/acl/acl_builtin.h"

/* Returns true if the decision about a record of @type depends on its fields. */
static bool base_needs_fields(uint8_t type)
{
    return type == CONSUL_REGISTER || type == CONSUL_INDEX || type == CONSUL_TOKEN ||
           type == CONSUL_POLICY;
}

static void base_note_index(struct consul_base *base,
                            struct fields *f,
                            const struct msgpack_value *record)
{
    const struct slice name = field_bytes(f, record, "Key");
    if (slice_is(name, "acl-token-bootstrap")) {
        base->bootstrap_index = field_u64(f, record, "Value");
    } else {
        buf_put_bytes(&base->index_names, name);
    }
}

static void base_note_secret(struct consul_base *base,
                             struct fields *f,
                             const struct msgpack_value *record)
{
    const uint64_t accessor = hash64(HASH64_INIT, field_bytes(f, record, "AccessorID"));
    (void)hash_map_put(&base->secret_offsets, accessor, base->secrets.len); /* `failed` is sticky */
    buf_put_bytes(&base->secrets, field_bytes(f, record, "SecretID"));
}

/* Returns true if @service is that of a Consul server. */
static bool base_note_server(struct consul_base *base,
                             struct fields *f,
                             const struct msgpack_value *service)
{
    const struct slice text = field_bytes(f, field_map(f, service, "Meta"), "version");
    char digits[8] = "";
    char *end;
    if (!slice_is(field_bytes(f, service, "ID"), "consul")) {
        return false;
    }
    (void)snprintf(digits, sizeof digits, "%.*s", SLICE_ARGS(text)); /* the start is enough */
    const unsigned long major = strtoul(digits, &end, 10);
    const unsigned long minor = *end == '.' ? strtoul(end + 1, NULL, 10) : 100;
    if (major < 100 && minor < 100 &&
        (base->version == 0 || CONSUL_VERSION(major, minor) < base->version)) {
        base->version = (unsigned)CONSUL_VERSION(major, minor);
    }
    return true;
}

/* Notes the facts in @record, and returns true if it is kept. The record of an instance repeats its
 * node, so it restores that too. */
static bool base_examine(struct consul_base *base, uint8_t type, const struct msgpack_value *record)
{
    struct fields f = {.invalid = NULL};
    switch (type) {
        case CONSUL_REGISTER:
            return field_bytes(&f, record, "PeerName").len > 0 ||
                   base_note_server(base, &f, field_map(&f, record, "Service"));
        case CONSUL_POLICY:
            return acl_builtin_policy(field_bytes(&f, record, "ID")) != NULL;
        case CONSUL_INDEX:
            base_note_index(base, &f, record);
            return false;
        case CONSUL_TOKEN:
            base_note_secret(base, &f, record);
            return false;
        case CONSUL_KV:
        case CONSUL_SESSION:
        case CONSUL_TOMBSTONE:
        case CONSUL_QUERY:
        case CONSUL_ROLE:
        case CONSUL_BINDING_RULE:
        case CONSUL_AUTH_METHOD:
            return false;
        default:
            return true;
    }
}

static int base_read_records(struct consul_base *base, struct msgpack_reader *reader)
{
    struct slice rest = buf_slice(&base->state);
    const struct msgpack_value *record = NULL;
    msgpack_reader_begin(reader, false);
    int rc = msgpack_reader_feed(reader, &rest, &record); /* the header */
    while (rc == 0 && rest.len > 0) {
        const struct slice start = rest;
        const uint8_t type = (uint8_t)rest.p[0];
        rest = slice_from(rest, 1);
        msgpack_reader_begin(reader, base_needs_fields(type));
        rc = msgpack_reader_feed(reader, &rest, &record);
        if (rc == 0 && base_examine(base, type, record)) {
            buf_add(&base->records, start.p, start.len - rest.len);
        }
    }
    const bool has_memory = buf_ok(&base->records) && buf_ok(&base->index_names) &&
                            buf_ok(&base->secrets) && !base->secret_offsets.failed;
    if (rc == 0 && !has_memory) {
        return E_NOMEM;
    }
    return rc == E_AGAIN ? E_CORRUPT : rc;
}

static void base_feed(void *arg, struct slice bytes)
{
    buf_add_slice(&((struct consul_base *)arg)->state, bytes);
}

static int base_end(void *arg, const struct archive_meta *meta, struct errmsg *e)
{
    struct consul_base *base = arg;
    struct msgpack_reader *reader = msgpack_reader_new();
    int rc = E_NOMEM;
    if (reader != NULL) {
        rc = buf_ok(&base->state) ? base_read_records(base, reader) : E_TOOBIG;
    }
    msgpack_reader_free(reader);
    buf_fini(&base->state);
    base->meta = *meta;
    base->version = base->version != 0 ? base->version : CONSUL_VERSION(1, 16); /* the tested one */
    return rc == 0 ? 0 : err_set(e, rc, "cannot read the Consul snapshot: %s", err_text(rc));
}

const struct archive_consul_state *consul_base_input(struct consul_base *base)
{
    base->state.max = CONSUL_STATE_MAX;
    base->input = (struct archive_consul_state){base_feed, base_end, base};
    return &base->input;
}

struct slice consul_base_secret(const struct consul_base *base, struct slice accessor)
{
    const uint64_t *offset = hash_map_find(&base->secret_offsets, hash64(HASH64_INIT, accessor));
    if (offset == NULL) {
        return slice_of(NULL, 0);
    }
    struct rd secret = rd_of(slice_from(buf_slice(&base->secrets), *offset));
    return rd_bytes(&secret);
}

void consul_base_fini(struct consul_base *base)
{
    if (base->secrets.len > 0) {
        explicit_bzero(base->secrets.p, base->secrets.len);
    }
    buf_fini(&base->records);
    buf_fini(&base->index_names);
    buf_fini(&base->state);
    buf_fini(&base->secrets);
    hash_map_fini(&base->secret_offsets);
    *base = (struct consul_base){.bootstrap_index = 0};
}
