/* A tunnel presents the ticket of its agent's control connection, which binds it to that node.
 *
 * A serving thread then owns the socket, and does not report when it closes it. To enforce the
 * limit, the listener records each socket's descriptor and inode. At the limit it drops the
 * sockets whose descriptor is closed or refers to another file. */
#include "cluster/server/listener_private.h"

#include <search.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/crypto.h>

#include "cluster/tunnel_opener.h"

enum {
    TUNNELS_MAX = 4096, /* of one agent; an older one needs one for each blocking query */
    TICKET_KEY_SIZE = 8 /* the search compares these bytes; the others stay secret */
};

static int agent_ticket_compare(const void *a, const void *b)
{
    return memcmp(a, b, TICKET_KEY_SIZE);
}

bool agent_ticket_issue(struct agent_conn *agent)
{
    rand_bytes(agent->ticket, sizeof agent->ticket);
    struct agent_conn *const *entry =
        (struct agent_conn *const *)tsearch(agent, &agent->listener->tickets, agent_ticket_compare);
    agent->has_ticket = entry != NULL && *entry == agent;
    return agent->has_ticket;
}

void agent_ticket_revoke(struct agent_conn *agent)
{
    if (agent->has_ticket) {
        (void)tdelete(agent, &agent->listener->tickets, agent_ticket_compare); /* it exists */
        agent->has_ticket = false;
    }
}

static struct agent_conn *agent_ticket_find(struct agent_listener *listener, const uint8_t *ticket)
{
    struct agent_conn *const *entry =
        (struct agent_conn *const *)tfind(ticket, &listener->tickets, agent_ticket_compare);
    if (entry == NULL || CRYPTO_memcmp((*entry)->ticket, ticket, AGENT_TICKET) != 0) {
        return NULL;
    }
    return *entry;
}

static void agent_tunnels_forget_closed(struct agent_conn *agent)
{
    size_t n_open = 0;
    for (size_t i = 0; i < agent->tunnels.len; i++) {
        const struct tunnel_socket socket = agent->tunnels.items[i];
        struct stat file;
        if (fstat(socket.fd, &file) == 0 && S_ISSOCK(file.st_mode) && file.st_ino == socket.inode) {
            agent->tunnels.items[n_open++] = socket;
        }
    }
    agent->tunnels.len = n_open;
}

/* Returns true if @agent may open another tunnel. */
static bool agent_tunnels_have_room(struct agent_conn *agent)
{
    if (agent->tunnels.len == agent->tunnels.capacity || agent->tunnels.len >= TUNNELS_MAX) {
        agent_tunnels_forget_closed(agent);
    }
    return agent->tunnels.len < TUNNELS_MAX;
}

/* Counts the socket @fd as a tunnel of @agent. Returns false at the limit or without memory. */
static bool agent_tunnels_add(struct agent_conn *agent, int fd)
{
    struct stat file;
    if (!agent_tunnels_have_room(agent) || fstat(fd, &file) != 0) {
        return false;
    }
    const struct tunnel_socket socket = {.fd = fd, .inode = file.st_ino};
    return vector_push(&agent->tunnels, &socket);
}

/* Passes the detached connection @tunnel to a serving thread. Returns false if that failed. */
static bool agent_tunnel_pass(struct agent_conn *tunnel, int fd, struct tls *tls)
{
    const struct agent_listener_options *options = &tunnel->listener->options;
    struct agent_conn *agent = agent_ticket_find(tunnel->listener, tunnel->ticket);
    struct reg_tunnel *adopted = calloc(1, sizeof *adopted);
    if (agent == NULL || adopted == NULL || !agent_tunnels_add(agent, fd)) {
        free(adopted);
        return false;
    }
    list_init(&adopted->link);
    adopted->kind = tunnel->purpose == CLUSTER_DNS_TUNNEL ? REG_TUNNEL_DNS : REG_TUNNEL_HTTP;
    adopted->fd = fd;
    adopted->tls = tls;
    /* vet_hello() has limited the length. */
    (void)snprintf(adopted->node, sizeof adopted->node, "%.*s", SLICE_ARGS(agent->hello.node.name));
    if (options->adopt_tunnel(options->arg, adopted) != 0) {
        free(adopted);
        return false;
    }
    return true;
}

void agent_tunnel_detach(struct agent_conn *tunnel)
{
    int fd = -1;
    struct tls *tls = NULL;
    const int rc = cluster_conn_detach(tunnel->conn, &fd, &tls);
    if (rc == E_BUSY) {
        return;
    }
    if (rc == 0 && !agent_tunnel_pass(tunnel, fd, tls)) {
        tls_conn_free(tls);
        (void)close(fd); /* the agent sees a closed tunnel */
    }
    agent_conn_close(tunnel, MEMBER_CLOSED);
}

void agent_tunnel_on_hello(struct agent_conn *tunnel, struct slice payload)
{
    struct agent_tunnel_hello hello;
    if (agent_tunnel_hello_decode(payload, &hello) != 0) {
        agent_conn_refuse(tunnel, AGENT_REFUSED_OTHER, "the tunnel's HELLO is malformed");
        return;
    }
    struct agent_conn *agent = agent_ticket_find(tunnel->listener, hello.ticket);
    const struct slice certified = slice_str(cluster_conn_certified_node(tunnel->conn));
    if (agent == NULL || (certified.len > 0 && !slice_ieq(certified, agent->hello.node.name))) {
        agent_conn_refuse(tunnel, AGENT_REFUSED_OTHER,
                          "the tunnel does not belong to a connected agent");
        return;
    }
    if (!agent_tunnels_have_room(agent)) {
        agent_conn_refuse(tunnel, AGENT_REFUSED_BUSY,
                          "agent \"%.*s\" has reached the limit of %d forwarded requests: reduce "
                          "the number of blocking queries on its host",
                          SLICE_ARGS(agent->hello.node.name), TUNNELS_MAX);
        return;
    }
    memcpy(tunnel->ticket, hello.ticket, sizeof tunnel->ticket);
    tunnel->state = CONN_DETACHING;
    struct buf welcome = BUF_INIT;
    buf_add_slice(&welcome, tunnel_welcome());
    agent_conn_send(tunnel, AGENT_WELCOME, &welcome);
    buf_fini(&welcome);
    if (tunnel->state == CONN_DETACHING) {
        agent_tunnel_detach(tunnel);
    }
}
