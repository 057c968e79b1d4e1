/* Lock delays: a key that its session's end has released cannot be locked again for a while. A
 * delay is a time by the clock of the log (log_clock.c), compared with that of the entry that wants
 * the lock: no timer, the same answer on every server, and a restart forgets nothing. */
#include <string.h>

#include "registry/core/log_clock.h"
#include "registry/kv/session_collect.h"
#include "registry/kv/sessions.h"

enum { DELAYS_REAPED = 512, ORDER_SIZE = 20 };
#define LASTS_MAX_NS (REG_LOCK_DELAY_MAX_NS + REG_STEP_NS)

static const struct slice none = {NULL, 0};

static void put_be(char *p, uint64_t v, int n)
{
    for (int i = 0; i < n; i++) {
        p[i] = (char)(v >> (8 * (n - 1 - i)));
    }
}

void lock_delay_put(struct reg *r, struct slice key, int64_t clock_ns, int64_t delay_ns)
{
    struct key k;
    char order[ORDER_SIZE];
    if (delay_ns <= 0) {
        return;
    }
    delay_ns = delay_ns > REG_LOCK_DELAY_MAX_NS ? REG_LOCK_DELAY_MAX_NS : delay_ns;
    int64_t until = clock_ns + delay_ns + REG_STEP_NS; /* never early */
    key_kv(&k, key);
    put_be(order, (uint64_t)until, 8);
    put_be(order + 8, r->state.index, 8);
    put_be(order + 16, r->tombstone_seq++, 4);
    buf_reset(&r->scratch);
    buf_put_u64(&r->scratch, (uint64_t)until);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "record");
    tx_put(r->tx, T_DELAYS, key_slice(&k), buf_slice(&r->scratch));
    tx_put(r->tx, T_DELAY_ORDER, slice_of(order, sizeof order), key_slice(&k));
}

static bool delayed_until(struct reg *r, struct slice stored, int64_t *until)
{
    struct slice v;
    if (!tx_get(r->tx, T_DELAYS, stored, &v)) {
        return false;
    }
    struct rd it = rd_of(v);
    *until = (int64_t)rd_u64(&it);
    stored_must(rd_done(&it) ? 0 : E_CORRUPT, "lock delay");
    return true;
}

bool lock_is_delayed(struct reg *r, struct slice key)
{
    struct key k;
    int64_t until;
    dead_session_settle_key(r, key);
    key_kv(&k, key);
    return delayed_until(r, key_slice(&k), &until) && clock_is_before(r, until, LASTS_MAX_NS);
}

/* Forget the delay that ends first, if it has ended. */
static bool reap_one(struct reg *r)
{
    struct slice k;
    struct slice v;
    void *c = tx_cursor(r->tx, T_DELAY_ORDER);
    bool any = tx_seek(c, none, &k, &v);
    tx_cursor_free(c);
    if (!any) {
        return false;
    }
    stored_must(k.len == ORDER_SIZE && v.len <= KEY_SIZE ? 0 : E_CORRUPT, "lock delay");
    uint64_t until = 0;
    for (int i = 0; i < 8; i++) {
        until = until << 8 | (unsigned char)k.p[i];
    }
    if (clock_is_before(r, (int64_t)until, LASTS_MAX_NS)) {
        return false;
    }
    struct key stored = {.len = v.len};
    char order[ORDER_SIZE];
    memcpy(stored.p, v.p, v.len);
    memcpy(order, k.p, sizeof order);
    int64_t newest;
    if (delayed_until(r, key_slice(&stored), &newest) && newest == (int64_t)until) {
        (void)tx_del(r->tx, T_DELAYS, key_slice(&stored)); /* not delayed anew since */
    }
    (void)tx_del(r->tx, T_DELAY_ORDER, slice_of(order, sizeof order)); /* just found */
    return true;
}

void lock_delays_reap(struct reg *r)
{
    for (int i = 0; i < DELAYS_REAPED && reap_one(r); i++) {
    }
}
