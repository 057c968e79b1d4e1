/* The readiness probes of the loop.
 *
 * A blocking query cannot distinguish an unchanged result from a server that is frozen, unreachable
 * or cut off from the leader. One readiness probe does that for all queries at a server. */
#include "base/net/readiness.h"
#include "client/loop_private.h"

enum { PROBE_INTERVAL_MS = 3000 };

/* Ends the probe of @server. With @leave, its blocking queries start again at the next server.
 * Otherwise, only the queries that have waited for @repeat_ms start again. */
static void probe_end(struct loop *l,
                      uint64_t server,
                      bool leave,
                      uint64_t repeat_ms,
                      uint64_t now_ms)
{
    exchange_end(&l->probe);
    if (leave) {
        servers_failed(&l->servers, server);
    }
    for (struct list *i = l->tasks.next; i != &l->tasks; i = i->next) {
        struct task *t = task_of(i);
        if (t->busy && t->probed && t->x.server == server) {
            t->probed_ms = now_ms;
            if (t->x.active_ms + PROBE_INTERVAL_MS <= now_ms &&
                (leave || now_ms - t->x.active_ms >= repeat_ms)) {
                t->due_ms = 0;
                task_finish_request(t);
            }
        }
    }
}

void loop_probe_begin(struct loop *l, uint64_t now_ms, uint64_t *next_ms)
{
    uint64_t server = 0;
    uint64_t due_ms = TASK_RESTS;
    for (struct list *i = l->tasks.next; i != &l->tasks; i = i->next) {
        const struct task *t = task_of(i);
        const uint64_t last_ms = t->probed_ms > t->x.active_ms ? t->probed_ms : t->x.active_ms;
        if (t->busy && t->probed && last_ms + PROBE_INTERVAL_MS < due_ms) {
            due_ms = last_ms + PROBE_INTERVAL_MS;
            server = t->x.server;
        }
    }
    *next_ms = due_ms < *next_ms ? due_ms : *next_ms;
    if (due_ms > now_ms) {
        return;
    }
    struct server to;
    struct request r;
    request_init(&r, "GET", "/v1/status/ready?leader", NULL);
    if (!servers_find(&l->servers, server, &to) ||
        loop_send_request(l, &l->probe, &r, &to, loop_take_connection(l, server), now_ms) != NULL) {
        probe_end(l, server, true, READINESS_NEVER, now_ms);
    }
    request_fini(&r);
}

void loop_probe_step(struct loop *l, short found, uint64_t now_ms)
{
    struct exchange *x = &l->probe;
    const enum exchange_state state = exchange_step(x, found, now_ms);
    if (state == EXCHANGE_GOING) {
        return;
    }
    /* A closed connection shows that the server runs. So does the 404 of Consul. */
    const bool silent =
        state == EXCHANGE_FAILED && (x->connecting || now_ms >= exchange_deadline(x));
    const bool not_ready = state == EXCHANGE_DONE && x->answer.http.status >= 500;
    const bool has_others = servers_count(&l->servers) > 1;
    const struct connection c =
        state == EXCHANGE_DONE ? exchange_take_connection(x) : NO_CONNECTION;
    struct server server;
    if (c.fd >= 0) {
        loop_keep_connection(l, c, x->server);
    }
    if ((silent || not_ready) && !l->probe_logged &&
        servers_find(&l->servers, x->server, &server)) {
        loop_log(l, "the registry server %s %s%s", server.host,
                 silent ? "does not respond" : "has no leader or is not ready",
                 has_others ? ", trying another" : "");
    }
    l->probe_logged = silent || not_ready;
    /* Several addresses name the servers themselves, whose queries need no repetition. */
    const uint64_t repeat_ms = state == EXCHANGE_DONE && !has_others
                                   ? readiness_repeat_ms(buf_slice(&x->answer.http.body))
                                   : READINESS_NEVER;
    probe_end(l, x->server, silent || (not_ready && has_others), repeat_ms, now_ms);
}
