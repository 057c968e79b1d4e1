/* What is missing follows from how this server began: with a log it needs a majority of the voters;
 * without one it needs those that begin with it, or a cluster that takes it in. */
#include "raft/membership/waiting.h"

#include <string.h>
#include <strings.h>

enum { NAMED_MAX = 8 }; /* servers in one list */

typedef bool (*waiting_fn)(const struct waiting *w, const struct waiting_server *s);

static bool is_any(const struct waiting *w, const struct waiting_server *s)
{
    (void)w;
    (void)s;
    return true;
}

static bool is_lost_voter(const struct waiting *w, const struct waiting_server *s)
{
    (void)w;
    return s->voter && !s->alive;
}

/* A voter that has rejected every handshake may be known only by a host name in retry_join. */
static bool is_rejected_voter(const struct waiting *w, const struct waiting_server *s)
{
    return s->is_rejected && (is_lost_voter(w, s) || s->name[0] == '\0');
}

static bool is_diverged_voter(const struct waiting *w, const struct waiting_server *s)
{
    return is_lost_voter(w, s) && s->has_diverged;
}

static bool is_displacing(const struct waiting *w, const struct waiting_server *s)
{
    (void)w;
    return s->displaces;
}

static bool is_awaited(const struct waiting *w, const struct waiting_server *s)
{
    (void)w;
    return s->is_awaited;
}

static bool is_one_way(const struct waiting *w, const struct waiting_server *s)
{
    (void)w;
    return s->alive && (s->no_inbound || s->no_outbound);
}

static bool is_member(const struct waiting *w, const struct waiting_server *s)
{
    (void)w;
    return s->member;
}

static bool expects_another(const struct waiting *w, const struct waiting_server *s)
{
    return s->alive && s->expect != 0 && s->expect != w->expect;
}

static bool is_empty(const struct waiting *w, const struct waiting_server *s)
{
    (void)w;
    return s->empty && !s->voter;
}

/* Returns whether @s is alive, and this server or another live one has its node name. */
static bool shares_name(const struct waiting *w, const struct waiting_server *s)
{
    bool shared = w->name != NULL && strcasecmp(w->name, s->name) == 0;
    for (unsigned i = 0; !shared && i < w->n; i++) {
        const struct waiting_server *other = &w->servers[i];
        shared = other != s && other->alive && strcasecmp(other->name, s->name) == 0;
    }
    return s->alive && shared;
}

/* Returns whether @s is alive, and this server or another live one advertises its address. */
static bool shares_address(const struct waiting *w, const struct waiting_server *s)
{
    bool shared = w->address != NULL && strcmp(w->address, s->address) == 0;
    for (unsigned i = 0; !shared && i < w->n; i++) {
        const struct waiting_server *other = &w->servers[i];
        shared = other != s && other->alive && strcmp(other->address, s->address) == 0;
    }
    return s->alive && shared;
}

static unsigned count(const struct waiting *w, waiting_fn which)
{
    unsigned n = 0;
    for (unsigned i = 0; i < w->n; i++) {
        n += which(w, &w->servers[i]) ? 1 : 0;
    }
    return n;
}

/* Appends text that another server may have chosen. A quotation mark in it would end the value. */
static void put_text(struct buf *out, const char *text)
{
    for (const char *c = text; *c != '\0'; c++) {
        buf_add(out, *c == '"' ? "'" : c, 1);
    }
}

static void put_name(struct buf *out, const struct waiting_server *s)
{
    const bool has_name = s->name[0] != '\0';
    put_text(out, s->name);
    buf_add_str(out, has_name ? " (" : "");
    put_text(out, s->address);
    buf_add_str(out, has_name ? ")" : "");
}

/* @how: also whether they are there. */
static void put_servers(struct buf *out, const struct waiting *w, waiting_fn which, bool how)
{
    unsigned n = 0;
    for (unsigned i = 0; i < w->n; i++) {
        const struct waiting_server *s = &w->servers[i];
        if (!which(w, s) || n++ >= NAMED_MAX) {
            continue;
        }
        buf_add_str(out, n == 1 ? "" : how ? "; " : ", ");
        put_name(out, s);
        if (how && w->has_log && is_empty(w, s)) {
            buf_add_str(out, " is running without data");
        } else if (how && is_one_way(w, s)) {
            buf_add_str(out, s->no_inbound ? " does not connect to this server"
                                           : " is running, but unreachable at this address");
        } else if (how && s->alive) {
            buf_add_str(out, " is reachable");
        } else if (how) {
            buf_add_str(out, " is unreachable: ");
            put_text(out, s->why[0] == '\0' ? "no response" : s->why);
        }
    }
    if (n > NAMED_MAX) {
        buf_printf(out, " and %u more", n - NAMED_MAX);
    }
}

/* No hint may suggest a recovery of this server, which would discard the newer data. */
static void tell_newer_data(struct buf *out,
                            const struct waiting *w,
                            unsigned alive,
                            unsigned voters)
{
    buf_add_str(out, " waiting_for=\"a leader with the newest data: ");
    put_text(out, w->newer_data);
    buf_printf(out, "; %u of %u voters are reachable%s", alive, voters,
               count(w, is_lost_voter) > 0 ? "; unreachable: " : "");
    put_servers(out, w, is_lost_voter, false);
    if (w->newer_is_running) {
        buf_printf(out,
                   "\" hint=\"%sthe server with the newer data is running, so run rollcall status "
                   "there; if it is not a voter, or its quorum is permanently lost, stop that "
                   "server and run on it: rollcall operator recover\"",
                   alive < voters ? "start the stopped voters; " : "");
        return;
    }
    buf_add_str(out,
                "\" hint=\"start the server with the newer data and any unreachable voters; if it "
                "is not a voter, or the quorum is permanently lost, stop that server and run on "
                "it: rollcall operator recover; if that server is permanently lost, restart the "
                "others\"");
}

/* Returns true if a server with copied files waits for servers that no other hint covers. */
static bool awaits_originals(const struct waiting *w)
{
    return w->newer_data == NULL && count(w, is_awaited) > 0 && count(w, is_rejected_voter) == 0;
}

static void tell_copy(struct buf *out, const struct waiting *w)
{
    buf_add_str(out, " waiting_for=\"");
    put_servers(out, w, is_awaited, false);
    buf_add_str(out,
                ", because this server's files were copied and may lack the latest writes\" "
                "hint=\"start those servers; if they are permanently lost, stop this server and "
                "run: rollcall operator recover\"");
}

/* It has a log: a leader needs the votes of a majority. */
static void tell_votes(struct buf *out, const struct waiting *w)
{
    unsigned voters = w->voter ? 1 : 0;
    unsigned alive = voters;
    for (unsigned i = 0; i < w->n; i++) {
        voters += w->servers[i].voter ? 1 : 0;
        alive += w->servers[i].voter && w->servers[i].alive ? 1 : 0;
    }
    voters = w->n_voters > voters ? w->n_voters : voters;
    const unsigned needed = voters / 2 + 1;
    if (w->newer_data != NULL) {
        tell_newer_data(out, w, alive, voters);
        return;
    }
    if (alive < needed && count(w, is_empty) > 0) {
        buf_printf(out, " waiting_for=\"a quorum: %u of %u voters have their data, %u are needed; ",
                   alive, voters, needed);
        put_servers(out, w, is_empty, false);
        buf_add_str(out,
                    " returned without data\" hint=\"restore their data directories; if the data "
                    "is lost, stop this server and run: rollcall operator recover\"");
        return;
    }
    if (alive >= needed) {
        buf_printf(out,
                   " waiting_for=\"an election: %u of %u voters are reachable\" hint=\"check that "
                   "all servers can reach each other on ports.server, and read their logs\"",
                   alive, voters);
        return;
    }
    if (count(w, is_displacing) + needed > voters) { /* no start can restore the quorum */
        buf_printf(out,
                   " waiting_for=\"a quorum: %u of %u voters are reachable, %u are needed; servers "
                   "with other node IDs answer at the addresses of voters: ",
                   alive, voters, needed);
        put_servers(out, w, is_displacing, false);
        buf_add_str(out,
                    "\" hint=\"restore the voters' latest data directories; if they are lost, keep "
                    "a copy of every data directory, stop all servers, and run on the one with the "
                    "newest data: rollcall operator recover\"");
        return;
    }
    buf_printf(out, " waiting_for=\"%u more of %u voters, for a quorum of %u%s", needed - alive,
               voters, needed, count(w, is_lost_voter) > 0 ? "; unreachable: " : "");
    put_servers(out, w, is_lost_voter, false);
    /* A recovery beside running servers would split the cluster. */
    if (count(w, is_rejected_voter) > 0) {
        buf_add_str(
            out,
            "\" hint=\"other servers are running, but the handshake with them fails; correct "
            "the certificate, clock, key or setting that the error names\"");
        return;
    }
    if (count(w, is_diverged_voter) > 0) {
        buf_add_str(out,
                    "\" hint=\"other voters are running, but have a different history; keep a copy "
                    "of every data directory, and choose the side with the newer data\"");
        return;
    }
    buf_add_str(out,
                "\" hint=\"start the unreachable servers; if they are permanently lost, stop this "
                "server and run: rollcall operator recover\"");
}

/* It expects others to begin with. */
static void tell_forming(struct buf *out, const struct waiting *w)
{
    unsigned here = 1;
    unsigned joiners = 0;
    for (unsigned i = 0; i < w->n; i++) {
        const struct waiting_server *s = &w->servers[i];
        here += s->alive && s->expect == w->expect ? 1 : 0;
        joiners += s->alive && s->expect == 0 && !s->non_voter ? 1 : 0;
    }
    const bool needs_joiners = here < w->expect && count(w, expects_another) == 0;
    here += needs_joiners ? joiners : 0;
    if (here >= w->expect) {
        buf_printf(out,
                   " waiting_for=\"%u servers to agree on the initial members\" hint=\"check that "
                   "all servers can reach each other on ports.server%s\"",
                   here,
                   needs_joiners
                       ? ", and that a server responds at every retry_join address; or set "
                         "bootstrap_expect on all servers"
                       : "");
        return;
    }
    buf_printf(out, " waiting_for=\"%u more server(s) with bootstrap_expect = %u\" hint=\"",
               w->expect - here, w->expect);
    if (count(w, expects_another) > 0) {
        buf_add_str(out, "set the same bootstrap_expect on all servers; it differs on ");
        put_servers(out, w, expects_another, false);
    } else {
        buf_add_str(out,
                    "start the missing servers, and check that retry_join lists their addresses");
    }
    buf_add_char(out, '"');
}

void waiting_tell(struct buf *out, const struct waiting *w)
{
    buf_add_str(out, "peers=\"");
    put_servers(out, w, is_any, true);
    buf_add_str(out, w->n == 0 ? "none\"" : "\"");
    if (!w->has_log && w->expect > 1 && count(w, shares_address) > 0) {
        buf_add_str(out, " waiting_for=\"unique addresses; another server has the address of ");
        put_servers(out, w, shares_address, false);
        buf_add_str(out, "\" hint=\"give each server its own advertise_addr or ports.server\"");
    } else if (count(w, is_one_way) > 0) {
        buf_add_str(out, " waiting_for=\"connections in both directions with ");
        put_servers(out, w, is_one_way, false);
        if (w->newer_data != NULL) {
            buf_add_str(out, "; ");
            put_text(out, w->newer_data);
        }
        buf_add_str(out,
                    "\" hint=\"check that each server advertises an address that the others can "
                    "use (bind_addr, advertise_addr), and that no firewall blocks ports.server\"");
    } else if (awaits_originals(w)) {
        tell_copy(out, w);
    } else if (w->has_log) {
        tell_votes(out, w);
    } else if (count(w, is_member) > 0) {
        buf_add_str(out, " waiting_for=\"the leader of the cluster of ");
        put_servers(out, w, is_member, false);
        buf_add_str(out,
                    " to add this server\" hint=\"check that the cluster has a leader (rollcall "
                    "operator raft list-peers); to bootstrap a new cluster instead, stop its "
                    "servers and restart this server\"");
    } else if (w->refused_by != NULL) {
        buf_printf(out,
                   " waiting_for=\"%s to accept this server, because it may belong to an existing "
                   "cluster: ",
                   w->refused_by);
        put_text(out, w->refusal);
        buf_add_str(out,
                    "\" hint=\"give all servers the same CA, release and encrypt key (delete an "
                    "outdated serf/local.keyring); to bootstrap a separate cluster, remove that "
                    "address from retry_join and restart\"");
    } else if (w->expect > 1 && count(w, shares_name) > 0) {
        buf_add_str(out, " waiting_for=\"unique node names; another server has the same name as ");
        put_servers(out, w, shares_name, false);
        buf_add_str(out,
                    "\" hint=\"give each server its own node_name or -node=NAME, and restart it\"");
    } else if (w->expect == 1) {
        buf_add_str(out,
                    " waiting_for=\"a response from every retry_join address, because one of them "
                    "may belong to an existing cluster\" hint=\"check that each name resolves and "
                    "that a server is running at each address; to bootstrap a new cluster without "
                    "this check, restart this server with -bootstrap\"");
    } else if (w->expect > 1) {
        tell_forming(out, w);
    } else {
        buf_add_str(out,
                    " waiting_for=\"a cluster to join\" hint=\"set retry_join to the addresses of "
                    "its servers, or run on one of them: rollcall join THIS_ADDRESS. To bootstrap "
                    "a new cluster, set "
                    "bootstrap_expect\"");
    }
}

const char *waiting_summary(const struct waiting *w)
{
    if (awaits_originals(w)) {
        return "This server's files were copied, so it waits for all voters. If one is permanently "
               "lost, stop this server and run: rollcall operator recover";
    }
    if (!w->has_log && w->refused_by != NULL) {
        return "A retry_join address has refused this server. The log has the cause and the fix";
    }
    if (!w->has_log && w->expect == 1 && count(w, is_member) == 0) {
        return "This server waits for a response from every retry_join address. To bootstrap a "
               "new cluster instead, restart it with -bootstrap";
    }
    return NULL;
}
