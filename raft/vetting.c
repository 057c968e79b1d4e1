/* What other servers send and the log would keep. Who has a server's certificate may lead, and
 * change all there is, as a server does. But no bytes of theirs may end the others: an entry that
 * cannot be applied would do that, at each start anew.
 *
 * Commands that this server is to propose are looked at one by one, entries of a leader as a whole:
 * the leader has looked at their commands, and a follower that lacks one could not go on. */
#include <stdio.h>

#include "base/log/log.h"
#include "base/log/problems.h"
#include "raft/core.h"
#include "registry/machine/commands.h"

enum { LOG_MS = 1000 }; /* whoever sends such things may send a lot of them */

/* Room for one decoded command; NULL without memory. */
static struct reg_decoded *vetting_room(struct repl *repl)
{
    struct vetting *vetting = &repl->vetting;
    if (vetting->room == NULL) {
        vetting->room = reg_decoded_new();
    }
    return vetting->room;
}

void vetting_refuse(struct repl *repl, uint64_t from, const char *why)
{
    struct vetting *vetting = &repl->vetting;
    const uint64_t now = core_now_ms(repl);
    vetting->refused++;
    if (now < vetting->log_ms) {
        return;
    }
    const struct peer *peer = peers_find(repl->peers, from);
    log_warn(
        "raft",
        "Rejected an invalid message from a server: name=%s address=%s refused=%u error=\"%s\"",
        peer == NULL ? "" : peer->hello.name, peer == NULL ? "" : peer->address, vetting->refused,
        why);
    if (peer != NULL) {
        problem_report(FROM_EVENT, CONDITION_SERVER_REJECTED, slice_str(peer->hello.name),
                       "This server rejects messages from %s (%s): %s", peer->hello.name,
                       peer->address, why);
    }
    vetting->refused = 0;
    vetting->log_ms = now + LOG_MS;
}

int vetting_command(struct repl *repl, uint64_t from, struct slice command, struct reg_result *out)
{
    struct reg_decoded *room = vetting_room(repl);
    struct errmsg why;
    int rc = room == NULL ? E_FULL : reg_command_validate(room, command, &why);
    if (rc != 0 && rc != E_FULL) {
        out->status = rc;
        (void)snprintf(out->text, sizeof out->text, "%.*s", (int)sizeof out->text - 1, why.text);
        vetting_refuse(repl, from, why.text);
    }
    return rc;
}

/* The guard looks again: what comes before this one may change the term. But a snapshot's state is
 * fetched, and takes the place of ours, before the library sees the message. */
bool vetting_message(struct repl *repl, const struct raft_message *message)
{
    const char *fault = guard_fault(&repl->raft, message);
    if (fault != NULL) {
        vetting_refuse(repl, message->server_id, fault);
        return false;
    }
    if (message->type != RAFT_IO_APPEND_ENTRIES || message->append_entries.n_entries == 0) {
        return true;
    }
    const struct raft_append_entries *ae = &message->append_entries;
    struct reg_decoded *room = vetting_room(repl);
    bool good = room != NULL;
    for (unsigned i = 0; good && i < ae->n_entries; i++) {
        const struct raft_buffer *buf = &ae->entries[i].buf;
        good = ae->entries[i].type != RAFT_COMMAND ||
               reg_entry_decodes(room, slice_of(buf->base, buf->len));
    }
    if (!good && room != NULL) {
        vetting_refuse(repl, message->server_id, "a log entry cannot be decoded");
    }
    return good;
}
