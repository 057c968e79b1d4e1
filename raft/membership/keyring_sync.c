/* Each server calls every other one every 2 s with the digest of its keyring. The response has the
 * summary of the other keyring, and its keys if the digests differ. They are sealed with the key of
 * encrypt_servers, or else with the primary key.
 *
 * The file `keyring-generation` has a u64 digest and a u64 generation. The generation is ignored if
 * the digest is not that of the keyring, so the two files need no common transaction. */
#include "raft/membership/keyring_sync.h"

#include <stdlib.h>
#include <string.h>

#include "base/codec.h"
#include "base/log/log.h"
#include "raft/core.h"
#include "raft/log/file.h"
#include "registry/feature.h"

enum {
    STEP_MS = 50,
    CALL_INTERVAL_MS = 2000,
    RECHECK_MS = 250, /* the interval of calls while the keys differ */
    RESPONSE_LIFETIME_MS = 5000,
    ROTATION_MS = 3000, /* a step of a rotation reaches all servers within this time */
    REPORT_AFTER_MS = 6000,
    START_MS = 5000, /* a server that reaches no quorum relies on its own keys after this time */
    LOG_INTERVAL_MS = 60000,
    FILE_SIZE = 16
};

static const char FILE_NAME[] = "keyring-generation";

FIELDS(keyring_summary, U64(digest), U64(generation), BOOL(is_required));

/* ---- This server's keyring ---- */

static void keyring_sync_load(struct repl *repl)
{
    struct keyring_summary *own = &repl->keyring_sync.own;
    struct errmsg e;
    char *bytes = NULL;
    size_t size = 0;
    if (file_slurp(&file_ops_posix, repl->dir, FILE_NAME, 2 * FILE_SIZE, &bytes, &size, &e) == 0) {
        struct rd in = rd_of(slice_of(bytes, size));
        own->generation = rd_u64(&in) == own->digest ? rd_u64(&in) : 0;
    }
    free(bytes);
}

static void keyring_sync_save(struct repl *repl)
{
    struct keyring_sync *sync = &repl->keyring_sync;
    if (!sync->is_unsaved) {
        return;
    }
    struct errmsg e = {"out of memory"};
    struct buf content = BUF_INIT;
    buf_put_u64(&content, sync->own.digest);
    buf_put_u64(&content, sync->own.generation);
    if (!buf_ok(&content) ||
        file_replace(&file_ops_posix, repl->dir, FILE_NAME, content.p, content.len, &e) != 0) {
        log_warn("raft", "Cannot write a file: path=%s/%s error=\"%s\"", repl->dir, FILE_NAME,
                 e.text);
    }
    buf_fini(&content);
    sync->is_unsaved = false; /* without the file, a restarted server copies the generation */
}

static void keyring_sync_read_own(struct repl *repl)
{
    struct keyring *ring = repl->options.trust.keys;
    repl->keyring_sync.version = keyring_version(ring);
    repl->keyring_sync.own.digest = keyring_digest(ring);
    repl->keyring_sync.own.is_required = keyring_asks(ring, true);
}

static void keyring_sync_set_generation(struct keyring_sync *sync, uint64_t generation)
{
    sync->own.generation = generation;
    sync->is_unsaved = true;
}

bool keyring_sync_reaches_majority(const struct repl *repl)
{
    uint64_t voters[FOLLOWERS_MAX];
    const unsigned n_voters = repl->peers != NULL && repl->running ? core_voters(repl, voters) : 0;
    unsigned n_alive = 0;
    for (unsigned i = 0; i < n_voters; i++) {
        const struct peer *peer = peers_find(repl->peers, voters[i]);
        n_alive += voters[i] == repl->options.id || (peer != NULL && peer->state == PEER_ALIVE);
    }
    return n_voters == 0 || 2 * n_alive > n_voters;
}

void keyring_sync_update_own(struct repl *repl)
{
    struct keyring_sync *sync = &repl->keyring_sync;
    const uint64_t digest = sync->own.digest;
    const unsigned version = sync->version;
    if (sync->started_ms == 0) {
        sync->started_ms = core_now_ms(repl);
        keyring_sync_read_own(repl);
        keyring_sync_load(repl);
    } else if (version != keyring_version(repl->options.trust.keys)) {
        keyring_sync_read_own(repl);
        if (sync->own.digest != digest) {
            /* The change of an isolated server must not outrank the keys of the others. */
            const unsigned n_changes =
                keyring_sync_reaches_majority(repl) ? sync->version - version : 0;
            keyring_sync_set_generation(sync, sync->own.generation + n_changes);
        }
    }
    keyring_sync_save(repl);
}

/* ---- The comparison ---- */

static bool keyring_peer_is_current(const struct repl *repl, const struct keyring_peer *state)
{
    return state->response_ms != 0 && core_now_ms(repl) < state->response_ms + RESPONSE_LIFETIME_MS;
}

static const struct keyring_peer *keyring_sync_find(const struct repl *repl, uint64_t raft_id)
{
    const struct keyring_peer *peers = repl->keyring_sync.peers;
    for (const struct keyring_peer *state = peers; state < peers + PEERS_MAX; state++) {
        if (state->raft_id == raft_id && keyring_peer_is_current(repl, state)) {
            return state;
        }
    }
    return NULL;
}

/* Compares the keyring with those of the voters. Returns the voter whose keys must replace it, or
 * 0. */
static uint64_t keyring_sync_compare(struct repl *repl)
{
    struct keyring_sync *sync = &repl->keyring_sync;
    uint64_t voters[FOLLOWERS_MAX];
    uint64_t ids[FOLLOWERS_MAX];
    struct keyring_summary others[FOLLOWERS_MAX];
    struct keyring_votes votes = {
        .own = sync->own, .n_voters = core_voters(repl, voters), .others = others};
    unsigned n_equal = 0;
    unsigned n_identical = 0; /* the other voters that are known to have the same keys */
    for (unsigned i = 0; i < votes.n_voters; i++) {
        const struct keyring_peer *state = keyring_sync_find(repl, voters[i]);
        if (voters[i] == repl->options.id) {
            votes.is_voter = true;
            n_equal++;
        } else if (state != NULL) {
            ids[votes.n_others] = voters[i];
            others[votes.n_others++] = state->summary;
            n_equal += !keyring_summaries_differ(&sync->own, &state->summary);
            n_identical += state->summary.digest == sync->own.digest;
            if (state->summary.digest == sync->own.digest &&
                state->summary.generation > sync->own.generation) {
                keyring_sync_set_generation(sync, state->summary.generation);
            }
        }
    }
    /* Keys that all voters have must outrank those of an old disk or setting. */
    if (sync->own.generation == 0 && sync->own.digest != 0 && votes.is_voter && n_identical > 0 &&
        n_identical + 1 == votes.n_voters) {
        keyring_sync_set_generation(sync, 1);
    }
    votes.own = sync->own;
    const int chosen = keyring_choose(&votes);
    if (chosen < 0) {
        sync->outdated_ms = 0;
        sync->was_confirmed = sync->was_confirmed || 2 * n_equal > votes.n_voters;
        return 0;
    }
    sync->outdated_ms = sync->outdated_ms != 0 ? sync->outdated_ms : core_now_ms(repl);
    return ids[chosen];
}

/* A running server waits, because the step of a rotation may be on its way. */
static bool keyring_sync_is_outdated(const struct repl *repl)
{
    const struct keyring_sync *sync = &repl->keyring_sync;
    return sync->outdated_ms != 0 &&
           (core_now_ms(repl) < sync->started_ms + START_MS || !sync->was_confirmed ||
            core_now_ms(repl) >= sync->outdated_ms + ROTATION_MS);
}

/* Replaces the keyring with the @sealed keys of the server @from, if they can be read. */
static void keyring_sync_copy(struct repl *repl,
                              const struct keyring_peer *from,
                              struct slice sealed)
{
    const struct trust *trust = &repl->options.trust;
    struct buf list = BUF_INIT;
    struct errmsg e = {""};
    if (trust->keys != NULL &&
        ((trust->server_key != NULL && keyring_unseal(trust->server_key->ring, sealed, &list)) ||
         keyring_unseal(trust->keys, sealed, &list)) &&
        keyring_assign(trust->keys, buf_slice(&list), &e) != E_PROTO) {
        const struct peer *peer = peers_find(repl->peers, from->raft_id);
        keyring_sync_read_own(repl);
        keyring_sync_set_generation(&repl->keyring_sync, from->summary.generation);
        repl->keyring_sync.outdated_ms = 0;
        log_warn("raft",
                 "Replaced this server's outdated keyring with the cluster's. Set encrypt to the "
                 "current key, and change keys only with `rollcall keyring`: other_server=%s",
                 peer != NULL ? peer->hello.name : "unknown");
        if (e.text[0] != '\0') {
            log_warn("raft", "Cannot save the keyring, so a restart copies it again: error=\"%s\"",
                     e.text);
        }
    }
    if (list.p != NULL) {
        explicit_bzero(list.p, list.cap);
    }
    buf_fini(&list);
}

/* ---- The calls ---- */

int keyring_sync_serve(struct repl *repl, struct incoming_call *call)
{
    const struct trust *trust = &repl->options.trust;
    const struct keyring_summary *own = &repl->keyring_sync.own;
    struct rd in = rd_of(call->request);
    keyring_sync_update_own(repl);
    keyring_summary_pack(&call->response, own);
    if (rd_u64(&in) != own->digest && own->digest != 0) {
        struct buf list = BUF_INIT;
        keyring_export(trust->keys, &list);
        keyring_seal(trust->server_key != NULL ? trust->server_key->ring : trust->keys,
                     buf_slice(&list), &call->response);
        if (list.p != NULL) {
            explicit_bzero(list.p, list.cap);
        }
        buf_fini(&list);
    }
    return 0;
}

/* The tag of @call is the position of the peer. */
static void keyring_sync_on_response(const struct outgoing_call *call,
                                     int status,
                                     struct slice body)
{
    struct repl *repl = call->repl;
    struct keyring_peer *state = &repl->keyring_sync.peers[call->tag];
    struct keyring_summary summary;
    struct rd in = rd_of(body);
    keyring_summary_unpack(&in, &summary);
    if (status != 0 || !rd_ok(&in) || state->raft_id != call->to || atomic_load(&repl->stopping)) {
        return;
    }
    state->summary = summary;
    state->response_ms = core_now_ms(repl);
    keyring_sync_update_own(repl);
    if (keyring_sync_compare(repl) == call->to && keyring_sync_is_outdated(repl)) {
        keyring_sync_copy(repl, state, rd_raw(&in, rd_left(&in)));
    }
}

static void keyring_sync_call(struct repl *repl, unsigned position)
{
    struct keyring_sync *sync = &repl->keyring_sync;
    struct keyring_peer *state = &sync->peers[position];
    const struct outgoing_call call = {.kind = CALL_KEYRING,
                                       .to = state->raft_id,
                                       .done = keyring_sync_on_response,
                                       .tag = position};
    struct buf body = BUF_INIT;
    buf_put_u64(&body, sync->own.digest);
    state->called_ms = core_now_ms(repl);
    call_send(repl, call, buf_slice(&body));
    buf_fini(&body);
}

void keyring_sync_step(struct repl *repl)
{
    struct keyring_sync *sync = &repl->keyring_sync;
    const uint64_t now_ms = core_now_ms(repl);
    if (repl->peers == NULL || now_ms < sync->step_ms) {
        return;
    }
    sync->step_ms = now_ms + STEP_MS;
    keyring_sync_update_own(repl);
    sync->has_difference = false;
    const struct peer *peer;
    for (unsigned i = 0; i < PEERS_MAX && (peer = peers_at(repl->peers, i)) != NULL; i++) {
        struct keyring_peer *state = &sync->peers[i];
        if (state->raft_id != peer->raft_id || peer->state != PEER_ALIVE) {
            *state = (struct keyring_peer){.raft_id = peer->raft_id};
        }
        const bool is_current = keyring_peer_is_current(repl, state);
        const bool differs = is_current && keyring_summaries_differ(&sync->own, &state->summary);
        state->differs_ms = !differs ? 0 : state->differs_ms != 0 ? state->differs_ms : now_ms;
        sync->has_difference = sync->has_difference || differs;
        if (peer->state == PEER_ALIVE && (peer->connected || peer->indirect) &&
            now_ms >= state->called_ms + (is_current && !differs ? CALL_INTERVAL_MS : RECHECK_MS)) {
            keyring_sync_call(repl, i);
        }
    }
    (void)keyring_sync_compare(repl); /* the keys come with the next response */
}

/* ---- The results ---- */

bool keyring_sync_is_rejected(const struct repl *repl)
{
    const struct peer *peer;
    for (unsigned i = 0; repl->peers != NULL && (peer = peers_at(repl->peers, i)) != NULL; i++) {
        if (!peer->connected && peer->is_rejected) {
            return true;
        }
    }
    return false;
}

static bool keyring_sync_trusts_keys(const struct repl *repl)
{
    const struct keyring_sync *sync = &repl->keyring_sync;
    if (sync->was_confirmed) {
        return !keyring_sync_is_outdated(repl);
    }
    const struct trust *trust = &repl->options.trust;
    const bool has_keys = trust->server_key != NULL || !keyring_is_empty(trust->keys);
    const bool is_starting =
        sync->started_ms == 0 || core_now_ms(repl) < sync->started_ms + START_MS;
    return !sync->has_difference && !(has_keys && (is_starting || keyring_sync_is_rejected(repl)));
}

bool keyring_sync_admits_agents(struct repl *repl)
{
    struct keyring_sync *sync = &repl->keyring_sync;
    const uint64_t now_ms = core_now_ms(repl);
    if (keyring_sync_trusts_keys(repl)) {
        return true;
    }
    if (sync->started_ms != 0 && now_ms >= MAX(sync->started_ms + START_MS, sync->log_ms)) {
        sync->log_ms = now_ms + LOG_INTERVAL_MS;
        log_warn("raft",
                 "Refusing client agents, because the other servers have not confirmed this "
                 "server's encryption keys. Run `rollcall status` for the cause");
    }
    return false;
}

void keyring_sync_judge(const struct repl *repl, struct reg_cluster_view *view)
{
    for (const struct reg_server *s = view->servers; s < view->servers + view->n; s++) {
        const struct keyring_peer *state = s->self ? NULL : keyring_sync_find(repl, s->raft_id);
        if (state != NULL && state->differs_ms != 0 &&
            core_now_ms(repl) >= state->differs_ms + REPORT_AFTER_MS) {
            reg_view_add_problem(view, CONDITION_KEYRING_DIFFERS, s,
                                 "Another server has other cluster encryption keys: %s (%s)",
                                 s->name, s->address);
        }
    }
}
