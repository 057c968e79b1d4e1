/* First the term, then the entry: a crash between the two leaves a server that voted for nobody in
 * a term that nobody else has seen, which is harmless.
 *
 * The new term must be one that the lost servers have never used. Also, two survivors must not
 * write an entry of the same index and term after logs that differ, because Raft would consider
 * those logs equal. So the term is
 *
 *     (epoch + 1) << 32 | low half of the last term
 *
 * with the epoch being the high half of the highest term seen, which is 0 until the first recovery.
 * Logs with the same last term are prefixes of each other (Raft thesis 3.5, Log Matching); with
 * different ones the new terms differ, in the same order. */
#include "raft/membership/recover.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/admission/files.h"
#include "raft/installing.h"
#include "raft/log/compat.h"
#include "raft/log/logstore.h"
#include "raft/log/votefile.h"
#include "raft/membership/saved_addresses_file.h"
#include "raft/net/wire.h"

static_assert((int)RECOVER_SERVERS_MAX == (int)SNAPSHOT_SERVERS_MAX, "one bound");
static_assert((int)RECOVER_ADDRESS >= (int)WIRE_ADDRESS, "addresses fit");

/* The directory, open. */
struct files {
    struct logstore *log;
    struct votefile vote;
};

static void keep_server(struct recover_state *s, uint64_t id, int role, struct slice address)
{
    assert(s->n_servers < RECOVER_SERVERS_MAX);
    struct recover_server *to = &s->servers[s->n_servers++];
    size_t n = address.len < sizeof to->address ? address.len : sizeof to->address - 1;
    *to = (struct recover_server){.id = id, .voter = role == RAFT_VOTER};
    memcpy(to->address, address.p, n);
}

static int keep_configuration(struct recover_state *s, uint64_t index, struct slice payload)
{
    struct raft_configuration c;
    int rc = wire_library_configuration(payload, &c);
    if (rc != 0) {
        return rc == E_PROTO ? E_CORRUPT : rc;
    }
    s->configuration_index = index;
    s->n_servers = 0;
    for (unsigned i = 0; i < c.n; i++) { /* at most WIRE_SERVERS_MAX */
        keep_server(s, c.servers[i].id, c.servers[i].role, slice_str(c.servers[i].address));
    }
    raft_configuration_close(&c);
    return 0;
}

static int visit(void *arg, uint64_t index, uint64_t term, uint16_t type, struct slice payload)
{
    struct recover_state *s = arg;
    s->previous_term = s->last_term;
    s->last_index = index;
    s->last_term = term;
    return type == RAFT_CHANGE ? keep_configuration(s, index, payload) : 0;
}

/* The snapshot's part: what it says counts where the log behind it says nothing newer. */
static void keep_snapshot(struct recover_state *s, const struct snapshot_meta *m)
{
    s->snapshot_index = m->index;
    s->previous_term = m->term > s->previous_term ? m->term : s->previous_term;
    if (s->last_index < m->index) {
        s->last_index = m->index;
        s->last_term = m->term;
    }
    if (s->configuration_index <= m->configuration_index) {
        s->configuration_index = m->configuration_index;
        s->n_servers = 0;
        for (unsigned i = 0; i < m->n_servers; i++) {
            keep_server(s, m->servers[i].id, m->servers[i].role, m->servers[i].address);
        }
    }
}

static void close_files(struct files *f)
{
    logstore_close(f->log);
    votefile_close(&f->vote);
}

/* After an error nothing is open. */
static int open_files(struct files *f,
                      const char *dir,
                      uint64_t id,
                      struct recover_state *s,
                      struct errmsg *e)
{
    struct logstore_state state;
    const struct logstore_options lo = {
        .dir = dir, .server_id = id, .sync = true, .ops = &file_ops_posix};
    memset(s, 0, sizeof *s);
    int rc = votefile_open(&f->vote, dir, id, true, &file_ops_posix, e);
    if (rc != 0) {
        return rc;
    }
    rc = logstore_open(&f->log, &lo, visit, s, &state, e);
    if (rc != 0) {
        if (e != NULL && e->text[0] == '\0') { /* visit() has only a code */
            (void)err_set(e, rc, "cannot read the Raft configuration from the log in %s: %s", dir,
                          err_text(rc));
        }
        votefile_close(&f->vote);
        return rc;
    }
    s->term = f->vote.now.term;
    s->is_diverged = diverged_file_check(dir, NULL) != 0;
    if (state.has_snapshot) {
        keep_snapshot(s, &state.snapshot);
    }
    if (s->last_index == 0) {
        close_files(f);
        return err_set(e, E_NOTFOUND, "nothing to recover: %s contains no Raft log", dir);
    }
    return 0;
}

int recover_look(const char *dir, uint64_t id, struct recover_state *out, struct errmsg *e)
{
    struct files f = {.log = NULL};
    int rc = open_files(&f, dir, id, out, e);
    if (rc == 0) {
        close_files(&f);
    }
    return rc;
}

const struct recover_server *recover_find_server(const struct recover_state *state, uint64_t id)
{
    for (unsigned i = 0; i < state->n_servers; i++) {
        if (state->servers[i].id == id) {
            return &state->servers[i];
        }
    }
    return NULL;
}

/* ---- the new configuration ---- */

static int by_id(const void *a, const void *b)
{
    const struct recover_server *x = a;
    const struct recover_server *y = b;
    return (x->id > y->id) - (x->id < y->id);
}

static int check(uint64_t id, const struct recover_server *s, unsigned n, struct errmsg *e)
{
    bool self = false;
    bool votes = false;
    if (n == 0 || n > RECOVER_SERVERS_MAX) {
        return err_set(e, E_INVAL, "the Raft configuration must have 1 to %d servers, not %u",
                       (int)RECOVER_SERVERS_MAX, n);
    }
    for (unsigned i = 0; i < n; i++) {
        if (s[i].id == 0 || s[i].address[0] == '\0') {
            return err_set(e, E_INVAL, "every server needs an ID and an address");
        }
        for (unsigned j = 0; j < i; j++) {
            if (s[i].id == s[j].id || strcmp(s[i].address, s[j].address) == 0) {
                return err_set(e, E_INVAL, "two servers have the same ID or address (%s)",
                               s[i].address);
            }
        }
        self = self || s[i].id == id;
        votes = votes || s[i].voter;
    }
    if (!self) {
        return err_set(e, E_INVAL, "the list of servers must include this server");
    }
    return votes ? 0 : err_set(e, E_INVAL, "at least one server must be a voter");
}

/* Sorted by id, so that all survivors write the same bytes. */
static int encode(const struct recover_server *servers, unsigned n, struct raft_buffer *buf)
{
    struct recover_server sorted[RECOVER_SERVERS_MAX];
    struct raft_configuration c;
    memcpy(sorted, servers, n * sizeof *servers);
    qsort(sorted, n, sizeof sorted[0], by_id);
    raft_configuration_init(&c);
    int rc = 0;
    for (unsigned i = 0; rc == 0 && i < n; i++) {
        rc = raft_configuration_add(&c, sorted[i].id, sorted[i].address,
                                    sorted[i].voter ? RAFT_VOTER : RAFT_STANDBY);
    }
    rc = rc == 0 ? raft_configuration_encode(&c, buf) : rc;
    raft_configuration_close(&c);
    return rc == 0 ? 0 : E_NOMEM; /* what else can be wrong was checked */
}

uint64_t recover_term(uint64_t current_term, uint64_t last_term)
{
    const uint64_t highest = current_term > last_term ? current_term : last_term;
    return (lineage_epoch(highest) + 1) << 32 | (last_term & UINT32_MAX);
}

/* Returns true if a recovery with @n members replaces one that has not elected a leader here.
 * Otherwise, repeating the command on one survivor would put its log ahead of all others. A server
 * that leaves the other survivors needs a new epoch, because they may have continued without it. */
static bool recover_repeats(const struct recover_state *s, unsigned n)
{
    return s->configuration_index == s->last_index && (n > 1 || s->n_servers == 1) &&
           lineage_epoch(s->last_term) > lineage_epoch(s->previous_term);
}

static int append(struct files *f,
                  const struct recover_state *s,
                  bool repeats,
                  const struct raft_buffer *buf,
                  struct errmsg *e)
{
    const uint64_t term = repeats ? s->last_term : recover_term(s->term, s->last_term);
    const struct segment_entry en = {term, RAFT_CHANGE, (uint32_t)buf->len, buf->base};
    int rc = repeats ? logstore_truncate(f->log, s->last_index, e)
                     : votefile_set(&f->vote, term + RECOVER_TERM_GAP, 0, e);
    rc = rc == 0 ? logstore_append(f->log, &en, 1, e) : rc;
    return rc == 0 ? logstore_sync(f->log, e) : rc;
}

int recover_apply(const char *dir,
                  uint64_t id,
                  const struct recover_server *servers,
                  unsigned n,
                  struct recover_state *now,
                  struct errmsg *e)
{
    struct files f = {.log = NULL};
    struct raft_buffer buf;
    if (installing_is_noted(dir)) { /* the store would skip the new entries as applied */
        return err_set(e, E_BUSY,
                       "this server stopped during a state transfer, so its log may be incomplete. "
                       "Recover another survivor. If there is none, start this server, run "
                       "`rollcall snapshot save -stale`, and restore that into a new cluster");
    }
    int rc = check(id, servers, n, e);
    rc = rc == 0 ? open_files(&f, dir, id, now, e) : rc;
    if (rc != 0) {
        return rc;
    }
    rc = encode(servers, n, &buf);
    if (rc != 0) {
        (void)err_set(e, rc, "%s", err_text(rc));
    } else {
        rc = append(&f, now, recover_repeats(now, n), &buf, e);
        raft_free(buf.base);
    }
    close_files(&f);
    if (rc == 0) {
        diverged_file_remove(dir);   /* the operator has chosen this history */
        saved_addresses_remove(dir); /* and these addresses */
    }
    return rc == 0 ? recover_look(dir, id, now, e) : rc;
}

bool recover_is_done(const struct recover_state *state,
                     const struct recover_server *servers,
                     unsigned n)
{
    unsigned same = 0;
    for (unsigned i = 0; i < n; i++) {
        for (unsigned j = 0; j < state->n_servers; j++) {
            const struct recover_server *s = &state->servers[j];
            same += s->id == servers[i].id && s->voter == servers[i].voter &&
                    strcmp(s->address, servers[i].address) == 0;
        }
    }
    return same == n && state->n_servers == n && !state->is_diverged;
}
