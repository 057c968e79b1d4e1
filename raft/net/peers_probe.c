/* A probe is a complete handshake on a separate connection, which is closed after the WELCOME.
 *
 * An ordinary HELLO would replace the working connection. The HELLO of a probe therefore has the ID
 * and the address of the called server. Every release checks the credentials, concludes that it has
 * dialed itself, and sends a WELCOME without changing any state. The HELLO also has no purpose, so
 * any other server at that address closes the connection. */
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>

#include "raft/net/peers_parts.h"

static bool probe_is_running(const struct peers *p, uint64_t raft_id)
{
    for (struct list *l = p->conns.next; l != &p->conns; l = l->next) {
        const struct conn *c = container_of(l, struct conn, node);
        if (c->probed_id == raft_id && c->state != CONN_CLOSED) {
            return true;
        }
    }
    return false;
}

static bool probe_parse_address(const struct peers *p,
                                const char *text,
                                struct sockaddr_storage *out)
{
    struct address address;
    return address_parse(p, text, &address) == 0 &&
           (uv_ip4_addr(address.host, address.port, (struct sockaddr_in *)out) == 0 ||
            uv_ip6_addr(address.host, address.port, (struct sockaddr_in6 *)out) == 0);
}

void peers_probe(struct peers *p, uint64_t raft_id)
{
    const struct row *row = row_find(p, raft_id);
    struct sockaddr_storage to;
    if (p->closing || row == NULL || !row->pub.connected || probe_is_running(p, raft_id)) {
        return;
    }
    /* A reconnection uses the advertised address, although the open one may use a join address. */
    if (probe_parse_address(p, row->pub.address, &to) ||
        probe_parse_address(p, row->out->target, &to)) {
        peers_conn_dial_probe(p, raft_id, (const struct sockaddr *)&to);
    }
}

void probe_fill_hello(const struct conn *c, struct wire_hello *hello)
{
    const struct row *row = row_find(c->p, c->probed_id);
    hello->purpose = 0;
    if (row != NULL) {
        hello->raft_id = row->pub.hello.raft_id;
        hello->port = row->pub.hello.port;
        memcpy(hello->node_id, row->pub.hello.node_id, sizeof hello->node_id);
        memcpy(hello->host, row->pub.hello.host, sizeof hello->host);
    }
}

void probe_finish(const struct conn *c, const char *error, bool is_rejected)
{
    struct row *row = row_find(c->p, c->probed_id);
    if (row == NULL || row->pub.probe.began_ms > c->dialed_ms) { /* it has reconnected since */
        return;
    }
    struct peer_probe *probe = &row->pub.probe;
    probe->began_ms = c->dialed_ms;
    probe->failures = error == NULL ? 0 : probe->failures + 1;
    probe->is_rejected = is_rejected;
    (void)snprintf(probe->error, sizeof probe->error, "%s",
                   error == NULL ? "" : error); /* it may be truncated */
    peers_changed(c->p);
}
