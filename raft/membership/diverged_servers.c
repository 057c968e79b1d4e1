/* The file is a sequence of 64-bit Raft IDs. It needs no checksum, because an ID that the catalog
 * lacks is dropped. */
#include "raft/membership/diverged_servers.h"

#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "raft/core.h"
#include "raft/log/file.h"
#include "registry/feature.h"

static const char FILE_NAME[] = "diverged-servers";

void diverged_servers_load(struct diverged_servers *list, const char *dir)
{
    struct errmsg e = {""};
    char *bytes = NULL;
    size_t size = 0;
    const int rc = file_slurp(&file_ops_posix, dir, FILE_NAME, sizeof *list, &bytes, &size, &e);
    if (rc != 0 && rc != E_NOTFOUND) {
        log_warn("raft", "Cannot read the list of diverged servers: path=%s/%s error=\"%s\"", dir,
                 FILE_NAME, e.text);
    }
    struct rd in = rd_of(slice_of(bytes, size));
    list->n = rc == 0 ? (unsigned)MIN(size / sizeof *list->ids, PEERS_MAX) : 0;
    for (unsigned i = 0; i < list->n; i++) {
        list->ids[i] = rd_u64(&in);
    }
    free(bytes);
}

static void diverged_servers_store(const struct diverged_servers *list, const char *dir)
{
    struct errmsg e = {"out of memory"};
    struct buf content = BUF_INIT;
    for (unsigned i = 0; i < list->n; i++) {
        buf_put_u64(&content, list->ids[i]);
    }
    if (!buf_ok(&content) || file_replace(&file_ops_posix, dir, FILE_NAME,
                                          list->n > 0 ? content.p : "", content.len, &e) != 0) {
        log_warn("raft", "Cannot write the list of diverged servers: path=%s/%s error=\"%s\"", dir,
                 FILE_NAME, e.text);
    }
    buf_fini(&content);
}

bool diverged_servers_has(const struct diverged_servers *list, uint64_t raft_id)
{
    for (unsigned i = 0; i < list->n; i++) {
        if (list->ids[i] == raft_id) {
            return true;
        }
    }
    return false;
}

/* Returns true if @peer, which may be NULL, was met or has left since this server's start. */
static bool diverged_servers_is_met(const struct peer *peer)
{
    return peer != NULL && peer->state != PEER_UNKNOWN;
}

/* Returns true if the server @peer has rejoined with its name and a new ID. */
static bool diverged_servers_has_rejoined(const struct repl *repl, const struct peer *peer)
{
    const struct peer *other;
    for (unsigned i = 0; (other = peers_at(repl->peers, i)) != NULL; i++) {
        if (other != peer && other->state == PEER_ALIVE &&
            strcmp(other->hello.name, peer->hello.name) == 0 &&
            admission_report(repl, other) != NULL && !divergence_is_known(repl, other)) {
            return true;
        }
    }
    return false;
}

/* Returns true if the server @raft_id stays in the list. */
static bool diverged_servers_keeps(struct repl *repl, uint64_t raft_id)
{
    const struct peer *peer = peers_find(repl->peers, raft_id);
    if (diverged_servers_is_met(peer)) {
        return peer->state != PEER_LEFT && divergence_is_known(repl, peer);
    }
    char name[WIRE_NAME] = "";
    members_stored_name(repl, raft_id, name);
    return name[0] != '\0' || !reads_filled(&repl->read_barrier); /* the catalog can be behind */
}

void diverged_servers_update(struct repl *repl)
{
    struct diverged_servers *list = &repl->admission.diverged;
    bool has_changed = false;
    const struct peer *peer;
    /* A server can rejoin before its previous process counts as failed. */
    for (unsigned i = 0; (peer = peers_at(repl->peers, i)) != NULL; i++) {
        if (peer->state != PEER_LEFT && diverged_servers_has_rejoined(repl, peer) &&
            divergence_is_known(repl, peer)) {
            (void)peers_forget(repl->peers, peer->raft_id, false); /* at the latest when it fails */
        }
    }
    for (unsigned i = list->n; i-- > 0;) {
        if (!diverged_servers_keeps(repl, list->ids[i])) {
            list->ids[i] = list->ids[--list->n];
            has_changed = true;
        }
    }
    for (unsigned i = 0; list->n < PEERS_MAX && (peer = peers_at(repl->peers, i)) != NULL; i++) {
        if (peer->state == PEER_FAILED && !diverged_servers_has(list, peer->raft_id) &&
            divergence_is_known(repl, peer)) {
            list->ids[list->n++] = peer->raft_id;
            has_changed = true;
        }
    }
    if (has_changed) {
        diverged_servers_store(list, repl->dir);
    }
}

void diverged_servers_judge(struct repl *repl, struct reg_cluster_view *view)
{
    const struct diverged_servers *list = &repl->admission.diverged;
    for (unsigned i = 0; repl->peers != NULL && i < list->n; i++) {
        struct reg_server server = {.raft_id = list->ids[i]};
        if (!diverged_servers_is_met(peers_find(repl->peers, server.raft_id))) {
            members_stored_name(repl, server.raft_id, server.stored_name);
        }
        if (server.stored_name[0] != '\0') {
            reg_view_add_problem(view, CONDITION_DIVERGED, &server,
                                 "A stopped or unreachable server has different data: %s",
                                 server.stored_name);
        }
    }
}
