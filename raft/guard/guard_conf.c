#include "raft/guard/guard_conf.h"

#include <assert.h>
#include <string.h>

#include "base/log/log.h"
#include "raft/net/wire.h"

static void check_memory(bool ok)
{
    if (!ok) {
        log_fatal("raft", "Out of memory in Raft, exiting");
    }
}

static void copy(const struct raft_configuration *from, struct raft_configuration *to)
{
    raft_configuration_init(to);
    for (unsigned i = 0; i < from->n; i++) {
        const struct raft_server *s = &from->servers[i];
        check_memory(raft_configuration_add(to, s->id, s->address, s->role) == 0);
    }
}

/* Takes @c over. */
static void push(struct guard_confs *g, raft_index index, struct raft_configuration c)
{
    assert(guard_confs_newest(g) < index);
    if (g->n == g->cap) {
        g->cap = g->cap == 0 ? 4 : 2 * g->cap;
        g->at = raft_realloc(g->at, g->cap * sizeof g->at[0]);
        check_memory(g->at != NULL);
    }
    g->at[g->n++] = (struct guard_conf){index, c};
}

static void clear(struct guard_confs *g)
{
    while (g->n > 0) {
        raft_configuration_close(&g->at[--g->n].c);
    }
}

void guard_confs_fini(struct guard_confs *g)
{
    clear(g);
    raft_free(g->at);
    memset(g, 0, sizeof *g);
}

raft_index guard_confs_newest(const struct guard_confs *g)
{
    return g->n == 0 ? 0 : g->at[g->n - 1].index;
}

void guard_confs_add(struct guard_confs *g, raft_index index, const struct raft_buffer *entry)
{
    struct raft_configuration c;
    int rc = wire_library_configuration(slice_of(entry->base, entry->len), &c);
    if (rc != 0) {
        log_fatal("raft",
                  "Cannot decode a configuration entry in the Raft log, exiting: index=%llu",
                  index);
    }
    push(g, index, c);
}

void guard_confs_replace(struct guard_confs *g,
                         raft_index index,
                         const struct raft_configuration *from)
{
    struct raft_configuration c;
    clear(g);
    if (index > 0) {
        copy(from, &c);
        push(g, index, c);
    }
}

void guard_confs_load(struct guard_confs *g,
                      const struct raft_snapshot *snapshot,
                      raft_index start,
                      const struct raft_entry *entries,
                      size_t n)
{
    clear(g);
    if (snapshot != NULL) {
        guard_confs_replace(g, snapshot->configuration_index, &snapshot->configuration);
    }
    for (size_t i = 0; i < n; i++) {
        if (entries[i].type == RAFT_CHANGE && start + i > guard_confs_newest(g)) {
            guard_confs_add(g, start + i, &entries[i].buf);
        }
    }
}

void guard_confs_prune(struct guard_confs *g, raft_index commit)
{
    size_t gone = 0;
    while (gone + 1 < g->n && g->at[gone + 1].index <= commit) {
        raft_configuration_close(&g->at[gone++].c);
    }
    if (gone > 0) {
        g->n -= gone;
        memmove(g->at, g->at + gone, g->n * sizeof g->at[0]);
    }
}

static void replace(struct raft_configuration *c, const struct raft_configuration *from)
{
    raft_configuration_close(c);
    copy(from, c);
}

/* Index 1 is committed by definition: everybody begins with it. */
void guard_confs_settle(const struct guard_confs *g, struct raft *r)
{
    if (g->n == 0) {
        return;
    }
    size_t committed = g->n - 1;
    while (committed > 0 && g->at[committed].index > r->commit_index) {
        committed--;
    }
    raft_index index = g->at[committed].index;
    raft_index uncommitted = committed + 1 < g->n ? guard_confs_newest(g) : 0;
    if (RAFT_CONFIGURATION_INDEX(r) == index && r->configuration_uncommitted_index == uncommitted) {
        return;
    }
    RAFT_CONFIGURATION_INDEX(r) = index;
    r->configuration_uncommitted_index = uncommitted;
#ifdef RAFT_VERSION_NUMBER
    replace(&r->configuration, &g->at[g->n - 1].c);
    replace(&r->configuration_committed, &g->at[committed].c);
#endif
}

void guard_confs_truncate(struct guard_confs *g, struct raft *r, raft_index index)
{
    if (guard_confs_newest(g) < index) {
        return;
    }
    while (g->n > 0 && g->at[g->n - 1].index >= index) {
        raft_configuration_close(&g->at[--g->n].c);
    }
    if (RAFT_LATER) { /* it may have gone on to what takes their place already */
        return;
    }
    if (g->n == 0) { /* it had got nothing but the beginning of somebody's log */
        raft_configuration_close(&r->configuration);
        raft_configuration_init(&r->configuration);
        RAFT_CONFIGURATION_INDEX(r) = 0;
        r->configuration_uncommitted_index = 0;
        return;
    }
    replace(&r->configuration, &g->at[g->n - 1].c);
    guard_confs_settle(g, r);
}

bool guard_sole_voter(const struct raft_configuration *c, raft_id id)
{
    bool voter = false;
    unsigned voters = 0;
    for (unsigned i = 0; i < c->n; i++) {
        if (c->servers[i].role == RAFT_VOTER) {
            voters++;
            voter = voter || c->servers[i].id == id;
        }
    }
    return voter && voters == 1;
}
