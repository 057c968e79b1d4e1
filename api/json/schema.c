/* The order of the rows is the order of the fields. Rendering is the hot path of health/service, so
 * a row without special flags costs one test, one copy of its name and one dispatch. */
#include "api/json/schema.h"

#include <sys/param.h>

#include "api/json/decode.h"
#include "api/json/mesh_types.h"
#include "registry/ports.h"

static bool schema_object_is_empty(const struct schema_field *table, const void *record)
{
    while (table->name != NULL && schema_is_empty(table, record)) {
        table++;
    }
    return table->name == NULL;
}

/* The renderer inlines this part. */
static inline bool schema_value_is_empty(const struct schema_field *field, const void *record)
{
    if (field->type <= SCHEMA_MESH) {
        return SCHEMA_VALUE(struct slice, field, record).len == 0;
    }
    if (field->type <= SCHEMA_TUPLES) {
        return reg_list_count(SCHEMA_VALUE(struct reg_list, field, record)) < MAX(field->width, 1U);
    }
    if (field->type <= SCHEMA_SWITCH) {
        return SCHEMA_VALUE(int8_t, field, record) <= 0;
    }
    if (field->type <= SCHEMA_TIME) {
        return field->type == SCHEMA_I32 ? SCHEMA_VALUE(int32_t, field, record) == 0
                                         : SCHEMA_VALUE(int64_t, field, record) == 0;
    }
    return field->type == SCHEMA_OPAQUE || schema_object_is_empty(field->nested, record);
}

bool schema_is_empty(const struct schema_field *field, const void *record)
{
    return schema_value_is_empty(field, record);
}

bool schema_next_tuple(struct rd *items, unsigned width, struct schema_tuple *out)
{
    unsigned count = 0;
    while (count < width && reg_list_next(items, &out->item[count])) {
        count++;
    }
    return count == width;
}

bool schema_next_name(struct slice *rest, struct slice *out)
{
    if (rest->p == NULL) {
        return false;
    }
    const char *comma = memchr(rest->p, ',', rest->len);
    *out = comma == NULL ? *rest : slice_of(rest->p, (size_t)(comma - rest->p));
    *rest = comma == NULL ? slice_of(NULL, 0) : slice_of(comma + 1, rest->len - out->len - 1);
    return true;
}

/* ---- lists ---- */

void render_strings(struct json *j, struct reg_list l)
{
    struct slice item;
    json_arr(j);
    for (struct rd all = reg_list_iter(l); reg_list_next(&all, &item);) {
        json_str(j, item);
    }
    json_arr_end(j);
}

void render_map(struct json *j, struct reg_list l)
{
    struct slice key;
    struct slice value;
    json_obj(j);
    for (struct rd all = reg_list_iter(l);
         reg_list_next(&all, &key) && reg_list_next(&all, &value);) {
        json_key_slice(j, key);
        json_str(j, value);
    }
    json_obj_end(j);
}

void render_map_or_null(struct json *j, struct reg_list l)
{
    if (reg_list_absent(l)) {
        json_nil(j);
    } else {
        render_map(j, l);
    }
}

void schema_write_strings(struct json *j, const struct json_arg *arg)
{
    render_strings(j, (struct reg_list){arg->text});
}

void schema_write_map(struct json *j, const struct json_arg *arg)
{
    render_map(j, (struct reg_list){arg->text});
}

/* Writes an array of values for each name. */
static void schema_render_headers(struct json *j, struct reg_list headers)
{
    struct schema_tuple header;
    json_obj(j);
    struct rd all = reg_list_iter(headers);
    for (bool more = schema_next_tuple(&all, 2, &header); more;) {
        const struct slice name = header.item[0];
        json_key_slice(j, name);
        json_arr(j);
        for (; more && slice_eq(header.item[0], name); more = schema_next_tuple(&all, 2, &header)) {
            json_str(j, header.item[1]);
        }
        json_arr_end(j);
    }
    json_obj_end(j);
}

static void schema_render_addresses(struct json *j, struct reg_list addresses)
{
    struct schema_tuple entry;
    json_obj(j);
    for (struct rd all = reg_list_iter(addresses); schema_next_tuple(&all, 2, &entry);) {
        struct slice address = {NULL, 0};
        int32_t port = 0;
        (void)decode_addr_split(entry.item[1], &address, &port); /* a stored value is valid */
        json_key_slice(j, entry.item[0]);
        json_obj(j);
        json_put_str(j, "Address", address);
        json_put_i64(j, "Port", port);
        json_obj_end(j);
    }
    json_obj_end(j);
}

static void schema_render_array(struct json *j, const struct schema_field *field, struct slice raw)
{
    struct slice name;
    struct reg_port port;
    struct schema_tuple tuple;
    json_arr(j);
    if (field->type == SCHEMA_NAMES) {
        while (schema_next_name(&raw, &name)) {
            json_str(j, name);
        }
    } else if (field->type == SCHEMA_PORTS) {
        for (struct rd all = rd_of(raw); reg_ports_next(&all, &port);) {
            schema_render(j, field->nested, &port, SCHEMA_FOR_DETAIL);
        }
    } else {
        for (struct rd all = reg_list_iter((struct reg_list){raw});
             schema_next_tuple(&all, field->width, &tuple);) {
            schema_render(j, field->nested, &tuple, SCHEMA_FOR_DETAIL);
        }
    }
    json_arr_end(j);
}

/* ---- objects ---- */

/* This is json_key() for a name whose length is known. */
static inline void schema_render_name(struct json *j, const struct schema_field *field)
{
    char *to = buf_room(j->b, field->name_len + 4U);
    if (to != NULL) {
        to[0] = ',';
        to += j->comma;
        j->b->len += j->comma + field->name_len + 3U;
        to[0] = to[field->name_len + 1] = '"';
        to[field->name_len + 2] = ':';
        memcpy(to + 1, field->name, field->name_len);
    }
    j->comma = false;
}

/* Call it after schema_render_name(), so that no comma is due. */
static inline void schema_render_value(struct json *j,
                                       const struct schema_field *field,
                                       const void *record)
{
    switch ((enum schema_type)field->type) {
        case SCHEMA_TEXT:
            json_str(j, SCHEMA_VALUE(struct slice, field, record));
            break;
        case SCHEMA_BYTES:
            json_base64(j, SCHEMA_VALUE(struct slice, field, record));
            break;
        case SCHEMA_JSON:
        case SCHEMA_MESH:
            json_raw(j, SCHEMA_VALUE(struct slice, field, record));
            break;
        case SCHEMA_NAMES:
        case SCHEMA_PORTS:
        case SCHEMA_TUPLES:
            schema_render_array(j, field, SCHEMA_VALUE(struct slice, field, record));
            break;
        case SCHEMA_STRINGS:
            render_strings(j, SCHEMA_VALUE(struct reg_list, field, record));
            break;
        case SCHEMA_MAP:
            render_map(j, SCHEMA_VALUE(struct reg_list, field, record));
            break;
        case SCHEMA_HEADERS:
            schema_render_headers(j, SCHEMA_VALUE(struct reg_list, field, record));
            break;
        case SCHEMA_ADDRESSES:
            schema_render_addresses(j, SCHEMA_VALUE(struct reg_list, field, record));
            break;
        case SCHEMA_BOOL:
        case SCHEMA_SWITCH:
            json_bool(j, SCHEMA_VALUE(int8_t, field, record) > 0);
            break;
        case SCHEMA_I32:
            json_i64(j, SCHEMA_VALUE(int32_t, field, record));
            break;
        case SCHEMA_I64:
            json_i64(j, SCHEMA_VALUE(int64_t, field, record));
            break;
        case SCHEMA_U64:
            buf_add_u64(j->b, SCHEMA_VALUE(uint64_t, field, record));
            j->comma = true;
            break;
        case SCHEMA_DURATION:
            json_duration(j, SCHEMA_VALUE(int64_t, field, record));
            break;
        case SCHEMA_TIME:
            json_date(j, SCHEMA_VALUE(int64_t, field, record));
            break;
        case SCHEMA_OBJECT:
            schema_render(j, field->nested, record, SCHEMA_FOR_DETAIL);
            break;
        case SCHEMA_OPAQUE:
            break;
    }
}

/* Writes a member with @text, or with the row's empty value. Without both, it is omitted. */
static void schema_render_text(struct json *j, const struct schema_field *field, struct slice text)
{
    if (text.len > 0 || field->empty != NULL) {
        schema_render_name(j, field);
        json_raw(j, text.len > 0 ? text : slice_str(field->empty));
    }
}

/* Returns false if the member has to be written in the normal way. */
static inline bool schema_render_special(struct json *j,
                                         const struct schema_field *field,
                                         const void *record,
                                         unsigned purpose)
{
    const bool omits = ((field->flags | purpose) & SCHEMA_OMIT_EMPTY) != 0;
    if ((field->flags & purpose & (SCHEMA_NOT_SHOWN | SCHEMA_NOT_MOVED | SCHEMA_NOT_EXPORTED)) !=
        0) {
        return true;
    }
    if ((omits || field->empty != NULL) && schema_value_is_empty(field, record)) {
        if (!omits) {
            schema_render_text(j, field, slice_of(NULL, 0));
        }
        return true;
    }
    if (field->type == SCHEMA_MESH) {
        struct buf repaired = BUF_INIT;
        schema_render_text(
            j, field,
            mesh_repair(field->mesh, SCHEMA_VALUE(struct slice, field, record), &repaired));
        buf_fini(&repaired);
        return true;
    }
    if ((field->flags & (SCHEMA_NULL_IF_ABSENT | (purpose & SCHEMA_NULL_IN_TXN))) != 0 &&
        reg_list_absent(SCHEMA_VALUE(struct reg_list, field, record))) {
        schema_render_text(j, field, SLICE_LIT("null"));
        return true;
    }
    return false;
}

void schema_render_members(struct json *j,
                           const struct schema_field *table,
                           const void *record,
                           enum schema_purpose purpose)
{
    const bool omits_all = ((unsigned)purpose & SCHEMA_OMIT_EMPTY) != 0;
    const unsigned special = (unsigned)purpose | SCHEMA_OMIT_EMPTY | SCHEMA_NULL_IF_ABSENT;
    for (const struct schema_field *field = table; field->name != NULL; field++) {
        const bool is_plain = (field->flags & special) == 0 && field->empty == NULL && !omits_all;
        if (is_plain || !schema_render_special(j, field, record, purpose)) {
            schema_render_name(j, field);
            schema_render_value(j, field, record);
        }
    }
}

void schema_render(struct json *j,
                   const struct schema_field *table,
                   const void *record,
                   enum schema_purpose purpose)
{
    json_obj(j);
    schema_render_members(j, table, record, purpose);
    json_obj_end(j);
}
