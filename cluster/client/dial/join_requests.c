/* The addresses of a name are tried in turn through `dial_once`. An address stays in the server
 * list only if its request succeeds. */
#include "cluster/client/dial/join_requests.h"

#include <stdio.h>

enum { JOIN_REQUESTS_MAX = 64, JOIN_TIMEOUT_MS = 20000, JOIN_RETRY_MS = 1000 };

static void join_reply(struct reg_cluster_req *req, int code, const char *why)
{
    req->code = err_set(&req->why, code, "%s", why);
    (void)queue_push_reply(req->reply.to, &req->reply.link); /* the requester waits for it */
}

static void join_give_up_address(struct join_requests *joins)
{
    server_list_remove(joins->servers, joins->result.addresses[joins->tried++], SERVER_FROM_JOIN);
    joins->dialing = false;
}

static void join_finish(struct join_requests *joins, int code, const char *why)
{
    if (code != 0 && joins->dialing) {
        join_give_up_address(joins);
    }
    join_lookup_cancel(joins->lookup);
    join_reply(joins->active, code, why);
    joins->lookup = NULL;
    joins->active = NULL;
    joins->dialing = false;
}

static void join_on_resolved(void *arg, const struct join_result *result)
{
    struct join_requests *joins = arg;
    joins->lookup = NULL;
    joins->result = *result;
}

static void join_begin(struct join_requests *joins, struct reg_cluster_req *req)
{
    char text[2 * SERVER_ADDRESS_SIZE]; /* a longer target is still too long after the cut */
    (void)snprintf(text, sizeof text, "%.*s", (int)MIN(req->target.len, sizeof text),
                   req->target.len == 0 ? "" : req->target.p);
    joins->active = req;
    joins->deadline_ms = uv_now(joins->loop) + JOIN_TIMEOUT_MS;
    joins->tried = 0;
    joins->retry_ms = 0;
    joins->lookup =
        join_lookup_start(joins->loop, text, joins->ports, &joins->result, join_on_resolved, joins);
}

/* Returns true if the request names the server at @connected or another one of its cluster. */
static bool join_is_member(const struct join_requests *joins, const char *connected)
{
    for (unsigned i = 0; connected != NULL && i < joins->result.count; i++) {
        const char *address = joins->result.addresses[i];
        const struct known_server *server = server_list_find(joins->servers, address);
        if (strcmp(address, connected) == 0 ||
            (server != NULL && server->status == REG_SERVER_ALIVE)) {
            return true;
        }
    }
    return false;
}

static void join_advance(struct join_requests *joins, const char *connected)
{
    if (join_is_member(joins, connected)) {
        join_finish(joins, 0, "");
        return;
    }
    if (uv_now(joins->loop) >= joins->deadline_ms) {
        join_finish(joins, E_TIMEOUT, "no server responded in time");
        return;
    }
    if (joins->lookup != NULL || joins->dialing) {
        return;
    }
    if (joins->tried == joins->result.count) {
        if (joins->retry_ms == 0) {
            join_finish(joins, E_CONN, joins->result.why.text);
            return;
        }
        if (uv_now(joins->loop) < joins->retry_ms) {
            return;
        }
        joins->tried = 0;
        joins->retry_ms = 0;
    }
    const struct slice address = slice_str(joins->result.addresses[joins->tried]);
    struct known_server *server = server_list_add(joins->servers, address, SERVER_FROM_JOIN);
    if (server == NULL) {
        join_finish(joins, E_FULL, "the agent knows too many server addresses");
        return;
    }
    server->dial_once = true;
    server->join_requested = true;
    joins->dialing = true;
}

uint64_t join_requests_update(struct join_requests *joins, const char *address)
{
    (void)queue_take(&joins->queue, &joins->waiting); /* the list has them */
    while (joins->active != NULL || !list_empty(&joins->waiting)) {
        if (joins->active == NULL) {
            join_begin(joins,
                       container_of(list_pop(&joins->waiting), struct reg_cluster_req, reply.link));
        }
        join_advance(joins, address);
        if (joins->active != NULL) {
            return joins->retry_ms > uv_now(joins->loop) ? joins->retry_ms : joins->deadline_ms;
        }
    }
    return UINT64_MAX;
}

void join_requests_on_failure(struct join_requests *joins, const struct dial_failure *failure)
{
    if (!joins->dialing || strcmp(failure->address, joins->result.addresses[joins->tried]) != 0) {
        return;
    }
    if (failure->refusal == AGENT_REFUSED_BUSY || failure->status == E_BUSY ||
        failure->status == E_NOTLEADER) {
        static const uint8_t no_cluster[AGENT_CLUSTER_ID];
        if (memcmp(joins->servers->cluster, no_cluster, sizeof no_cluster) == 0) {
            /* As in Consul, a new agent can join before the first election. It keeps trying. */
            join_finish(joins, 0, "");
            return;
        }
        /* The retries end early, so that the request fails with the server's reason. */
        const uint64_t retry_ms = uv_now(joins->loop) + JOIN_RETRY_MS;
        joins->retry_ms = retry_ms + JOIN_TIMEOUT_MS / 2 < joins->deadline_ms ? retry_ms : 0;
    }
    (void)err_set(&joins->result.why, E_CONN, "%s", failure->why);
    join_give_up_address(joins);
}

void join_requests_on_cancel(struct join_requests *joins)
{
    joins->dialing = false; /* join_advance() finishes the request or dials again */
}

int join_requests_submit(struct join_requests *joins, struct reg_cluster_req *req)
{
    return queue_push(&joins->queue, &req->reply.link);
}

void join_requests_init(struct join_requests *joins,
                        uv_loop_t *loop,
                        struct server_list *servers,
                        struct join_ports ports,
                        void (*wake)(void *),
                        void *wake_arg)
{
    *joins = (struct join_requests){.loop = loop, .servers = servers, .ports = ports};
    queue_init(&joins->queue, JOIN_REQUESTS_MAX, wake, wake_arg);
    list_init(&joins->waiting);
}

void join_requests_stop(struct join_requests *joins)
{
    static const char why[] = "the agent is shutting down";
    queue_close(&joins->queue);
    (void)queue_take(&joins->queue, &joins->waiting); /* the list has them */
    if (joins->active != NULL) {
        join_finish(joins, E_CANCELED, why);
    }
    for (struct list *link; (link = list_pop(&joins->waiting)) != NULL;) {
        join_reply(container_of(link, struct reg_cluster_req, reply.link), E_CANCELED, why);
    }
}

void join_requests_fini(struct join_requests *joins)
{
    queue_fini(&joins->queue);
}
