/* The entry is measured first, then written into memory of just that size. The library keeps that
 * memory until the log is trimmed, and a buffer that grows could be twice as large. */
#include "raft/proposer.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/err.h"
#include "registry/author.h"
#include "registry/batch.h"
#include "registry/machine/commands.h"
#include "registry/machine/write_scope.h"

void proposer_init(struct proposer *proposer)
{
    list_init(&proposer->waiting);
    proposer->count = 0;
}

void proposer_add(struct proposer *proposer, struct reg_proposal *proposal)
{
    list_push(&proposer->waiting, &proposal->reply.link);
    proposer->count++;
}

static struct reg_proposal *proposer_from_link(struct list *link)
{
    return container_of(link, struct reg_proposal, reply.link);
}

struct reg_proposal *proposer_take(struct proposer *proposer)
{
    struct list *link = list_pop(&proposer->waiting);
    if (link == NULL) {
        return NULL;
    }
    proposer->count--;
    return proposer_from_link(link);
}

void proposer_put_back(struct proposer *proposer, struct list *proposals, size_t n)
{
    list_splice(proposals, &proposer->waiting);
    list_splice(&proposer->waiting, proposals);
    proposer->count += n;
}

static bool proposer_is_stale(struct reg_proposal *proposal, const struct proposer_state *state)
{
    const uint64_t submitted_ms = proposal->submitted_ms;
    const uint64_t hold_ms = state->term == 0 ? state->hold_ms : reg_hold_limit_ms(state->hold_ms);
    if ((proposal->term != 0 && proposal->term != state->term) ||
        atomic_load(&proposal->is_withdrawn)) {
        return true;
    }
    if (state->now_ms >= submitted_ms + hold_ms ||
        (proposal->acl_index != 0 && !state->can_forward)) {
        return true;
    }
    if (!atomic_load(&proposal->perishable)) {
        return false;
    }
    /* A long queue that keeps moving is not a stall. */
    const uint64_t moved_ms = state->progress_ms > submitted_ms ? state->progress_ms : submitted_ms;
    return state->now_ms >= moved_ms + REG_STALL_MS ||
           state->now_ms >= submitted_ms + PROPOSER_PERISHABLE_MAX_MS;
}

void proposer_drop_stale(struct proposer *proposer,
                         const struct proposer_state *state,
                         size_t n,
                         struct list *stale)
{
    struct list *at = proposer->waiting.next;
    while (at != &proposer->waiting && n > 0) {
        struct list *link = at;
        at = at->next;
        if (proposer_is_stale(proposer_from_link(link), state)) {
            list_remove(link);
            list_push(stale, link);
            proposer->count--;
        } else {
            n--;
        }
    }
}

/* How many of the oldest fit into one entry, and its size. */
static unsigned proposer_measure(struct proposer *proposer, size_t *len)
{
    unsigned n = 0;
    *len = REG_BATCH_HEADER;
    bool alone = false;
    for (struct list *at = proposer->waiting.next; at != &proposer->waiting && !alone;
         at = at->next) {
        const struct buf *cmd = &proposer_from_link(at)->cmd;
        size_t with = *len + cmd->len;
        alone = reg_command_is_alone(buf_slice(cmd));
        if (n == REG_BATCH_COMMANDS_MAX || (n > 0 && (alone || with > REG_BATCH_SIZE_MAX))) {
            break;
        }
        *len = with;
        n++;
    }
    *len = (*len + 7) / 8 * 8;
    return n;
}

int proposer_join(struct proposer *proposer,
                  int64_t wall_ns,
                  uint8_t rules,
                  struct proposer_batch *batch)
{
    assert(!list_empty(&proposer->waiting));
    size_t len;
    unsigned n = proposer_measure(proposer, &len);
    struct buf out = {.p = malloc(len), .cap = len, .max = len};
    if (out.p == NULL) {
        return E_NOMEM;
    }
    reg_batch_begin(&out, wall_ns);
    list_init(&batch->proposals);
    for (unsigned i = 0; i < n; i++) {
        struct reg_proposal *proposal = proposer_take(proposer);
        buf_add_slice(&out, buf_slice(&proposal->cmd));
        list_push(&batch->proposals, &proposal->reply.link);
    }
    reg_batch_end(&out, n);
    assert(buf_ok(&out) && out.len == len);
    batch->count = n;
    reg_batch_set_feature_version(out.p, rules);
    batch->entry = buf_take(&out, &batch->len);
    return 0;
}
