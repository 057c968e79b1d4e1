/* Creates and frees the state of sessions and transactions, and gives other subsystems access to
 * it. */
#include "registry/kv/kv_state.h"

#include <stdlib.h>

#include "registry/kv/kv_private.h"

bool txn_goes_on(struct reg *r, uint32_t steps)
{
    if (!r->kv->in_txn) {
        return true;
    }
    r->kv->txn_steps += steps;
    return r->kv->txn_steps <= STEPS_MAX;
}

struct kv_state *kv_state_new(void)
{
    return calloc(1, sizeof(struct kv_state));
}

void kv_state_free(struct kv_state *s)
{
    if (s == NULL) {
        return;
    }
    buf_fini(&s->ended);
    free(s);
}

void kv_note_sessions_ended(struct reg *r)
{
    r->kv->sessions_ended = true;
}

bool kv_take_sessions_ended(struct reg *r)
{
    const bool ended = r->kv->sessions_ended;
    r->kv->sessions_ended = false;
    return ended;
}
