/*                      first word
 *   UNKNOWN ─────────────────────────────► ALIVE ◄──────────────┐ first word
 *      │                                   │  ▲ │               │
 *      │                  silent (fail_ms) │  │ │ says so       │
 *      │                                   ▼  │ ▼               │
 *      │                              FAILED  │ LEAVING         │
 *      │ peers_forget()   peers_forget() │    │    │ closed or  │
 *      └───────────────────────► LEFT ◄──┴────│────┘ silent     │
 *                                  └──────────┴─────────────────┘ introduces itself again
 *
 * At most PEERS_MAX rows, so every look-up walks through them. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "raft/net/peers_parts.h"

struct row *row_find(const struct peers *p, uint64_t raft_id)
{
    for (unsigned i = 0; raft_id != 0 && i < p->n_rows; i++) {
        if (p->rows[i]->pub.raft_id == raft_id) {
            return p->rows[i];
        }
    }
    return NULL;
}

struct row *row_find_address(const struct peers *p, const char *address)
{
    struct row *best = NULL;
    for (unsigned i = 0; i < p->n_rows; i++) {
        struct row *r = p->rows[i];
        bool here = !r->hidden && strcmp(r->pub.address, address) == 0;
        /* A server that failed and its successor may have the same one. */
        if (here && (best == NULL || r->pub.state == PEER_ALIVE)) {
            best = r;
        }
    }
    return best;
}

/* Make room: what is only remembered may be forgotten. */
static void evict(struct peers *p)
{
    struct row *left = NULL;
    for (unsigned i = 0; i < p->n_rows; i++) {
        struct row *r = p->rows[i];
        bool used = r->out != NULL || r->in != NULL || r->lookup != NULL || !list_empty(&r->joins);
        if (!used && (r->hidden || r->ourselves || r->rumour)) {
            row_remove(p, r);
            return;
        }
        left = !used && r->pub.state == PEER_LEFT ? r : left;
    }
    if (left != NULL) {
        row_remove(p, left);
    }
}

struct row *row_add(struct peers *p, uint64_t raft_id, const char *address)
{
    assert(raft_id == 0 || row_find(p, raft_id) == NULL);
    if (p->n_rows == PEERS_MAX) {
        evict(p);
    }
    struct row *r = p->n_rows < PEERS_MAX ? calloc(1, sizeof *r) : NULL;
    if (r == NULL) {
        return NULL;
    }
    r->pub.raft_id = raft_id;
    (void)snprintf(r->pub.address, sizeof r->pub.address, "%s", address);
    list_init(&r->joins);
    p->rows[p->n_rows++] = r;
    peers_changed(p);
    return r;
}

/* Close what leads to @r. */
static void disconnect(struct row *r)
{
    if (r->out != NULL) {
        peers_conn_close(r->out);
    }
    if (r->in != NULL) {
        peers_conn_close(r->in);
    }
    if (r->lookup != NULL) {
        r->lookup->row = NULL;
        r->lookup = NULL;
    }
}

void row_remove(struct peers *p, struct row *r)
{
    disconnect(r);
    dial_joins_end(p, r, E_CANCELED, "the server was removed from the member list");
    unsigned i = 0;
    while (p->rows[i] != r) {
        i++;
        assert(i < p->n_rows);
    }
    uv_freeaddrinfo(r->found);
    p->n_rows--;
    memmove(&p->rows[i], &p->rows[i + 1], (p->n_rows - i) * sizeof p->rows[0]);
    free(r);
    peers_changed(p);
}

/* ---- states ---- */

#define MAY(state) (1u << (state))

static const unsigned moves[] = {
    [PEER_UNKNOWN] = MAY(PEER_ALIVE) | MAY(PEER_LEFT),
    [PEER_ALIVE] = MAY(PEER_LEAVING) | MAY(PEER_FAILED),
    [PEER_LEAVING] = MAY(PEER_ALIVE) | MAY(PEER_LEFT),
    [PEER_LEFT] = MAY(PEER_ALIVE),
    [PEER_FAILED] = MAY(PEER_ALIVE) | MAY(PEER_LEFT),
};

static const char *const state_names[] = {
    [PEER_UNKNOWN] = "unknown", [PEER_ALIVE] = "alive",   [PEER_LEAVING] = "leaving",
    [PEER_LEFT] = "left",       [PEER_FAILED] = "failed",
};

void row_set_state(struct peers *p, struct row *r, enum peer_state state, uint64_t now_ms)
{
    assert((moves[r->pub.state] & MAY(state)) != 0);
    log_info("raft", "Server state changed: name=%s address=%s state=%s was=%s", r->pub.hello.name,
             r->pub.address, state_names[state], state_names[r->pub.state]);
    r->pub.state = state;
    r->pub.since_ms = now_ms;
    if (state == PEER_FAILED || state == PEER_LEFT) {
        r->pub.indirect = false; /* the leader no longer reports it either */
    }
    if (state == PEER_LEFT) {
        disconnect(r); /* a late frame must not bring it back */
        r->suspect = false;
    }
    peers_changed(p);
}

void row_heard(struct peers *p, struct row *r, uint64_t now_ms)
{
    r->pub.heard_ms = now_ms;
    r->pub.indirect = false;
    r->pub.refuses = false;
    r->pub.dial_failed = false;
    if (r->pub.state == PEER_UNKNOWN || r->pub.state == PEER_FAILED) {
        row_set_state(p, r, PEER_ALIVE, now_ms);
    }
    peers_due(p, now_ms + p->fail_ms);
}

bool row_introduced(struct peers *p, struct row *r, const struct wire_hello *h, uint64_t now_ms)
{
    const struct wire_hello *old = &r->pub.hello;
    bool moved = r->pub.has_hello && (strcmp(old->host, h->host) != 0 || old->port != h->port);
    if (moved) {
        log_info("raft", "Server address changed: name=%s from=%s:%u to=%s:%u", h->name, old->host,
                 old->port, h->host, h->port);
    }
    char shared[WIRE_SHARED];
    memcpy(shared, r->pub.hello.shared, sizeof shared);
    r->pub.hello = *h;
    if (h->shared[0] == '\0' && !keyring_nonce_is_none(h->nonce)) {
        memcpy(r->pub.hello.shared, shared, sizeof shared); /* it says them elsewhere */
    }
    r->pub.has_hello = true;
    r->hidden = false;
    r->rumour = false;
    char address[WIRE_ADDRESS];
    if (h->host[0] != '\0' && address_text(h->host, h->port, address)) {
        memcpy(r->pub.address, address, sizeof address);
    }
    if (r->pub.state == PEER_LEFT) {
        r->pub.has_status = false; /* what it said before it left */
        row_set_state(p, r, PEER_ALIVE, now_ms);
    }
    row_heard(p, r, now_ms);
    peers_changed(p);
    return moved;
}

/* Returns true if @r lists a server that we have not met since our start, usually a failed one. */
static bool row_knows_unmet(const struct peers *p, const struct row *r, const struct wire_status *s)
{
    char own[WIRE_ADDRESS] = "";
    (void)address_text(p->self.host, p->self.port, own); /* it was validated at the start */
    for (unsigned i = 0; i < s->n_known; i++) {
        const struct wire_known *k = &s->known[i];
        const struct row *same = row_find(p, k->raft_id);
        const bool replaced =
            strcmp(k->address, own) == 0 || strcmp(k->address, r->pub.address) == 0;
        if (k->raft_id != p->self.raft_id && (same == NULL || !same->pub.has_hello) && !replaced) {
            return true;
        }
    }
    return false;
}

void row_status(struct peers *p, struct row *r, const struct wire_status *s, uint64_t now_ms)
{
    struct wire_status *mine = &r->pub.status;
    bool had = r->pub.has_status;
    struct wire_status was = {0};
    if (had) {
        was = *mine;
    }
    *mine = *s;
    r->pub.knows_unmet = row_knows_unmet(p, r, s);
    mine->n_known = 0;
    memset(mine->known, 0, sizeof mine->known);
    r->pub.has_status = true;
    if (!had || was.term != s->term || was.last_index != s->last_index ||
        was.commit_index != s->commit_index || was.applied_index != s->applied_index ||
        was.leader != s->leader || was.pristine != s->pristine || was.forming != s->forming ||
        was.stopping != s->stopping || was.idle != s->idle) {
        peers_changed(p);
    }
    if (s->stopping && !was.stopping) {
        r->pub.stopping_ms = now_ms;
    }
    if (s->leaving && r->pub.state == PEER_ALIVE) {
        row_set_state(p, r, PEER_LEAVING, now_ms);
    } else if (!s->leaving && r->pub.state == PEER_LEAVING) {
        row_set_state(p, r, PEER_ALIVE, now_ms); /* it came back before it had gone */
    }
}

/* Returns the row of the server of @hello, or NULL. An address to join that has never been reached
 * has no id yet, and gets it here. */
static struct row *row_find_or_identify(struct peers *p, const struct wire_hello *hello)
{
    char address[WIRE_ADDRESS];
    struct row *r = row_find(p, hello->raft_id);
    if (r != NULL || hello->raft_id == p->self.raft_id ||
        !address_text(hello->host, hello->port, address)) {
        return r;
    }
    r = row_find_address(p, address);
    if (r == NULL || r->pub.raft_id != 0 || r->ourselves) {
        return NULL;
    }
    r->pub.raft_id = hello->raft_id;
    return r;
}

void peers_heard_indirectly(struct peers *p,
                            const struct wire_hello *hello,
                            const struct wire_status *status,
                            uint64_t heard_ms)
{
    struct row *r = hello->raft_id == 0 ? NULL : row_find_or_identify(p, hello);
    if (r == NULL || r->ourselves || r->pub.state == PEER_LEFT || heard_ms <= r->pub.heard_ms) {
        return;
    }
    (void)row_introduced(p, r, hello, heard_ms); /* the next dial uses a new address */
    row_status(p, r, status, heard_ms);
    r->pub.indirect = true;
}

void table_judge(struct peers *p, uint64_t now_ms)
{
    for (unsigned i = 0; i < p->n_rows; i++) {
        struct row *r = p->rows[i];
        if (r->pub.state != PEER_ALIVE && r->pub.state != PEER_LEAVING) {
            continue;
        }
        uint64_t at_ms = r->pub.heard_ms + p->fail_ms;
        at_ms = at_ms > p->judge_ms ? at_ms : p->judge_ms;
        if (now_ms < at_ms) {
            peers_due(p, at_ms);
        } else {
            bool leaving = r->pub.state == PEER_LEAVING;
            row_set_state(p, r, leaving ? PEER_LEFT : PEER_FAILED, now_ms);
            if (r->forget_ms > r->pub.heard_ms) { /* it was dead already, and we were told so */
                (void)peers_forget(p, r->pub.raft_id, r->forget_hides);
            }
        }
    }
}

/* ---- rumours ---- */

/* Take the news that @id is at @address, unless we know better. A @rumour pushes nobody out. */
static void learn(struct peers *p, uint64_t id, const char *address, bool rumour)
{
    struct address parsed;
    struct row *r = row_find(p, id);
    struct row *there = row_find_address(p, address);
    if (id == 0 || id == p->self.raft_id || address_parse(p, address, &parsed) != 0) {
        return;
    }
    /* An address without an id is being tried, and tells by itself who is there. */
    bool open = there == NULL || (there->pub.raft_id != 0 && there->pub.state != PEER_ALIVE);
    if (r == NULL && open && !(rumour && p->n_rows == PEERS_MAX)) {
        r = row_add(p, id, address);
        if (r != NULL) {
            r->rumour = rumour;
            dial_now(p, r);
        }
    } else if (r != NULL && open && r->out == NULL && there != r &&
               (!r->pub.has_hello || r->pub.state == PEER_FAILED)) {
        (void)snprintf(r->pub.address, sizeof r->pub.address, "%s", address);
        peers_changed(p);
    }
}

void table_learn(struct peers *p, const struct wire_status *s)
{
    for (unsigned i = 0; i < s->n_known; i++) {
        learn(p, s->known[i].raft_id, s->known[i].address, true);
    }
}

/* Only whom we have met, so that a rumour that nobody can confirm does not live for ever. */
void table_tell(const struct peers *p, struct wire_status *s)
{
    s->n_known = 0;
    for (unsigned i = 0; i < p->n_rows && s->n_known < WIRE_KNOWN_MAX; i++) {
        const struct peer *r = &p->rows[i]->pub;
        if (r->raft_id != 0 && r->has_hello && r->state != PEER_LEFT && !p->rows[i]->hidden) {
            struct wire_known *k = &s->known[s->n_known++];
            k->raft_id = r->raft_id;
            memcpy(k->address, r->address, sizeof k->address);
        }
    }
}

void peers_know(struct peers *p, uint64_t raft_id, const char *address)
{
    struct row *r = row_find(p, raft_id);
    if (r == NULL || !r->pub.has_hello) {
        learn(p, raft_id, address, false);
        r = row_find(p, raft_id);
        if (r != NULL) {
            r->rumour = false;
        }
    }
}

void peers_add_left(struct peers *p, uint64_t raft_id)
{
    if (raft_id == 0 || raft_id == p->self.raft_id || row_find(p, raft_id) != NULL) {
        return;
    }
    struct row *r = row_add(p, raft_id, "");
    if (r != NULL) {
        row_set_state(p, r, PEER_LEFT, clock_mono_ms());
    }
}

bool peers_forget(struct peers *p, uint64_t raft_id, bool prune)
{
    struct row *r = row_find(p, raft_id);
    if (r != NULL && r->pub.state == PEER_ALIVE) {
        r->forget_ms = clock_mono_ms();
        r->forget_hides = prune;
    }
    if (r == NULL || r->hidden || r->pub.state == PEER_ALIVE || r->pub.state == PEER_LEAVING) {
        return false;
    }
    if (r->pub.state != PEER_LEFT) {
        row_set_state(p, r, PEER_LEFT, clock_mono_ms());
    }
    r->hidden = prune;
    peers_changed(p);
    return true;
}

const struct peer *peers_at(const struct peers *p, unsigned i)
{
    for (unsigned k = 0; k < p->n_rows; k++) {
        const struct row *r = p->rows[k];
        if (!r->hidden && !r->ourselves && i-- == 0) {
            return &r->pub;
        }
    }
    return NULL;
}

const struct peer *peers_find(const struct peers *p, uint64_t raft_id)
{
    const struct row *r = row_find(p, raft_id);
    return r == NULL || r->hidden ? NULL : &r->pub;
}
