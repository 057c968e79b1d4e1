/* The file is one line of text, "<32 hexadecimal digits>\n", so that people can compare. */
#include "raft/membership/identity.h"

#include <stdlib.h>
#include <string.h>

#include "base/encoding.h"
#include "base/hash.h"
#include "base/rand.h"

enum { DIGITS = 2 * WIRE_CLUSTER_ID };
static const char FILE_NAME[] = "cluster";

void identity_of(const struct raft_configuration *c, uint8_t out[WIRE_CLUSTER_ID])
{
    uint64_t half[2] = {0x6c63, 0x7263};  /* two seeds make 128 bits */
    for (unsigned i = 0; i < c->n; i++) { /* ids only: addresses may change */
        char bytes[8];
        for (unsigned k = 0; k < sizeof bytes; k++) { /* the same on every machine */
            bytes[k] = (char)(c->servers[i].id >> (8 * k));
        }
        for (int k = 0; k < 2; k++) {
            half[k] = hash64(half[k], slice_of(bytes, sizeof bytes));
        }
    }
    memcpy(out, half, sizeof half);
    out[0] |= 1; /* never all zeros */
}

void identity_create(const struct raft_configuration *c, uint8_t out[WIRE_CLUSTER_ID])
{
    if (c->n > 1) {
        identity_of(c, out);
        return;
    }
    rand_bytes(out, WIRE_CLUSTER_ID);
    out[0] |= 1; /* never all zeros */
}

bool identity_is_none(const uint8_t id[WIRE_CLUSTER_ID])
{
    static const uint8_t none[WIRE_CLUSTER_ID];
    return memcmp(id, none, sizeof none) == 0;
}

int identity_load(const struct file_ops *ops,
                  const char *dir,
                  uint8_t out[WIRE_CLUSTER_ID],
                  struct errmsg *e)
{
    char *text = NULL;
    size_t n = 0;
    memset(out, 0, WIRE_CLUSTER_ID);
    int rc = file_slurp(ops, dir, FILE_NAME, DIGITS + 1, &text, &n, e);
    if (rc == E_NOTFOUND) {
        return 0;
    }
    bool good = rc == 0 && n == DIGITS + 1;
    for (int i = 0; good && i < DIGITS; i++) {
        int digit = hex_value_lower(text[i]);
        good = digit >= 0;
        out[i / 2] = (uint8_t)(out[i / 2] << 4 | (digit & 15));
    }
    free(text);
    if (rc == E_TOOBIG || (rc == 0 && !good)) {
        return err_set(e, E_CORRUPT,
                       "%s/%s does not contain a valid cluster ID. Copy the file from another "
                       "server of the same cluster",
                       dir, FILE_NAME);
    }
    return rc;
}

int identity_store(const struct file_ops *ops,
                   const char *dir,
                   const uint8_t id[WIRE_CLUSTER_ID],
                   struct errmsg *e)
{
    char text[DIGITS + 1];
    hex_encode(text, id, WIRE_CLUSTER_ID);
    text[DIGITS] = '\n';
    return file_replace(ops, dir, FILE_NAME, text, sizeof text, e);
}
