/* The connection that this server keeps to each member, and the probes of join addresses.
 *
 *     dial ─► open ─ HELLO ─► WELCOME ─► a heartbeat every tick
 *                                └─► a probe ends here
 *
 * A member is alive from the response to its first heartbeat. Timeouts are counted in ticks, so a
 * stall of this thread does not add to them. */
#include "cluster/federation/federation_private.h"

#include "base/clock.h"
#include "base/log/log.h"
#include "cluster/client/dial/server_list.h"

enum {
    HEARTBEAT_TIMEOUT_TICKS = 3,
    WELCOME_TIMEOUT_TICKS = 8,
    RETRY_TICKS_MAX = 3,
    REFUSAL_SHOWN_MAX = 200
};

struct wan_link {
    struct federation *federation;
    struct cluster_conn *conn;
    struct wan_member *member; /* NULL in a probe */
    wan_probe_fn *done;
    void *arg;
    bool is_open;
    bool welcomed;
    uint8_t cluster[AGENT_CLUSTER_ID]; /* of the WELCOME */
    uint64_t sent_ns;                  /* of the heartbeat without a response, or 0 */
    unsigned waited_ticks;
};

void wan_link_close(struct wan_link *link)
{
    if (link == NULL) {
        return;
    }
    if (link->member != NULL) {
        link->member->link = NULL;
        link->member->alive = false;
    }
    cluster_conn_close(link->conn);
    free(link);
}

int wan_link_call(struct wan_link *link, enum agent_call_kind kind, struct slice body, uint64_t *id)
{
    struct buf payload = BUF_INIT;
    *id = ++link->federation->last_call_id;
    agent_call_encode(&payload, &(struct agent_call){*id, (uint8_t)kind, body});
    const int rc =
        buf_ok(&payload) ? cluster_conn_send(link->conn, AGENT_CALL, buf_slice(&payload)) : E_NOMEM;
    buf_fini(&payload);
    return rc;
}

/* Without another datacenter, the links only ask the local servers once, and are not logged. */
static bool outbound_is_logged(const struct federation *federation, const struct wan_member *member)
{
    return !directory_is_local(&federation->directory, member) ||
           directory_is_federated(&federation->directory);
}

static void member_note_failure(const struct federation *federation,
                                struct wan_member *member,
                                const char *why)
{
    member->failures++;
    if (!member->is_logged_down && outbound_is_logged(federation, member)) {
        member->is_logged_down = true;
        log_warn(WAN_LOG, "A server is unreachable: server=%s.%s address=%s error=\"%s\"",
                 member->server.name, member->server.datacenter, member->address, why);
    }
    member->wait_ticks = MIN(member->failures, (unsigned)RETRY_TICKS_MAX);
    (void)err_set(&member->why, E_CONN, "%s", why);
}

/* Closes @link. @failure is NULL only for a successful probe, and may point into its connection. */
static void link_finish(struct wan_link *link, const char *failure)
{
    const struct wan_link ended = *link;
    link->federation->dirty = true;
    if (link->member != NULL) {
        member_note_failure(link->federation, link->member, failure);
    }
    wan_link_close(link);
    if (ended.member == NULL) {
        ended.done(ended.arg, failure, ended.is_open);
    }
}

static void link_send_heartbeat(struct wan_link *link)
{
    link->sent_ns = clock_mono_ns();
    link->waited_ticks = 0;
    /* If it cannot be queued, the link times out. */
    (void)cluster_conn_send(link->conn, AGENT_HEARTBEAT, slice_of(NULL, 0));
}

static void link_on_welcome(struct wan_link *link, struct slice payload)
{
    struct federation *federation = link->federation;
    struct wan_hello hello;
    struct errmsg why;
    const int rc = federation_read_hello(federation, link->conn, payload, &hello, &why);
    const struct wan_member *member =
        rc == 0 ? directory_admit(&federation->directory, &hello, &why) : NULL;
    if (member == NULL) {
        link_finish(link, why.text);
    } else if (link->member == NULL) {
        link_finish(link, NULL);
    } else if (member != link->member) {
        (void)err_set(&why, E_CONN, "the address now belongs to %s.%s", hello.server.name,
                      hello.server.datacenter);
        link_finish(link, why.text);
    } else {
        link->welcomed = true;
        memcpy(link->cluster, hello.cluster, sizeof link->cluster);
        link_send_heartbeat(link);
    }
}

static void link_on_heartbeat(struct wan_link *link, struct slice payload)
{
    struct wan_member *member = link->member;
    struct wan_status status;
    if (link->sent_ns == 0 || wan_status_decode(payload, &status) != 0) {
        link_finish(link, "the server sent a malformed heartbeat");
        return;
    }
    if (!member->alive && outbound_is_logged(link->federation, member)) {
        log_info(WAN_LOG, "A server is reachable: server=%s.%s address=%s", member->server.name,
                 member->server.datacenter, member->address);
    }
    /* The next tick publishes a new round-trip time. */
    link->federation->dirty |= !member->alive || status.has_lists;
    directory_hear(&link->federation->directory, member, &status, clock_mono_ns() - link->sent_ns);
    if (status.acl_replication.running && link->federation->replicator.term == 0 &&
        directory_is_local(&link->federation->directory, member)) {
        link->federation->acl_replication = status.acl_replication;
    }
    member->failures = 0;
    member->is_logged_down = false;
    link->sent_ns = 0;
}

/* Only the primary datacenter may change the ACLs. */
static void link_on_response(struct wan_link *link, struct slice payload)
{
    struct federation *federation = link->federation;
    const struct wan_member *member = link->member;
    struct agent_response response;
    if (agent_response_decode(payload, &response) != 0) {
        link_finish(link, "the server sent a malformed response");
        return;
    }
    if (member->generation != 0 && member->generation == federation->replicator.generation) {
        replicator_on_response(federation, &response);
    }
    fallback_on_response(federation, member->server.datacenter, &response);
    keyring_calls_on_response(federation, &response);
}

/* The response to a heartbeat can wait behind other data. */
static void link_on_progress(void *owner)
{
    struct wan_link *link = owner;
    if (link->welcomed) {
        link->waited_ticks = 0;
    }
}

static void link_on_frame(void *owner, uint8_t type, struct slice payload)
{
    struct wan_link *link = owner;
    struct agent_refusal refusal;
    struct errmsg why;
    if (type == AGENT_WELCOME && !link->welcomed) {
        link_on_welcome(link, payload);
    } else if (type == AGENT_HEARTBEAT && link->welcomed) {
        link_on_heartbeat(link, payload);
    } else if (type == AGENT_RESPONSE && link->welcomed) {
        link->waited_ticks = 0;
        link_on_response(link, payload);
    } else if (type == AGENT_REFUSED && agent_refusal_decode(payload, &refusal) == 0) {
        refusal.text.len = MIN(refusal.text.len, (size_t)REFUSAL_SHOWN_MAX);
        (void)err_set(&why, E_DENIED, "the server refused the connection: %.*s",
                      SLICE_ARGS(refusal.text));
        link_finish(link, why.text);
    }
}

static void link_on_open(void *owner)
{
    struct wan_link *link = owner;
    link->is_open = true;
    const int rc = federation_send_hello(link->federation, link->conn, AGENT_HELLO);
    if (rc != 0) {
        link_finish(link, err_text(rc));
    }
}

static void link_on_failed(void *owner, const struct cluster_conn_error *error)
{
    struct wan_link *link = owner;
    if (link->member != NULL) {
        link->member->refuses_wan = error->status == E_UNSUPPORTED;
    }
    link_finish(link, error->why.text);
}

static struct wan_link *link_dial(struct federation *federation, const char *address)
{
    static const struct cluster_conn_events events = {.open = link_on_open,
                                                      .frame = link_on_frame,
                                                      .progress = link_on_progress,
                                                      .failed = link_on_failed};
    struct sockaddr_storage server;
    struct wan_link *link = server_list_sockaddr(address, &server) ? calloc(1, sizeof *link) : NULL;
    if (link == NULL) {
        return NULL;
    }
    link->federation = federation;
    link->conn = cluster_conn_dial(federation->options.loop, federation->options.trust,
                                   (const struct sockaddr *)&server, CLUSTER_WAN, &events, link);
    if (link->conn == NULL) {
        free(link);
        return NULL;
    }
    return link;
}

struct wan_link *wan_link_probe(struct federation *federation,
                                const char *address,
                                wan_probe_fn *done,
                                void *arg)
{
    struct wan_link *link = link_dial(federation, address);
    if (link != NULL) {
        link->done = done;
        link->arg = arg;
    }
    return link;
}

void outbound_update(struct federation *federation)
{
    for (size_t i = 0; i < federation->directory.members.len; i++) {
        struct wan_member *member = federation->directory.members.items[i];
        if (member->removed) {
            if (outbound_is_logged(federation, member)) {
                log_info(WAN_LOG, "A server was removed from the WAN members: server=%s.%s",
                         member->server.name, member->server.datacenter);
            }
            wan_link_close(member->link);
        } else if (member->link != NULL && member->link->welcomed &&
                   memcmp(member->link->cluster, member->cluster, AGENT_CLUSTER_ID) != 0) {
            link_finish(member->link, "another cluster has the name of its datacenter");
        } else if (member->link == NULL && member->wait_ticks == 0 && federation->has_cluster) {
            member->link = link_dial(federation, member->address);
            if (member->link != NULL) {
                member->link->member = member;
            }
        }
    }
    directory_sweep(&federation->directory);
}

void outbound_tick(struct federation *federation)
{
    for (size_t i = 0; i < federation->directory.members.len; i++) {
        struct wan_member *member = federation->directory.members.items[i];
        struct wan_link *link = member->link;
        member->n_skipped = 0;
        if (link == NULL) {
            member->wait_ticks -= member->wait_ticks > 0;
        } else if (link->welcomed && link->sent_ns == 0) {
            link_send_heartbeat(link);
        } else if (++link->waited_ticks >=
                   (link->welcomed ? HEARTBEAT_TIMEOUT_TICKS : WELCOME_TIMEOUT_TICKS)) {
            link_finish(link, "the server does not respond");
        }
    }
}

void outbound_forget(struct federation *federation, struct slice wan_name)
{
    for (size_t i = 0; i < federation->directory.members.len; i++) {
        const struct wan_member *member = federation->directory.members.items[i];
        if (member->alive) {
            /* A server that misses it learns of the removal from a later heartbeat. */
            (void)cluster_conn_send(member->link->conn, AGENT_FORGET, wan_name);
        }
    }
}
