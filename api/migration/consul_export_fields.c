/* Writes an object as MessagePack, by its table. Consul ignores the fields that it does not know,
 * so each of them is reported. */
#include "api/json/decode.h"
#include "api/json/mesh_types.h"
#include "api/migration/consul_export_private.h"
#include "base/duration.h"
#include "registry/ports.h"

void export_note(const struct exporter *x, struct consul_report *report, const char *field)
{
    const struct export_subject *subject = &x->subject;
    consul_report_warn(report, "%s of the %s \"%.*s\"%s%.*s", field, subject->noun,
                       SLICE_ARGS(subject->name), subject->node.len > 0 ? " on " : "",
                       SLICE_ARGS(subject->node));
}

static void export_map(struct exporter *x,
                       const char *key,
                       const struct schema_field *table,
                       const void *record)
{
    pack_map(&x->writer, key);
    export_members(x, table, record);
    pack_end(&x->writer);
}

static void export_addresses(struct msgpack_writer *w, const char *key, struct reg_list addresses)
{
    struct schema_tuple entry;
    pack_map(w, key);
    for (struct rd all = reg_list_iter(addresses); schema_next_tuple(&all, 2, &entry);) {
        struct slice address = {NULL, 0};
        int32_t port = 0;
        (void)decode_addr_split(entry.item[1], &address, &port); /* a stored value is valid */
        pack_bytes(w, NULL, entry.item[0]);
        pack_map(w, NULL);
        pack_bytes(w, "Address", address);
        pack_i64(w, "Port", port);
        pack_end(w);
    }
    pack_end(w);
}

static void export_array(struct exporter *x, const struct schema_field *field, struct slice raw)
{
    struct slice name;
    struct reg_port port;
    struct schema_tuple tuple;
    pack_array(&x->writer, field->name);
    if (field->type == SCHEMA_NAMES) {
        while (schema_next_name(&raw, &name)) {
            pack_bytes(&x->writer, NULL, name);
        }
    } else if (field->type == SCHEMA_PORTS) {
        for (struct rd all = rd_of(raw); reg_ports_next(&all, &port);) {
            export_map(x, NULL, field->nested, &port);
        }
    } else {
        for (struct rd all = reg_list_iter((struct reg_list){raw});
             schema_next_tuple(&all, field->width, &tuple);) {
            export_map(x, NULL, field->nested, &tuple);
        }
    }
    pack_end(&x->writer);
}

/* Rollcall has rendered @object, so its members have Consul's types, except for the durations. */
static void export_json_members(struct exporter *x,
                                const struct schema_field *table,
                                json_t *object)
{
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        const char *key = json_object_iter_key(at);
        const json_t *value = json_object_iter_value(at);
        const struct schema_field *field = table;
        int64_t ns = 0;
        while (field->name != NULL && strcmp(field->name, key) != 0) {
            field++;
        }
        if (field->name == NULL || field->since > x->options->base->version) {
            export_note(x, x->options->lost, key);
        } else if (field->type == SCHEMA_DURATION && json_is_string(value)) {
            (void)duration_parse(slice_str(json_string_value(value)), &ns); /* otherwise it is 0 */
            pack_i64(&x->writer, key, ns);
        } else if (json_integer_value(value) >= 0) { /* Consul's OutputMaxSize is unsigned */
            pack_json(&x->writer, key, value);
        }
    }
}

static void export_json(struct exporter *x, const struct schema_field *field, struct slice text)
{
    bool is_complete = true;
    json_t *object = field->type == SCHEMA_MESH
                         ? mesh_export(field->mesh, text, &is_complete)
                         : json_loadb(text.p, text.len, JSON_ALLOW_NUL, NULL);
    if (!is_complete || (field->type == SCHEMA_JSON && !json_is_object(object))) {
        export_note(x, x->options->lost, field->name);
    } else if (field->nested != NULL) {
        pack_map(&x->writer, field->name);
        export_json_members(x, field->nested, object);
        pack_end(&x->writer);
    } else if (object != NULL) {
        pack_json(&x->writer, field->name, object);
    }
    json_decref(object);
}

static void export_row(struct exporter *x, const struct schema_field *field, const void *record)
{
    struct msgpack_writer *w = &x->writer;
    switch ((enum schema_type)field->type) {
        case SCHEMA_TEXT:
        case SCHEMA_BYTES:
            pack_bytes(w, field->name, SCHEMA_VALUE(struct slice, field, record));
            break;
        case SCHEMA_NAMES:
        case SCHEMA_PORTS:
        case SCHEMA_TUPLES:
            export_array(x, field, SCHEMA_VALUE(struct slice, field, record));
            break;
        case SCHEMA_JSON:
        case SCHEMA_MESH:
            export_json(x, field, SCHEMA_VALUE(struct slice, field, record));
            break;
        case SCHEMA_STRINGS:
            pack_strings(w, field->name, SCHEMA_VALUE(struct reg_list, field, record));
            break;
        case SCHEMA_MAP:
            pack_string_map(w, field->name, SCHEMA_VALUE(struct reg_list, field, record));
            break;
        case SCHEMA_ADDRESSES:
            export_addresses(w, field->name, SCHEMA_VALUE(struct reg_list, field, record));
            break;
        case SCHEMA_BOOL:
            pack_bool(w, field->name, SCHEMA_VALUE(bool, field, record));
            break;
        case SCHEMA_I32:
            pack_i64(w, field->name, SCHEMA_VALUE(int32_t, field, record));
            break;
        case SCHEMA_I64:
        case SCHEMA_DURATION:
            pack_i64(w, field->name, SCHEMA_VALUE(int64_t, field, record));
            break;
        case SCHEMA_U64:
            pack_u64(w, field->name, SCHEMA_VALUE(uint64_t, field, record));
            break;
        case SCHEMA_TIME:
            pack_time(w, field->name, SCHEMA_VALUE(int64_t, field, record));
            break;
        case SCHEMA_OBJECT:
            export_map(x, field->name, field->nested, record);
            break;
        case SCHEMA_HEADERS: /* these are only in the text of a definition */
        case SCHEMA_SWITCH:
        case SCHEMA_OPAQUE:
            export_note(x, x->options->lost, field->name);
            break;
    }
}

/* Consul's responses distinguish an empty list of strings from an absent one, so it is written. */
static bool export_needs_empty(const struct schema_field *field)
{
    return field->type == SCHEMA_TEXT || field->type == SCHEMA_U64 ||
           field->type == SCHEMA_STRINGS || field->type == SCHEMA_MAP;
}

void export_members(struct exporter *x, const struct schema_field *table, const void *record)
{
    for (const struct schema_field *field = table; field->name != NULL; field++) {
        if ((field->flags & SCHEMA_NOT_MOVED) != 0) {
            continue;
        }
        const bool is_empty = schema_is_empty(field, record);
        if (!is_empty && field->since > x->options->base->version) {
            export_note(x, x->options->lost, field->name);
        } else if (!is_empty || export_needs_empty(field)) {
            export_row(x, field, record);
        }
    }
}

struct msgpack_writer *export_begin(struct exporter *x, enum consul_record_type type)
{
    buf_put_u8(x->writer.out, (uint8_t)type);
    pack_map(&x->writer, NULL);
    return &x->writer;
}

void export_record(struct exporter *x,
                   enum consul_record_type type,
                   const struct schema_field *table,
                   const void *record)
{
    buf_put_u8(x->writer.out, (uint8_t)type);
    export_map(x, NULL, table, record);
}
