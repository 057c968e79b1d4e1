/* Marks lie between entries: a multiple of REG_HASH_EVERY may be an entry that carries no command,
 * which the store never sees. So the first entry at or behind it closes the window.
 *
 *     entries   ... 1021 1023 | 1025 ...            1024 is a barrier
 *     marks                  1024: all below it
 */
#include "registry/core/statehash.h"

#include <string.h>

#include "base/hash.h"
#include "registry/core/state.h"

static uint64_t mix(uint64_t h, uint64_t v)
{
    return hash64_mix((h ^ v) * 0x9e3779b97f4a7c15u + 1);
}

void state_hash_init(struct state_hash *h)
{
    *h = (struct state_hash){.whole = true};
}

void state_hash_encode(struct buf *b, const struct state_hash *h)
{
    buf_put_u8(b, REG_HASH_VERSION);
    buf_put_u8(b, h->whole ? 1 : 0);
    buf_put_u64(b, h->chain);
    buf_put_u64(b, h->checked);
    for (int i = 0; i < REG_HASH_MARKS; i++) {
        buf_put_u64(b, h->marks[i].raft_index);
        buf_put_u64(b, h->marks[i].hash);
    }
}

int state_hash_decode(struct rd *r, struct state_hash *h)
{
    memset(h, 0, sizeof *h);
    if (rd_u8(r) != REG_HASH_VERSION) {
        (void)rd_raw(r, rd_left(r)); /* whatever it is */
        return 0;
    }
    h->whole = rd_u8(r) != 0;
    h->chain = rd_u64(r);
    h->checked = rd_u64(r);
    for (int i = 0; i < REG_HASH_MARKS; i++) {
        h->marks[i].raft_index = rd_u64(r);
        h->marks[i].hash = rd_u64(r);
    }
    return rd_ok(r) ? 0 : E_CORRUPT;
}

static void close_window(struct state_hash *h, uint64_t raft_index)
{
    memmove(&h->marks[0], &h->marks[1], sizeof h->marks - sizeof h->marks[0]);
    h->marks[REG_HASH_MARKS - 1] = (struct state_mark){
        .raft_index = raft_index,
        .hash = !h->whole       ? 0
                : h->chain != 0 ? h->chain
                                : 1,
    };
    h->chain = 0;
    h->whole = true;
}

void state_hash_entry(struct state_hash *h,
                      uint64_t before,
                      uint64_t raft_index,
                      uint64_t raft_term,
                      struct slice entry)
{
    if (raft_index / REG_HASH_EVERY != before / REG_HASH_EVERY) {
        close_window(h, raft_index - raft_index % REG_HASH_EVERY);
    }
    h->chain = mix(h->chain, raft_index);
    h->chain = mix(h->chain, raft_term);
    h->chain = mix(h->chain, crc32c(0, entry.p, entry.len));
}

void state_hash_command(struct state_hash *h, uint8_t type, const struct reg_result *result)
{
    h->chain = mix(h->chain, type);
    h->chain = mix(h->chain, (uint64_t)(int64_t)result->status);
    h->chain = mix(h->chain, (result->ok ? 1u : 0u) | (result->changed ? 2u : 0u));
    h->chain = mix(h->chain, result->index);
}

void state_hash_touch(struct state_hash *h, uint64_t key)
{
    h->chain = mix(h->chain, key);
}

/* ---- through the log ---- */

int state_claim_decode(struct slice body, struct state_claim *c)
{
    struct rd in = rd_of(body);
    c->version = rd_u8(&in);
    c->mark.raft_index = rd_u64(&in);
    c->mark.hash = rd_u64(&in);
    return rd_done(&in) ? 0 : E_CORRUPT;
}

void apply_state_hash(struct reg *r, const struct state_claim *c, struct reg_result *out)
{
    (void)out; /* the result must be equal on all servers */
    struct state_hash *h = &r->state.hash;
    h->checked = c->mark.raft_index > h->checked ? c->mark.raft_index : h->checked;
}

void state_hash_publish(struct reg *r)
{
    pthread_mutex_lock(&r->hash_lock);
    memcpy(r->hashes_published.marks, r->state.hash.marks, sizeof r->state.hash.marks);
    pthread_mutex_unlock(&r->hash_lock);
}

void reg_state_marks(struct reg *r, struct reg_state_marks *out)
{
    pthread_mutex_lock(&r->hash_lock);
    *out = r->hashes_published;
    pthread_mutex_unlock(&r->hash_lock);
    out->version = REG_HASH_VERSION;
}
