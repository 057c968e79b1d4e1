/* Collects the lookup statistics of all servers (registry/lookups/demand.h). A merge runs only
 * while a request waits for one, and needs no leader.
 *
 * A round sends CALL_LOOKUPS to every other member, merges the reports and then releases the
 * requests. One round runs at a time. Requests that arrive during a round wait for the next one, so
 * that each request sees the lookups that preceded it.
 *
 * Sorting a large table takes milliseconds, so reports are encoded and merged on libuv's thread
 * pool. The core's loop does not end before that work has completed. */
#include <stdio.h>
#include <stdlib.h>

#include "raft/core.h"
#include "registry/lookups/lookup_report.h"

enum { WAITING_MAX = 4096 }; /* requests that wait for the next round; others get 503 */

struct lookup_round {
    uv_work_t work;
    struct repl *repl;
    struct list waiting; /* struct reg_reply */
    unsigned n_pending;  /* calls without a response */
    unsigned n_servers;
    struct demand_server servers[PEERS_MAX];
};

/* One report, for all servers that request it while it is being encoded. */
struct lookup_export {
    uv_work_t work;
    struct repl *repl;
    struct buf report;
    unsigned n_calls;
    struct incoming_call *calls[PEERS_MAX];
};

/* ---- Merging ---- */

static void release_round(struct list *waiting)
{
    struct list *link;
    while ((link = list_pop(waiting)) != NULL) {
        calls_reply(container_of(link, struct reg_reply, link));
    }
}

/* Runs on the thread pool. */
static void merge_reports(uv_work_t *work)
{
    struct lookup_round *round = container_of(work, struct lookup_round, work);
    demand_merge(round->repl->options.store, round->servers, round->n_servers);
}

static void on_merged(uv_work_t *work, int status)
{
    struct lookup_round *round = container_of(work, struct lookup_round, work);
    struct repl *repl = round->repl;
    (void)status; /* the work is never canceled */
    release_round(&round->waiting);
    free(round);
    repl->lookups.round = NULL;
    lookup_merge_step(repl);
}

static void merge_when_complete(struct lookup_round *round)
{
    if (round->n_pending == 0) {
        /* This fails only without a work function. */
        (void)uv_queue_work(&round->repl->loop, &round->work, merge_reports, on_merged);
    }
}

static void on_report(const struct outgoing_call *call, int status, struct slice body)
{
    struct lookup_round *round = call->arg;
    if (status == 0 && body.len <= LOOKUP_REPORT_MAX) {
        buf_add_slice(&round->servers[call->tag].report, body);
    }
    round->n_pending--;
    merge_when_complete(round);
}

/* Adds @member to the round, and requests its report if it can respond. */
static void request_report(struct lookup_round *round, const struct raft_server *member)
{
    struct repl *repl = round->repl;
    const struct peer *peer = repl->peers != NULL ? peers_find(repl->peers, member->id) : NULL;
    const struct outgoing_call call = {.kind = CALL_LOOKUPS,
                                       .to = member->id,
                                       .done = on_report,
                                       .arg = round,
                                       .tag = round->n_servers++};
    struct demand_server *server = &round->servers[call.tag];
    (void)snprintf(server->name, sizeof server->name, "%s",
                   peer != NULL && peer->has_hello ? peer->hello.name : member->address);
    /* A silent server is not called, so that it delays only the requests of the first second. */
    if (peer != NULL && core_now_ms(repl) < peer->heard_ms + LOOKUPS_TIMEOUT_MS) {
        round->n_pending++;
        call_send(repl, call, slice_of(NULL, 0));
    }
}

void lookup_merge_step(struct repl *repl)
{
    const bool stopping = atomic_load(&repl->stopping) || repl->closed;
    struct list waiting;
    list_init(&waiting);
    if ((repl->lookups.round != NULL && !stopping) ||
        queue_take(&repl->lookups.in, &waiting) == 0) {
        return;
    }
    struct lookup_round *round = stopping ? NULL : calloc(1, sizeof *round);
    if (round == NULL) {
        release_round(&waiting); /* the requests show the previous data, with its time */
        return;
    }
    round->repl = repl;
    list_init(&round->waiting);
    list_splice(&round->waiting, &waiting);
    repl->lookups.round = round;
    const struct raft_configuration *members = &repl->raft.configuration;
    for (unsigned i = 0; i < members->n && round->n_servers < PEERS_MAX; i++) {
        if (members->servers[i].id != repl->options.id) {
            request_report(round, &members->servers[i]);
        }
    }
    merge_when_complete(round);
}

/* ---- Reports for other servers ---- */

/* Runs on the thread pool. */
static void encode_lookup_report(uv_work_t *work)
{
    struct lookup_export *outgoing = container_of(work, struct lookup_export, work);
    demand_report(outgoing->repl->options.store, &outgoing->report);
}

static void on_encoded(uv_work_t *work, int status)
{
    struct lookup_export *outgoing = container_of(work, struct lookup_export, work);
    const bool ok = status == 0 && buf_ok(&outgoing->report);
    outgoing->repl->lookups.outgoing = NULL;
    for (unsigned i = 0; i < outgoing->n_calls; i++) {
        buf_add_slice(&outgoing->calls[i]->response,
                      ok ? buf_slice(&outgoing->report) : slice_of(NULL, 0));
        call_respond(outgoing->calls[i], ok ? 0 : E_NOMEM);
    }
    buf_fini(&outgoing->report);
    free(outgoing);
}

int lookup_merge_serve(struct repl *repl, struct incoming_call *call)
{
    const bool idle = repl->lookups.outgoing == NULL;
    struct lookup_export *outgoing = idle ? calloc(1, sizeof *outgoing) : repl->lookups.outgoing;
    if (idle && outgoing != NULL) {
        outgoing->repl = repl;
        repl->lookups.outgoing = outgoing;
        /* This fails only without a work function. */
        (void)uv_queue_work(&repl->loop, &outgoing->work, encode_lookup_report, on_encoded);
    }
    if (outgoing == NULL || outgoing->n_calls == PEERS_MAX) {
        return E_FULL;
    }
    outgoing->calls[outgoing->n_calls++] = call;
    return CALL_DEFERRED;
}

/* ---- Setup ---- */

int lookup_merge_submit(struct reg_cluster *self, struct reg_reply *reply)
{
    return queue_push(&container_of(self, struct repl, cluster)->lookups.in, &reply->link);
}

void lookup_merge_init(struct repl *repl)
{
    queue_init(&repl->lookups.in, WAITING_MAX, core_wake, repl);
}
