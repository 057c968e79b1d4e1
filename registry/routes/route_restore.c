/* Keeps a copy of the routes that a restore replaces, because gateways still run them and the
 * restore can discard their history. The copy is local to this server. */
#include "base/clock.h"
#include "registry/core/reader_state.h"
#include "registry/routes/route.h"
#include "registry/routes/routes_private.h"

enum { COPY_BYTES_MAX = 16 * 1024 * 1024, COPY_RETENTION_MS = 5 * 60 * 1000 };

static void replace_copy(struct routes_state *state, struct buf records, uint64_t expires_ms)
{
    pthread_mutex_lock(&state->before_restore.lock);
    buf_fini(&state->before_restore.records);
    state->before_restore.records = records;
    state->before_restore.expires_ms = expires_ms;
    pthread_mutex_unlock(&state->before_restore.lock);
}

void routes_copy_before_restore(struct reg *r)
{
    struct buf records = BUF_INIT;
    struct slice key;
    struct slice value;
    void *cursor = tx_cursor(r->tx, T_ROUTES);
    for (bool more = tx_seek(cursor, slice_of(NULL, 0), &key, &value);
         more && records.len < COPY_BYTES_MAX; more = tx_next(cursor, &key, &value)) {
        buf_put_bytes(&records, value);
    }
    tx_cursor_free(cursor);
    if (!buf_ok(&records)) {
        buf_fini(&records);
    }
    replace_copy(r->routes, records, clock_mono_ms() + COPY_RETENTION_MS);
}

void routes_expire_copy(struct routes_state *state)
{
    if (state->before_restore.records.len > 0 &&
        clock_mono_ms() >= state->before_restore.expires_ms) {
        replace_copy(state, (struct buf)BUF_INIT, 0);
    }
}

void reg_routes_before_restore(struct reg_reader *rd, struct buf *records)
{
    struct routes_state *state = rd->reg->routes;
    pthread_mutex_lock(&state->before_restore.lock);
    buf_add_slice(records, buf_slice(&state->before_restore.records));
    pthread_mutex_unlock(&state->before_restore.lock);
}
