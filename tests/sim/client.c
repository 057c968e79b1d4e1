/* Clients write where they are told the leader is, as the servers' forwarding would. One command is
 * in the log's pipe of a leader at a time, as in raft/repl_uv.c. A write whose leader loses its
 * place, or dies, has an unknown outcome: it may be applied or not, once. */
#include <stdlib.h>
#include <string.h>

#include "tests/sim/sim.h"

struct write {
    struct event event;
    struct command command;
};

struct proposal {
    struct raft_apply req;
    struct server *server;
    uint64_t id;
};

static uint64_t last_id;

uint64_t clients_next_id(void)
{
    return ++last_id;
}

static void on_applied(struct raft_apply *req, int status, void *result)
{
    struct proposal *p = req->data;
    struct server *s = p->server;
    (void)result;
    s->in_flight = false;
    if (status == 0) {
        w.acked++;
        check_acked(s, req->index, p->id);
    }
    raft_free(p);
}

/* The entries are of different sizes, so that torn and trimmed logs are too. */
void clients_propose(struct server *s, const struct command *c)
{
    struct proposal *p = must(raft_calloc(1, sizeof *p));
    size_t len = sizeof *c + 8 * below(10);
    struct raft_buffer buf = {must(raft_calloc(1, len)), len};
    memcpy(buf.base, c, sizeof *c);
    p->req.data = p;
    p->server = s;
    p->id = c->id;
    s->in_flight = true;
    if (raft_apply(&s->raft, &p->req, &buf, 1, on_applied) != 0) {
        s->in_flight = false; /* a transfer is under way, or it was the leader until just now */
        raft_free(buf.base);
        raft_free(p);
    }
}

void clients_pump(struct server *s)
{
    if (s->raft.state != RAFT_LEADER) {
        s->n_queue = 0;
        return;
    }
    if (!server_leads(s) || s->in_flight || s->n_queue == 0) {
        return;
    }
    struct command c = s->queue[0];
    memmove(s->queue, s->queue + 1, --s->n_queue * sizeof s->queue[0]);
    clients_propose(s, &c);
}

static void on_write(struct event *e, bool alive)
{
    struct write *write = container_of(e, struct write, event);
    struct server *s = e->server;
    struct command c = write->command;
    free(write);
    if (alive && s->raft.state == RAFT_LEADER && s->n_queue < QUEUE_MAX) {
        s->queue[s->n_queue++] = c;
    }
}

/* Some server, and whom it believes to lead; NULL when it knows nobody. */
static struct server *believed_leader(void)
{
    struct server *s = w.servers[below(w.n_servers)];
    if (!s->up || s->asleep_until > w.now) {
        return NULL;
    }
    raft_id id;
    const char *address;
    raft_leader(&s->raft, &id, &address);
    if (id == 0 || net_is_cut(server_place(s), (unsigned)id - 1)) {
        return NULL;
    }
    struct server *leader = w.servers[id - 1];
    return leader->up ? leader : NULL;
}

bool client_write(void)
{
    struct server *leader = believed_leader();
    if (leader == NULL) {
        return false;
    }
    struct write *write = must(calloc(1, sizeof *write));
    write->command = kv_command(clients_next_id());
    plan(&write->event, leader, between(0, 3 * MS), on_write);
    return true;
}

static void on_read(struct event *e, bool alive)
{
    struct server *s = e->server;
    free(e);
    if (alive) {
        reads_start(s);
    }
}

static void on_client(struct event *e, bool alive)
{
    (void)alive;
    /* Afterwards slowly, so that whoever is behind can get there. */
    uint64_t pause =
        w.healing ? between(200 * MS, 600 * MS) : between(0, one_in(10) ? 400 * MS : 40 * MS);
    plan(e, NULL, pause, on_client);
    if (chance(70)) {
        (void)client_write();
        return;
    }
    struct server *s = chance(50) ? believed_leader() : w.servers[below(w.n_servers)];
    if (s != NULL && s->up) {
        struct event *read = must(calloc(1, sizeof *read));
        plan(read, s, 0, on_read);
    }
}

void clients_start(void)
{
    last_id = 0;
    struct event *e = must(calloc(1, sizeof *e));
    plan(e, NULL, 0, on_client);
}
