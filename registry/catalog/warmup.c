/* In T_META, for each instance that has not all of its weight yet:
 *
 *     "warming", node, id                        -> i64 begin, i64 time for each step, u8 step
 *     "warming-next", BE i64 due, BE u64 index, BE u32 -> node, id
 *
 * Rows of the second kind are looked at when they are due. What they say may be over by then: they
 * count only if the first kind says the same. */
#include "registry/catalog/warmup.h"

#include <string.h>

#include "base/codec.h"
#include "base/duration.h"
#include "base/net/owner_stamp.h"
#include "registry/catalog/catalog_private.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/index.h"
#include "registry/core/log_clock.h"
#include "registry/core/reader_state.h"
#include "registry/gc/budget.h"
#include "registry/query/instance_log.h"

enum { STEPS_AT_ONCE = 128 /* of an entry; the next ones make the others */ };
#define LEAST_NS ((int64_t)1000000000)
#define PREFIX "warming"
#define NEXT "warming-next\0"

struct warming {
    int64_t begin_ns; /* by the clock of the log */
    int64_t step_ns;
    uint8_t step;
};
FIELDS(warming, I64(begin_ns), I64(step_ns), U8(step));

int64_t reg_warmup_ns(const struct reg_service *s)
{
    struct slice text;
    int64_t ns;
    return reg_map_get(s->meta, "warmup", &text) && duration_parse(text, &ns) == 0 &&
                   ns >= LEAST_NS && ns <= WARMUP_MAX_NS
               ? ns
               : 0;
}

/* ---- rows ---- */

static struct slice warming_key(struct key *k, struct slice node, struct slice id)
{
    key_reset(k);
    key_id(k, SLICE_LIT(PREFIX));
    key_name(k, node);
    key_id(k, id);
    return key_slice(k);
}

static bool warming_find(struct tx *tx, struct slice node, struct slice id, struct warming *out)
{
    struct key k;
    struct slice v;
    if (!tx_get(tx, T_META, warming_key(&k, node, id), &v)) {
        return false;
    }
    stored_must(warming_unpack_row(v, out), "warm-up");
    return true;
}

static int64_t warming_due(const struct warming *w)
{
    return w->begin_ns + w->step * w->step_ns;
}

static void add_be(struct buf *b, uint64_t v, unsigned n)
{
    while (n-- > 0) {
        buf_add_char(b, (char)(v >> (8 * n)));
    }
}

static void warming_put_row(struct reg *r,
                            struct slice node,
                            struct slice id,
                            const struct warming *w)
{
    struct key k;
    struct buf row = BUF_INIT;
    warming_pack(&row, w);
    stored_must(buf_ok(&row) ? 0 : E_NOMEM, "warm-up");
    tx_put(r->tx, T_META, warming_key(&k, node, id), buf_slice(&row));
    instance_log_state(r, node, id);
    atomic_store(&r->catalog->warms, true);
    buf_fini(&row);
}

static void warming_put(struct reg *r, struct slice node, struct slice id, const struct warming *w)
{
    struct buf next = BUF_INIT;
    struct buf names = BUF_INIT;
    buf_add(&next, NEXT, sizeof NEXT - 1);
    add_be(&next, (uint64_t)warming_due(w), 8);
    add_be(&next, r->state.index, 8);
    add_be(&next, r->tombstone_seq++, 4);
    buf_put_bytes(&names, node);
    buf_put_bytes(&names, id);
    stored_must(buf_ok(&next) && buf_ok(&names) ? 0 : E_NOMEM, "warm-up");
    warming_put_row(r, node, id, w);
    tx_put(r->tx, T_META, buf_slice(&next), buf_slice(&names));
    buf_fini(&next);
    buf_fini(&names);
}

static void warming_drop(struct reg *r, struct slice node, struct slice id)
{
    struct key k;
    if (tx_del(r->tx, T_META, warming_key(&k, node, id))) {
        instance_log_state(r, node, id);
    }
}

void warmup_store_step(struct reg *r, struct slice node, struct slice id, unsigned step)
{
    if (step >= WARMUP_STEPS) {
        warming_drop(r, node, id);
    } else {
        warming_put_row(r, node, id, &(struct warming){.step = (uint8_t)step});
    }
}

/* ---- begin and end ---- */

/* A client agent's cache receives the steps of a warm-up from the servers. */
void warmup_note(struct reg *r, struct slice node, struct slice id)
{
    struct reg_service s;
    struct warming w;
    if (r->cache == NULL && id.len > 0 &&
        ((rows_find_service(r, node, id, &s) && reg_warmup_ns(&s) > 0) ||
         (atomic_load(&r->catalog->warms) && warming_find(r->tx, node, id, &w)))) {
        buf_put_bytes(&r->catalog->warming, node);
        buf_put_bytes(&r->catalog->warming, id);
        stored_must(buf_ok(&r->catalog->warming) ? 0 : E_NOMEM, "list of instances");
    }
}

/* Returns the part of the owner's stamp that identifies a process. It is empty if no process owns
 * @s. The time before that part can change while the process runs. */
static struct slice warmup_process_of(const struct reg_service *s)
{
    const struct slice stamp = reg_map_value(s->meta, OWNER_STAMP_KEY);
    const char *dash = stamp.len > 0 ? memchr(stamp.p, '-', stamp.len) : NULL;
    return dash == NULL || slice_is(stamp, OWNER_RELEASED_STAMP)
               ? slice_of(NULL, 0)
               : slice_from(stamp, (size_t)(dash - stamp.p));
}

void warmup_note_process(struct reg *r,
                         const struct reg_service *before,
                         const struct reg_service *after)
{
    if (r->cache != NULL || r->command_type != REG_CMD_REGISTER || reg_warmup_ns(after) == 0) {
        return;
    }
    const struct slice old_process = warmup_process_of(before);
    const struct slice new_process = warmup_process_of(after);
    if (old_process.len > 0 && new_process.len > 0 && !slice_eq(old_process, new_process)) {
        warming_drop(r, after->node, after->id);
        warmup_note(r, after->node, after->id);
    }
}

static void warmup_judge(struct reg *r, struct slice node, struct slice id)
{
    struct reg_service s;
    struct warming w;
    const int64_t lasts_ns = rows_find_service(r, node, id, &s) ? reg_warmup_ns(&s) : 0;
    if (lasts_ns == 0 || !rows_instance_passes(r, node, id)) {
        warming_drop(r, node, id);
    } else if (!warming_find(r->tx, node, id, &w)) {
        w = (struct warming){r->clock_ns, lasts_ns / WARMUP_STEPS, 1};
        warming_put(r, node, id, &w);
    }
}

void warmup_follow(struct reg *r, struct slice from, struct slice to, struct slice id)
{
    struct warming w;
    if (warming_find(r->tx, from, id, &w)) {
        warming_drop(r, from, id);
        warming_put(r, to, id, &w);
    }
}

/* ---- steps ---- */

/* The first step to be made, if it is due: its row goes. */
static bool take_due(struct reg *r, int64_t *due_ns, struct buf *names)
{
    struct slice k;
    struct slice v;
    struct buf key = BUF_INIT;
    const struct slice prefix = SLICE_LIT(NEXT);
    void *c = tx_cursor(r->tx, T_META);
    const bool any = tx_seek(c, prefix, &k, &v) && slice_starts(k, prefix);
    if (any) {
        buf_add_slice(&key, k);
        buf_add_slice(names, v);
    }
    tx_cursor_free(c);
    stored_must(buf_ok(&key) && buf_ok(names) ? 0 : E_NOMEM, "warm-up");
    stored_must(!any || key.len == sizeof NEXT - 1 + 20 ? 0 : E_CORRUPT, "warm-up");
    uint64_t due = 0;
    for (size_t i = 0; any && i < 8; i++) {
        due = due << 8 | (unsigned char)key.p[sizeof NEXT - 1 + i];
    }
    *due_ns = (int64_t)due;
    const bool is_due =
        any && !clock_is_before(r, *due_ns, WARMUP_MAX_NS / WARMUP_STEPS + REG_STEP_NS);
    if (is_due) {
        (void)tx_del(r->tx, T_META, buf_slice(&key)); /* it was found */
    } else if (!any) {
        atomic_store(&r->catalog->warms, false);
    }
    buf_fini(&key);
    return is_due;
}

static void warmup_step(struct reg *r, int64_t due_ns, struct slice node, struct slice id)
{
    struct warming w;
    struct reg_service s;
    struct buf keep = BUF_INIT;
    if (!warming_find(r->tx, node, id, &w) || warming_due(&w) != due_ns) {
        return; /* it has ended, or begun anew */
    }
    if (!rows_keep_service(r, node, id, &keep, &s)) {
        warming_drop(r, node, id);
    } else {
        w.step++;
        if (w.step < WARMUP_STEPS) {
            warming_put(r, node, id, &w);
        } else {
            warming_drop(r, node, id);
        }
        index_bump(r, REG_W_SERVICE, s.name);
        index_touch(r, REG_W_INSTANCES, slice_of(NULL, 0)); /* what all gateways wait for */
    }
    buf_fini(&keep);
}

void warmup_settle(struct reg *r)
{
    struct buf names = BUF_INIT;
    int64_t due_ns;
    for (struct rd it = rd_of(buf_slice(&r->catalog->warming)); rd_left(&it) > 0;) {
        const struct slice node = rd_bytes(&it);
        warmup_judge(r, node, rd_bytes(&it));
    }
    buf_reset(&r->catalog->warming);
    for (unsigned i = 0;
         i < STEPS_AT_ONCE && atomic_load(&r->catalog->warms) && take_due(r, &due_ns, &names);
         i++) {
        struct rd in = rd_of(buf_slice(&names));
        const struct slice node = rd_bytes(&in);
        warmup_step(r, due_ns, node, rd_bytes(&in));
        buf_reset(&names);
    }
    buf_fini(&names);
}

/* ---- reading ---- */

void warmup_load(struct reg *r, struct tx *tx)
{
    atomic_store(&r->catalog->warms, tx_any(tx, T_META, SLICE_LIT(NEXT)));
}

unsigned reg_warmup_step(struct reg_reader *rd, const struct reg_service *s)
{
    struct warming w;
    return reg_warmup_ns(s) > 0 && warming_find(rd->tx, s->node, s->id, &w) ? w.step : WARMUP_STEPS;
}

bool reg_warmup_any(struct reg_reader *rd)
{
    return tx_any(rd->tx, T_META, SLICE_LIT(PREFIX "\0"));
}

bool reg_warmup_due(struct reg *r, uint64_t idle_ns, struct buf *cmd)
{
    const bool due = atomic_load(&r->catalog->warms) && idle_ns >= (uint64_t)LEAST_NS;
    if (due) {
        gc_command_noop(cmd);
    }
    return due;
}
