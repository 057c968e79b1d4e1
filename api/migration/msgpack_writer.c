/* Maps and arrays always have the 32-bit header, so that the count can be written afterwards. */
#include "api/migration/msgpack_writer.h"

#define SECOND_NS INT64_C(1000000000)
#define YEAR_1_TO_1970_S INT64_C(62135596800)

enum {
    FIXINT_MAX = 0x7f,
    FIXSTR = 0xa0,
    FIXSTR_MAX = 31,
    NIL = 0xc0,
    FALSE_VALUE = 0xc2,
    TRUE_VALUE = 0xc3,
    FLOAT_64 = 0xcb,
    UINT_32 = 0xce,
    UINT_64 = 0xcf,
    INT_64 = 0xd3,
    STR_16 = 0xda,
    STR_32 = 0xdb,
    ARRAY_32 = 0xdd,
    MAP_32 = 0xdf
};

static void pack_big_endian(char *to, uint64_t value, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        to[i] = (char)(value >> (8 * (size - 1 - i)));
    }
}

/* Starts a value with its type byte and a number of @size bytes. */
static void pack_head(struct msgpack_writer *w, unsigned type, uint64_t number, size_t size)
{
    char head[9] = {(char)type};
    pack_big_endian(head + 1, number, size);
    buf_add(w->out, head, 1 + size);
    if (w->depth > 0 && w->depth <= MSGPACK_DEPTH_MAX) {
        w->open[w->depth - 1].items++;
    }
}

static void pack_text(struct msgpack_writer *w, struct slice text)
{
    if (text.len <= FIXSTR_MAX) {
        pack_head(w, FIXSTR | (unsigned)text.len, 0, 0);
    } else if (text.len <= UINT16_MAX) {
        pack_head(w, STR_16, text.len, 2);
    } else {
        pack_head(w, STR_32, text.len, 4);
    }
    buf_add_slice(w->out, text);
}

static void pack_key(struct msgpack_writer *w, const char *key)
{
    if (key != NULL) {
        pack_text(w, slice_str(key));
    }
}

static void pack_open(struct msgpack_writer *w, const char *key, unsigned type)
{
    pack_key(w, key);
    const size_t start = w->out->len;
    pack_head(w, type, 0, 4);
    if (w->depth < MSGPACK_DEPTH_MAX) {
        w->open[w->depth] = (struct msgpack_open){.start = start};
    } else {
        w->out->failed = true;
    }
    w->depth++;
}

void pack_map(struct msgpack_writer *w, const char *key)
{
    pack_open(w, key, MAP_32);
}

void pack_array(struct msgpack_writer *w, const char *key)
{
    pack_open(w, key, ARRAY_32);
}

void pack_end(struct msgpack_writer *w)
{
    w->depth--;
    if (buf_ok(w->out)) {
        const struct msgpack_open *open = &w->open[w->depth];
        char *head = w->out->p + open->start;
        pack_big_endian(head + 1, head[0] == (char)MAP_32 ? open->items / 2 : open->items, 4);
    }
}

void pack_bytes(struct msgpack_writer *w, const char *key, struct slice value)
{
    pack_key(w, key);
    pack_text(w, value);
}

void pack_bool(struct msgpack_writer *w, const char *key, bool value)
{
    pack_key(w, key);
    pack_head(w, value ? TRUE_VALUE : FALSE_VALUE, 0, 0);
}

void pack_u64(struct msgpack_writer *w, const char *key, uint64_t value)
{
    pack_key(w, key);
    if (value <= FIXINT_MAX) {
        pack_head(w, (unsigned)value, 0, 0);
    } else if (value <= UINT32_MAX) {
        pack_head(w, UINT_32, value, 4);
    } else {
        pack_head(w, UINT_64, value, 8);
    }
}

void pack_i64(struct msgpack_writer *w, const char *key, int64_t value)
{
    if (value >= 0) {
        pack_u64(w, key, (uint64_t)value);
        return;
    }
    pack_key(w, key);
    pack_head(w, INT_64, (uint64_t)value, 8);
}

/* The layout is described at field_time_ns(). The zone -1 is UTC. */
void pack_time(struct msgpack_writer *w, const char *key, int64_t unix_ns)
{
    char time[15] = {1, [13] = (char)0xff, [14] = (char)0xff};
    const int64_t ns = unix_ns > 0 ? unix_ns : 0;
    pack_big_endian(time + 1, (uint64_t)(ns / SECOND_NS + YEAR_1_TO_1970_S), 8);
    pack_big_endian(time + 9, (uint64_t)(ns % SECOND_NS), 4);
    pack_bytes(w, key, slice_of(time, sizeof time));
}

static void pack_json_object(struct msgpack_writer *w, const char *key, const json_t *value)
{
    json_t *object = (json_t *)(uintptr_t)value; /* NOLINT(performance-no-int-to-ptr): read only */
    pack_map(w, key);
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        pack_json(w, json_object_iter_key(at), json_object_iter_value(at));
    }
    pack_end(w);
}

void pack_json(struct msgpack_writer *w, const char *key, const json_t *value)
{
    if (!buf_ok(w->out)) {
        return; /* this also limits the recursion */
    }
    if (json_is_object(value)) {
        pack_json_object(w, key, value);
    } else if (json_is_array(value)) {
        pack_array(w, key);
        for (size_t i = 0; i < json_array_size(value); i++) {
            pack_json(w, NULL, json_array_get(value, i));
        }
        pack_end(w);
    } else if (json_is_string(value)) {
        pack_bytes(w, key, slice_of(json_string_value(value), json_string_length(value)));
    } else if (json_is_integer(value)) {
        pack_i64(w, key, json_integer_value(value));
    } else if (json_is_real(value)) {
        const double real = json_real_value(value);
        uint64_t bits;
        memcpy(&bits, &real, sizeof bits);
        pack_key(w, key);
        pack_head(w, FLOAT_64, bits, 8);
    } else if (json_is_boolean(value)) {
        pack_bool(w, key, json_is_true(value));
    } else {
        pack_key(w, key);
        pack_head(w, NIL, 0, 0);
    }
}

static void pack_list(struct msgpack_writer *w,
                      const char *key,
                      struct reg_list list,
                      unsigned type)
{
    struct slice item;
    if (reg_list_absent(list)) {
        return;
    }
    pack_open(w, key, type);
    struct rd items = reg_list_iter(list);
    const unsigned count = reg_list_count(list);
    for (unsigned left = type == MAP_32 ? count / 2 * 2 : count;
         left > 0 && reg_list_next(&items, &item); left--) {
        pack_text(w, item);
    }
    pack_end(w);
}

void pack_strings(struct msgpack_writer *w, const char *key, struct reg_list list)
{
    pack_list(w, key, list, ARRAY_32);
}

void pack_string_map(struct msgpack_writer *w, const char *key, struct reg_list map)
{
    pack_list(w, key, map, MAP_32);
}
