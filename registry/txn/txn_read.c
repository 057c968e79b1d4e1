/* Nothing is undone and nobody is told, so all that is left of applying is to run the operations.
 */
#include "registry/txn/txn_read.h"

#include <assert.h>

#include "base/list.h"
#include "registry/core/reader_state.h"
#include "registry/txn/apply_txn.h"

enum { SHORT_RESULTS_MAX = 1024 * 1024 /* bytes, for who must not take long */ };

struct reading {
    struct txn txn;
    struct reg_reader *rd;
};

/* Steps are bounded for the writes that wait meanwhile: here none does. */
static const uint32_t no_steps = 0;

static bool on_row(struct txn *t)
{
    return reader_count_row(container_of(t, struct reading, txn)->rd);
}

bool reg_txn_reads(const struct reg_txn_op *op)
{
    if (op->kind != REG_TXN_KV) {
        return op->verb <= REG_TXN_GET;
    }
    uint8_t verb = op->kv.verb;
    return verb == 0 || (verb >= REG_KV_GET && verb <= REG_KV_CHECK_NOT_EXISTS);
}

void reg_txn_read(struct reg_reader *rd, const struct reg_txn *c, struct reg_result *out)
{
    struct buf scratch = BUF_INIT;
    struct reading r = {.rd = rd};
    assert(reader_reads(rd));
    for (unsigned i = 0; i < c->n; i++) {
        assert(reg_txn_reads(&c->ops[i]));
    }
    r.txn = (struct txn){.tx = rd->tx,
                         .scratch = &scratch,
                         .steps = &no_steps,
                         .goes_on = on_row,
                         .results = BUF_INIT,
                         .errors = BUF_INIT};
    const bool is_short = rd->rows_left != UINT64_MAX;
    r.txn.results.max = is_short ? SHORT_RESULTS_MAX : TXN_RESULTS_MAX;
    *out = (struct reg_result){.ok = true};
    txn_run(&r.txn, c);
    rd->cut = rd->cut || (is_short && !buf_ok(&r.txn.results));
    txn_end(&r.txn, out);
    buf_fini(&scratch);
}
