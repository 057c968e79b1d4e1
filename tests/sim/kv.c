/* Registers. Every command leaves its mark in the chain, so two states are equal only if the same
 * commands came in the same places. */
#include <string.h>

#include "base/hash.h"
#include "tests/sim/sim.h"

static uint64_t mix(uint64_t h, uint64_t v)
{
    return hash64_mix((h ^ v) * UINT64_C(0x9e3779b97f4a7c15) + 1);
}

struct command kv_command(uint64_t id)
{
    return (struct command){.id = id,
                            .what = (uint8_t)below(REGISTER_COMMANDS),
                            .key = (uint8_t)below(KEYS),
                            .value = below(4),
                            .expect = below(4)};
}

struct command kv_session_command(enum command_kind kind, unsigned slot, uint64_t session)
{
    return (struct command){
        .id = clients_next_id(), .what = (uint8_t)kind, .key = (uint8_t)slot, .value = session};
}

static void kv_apply_session(struct kv *kv, const struct command *c)
{
    uint64_t *session = &kv->session[c->key % SESSIONS];
    if (*session != c->value) {
        return;
    }
    if (c->what == SESSION_CREATE) {
        *session = c->id;
    } else if (c->what == SESSION_DESTROY) {
        kv->holder = kv->holder == *session ? 0 : kv->holder;
        *session = 0;
    } else if (kv->holder == 0) {
        kv->holder = *session;
    }
}

void kv_apply(struct kv *kv, uint64_t index, uint64_t term, const void *data, size_t len)
{
    struct command c;
    if (len < sizeof c) {
        violated("a command of %zu bytes came out of the log", len);
    }
    memcpy(&c, data, sizeof c);
    uint64_t *v = &kv->value[c.key % KEYS];
    if (c.what == SET || (c.what == COMPARE_AND_SET && *v == c.expect)) {
        *v = c.value;
    } else if (c.what == APPEND) {
        *v = mix(*v, c.value);
    } else if (c.what >= REGISTER_COMMANDS) {
        kv_apply_session(kv, &c);
    }
    kv->chain = mix(mix(mix(kv->chain, index), c.id), hash64(0, slice_of(data, len)));
    kv->applied = index;
    kv->term = term;
    kv->last = c.id;
}
