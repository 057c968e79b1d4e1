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
    char *text = strndup(name.p, name.len);
    const struct snapshot_size row = {text, 0, 0};
    if (text == NULL || !vector_push(&k->rows, &row)) {
        free(text);
        return NULL;
    }
    const size_t at = k->rows.len - 1;
    const int rc =
        json_object_setn_new_nocheck(k->by_name, name.p, name.len, json_integer((json_int_t)at));
    return rc == 0 ? &k->rows.items[at] : NULL;
}

int snapshot_keys_add(struct snapshot_keys *k, struct slice key, uint64_t size)
{
    if (!slice_starts(key, slice_str(k->filter))) {
        return 0;
    }
    k->by_name = k->by_name == NULL ? json_object() : k->by_name;
    struct slice name = first_parts(key, k->depth);
    const json_t *at = json_object_getn(k->by_name, name.p, name.len);
    struct snapshot_size *row =
        at != NULL ? &k->rows.items[json_integer_value(at)] : new_row(k, name);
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
    for (size_t i = 0; i < k->rows.len; i++) {
        free((void *)(uintptr_t)k->rows.items[i].name); /* new_row() made it */
    }
    vector_fini(&k->rows);
    json_decref(k->by_name);
}
