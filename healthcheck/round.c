/* A round stays allocated until every call has returned, also after it is decided or abandoned.
 * raft/ limits the calls to each server, which limits these rounds too. */
#include "healthcheck/round.h"

#include <stdlib.h>

#include "healthcheck/live_servers.h"

enum {
    CALLS_MAX = 8,          /* servers that one round queries */
    CALL_EXTRA_MS = 750,    /* the time for a call, beyond the timeout of its probe */
    ADDRESS_ROUNDS_MAX = 64 /* REG_REMOTE_ADDRESS requests at once */
};

struct call {
    struct reg_remote_probe req;
    struct hc_round *round;
};

struct hc_round {
    struct hc *hc;
    void (*done)(void *arg, const struct hc_verdict *verdict); /* NULL: decided or abandoned */
    void *arg;
    struct buf text; /* the query, then the server names, each with its length */
    uint64_t term;
    uint64_t lost_ns;   /* of the schedule, when the round started */
    unsigned n_servers; /* that take part, including this one */
    unsigned n_calls;
    unsigned n_pending;
    unsigned n_failed;
    unsigned n_silent;
    bool rejected; /* a server was refused, so silence is no evidence of health */
    bool busy;
    bool is_speculative;
    const struct call *success; /* the first call that reached the target */
    const struct call *silent;  /* a call whose UDP probe got no response */
    struct call calls[];
};

struct address_request {
    struct hc *hc;
    struct reg_remote_probe *req;
};

/* Appends the names of the other live servers, at most @max, and returns their number. */
static unsigned peers_append(struct hc *hc, struct buf *names, unsigned max)
{
    struct hc_servers servers;
    unsigned n = 0;
    hc_servers_list(hc->reader, &servers);
    const uint64_t first = servers.n == 0 ? 0 : rng_below(&hc->loop.rng, servers.n);
    for (unsigned i = 0; i < servers.n && n < max; i++) {
        const struct slice name = servers.names[(first + i) % servers.n];
        if (!slice_ieq(name, hc->node)) {
            buf_put_bytes(names, name);
            n++;
        }
    }
    return n;
}

bool hc_round_is_possible(struct hc *hc)
{
    struct hc_servers servers;
    if (hc->options.peers == NULL) {
        return false;
    }
    hc_servers_list(hc->reader, &servers);
    return servers.n > 1 || (servers.n == 1 && !slice_ieq(servers.names[0], hc->node));
}

/* After a stall or an election the results may be old. */
static bool round_is_current(const struct hc_round *round)
{
    return round->term != 0 &&
           round->term == reg_proposer_status(round->hc->options.proposer).term &&
           !hc_stalled_since(round->hc, round->lost_ns);
}

bool hc_round_is_confirmed(const struct hc_round *round)
{
    const unsigned n_failed = round->n_failed + (round->rejected ? round->n_silent : 0);
    const unsigned n_needed = round->n_servers <= 2 ? round->n_servers : round->n_servers - 1;
    return n_failed >= n_needed && round_is_current(round);
}

bool hc_round_is_futile(const struct hc_round *round)
{
    return round->success == NULL &&
           !(round->n_pending == 0 ? hc_round_is_confirmed(round) : round_is_current(round));
}

/* Reports the verdict. @success is the call that reached the target, or NULL. */
static void round_decide(struct hc_round *round, const struct call *success)
{
    struct hc_verdict verdict = {
        .outcome = HC_OUTCOME_UNKNOWN, .busy = round->busy, .rejected = round->rejected};
    if (success != NULL &&
        hc_remote_result_decode(buf_slice(&success->req.response), &verdict.result) == 0) {
        verdict.outcome = HC_OUTCOME_REACHED;
        verdict.server = success->req.server;
    } else if (hc_round_is_confirmed(round)) {
        verdict.outcome = HC_OUTCOME_FAILED;
    }
    void (*done)(void *arg, const struct hc_verdict *verdict) = round->done;
    round->done = NULL;
    done(round->arg, &verdict);
}

static void round_count(struct hc_round *round, const struct call *call)
{
    struct hc_remote_result result;
    const int code = call->req.code;
    if (code == E_DENIED || code == E_UNSUPPORTED) {
        round->n_servers--; /* that server never runs this probe */
    } else if (code != 0 || hc_remote_result_decode(buf_slice(&call->req.response), &result) != 0) {
        round->busy = round->busy || code == E_FULL;
    } else if (result.status == REG_CRITICAL) {
        round->n_failed++;
        round->rejected = round->rejected || result.cause == HC_CAUSE_REJECTED;
    } else if (result.silent) {
        round->n_silent++;
        round->silent = call;
    } else if (round->success == NULL) {
        round->success = call;
    }
}

static void round_free(struct hc_round *round)
{
    for (unsigned i = 0; i < round->n_calls; i++) {
        buf_fini(&round->calls[i].req.response);
    }
    round->hc->n_rounds--;
    buf_fini(&round->text);
    free(round);
}

/* Decides the round as soon as that is possible, and frees it when it is over. */
static void round_advance(struct hc_round *round)
{
    if (round->is_speculative) {
        return;
    }
    if (round->done != NULL && round->success != NULL) {
        round_decide(round, round->success);
    } else if (round->done != NULL && round->n_pending == 0) {
        round_decide(round, round->rejected ? NULL : round->silent);
    }
    if (round->n_pending == 0) {
        round_free(round);
    }
}

void hc_round_resume(struct hc_round *round)
{
    round->is_speculative = false;
    round_advance(round);
}

void hc_round_conclude(struct hc_round *round)
{
    if (hc_round_is_confirmed(round)) {
        round_decide(round, NULL); /* a pending call frees the round */
    }
}

void hc_round_abandon(struct hc_round *round)
{
    round->done = NULL;
    round->is_speculative = false;
    round_advance(round);
}

static void on_call_done(struct reg_reply *reply)
{
    const struct call *call = container_of(reply, struct call, req.reply);
    struct hc_round *round = call->round;
    if (round->done != NULL) {
        round_count(round, call);
    }
    round->n_pending--;
    round_advance(round);
}

static void round_send(struct hc_round *round, unsigned timeout_ms)
{
    struct hc *hc = round->hc;
    struct rd text = rd_of(buf_slice(&round->text));
    const struct slice query = rd_bytes(&text);
    for (unsigned i = 0; i < round->n_calls; i++) {
        struct reg_remote_probe *req = &round->calls[i].req;
        round->calls[i].round = round;
        *req = (struct reg_remote_probe){.reply = {.to = &hc->replies, .done = on_call_done},
                                         .op = REG_REMOTE_QUERY,
                                         .server = rd_bytes(&text),
                                         .query = query,
                                         .timeout_ms = timeout_ms + CALL_EXTRA_MS};
        list_init(&req->reply.link);
        const int rc = slice_ieq(req->server, hc->node)
                           ? queue_push(&hc->remote_requests, &req->reply.link)
                           : hc->options.peers->submit(hc->options.peers, req);
        if (rc != 0) {
            reg_remote_probe_reply(req, rc);
        }
    }
}

struct hc_round *hc_round_start(struct hc *hc, const struct hc_round_options *options)
{
    struct buf text = BUF_INIT;
    buf_put_bytes(&text, options->query);
    if (options->with_self) {
        buf_put_bytes(&text, hc->node);
    }
    reg_read_begin(hc->reader);
    const unsigned n_peers = peers_append(hc, &text, CALLS_MAX);
    reg_read_end(hc->reader);
    const unsigned n_calls = n_peers + (options->with_self ? 1 : 0);
    struct hc_round *round = n_calls > 0 && buf_ok(&text)
                                 ? calloc(1, sizeof *round + n_calls * sizeof(struct call))
                                 : NULL;
    if (round == NULL) {
        buf_fini(&text);
        return NULL;
    }
    round->hc = hc;
    round->done = options->done;
    round->arg = options->arg;
    round->is_speculative = options->is_speculative;
    round->text = text;
    round->term = reg_proposer_status(hc->options.proposer).term;
    round->lost_ns = hc->loop.schedule.lost_ns;
    round->n_servers = n_peers + 1;
    round->n_calls = round->n_pending = n_calls;
    round->n_failed = options->with_self ? 0 : 1;
    round->rejected = !options->with_self && options->cause == HC_CAUSE_REJECTED;
    hc->n_rounds++;
    round_send(round, options->timeout_ms);
    return round;
}

/* ---- one-off probes of an address ---- */

static void on_address_done(void *arg, const struct hc_verdict *verdict)
{
    static const int codes[] = {
        [HC_OUTCOME_REACHED] = 0, [HC_OUTCOME_FAILED] = E_CONN, [HC_OUTCOME_UNKNOWN] = E_AGAIN};
    struct address_request *request = arg;
    request->hc->n_address_rounds--;
    request->req->refused = verdict->rejected;
    reg_remote_probe_reply(request->req, codes[verdict->outcome]);
    free(request);
}

static int address_round_start(struct hc *hc, struct reg_remote_probe *req)
{
    struct slice host;
    uint16_t port;
    struct errmsg e;
    if (hc->options.peers == NULL) {
        return E_UNSUPPORTED;
    }
    if (url_hostport_split(req->query, &host, &port, &e) != 0 || req->timeout_ms == 0 ||
        req->timeout_ms > HC_REMOTE_TIMEOUT_MAX_MS) {
        return E_INVAL;
    }
    buf_reset(&hc->scratch);
    hc_remote_address_query(&hc->scratch, req->query, req->udp, req->timeout_ms, false);
    const bool room = hc->n_address_rounds < ADDRESS_ROUNDS_MAX && buf_ok(&hc->scratch);
    struct address_request *request = room ? malloc(sizeof *request) : NULL;
    const struct hc_round_options options = {.query = buf_slice(&hc->scratch),
                                             .timeout_ms = req->timeout_ms,
                                             .with_self = true,
                                             .done = on_address_done,
                                             .arg = request};
    if (request == NULL || hc_round_start(hc, &options) == NULL) {
        free(request);
        return E_FULL;
    }
    *request = (struct address_request){.hc = hc, .req = req};
    hc->n_address_rounds++;
    return 0;
}

void hc_round_probe_address(struct hc *hc, struct reg_remote_probe *req)
{
    const int rc = address_round_start(hc, req);
    if (rc != 0) {
        reg_remote_probe_reply(req, rc);
    }
}
