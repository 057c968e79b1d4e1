/* Each keeps the message one that a leader could have sent: what is left out is asked for again.
 * Also here: the news of commits, which are messages of our own. */
#include "raft/guard/guard_messages.h"

#include <assert.h>
#include <string.h>

#include "raft/guard/guard.h"

/* Free what a message that is not handed on carries; the library would have. */
void guard_drop(struct raft_message *m)
{
    if (m->type == RAFT_IO_APPEND_ENTRIES && m->append_entries.n_entries > 0) {
        raft_free(m->append_entries.entries[0].batch);
        raft_free(m->append_entries.entries);
    } else if (m->type == RAFT_IO_INSTALL_SNAPSHOT) {
        raft_configuration_close(&m->install_snapshot.conf);
        raft_free(m->install_snapshot.data.base);
    }
}

/* S11: the library takes entries that it has forgotten behind a snapshot for new ones, and would
 * append them behind its log. What the snapshot covers is the same everywhere, so the message may
 * as well begin behind it. */
void guard_trim(const struct raft *r, struct raft_message *m)
{
    struct raft_append_entries *ae = &m->append_entries;
    raft_index covered = RAFT_SNAPSHOT_INDEX(r);
    if (ae->prev_log_index > RAFT_LOG_OFFSET(r) || ae->prev_log_index >= covered) {
        return;
    }
    raft_index skip = covered - ae->prev_log_index;
    if (skip < ae->n_entries) {
        ae->n_entries -= (unsigned)skip;
        memmove(ae->entries, ae->entries + skip, ae->n_entries * sizeof ae->entries[0]);
    } else {
        guard_drop(m);
        ae->entries = NULL;
        ae->n_entries = 0;
        /* Nothing behind it was compared. */
        ae->leader_commit = ae->leader_commit < covered ? ae->leader_commit : covered;
    }
    ae->prev_log_index = covered;
    ae->prev_log_term = RAFT_SNAPSHOT_TERM(r);
}

/* The receiver asks for the rest. It must not commit what it did not get. */
static void guard_cut(struct raft_append_entries *ae, unsigned n)
{
    if (n < ae->n_entries) {
        ae->n_entries = n;
        raft_index last = ae->prev_log_index + n;
        ae->leader_commit = ae->leader_commit < last ? ae->leader_commit : last;
    }
}

/* D2, L5. */
void guard_clamp(struct raft_message *m)
{
    struct raft_append_entries *ae = &m->append_entries;
    size_t bytes = 0;
    unsigned n = 0;
    while (n < ae->n_entries && n < GUARD_SEND_ENTRIES) {
        bytes += ae->entries[n].buf.len;
        if (n > 0 && bytes > GUARD_SEND_BYTES) {
            break;
        }
        n++;
    }
    guard_cut(ae, n);
}

/* A server whose vote that configuration takes should stand for election until it is committed
 * (thesis, 4.2.2), and does not. If only that one had stored it, and we forgot it, it would refuse
 * to elect us, as its log is longer: nobody would ever lead. */
void guard_keep(const struct guard *g, struct raft_message *m)
{
    const struct raft *r = g->raft;
    struct raft_append_entries *ae = &m->append_entries;
    raft_index newest = guard_confs_newest(&g->confs);
    if (r->last_stored < newest && guard_sole_voter(&r->configuration, r->id)) {
        guard_cut(ae,
                  newest <= ae->prev_log_index ? 0 : (unsigned)(newest - ae->prev_log_index - 1));
    }
}

/* ---- news of commits ---- */

static void on_told(struct raft_io_send *req, int status)
{
    (void)status; /* the next heartbeat says it again */
    raft_free(req);
}

/* To a follower that has our whole log. */
static void send_own(struct guard *g, struct raft_message *m)
{
    struct raft_io_send *req = raft_malloc(sizeof *req);
    if (req != NULL) { /* else the next beat tries again */
        int rc = g->low->send(g->low, req, m, on_told);
        assert(rc == 0);
        (void)rc;
    }
}

void guard_call_election(struct guard *g, uint64_t id, uint64_t last_term)
{
    const struct raft *r = g->raft;
    struct raft_message m = {.type = RAFT_IO_TIMEOUT_NOW, .server_id = id};
    for (unsigned i = 0; i < r->configuration.n; i++) {
        if (r->configuration.servers[i].id == id) {
            m.server_address = r->configuration.servers[i].address;
        }
    }
    m.timeout_now.term = r->current_term;
    m.timeout_now.last_log_index = raft_last_index(g->raft);
    m.timeout_now.last_log_term = last_term;
    if (m.server_address != NULL) {
        send_own(g, &m);
    }
}

static void tell(struct guard *g, struct follower *f, const char *address, uint64_t prev_term)
{
    uint64_t commit = g->raft->commit_index;
    struct raft_message m = {
        .type = RAFT_IO_APPEND_ENTRIES,
        .server_id = f->id,
        .server_address = address,
    };
    m.append_entries.term = g->raft->current_term;
    m.append_entries.prev_log_index = f->match;
    m.append_entries.prev_log_term = prev_term;
    m.append_entries.leader_commit = commit < f->match ? commit : f->match;
    f->told = m.append_entries.leader_commit;
    send_own(g, &m);
}

void guard_tell_commit(struct guard *g, uint64_t (*term_of)(void *arg, uint64_t index), void *arg)
{
    const struct raft *r = g->raft;
    for (unsigned i = 0; g->ready && i < r->configuration.n; i++) {
        const struct raft_server *s = &r->configuration.servers[i];
        struct follower *f = followers_find(&g->followers, r->current_term, s->id);
        uint64_t limit = f == NULL ? 0 : f->match < r->commit_index ? f->match : r->commit_index;
        uint64_t term = f != NULL && f->told < limit ? term_of(arg, f->match) : 0;
        if (term > 0) {
            tell(g, f, s->address, term);
        }
    }
}
