/* What the keys of a snapshot take, by the first parts of their names. */
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "cli/snapshot/snapshot.h"

/* The first @depth parts of @key. */
static struct slice first_parts(struct slice key, unsigned depth)
{
    size_t n = 0;
    for (; n < key.len; n++) {
        if (key.p[n] == '/' && --depth == 0) {
            break;
        }
    }
    return slice_of(key.p, n);
}

static struct snapshot_size *new_row(struct snapshot_keys *k, struct slice name)
{
    if (k->n == k->capacity) {
        size_t capacity = k->capacity == 0 ? 64 : 2 * k->capacity;
        void *rows = realloc(k->rows, capacity * sizeof *k->rows);
        if (rows == NULL) {
            return NULL;
        }
        k->rows = rows;
        k->capacity = capacity;
    }
    char *text = strndup(name.p, name.len);
    if (text == NULL || json_object_setn_new_nocheck(k->by_name, name.p, name.len,
                                                     json_integer((json_int_t)k->n)) != 0) {
        free(text);
        return NULL;
    }
    k->rows[k->n] = (struct snapshot_size){text, 0, 0};
    return &k->rows[k->n++];
}

int snapshot_keys_add(struct snapshot_keys *k, struct slice key, uint64_t size)
{
    if (!slice_starts(key, slice_str(k->filter))) {
        return 0;
    }
    k->by_name = k->by_name == NULL ? json_object() : k->by_name;
    struct slice name = first_parts(key, k->depth);
    const json_t *at = json_object_getn(k->by_name, name.p, name.len);
    struct snapshot_size *row = at != NULL ? &k->rows[json_integer_value(at)] : new_row(k, name);
    if (row == NULL) {
        return E_NOMEM;
    }
    row->count++;
    row->sum += size;
    k->sum += size;
    return 0;
}

void snapshot_keys_fini(struct snapshot_keys *k)
{
    for (size_t i = 0; i < k->n; i++) {
        free((void *)(uintptr_t)k->rows[i].name); /* new_row() made it */
    }
    free(k->rows);
    json_decref(k->by_name);
}
