/* Keeps the cluster encryption keys of all servers equal. For raft/ only. Core thread only.
 *
 * A server can join with outdated keys: it has missed a rotation, or was created from an old
 * configuration. The other servers accept it if they use encrypt_servers, or still share a key with
 * it. It would then admit client agents with a removed key. Servers therefore compare digests of
 * their keyrings, and an outdated server copies the cluster's keys (keyring_choice.h). It admits no
 * client agent in the meantime. A difference that remains is reported. */
#ifndef RAFT_MEMBERSHIP_KEYRING_SYNC_H_
#define RAFT_MEMBERSHIP_KEYRING_SYNC_H_

#include "raft/membership/keyring_choice.h"
#include "raft/net/peers_uv.h"
#include "registry/cluster.h"

struct incoming_call;
struct repl;

struct keyring_sync {
    uint64_t started_ms; /* 0: before the first step */
    uint64_t log_ms;     /* the earliest time of the next warning about refused agents */
    uint64_t step_ms;    /* the time of the next step */
    unsigned version;    /* keyring_version() of @own */
    struct keyring_summary own;
    bool is_unsaved;      /* the file lacks own.generation */
    bool was_confirmed;   /* a quorum has had the same keys at some time since the start */
    bool has_difference;  /* a live server has other keys */
    uint64_t outdated_ms; /* since when a voter is known to have the cluster's keys instead, or 0 */
    struct keyring_peer {
        uint64_t raft_id;
        uint64_t called_ms;   /* the time of the last call */
        uint64_t response_ms; /* 0: it has not responded */
        uint64_t differs_ms;  /* since when it has other keys, or 0 */
        struct keyring_summary summary;
    } peers[PEERS_MAX]; /* in the order of peers_at() */
};

void keyring_sync_step(struct repl *repl);
/* Raises and saves the generation if the keyring has changed since the last call. */
void keyring_sync_update_own(struct repl *repl);
int keyring_sync_serve(struct repl *repl, struct incoming_call *call);
/* Returns false while this server may have keys that the cluster has removed. */
bool keyring_sync_admits_agents(struct repl *repl);
/* Returns true if a majority of the voters is alive, or if there is no cluster yet. */
bool keyring_sync_reaches_majority(const struct repl *repl);
/* Returns true if a handshake that this server has started fails, as it does without a common key.
 */
bool keyring_sync_is_rejected(const struct repl *repl);
/* Adds a problem to @view for each server whose keys have differed for some seconds. */
void keyring_sync_judge(const struct repl *repl, struct reg_cluster_view *view);

#endif
