/* A value is one block: the struct, the key, the data. So the user frees it by one call. */
#include "client/values.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/encoding.h"
#include "base/hash.h"

static struct rollcall_value *decode_value(const json_t *entry)
{
    json_t *key = json_object_get(entry, "Key");
    json_t *text = json_object_get(entry, "Value"); /* null when it is empty */
    json_t *index = json_object_get(entry, "ModifyIndex");
    if (!json_is_string(key) || !json_is_number(index)) {
        return NULL;
    }
    size_t key_size = json_string_length(key) + 1;
    size_t n = json_string_length(text);
    struct rollcall_value *v = malloc(sizeof *v + key_size + n / 4 * 3 + 1);
    if (v == NULL) {
        return NULL;
    }
    char *rest = (char *)(v + 1);
    memcpy(rest, json_string_value(key), key_size);
    size_t size;
    if (!base64_decode(slice_of(json_string_value(text), n), rest + key_size, &size)) {
        free(v);
        return NULL;
    }
    rest[key_size + size] = '\0';
    *v = (struct rollcall_value){.key = rest,
                                 .data = rest + key_size,
                                 .size = size,
                                 .index = (uint64_t)json_number_value(index)};
    return v;
}

bool values_decode(struct slice body, struct values *out)
{
    /* Flags have 64 bits without sign, which would fail as integers. Indexes are exact up to 2^53.
     */
    json_t *root = json_loadb(body.p, body.len, JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, NULL);
    size_t n = json_array_size(root);
    *out = (struct values){.all = calloc(n + 1, sizeof(struct rollcall_value *))};
    bool ok = json_is_array(root) && out->all != NULL;
    for (size_t i = 0; ok && i < n; i++) {
        struct rollcall_value *v = decode_value(json_array_get(root, i));
        ok = v != NULL;
        if (ok) {
            out->all[out->count++] = v;
            out->hash = hash64(out->hash, slice_of(v->key, strlen(v->key) + 1));
            out->hash = hash64(out->hash, slice_of((const char *)&v->index, sizeof v->index));
        }
    }
    const char *session = json_string_value(json_object_get(json_array_get(root, 0), "Session"));
    (void)snprintf(out->session, sizeof out->session, "%s", session != NULL ? session : "");
    json_decref(root);
    if (!ok) {
        values_fini(out);
    }
    return ok;
}

void values_fini(struct values *v)
{
    for (size_t i = 0; i < v->count; i++) {
        free(v->all[i]);
    }
    free(v->all);
    *v = (struct values){.count = 0};
}
