/* The reply comes through a queue of one that lives on the stack of who waits. */
#include "agent/reconciler/propose.h"

#include "base/clock.h"

/* A leader may act for this long on one look at the cluster. Then it has to look again. */
enum { DECISION_MS = 10000 };

static void on_reply(struct reg_reply *reply)
{
    (void)reply; /* the proposal lies on the stack of who waits */
}

int propose_and_wait(struct reg_proposer *proposer,
                     struct buf *cmd,
                     struct reg_result *out,
                     struct errmsg *e)
{
    return propose_with_token(proposer, cmd, slice_of(NULL, 0), out, e);
}

int propose_with_token(struct reg_proposer *proposer,
                       struct buf *cmd,
                       struct slice token,
                       struct reg_result *out,
                       struct errmsg *e)
{
    struct queue replies;
    struct reg_proposal p = {
        .reply = {.to = &replies, .done = on_reply}, .cmd = *cmd, .token = token};
    struct list got;
    queue_init(&replies, 1, NULL, NULL);
    list_init(&got);
    int rc = buf_ok(cmd) ? proposer->propose(proposer, &p) : E_NOMEM;
    if (rc == 0) {
        size_t n = queue_wait(&replies, &got);
        (void)n; /* exactly one reply comes, and the queue is never closed before */
        rc = p.status;
    }
    *cmd = p.cmd;
    struct list *l = list_pop(&got);
    (void)l; /* the link of p */
    queue_fini(&replies);
    if (rc != 0) {
        return err_set(e, rc, "%s", err_text(rc));
    }
    if (out != NULL) {
        *out = p.result;
    }
    return p.result.status == 0 ? 0 : err_set(e, p.result.status, "%s", p.result.text);
}

static int leader_propose(struct reg_proposer *self, struct reg_proposal *p)
{
    struct leader_proposer *leader = container_of(self, struct leader_proposer, proposer);
    if (clock_mono_ms() >= leader->until_ms) {
        return E_NOTLEADER;
    }
    p->term = leader->term;
    return leader->next->propose(leader->next, p);
}

void leader_proposer_init(struct leader_proposer *leader, struct reg_proposer *next, uint64_t term)
{
    *leader = (struct leader_proposer){.proposer.propose = leader_propose,
                                       .next = next,
                                       .term = term,
                                       .until_ms = clock_mono_ms() + DECISION_MS};
}
