/* A server connects back as soon as it is greeted, and retries every second. A connection that has
 * had no counterpart for ONE_WAY_MS therefore shows a wrong address or a firewall. */
#include "raft/net/reach.h"

#include "base/clock.h"
#include "base/log/log.h"
#include "raft/net/peers_parts.h"

enum { ONE_WAY_MS = 4000 };

static bool reach_is_open(const struct conn *c)
{
    return c != NULL && c->state == CONN_OPEN;
}

static void reach_add(struct reach *reach, const struct conn *c, struct ip advertised)
{
    struct sockaddr_storage name = {.ss_family = AF_UNSPEC};
    int size = (int)sizeof name;
    if (!reach_is_open(c) ||
        uv_tcp_getsockname(&c->link.stream.tcp, (struct sockaddr *)&name, &size) != 0) {
        return;
    }
    const struct ip local = ip_unmap(sockaddr_ip(&name));
    if (ip_equal(local, advertised)) {
        reach->in_use = true;
    } else if (reach->other[0] == '\0' || c->row->pub.one_way) {
        (void)ip_format(local, reach->other);
    }
}

static void reach_warn(const struct peers *p, const struct peer *peer)
{
    if (peer->one_way) {
        log_warn("raft",
                 "Another server does not connect to this server's advertised address. Check "
                 "bind_addr, advertise_addr and the firewall: address=%s port=%u other_server=%s",
                 p->self.host, p->self.port, peer->hello.name);
    } else {
        log_warn("raft",
                 "A running server is unreachable at its advertised address. Check its bind_addr, "
                 "advertise_addr and firewall: server=%s address=%s",
                 peer->hello.name, peer->address);
    }
}

struct reach reach_inspect(struct peers *p)
{
    const uint64_t now_ms = clock_mono_ms();
    struct reach reach = {.in_use = false};
    struct ip advertised;
    (void)ip_parse(slice_str(p->self.host), &advertised); /* on failure, it equals no address */
    for (unsigned i = 0; i < p->n_rows; i++) {
        struct row *r = p->rows[i];
        if (r->pub.state != PEER_ALIVE || reach_is_open(r->in) == reach_is_open(r->out)) {
            r->one_way_ms = 0;
        } else if (r->one_way_ms == 0) {
            r->one_way_ms = now_ms;
        }
        const bool lasts = r->one_way_ms != 0 && now_ms >= r->one_way_ms + ONE_WAY_MS;
        r->pub.one_way = lasts && reach_is_open(r->out);
        if (r->pub.state != PEER_ALIVE || reach_is_open(r->out)) {
            r->disconnected_ms = 0;
        } else if (r->disconnected_ms == 0) {
            r->disconnected_ms = now_ms;
        }
        r->pub.lacks_outbound =
            r->disconnected_ms != 0 && now_ms >= r->disconnected_ms + ONE_WAY_MS;
        reach.one_way = reach.one_way || r->pub.one_way;
        reach_add(&reach, r->in, advertised);
        reach_add(&reach, r->out, advertised);
        if (lasts && peers_may_log(p, PEERS_LOG_ONE_WAY, r->pub.address, now_ms)) {
            reach_warn(p, &r->pub);
        }
    }
    return reach;
}
