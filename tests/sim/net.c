/* A connection for each direction of each pair, with the manners of TCP: what goes in comes out in
 * order and once, or not at all after a break. While a direction is cut its packets wait; when it
 * is whole again they come, unless the connection was given up. A break loses what is under way,
 * or, seldom, lets it come on a path of its own: so between two connections packets may overtake.
 */
#include <stdlib.h>
#include <string.h>

#include "tests/sim/sim.h"

enum { PACKETS_MAX = 20000 }; /* in one direction; then the connection breaks */

struct packet {
    struct list link;
    struct event event; /* only on a path of its own */
    unsigned from;
    unsigned to;
    enum packet_kind kind;
    const struct peer_report *report;
    uint64_t due;
    char *bytes;
    size_t len;
};

struct link {
    struct list queue;
    unsigned n;
    bool cut;
    bool armed;       /* an event will look at the queue */
    uint64_t typical; /* latency */
    uint64_t last_due;
    uint64_t down_until; /* no connection */
    uint64_t connect_delay;
};
static struct link links[SERVERS_MAX][SERVERS_MAX];

struct look {
    struct event event;
    struct link *link;
};

void net_init(void)
{
    for (unsigned i = 0; i < SERVERS_MAX; i++) {
        for (unsigned j = 0; j < SERVERS_MAX; j++) {
            memset(&links[i][j], 0, sizeof links[i][j]);
            list_init(&links[i][j].queue);
            links[i][j].typical = between(100, 5 * MS);
        }
    }
}

static void packet_free(struct packet *p)
{
    free(p->bytes);
    free(p);
}

/* Runs inside the receiver. */
static void packet_arrive(struct packet *p)
{
    if (admit_packet(w.servers[p->to], p->from, p->report)) {
        server_receive(w.servers[p->to], p->from, p->kind, p->bytes, p->len);
    }
    packet_free(p);
}

static void on_packet(struct event *e, bool alive)
{
    struct packet *p = container_of(e, struct packet, event);
    if (alive) {
        packet_arrive(p);
    } else {
        packet_free(p);
    }
}

static void on_look(struct event *e, bool alive);

static void arm(struct link *l)
{
    if (l->armed || l->cut || list_empty(&l->queue)) {
        return;
    }
    const struct packet *p = container_of(l->queue.next, struct packet, link);
    struct look *look = must(calloc(1, sizeof *look));
    look->link = l;
    l->armed = true;
    plan(&look->event, NULL, p->due > w.now ? p->due - w.now : 0, on_look);
}

static void on_look(struct event *e, bool alive)
{
    (void)alive;
    struct look *look = container_of(e, struct look, event);
    struct link *l = look->link;
    free(look);
    l->armed = false;
    while (!l->cut && !list_empty(&l->queue)) {
        struct packet *p = container_of(l->queue.next, struct packet, link);
        if (p->due > w.now) {
            break;
        }
        list_remove(&p->link);
        l->n--;
        struct server *to = w.servers[p->to];
        if (to->up) {
            plan(&p->event, to, 0, on_packet);
        } else {
            packet_free(p);
        }
    }
    arm(l);
}

bool net_send(struct server *from, unsigned to, enum packet_kind kind, char *bytes, size_t len)
{
    unsigned f = (unsigned)from->id - 1;
    struct link *l = &links[f][to];
    if (to >= w.n_servers || !w.servers[to]->up || w.now < l->down_until) {
        free(bytes);
        w.lost++;
        return false;
    }
    struct packet *p = must(calloc(1, sizeof *p));
    *p = (struct packet){.from = f, .to = to, .kind = kind, .bytes = bytes, .len = len};
    p->report = admit_publish(from);
    uint64_t due = w.now + between(l->typical / 2, 2 * l->typical);
    p->due = due > l->last_due ? due : l->last_due;
    l->last_due = p->due;
    list_push(&l->queue, &p->link);
    if (++l->n > PACKETS_MAX) {
        net_reset(f, to);
    }
    arm(l);
    return true;
}

void net_reset(unsigned from, unsigned to)
{
    struct link *l = &links[from][to];
    bool stray = one_in(4) && !l->cut && w.servers[to]->up;
    struct list *at;
    while ((at = list_pop(&l->queue)) != NULL) {
        struct packet *p = container_of(at, struct packet, link);
        if (stray) {
            plan(&p->event, w.servers[to], between(MS, 900 * MS), on_packet);
        } else {
            w.lost++;
            packet_free(p);
        }
    }
    l->n = 0;
    l->last_due = 0;
    l->down_until = w.now + between(0, 300 * MS);
}

void net_server_died(unsigned server)
{
    for (unsigned i = 0; i < w.n_servers; i++) {
        if (i != server) {
            net_reset(i, server);
            net_reset(server, i);
        }
    }
}

void net_connect_late(unsigned from, unsigned to, uint64_t delay)
{
    links[from][to].connect_delay = delay;
}

void net_server_started(unsigned server)
{
    for (unsigned i = 0; i < w.n_servers; i++) {
        struct link *l = &links[i][server];
        l->down_until = MAX(l->down_until, w.now + l->connect_delay);
        l->connect_delay = 0;
        w.servers[i]->published = NULL; /* a new connection begins with a current report */
    }
}

bool net_is_cut(unsigned from, unsigned to)
{
    return links[from][to].cut;
}

void net_cut(unsigned from, unsigned to, bool cut)
{
    struct link *l = &links[from][to];
    if (l->cut && !cut && chance(50)) {
        net_reset(from, to); /* it was given up meanwhile */
    }
    l->cut = cut;
    arm(l);
}

void net_latency(unsigned from, unsigned to, uint64_t typical)
{
    links[from][to].typical = typical;
}

void net_heal(void)
{
    for (unsigned i = 0; i < SERVERS_MAX; i++) {
        for (unsigned j = 0; j < SERVERS_MAX; j++) {
            if (i < w.n_servers && j < w.n_servers) {
                net_cut(i, j, false);
            }
            links[i][j].typical = 2 * MS;
        }
    }
}
