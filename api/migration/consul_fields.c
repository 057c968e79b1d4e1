/* Go writes maps in random order, and the registry stores them sorted by key. */
#include "api/migration/consul_fields.h"

#include <stdlib.h>
#include <string.h>

#include "api/json/mesh_types.h"
#include "api/json/registration_parts.h"
#include "base/date.h"
#include "base/duration.h"
#include "base/log/log.h"
#include "registry/ports.h"

#define SECOND_NS INT64_C(1000000000)
#define YEAR_1_TO_1970_S INT64_C(62135596800)

enum { LIST_ITEMS_MAX = UINT16_MAX };

struct fields_block {
    struct fields_block *next;
    max_align_t data[];
};

/* The limits of one record also limit these allocations. */
static void *fields_alloc(void *arg, size_t size)
{
    struct fields *f = arg;
    struct fields_block *block = calloc(1, sizeof *block + size);
    if (block == NULL) {
        log_fatal("snapshot", "Out of memory");
    }
    block->next = f->blocks;
    f->blocks = block;
    return block->data;
}

void fields_reset(struct fields *f)
{
    while (f->blocks != NULL) {
        struct fields_block *next = f->blocks->next;
        free(f->blocks);
        f->blocks = next;
    }
    *f = (struct fields){.invalid = NULL};
}

struct decode_memory fields_memory(struct fields *f)
{
    return (struct decode_memory){fields_alloc, f};
}

struct slice fields_keep(struct fields *f, struct buf *from)
{
    struct slice kept = {NULL, 0};
    f->out_of_memory = f->out_of_memory || !buf_ok(from);
    if (buf_ok(from) && from->len > 0) {
        kept = slice_of(memcpy(fields_alloc(f, from->len), from->p, from->len), from->len);
    }
    buf_fini(from);
    return kept;
}

struct reg_list fields_keep_list(struct fields *f, struct reg_list_builder *list)
{
    if (list->n > LIST_ITEMS_MAX) {
        fields_reject(f, "a list with more than 65,535 items");
    }
    if (list->n == 0 || list->n > LIST_ITEMS_MAX) {
        buf_fini(list->b);
        return (struct reg_list){{NULL, 0}};
    }
    (void)reg_list_end(list); /* the list fills the buffer */
    return (struct reg_list){fields_keep(f, list->b)};
}

void fields_reject(struct fields *f, const char *name)
{
    if (f->invalid == NULL) {
        f->invalid = name;
    }
}

/* ---- single values ---- */

/* Returns @value if it has @type. A nil is not invalid. */
static const struct msgpack_value *fields_expect(struct fields *f,
                                                 const struct msgpack_value *value,
                                                 enum msgpack_type type,
                                                 const char *name)
{
    if (value == NULL || value->type == type) {
        return value;
    }
    if (value->type != MSGPACK_NIL) {
        fields_reject(f, name);
    }
    return NULL;
}

static struct slice fields_bytes_of(struct fields *f,
                                    const struct msgpack_value *value,
                                    const char *name)
{
    value = fields_expect(f, value, MSGPACK_BYTES, name);
    return value == NULL ? slice_of(NULL, 0) : value->bytes;
}

const struct msgpack_value *field_map(struct fields *f,
                                      const struct msgpack_value *map,
                                      const char *name)
{
    return fields_expect(f, msgpack_member(map, name), MSGPACK_MAP, name);
}

static const struct msgpack_value *field_array(struct fields *f,
                                               const struct msgpack_value *map,
                                               const char *name)
{
    return fields_expect(f, msgpack_member(map, name), MSGPACK_ARRAY, name);
}

struct slice field_bytes(struct fields *f, const struct msgpack_value *map, const char *name)
{
    return fields_bytes_of(f, msgpack_member(map, name), name);
}

static bool field_bool(struct fields *f, const struct msgpack_value *map, const char *name)
{
    const struct msgpack_value *value =
        fields_expect(f, msgpack_member(map, name), MSGPACK_BOOL, name);
    return value != NULL && value->uint != 0;
}

uint64_t field_u64(struct fields *f, const struct msgpack_value *map, const char *name)
{
    const struct msgpack_value *value =
        fields_expect(f, msgpack_member(map, name), MSGPACK_UINT, name);
    return value == NULL ? 0 : value->uint;
}

int64_t field_i64(struct fields *f, const struct msgpack_value *map, const char *name)
{
    const struct msgpack_value *value = msgpack_member(map, name);
    if (value != NULL && value->type == MSGPACK_NEGATIVE) {
        return value->negative;
    }
    const uint64_t number = field_u64(f, map, name);
    if (number > INT64_MAX) {
        fields_reject(f, name);
        return 0;
    }
    return (int64_t)number;
}

static int32_t field_i32(struct fields *f, const struct msgpack_value *map, const char *name)
{
    const int64_t number = field_i64(f, map, name);
    if (number < INT32_MIN || number > INT32_MAX) {
        fields_reject(f, name);
        return 0;
    }
    return (int32_t)number;
}

/* This and the next reader also accept the text that Consul's HTTP API has for such a value. */
static int64_t field_duration_ns(struct fields *f,
                                 const struct msgpack_value *map,
                                 const char *name)
{
    const struct msgpack_value *value = msgpack_member(map, name);
    int64_t ns = 0;
    if (value == NULL || value->type != MSGPACK_BYTES) {
        return field_i64(f, map, name);
    }
    if (value->bytes.len > 0 && duration_parse(value->bytes, &ns) != 0) {
        fields_reject(f, name);
    }
    return ns;
}

static uint64_t fields_big_endian(const char *bytes, size_t len)
{
    uint64_t number = 0;
    for (size_t i = 0; i < len; i++) {
        number = number << 8 | (unsigned char)bytes[i];
    }
    return number;
}

/* Go's time.MarshalBinary(): a version byte, 8 bytes of seconds since the year 1, 4 bytes of
 * nanoseconds, and the time zone in 2 bytes (version 1) or 3 bytes (version 2). Go's zero time is
 * 0. */
static int64_t field_time_ns(struct fields *f, const struct msgpack_value *map, const char *name)
{
    const struct slice time = field_bytes(f, map, name);
    int64_t unix_ns;
    if (time.len == 0 || slice_starts(time, SLICE_LIT("0001-01-01T"))) {
        return 0;
    }
    if (date_parse(time, &unix_ns) == 0) {
        return unix_ns > 0 ? unix_ns : 1;
    }
    if (!(time.len == 15 && time.p[0] == 1) && !(time.len == 16 && time.p[0] == 2)) {
        fields_reject(f, name);
        return 0;
    }
    const uint64_t seconds = fields_big_endian(time.p + 1, 8);
    const uint64_t nanoseconds = fields_big_endian(time.p + 9, 4) % SECOND_NS;
    if (seconds <= YEAR_1_TO_1970_S) {
        return seconds == 0 ? 0 : 1; /* 0 would mean that a token never expires */
    }
    const uint64_t unix_s = seconds - YEAR_1_TO_1970_S;
    return unix_s >= INT64_MAX / SECOND_NS ? INT64_MAX
                                           : (int64_t)(unix_s * SECOND_NS + nanoseconds);
}

static struct slice field_json(struct fields *f, const struct msgpack_value *map, const char *name)
{
    const struct msgpack_value *value = field_map(f, map, name);
    struct buf text = BUF_INIT;
    struct json out = json_to(&text);
    if (value != NULL) {
        msgpack_to_json(&out, value);
    }
    return fields_keep(f, &text);
}

/* ---- lists ---- */

/* As fields_keep_list(), but the empty list of a field that is @present stays empty. */
static struct reg_list fields_end_list(struct fields *f,
                                       struct reg_list_builder *list,
                                       bool present)
{
    if (!present || list->n > 0) {
        return fields_keep_list(f, list);
    }
    (void)reg_list_end(list); /* the list fills the buffer */
    return (struct reg_list){fields_keep(f, list->b)};
}

struct reg_list field_strings(struct fields *f, const struct msgpack_value *map, const char *name)
{
    const struct msgpack_value *array = field_array(f, map, name);
    struct buf storage = BUF_INIT;
    struct reg_list_builder list;
    reg_list_begin(&list, &storage);
    for (const struct msgpack_value *item = NULL; (item = msgpack_next(array, item)) != NULL;) {
        reg_list_add(&list, fields_bytes_of(f, item, name));
    }
    return fields_end_list(f, &list, array != NULL);
}

struct member {
    struct slice key; /* first, for slice_order() */
    const struct msgpack_value *value;
};

/* Appends the strings of one member of the field @name. */
typedef void add_member_fn(struct fields *f,
                           struct reg_list_builder *list,
                           const struct member *member,
                           const char *name);

static struct reg_list fields_sorted_map(struct fields *f,
                                         const struct msgpack_value *parent,
                                         const char *name,
                                         add_member_fn *add)
{
    const struct msgpack_value *map = field_map(f, parent, name);
    if (map == NULL) {
        return (struct reg_list){{NULL, 0}};
    }
    struct member *members = fields_alloc(f, (map->parts / 2 + 1) * sizeof *members);
    size_t count = 0;
    const struct msgpack_value *value = NULL;
    for (const struct msgpack_value *key; (key = msgpack_next(map, value)) != NULL;) {
        value = key + key->parts;
        members[count++] = (struct member){fields_bytes_of(f, key, name), value};
    }
    qsort(members, count, sizeof *members, slice_order);
    struct buf storage = BUF_INIT;
    struct reg_list_builder list;
    reg_list_begin(&list, &storage);
    for (size_t i = 0; i < count; i++) {
        add(f, &list, &members[i], name);
    }
    return fields_end_list(f, &list, true);
}

static void fields_add_string(struct fields *f,
                              struct reg_list_builder *list,
                              const struct member *member,
                              const char *name)
{
    reg_list_add(list, member->key);
    reg_list_add(list, fields_bytes_of(f, member->value, name));
}

static void fields_add_header(struct fields *f,
                              struct reg_list_builder *list,
                              const struct member *member,
                              const char *name)
{
    const struct msgpack_value *values = fields_expect(f, member->value, MSGPACK_ARRAY, name);
    for (const struct msgpack_value *item = NULL; (item = msgpack_next(values, item)) != NULL;) {
        if (list->b->len > MSGPACK_BYTES_MAX) { /* each value repeats the key */
            fields_reject(f, name);
            return;
        }
        fields_add_string(f, list, &(struct member){member->key, item}, name);
    }
}

static void fields_add_address(struct fields *f,
                               struct reg_list_builder *list,
                               const struct member *member,
                               const char *name)
{
    const struct msgpack_value *address = fields_expect(f, member->value, MSGPACK_MAP, name);
    struct buf packed = BUF_INIT;
    decode_addr_join(&packed, field_bytes(f, address, "Address"), field_i32(f, address, "Port"));
    reg_list_add(list, member->key);
    reg_list_add(list, fields_keep(f, &packed));
}

static struct slice fields_read_names(struct fields *f,
                                      const struct msgpack_value *map,
                                      const char *name)
{
    struct buf joined = BUF_INIT;
    struct slice item;
    for (struct rd all = reg_list_iter(field_strings(f, map, name)); reg_list_next(&all, &item);) {
        buf_add_str(&joined, joined.len > 0 ? "," : "");
        buf_add_slice(&joined, item);
    }
    return fields_keep(f, &joined);
}

static struct reg_list fields_read_tuples(struct fields *f,
                                          const struct msgpack_value *map,
                                          const struct schema_field *field)
{
    const struct msgpack_value *array = field_array(f, map, field->name);
    struct buf storage = BUF_INIT;
    struct reg_list_builder list;
    reg_list_begin(&list, &storage);
    for (const struct msgpack_value *item = NULL; (item = msgpack_next(array, item)) != NULL;) {
        struct schema_tuple tuple = {.item = {{NULL, 0}}};
        fields_read(f, item, field->nested, &tuple);
        for (unsigned i = 0; i < field->width; i++) {
            reg_list_add(&list, tuple.item[i]);
        }
    }
    return fields_keep_list(f, &list);
}

static struct slice fields_read_ports(struct fields *f,
                                      const struct msgpack_value *map,
                                      const struct schema_field *field)
{
    const struct msgpack_value *array = field_array(f, map, field->name);
    const struct decode_memory memory = fields_memory(f);
    struct define_port items[DEFINE_PORTS_MAX + 1]; /* the last one is only counted */
    struct define_service given = {.ports.items = items};
    for (const struct msgpack_value *item = NULL;
         given.ports.n <= DEFINE_PORTS_MAX && (item = msgpack_next(array, item)) != NULL;) {
        struct reg_port port = {.port = 0};
        fields_read(f, item, field->nested, &port);
        items[given.ports.n++] = (struct define_port){
            .name = port.name, .port = port.port, .is_default = port.is_default};
    }
    struct reg_service service = {.port = 0};
    struct define_error error;
    if (define_ports_take(&memory, &given, &service, 0, "", &error) != 0) {
        fields_reject(f, field->name);
    }
    return service.ports;
}

/* ---- the mesh settings ---- */

static bool fields_is_empty(const struct msgpack_value *value)
{
    const struct msgpack_value *content = NULL;
    switch (value->type) {
        case MSGPACK_NIL:
            return true;
        case MSGPACK_BOOL:
        case MSGPACK_UINT:
            return value->uint == 0;
        case MSGPACK_BYTES:
            return value->bytes.len == 0;
        case MSGPACK_ARRAY:
            return value->parts == 1;
        case MSGPACK_MAP:
            for (const struct msgpack_value *key; (key = msgpack_next(value, content)) != NULL;) {
                content = key + key->parts;
                if (!fields_is_empty(content)) {
                    return false;
                }
            }
            return true;
        case MSGPACK_NEGATIVE:
        case MSGPACK_FLOAT:
            break;
    }
    return false;
}

/* Writes a Go struct as Consul's API shows it: without most of its empty fields. */
static void fields_write_struct(struct json *out, const struct msgpack_value *value)
{
    const struct msgpack_value *item = NULL;
    if (value->type == MSGPACK_ARRAY) {
        json_arr(out);
        while ((item = msgpack_next(value, item)) != NULL) {
            fields_write_struct(out, item);
        }
        json_arr_end(out);
        return;
    }
    if (value->type != MSGPACK_MAP) {
        msgpack_to_json(out, value);
        return;
    }
    json_obj(out);
    for (const struct msgpack_value *key; (key = msgpack_next(value, item)) != NULL;) {
        item = key + key->parts;
        const struct slice name = key->type == MSGPACK_BYTES ? key->bytes : slice_of(NULL, 0);
        const bool is_user_map = slice_is(name, "Config") || slice_is(name, "Arguments");
        if (is_user_map && item->parts > 1) {
            json_key_slice(out, name);
            msgpack_to_json(out, item);
        } else if (slice_is(name, "MeshGateway") || slice_is(name, "Datacenter") ||
                   (name.len > 0 && !fields_is_empty(item))) {
            json_key_slice(out, name);
            fields_write_struct(out, item);
        }
    }
    json_obj_end(out);
}

/* Returns the struct as JSON text, which is empty if the struct is. */
static struct slice fields_read_mesh(struct fields *f,
                                     const struct msgpack_value *map,
                                     const struct schema_field *field)
{
    const struct msgpack_value *value = field_map(f, map, field->name);
    struct buf text = BUF_INIT;
    struct mesh_error error = {.value = NULL};
    if (value == NULL || fields_is_empty(value)) {
        return slice_of(NULL, 0);
    }
    fields_write_struct(&(struct json){.b = &text}, value);
    json_t *parsed = buf_ok(&text) ? json_loadb(text.p, text.len, JSON_ALLOW_NUL, NULL) : NULL;
    if (parsed != NULL) {
        json_decref(mesh_convert(field->mesh, parsed, MESH_FROM_REQUEST, &error));
    }
    if (error.value != NULL) {
        const struct decode_memory memory = fields_memory(f);
        fields_reject(f, define_printf(&memory, "%s%s", field->name, error.path).p);
    }
    json_decref(parsed);
    return fields_keep(f, &text);
}

/* ---- objects ---- */

static void fields_read_row(struct fields *f,
                            const struct msgpack_value *map,
                            const struct schema_field *field,
                            void *record)
{
    const char *name = field->name;
    void *to = (char *)record + field->offset;
    switch ((enum schema_type)field->type) {
        case SCHEMA_TEXT:
        case SCHEMA_BYTES:
            *(struct slice *)to = field_bytes(f, map, name);
            break;
        case SCHEMA_NAMES:
            *(struct slice *)to = fields_read_names(f, map, name);
            break;
        case SCHEMA_PORTS:
            *(struct slice *)to = fields_read_ports(f, map, field);
            break;
        case SCHEMA_JSON:
            *(struct slice *)to =
                field->nested == NULL ? field_json(f, map, name) : slice_of(NULL, 0);
            break;
        case SCHEMA_MESH:
            *(struct slice *)to = fields_read_mesh(f, map, field);
            break;
        case SCHEMA_STRINGS:
            *(struct reg_list *)to = field_strings(f, map, name);
            break;
        case SCHEMA_MAP:
            *(struct reg_list *)to = fields_sorted_map(f, map, name, fields_add_string);
            break;
        case SCHEMA_HEADERS:
            *(struct reg_list *)to = fields_sorted_map(f, map, name, fields_add_header);
            break;
        case SCHEMA_ADDRESSES:
            *(struct reg_list *)to = fields_sorted_map(f, map, name, fields_add_address);
            break;
        case SCHEMA_TUPLES:
            *(struct reg_list *)to = fields_read_tuples(f, map, field);
            break;
        case SCHEMA_BOOL:
            *(bool *)to = field_bool(f, map, name);
            break;
        case SCHEMA_SWITCH:
            *(int8_t *)to = field_bool(f, map, name) ? 1 : -1;
            break;
        case SCHEMA_I32:
            *(int32_t *)to = field_i32(f, map, name);
            break;
        case SCHEMA_I64:
        case SCHEMA_DURATION:
            *(int64_t *)to = field_duration_ns(f, map, name);
            break;
        case SCHEMA_U64:
            *(uint64_t *)to = field_u64(f, map, name);
            break;
        case SCHEMA_TIME:
            *(int64_t *)to = field_time_ns(f, map, name);
            break;
        case SCHEMA_OBJECT:
            fields_read(f, field_map(f, map, name), field->nested, record);
            break;
        case SCHEMA_OPAQUE:
            break;
    }
}

void fields_read(struct fields *f,
                 const struct msgpack_value *map,
                 const struct schema_field *table,
                 void *record)
{
    for (const struct schema_field *field = table; field->name != NULL; field++) {
        /* A row can be a second spelling of the previous row. */
        const bool is_read = field != table && field->offset == field[-1].offset &&
                             slice_ieq(slice_str(field->name), slice_str(field[-1].name)) &&
                             !schema_is_empty(field, record);
        if ((field->flags & SCHEMA_NOT_MOVED) == 0 && field->since != SCHEMA_ROLLCALL_ONLY &&
            !is_read) {
            fields_read_row(f, map, field, record);
        }
        if ((field->flags & SCHEMA_REQUIRED) != 0 && schema_is_empty(field, record)) {
            fields_reject(f, field->name);
        }
    }
}
