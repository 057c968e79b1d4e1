/* What the probe threads of other servers are asked.
 *
 *     RENEW  session leases live in the memory of the leader's probe thread
 *     TTL    that of a check lives in the memory of its host's, and the report may come elsewhere,
 *            if the instance is the cluster's (registry/catalog/owned.h). It is a CALL_REPORT; servers of
 *            older versions take a CALL_TTL, which does not tell who reports
 *
 * Either may be done twice: so it is sent again until it is answered or its time is over. A host
 * that has not heard of the check may be a little behind, and is asked again for a moment.
 *
 * A report goes through the leader if the link to the host is cut (relay.c). A host without a lease
 * (contact.h) refuses it, because the leader may already have moved the check. */
#include <stdlib.h>

#include "base/clock.h"
#include "raft/core.h"

enum {
    HOST_HOLD_MS = 1000, /* for a host that cannot be reached; then it may be another one */
    HOST_BEHIND_MS = 200 /* for one that does not know the check */
};

struct renew_wait {
    struct list link;
    struct repl *repl;
    struct reg_probe_req *q;
    uint64_t until_ms;
    uint64_t behind_ms; /* E_NOTFOUND counts from then on */
    uint64_t retry_ms;
    bool unsaid; /* the host takes no CALL_REPORT */
};

static bool renew_is_elsewhere(const struct repl *repl, const struct reg_probe_req *req)
{
    bool ttl = req->op == REG_PROBE_REQ_TTL && req->node.len > 0 &&
               !slice_ieq(req->node, slice_str(repl->options.node_name));
    return repl->peers != NULL && (ttl || req->op == REG_PROBE_REQ_RENEW);
}

int renew_submit(struct reg_prober *self, struct reg_probe_req *req)
{
    struct repl *repl = container_of(self, struct repl, prober);
    if (!renew_is_elsewhere(repl, req)) {
        return repl->local_prober->submit(repl->local_prober, req);
    }
    req->submitted_ms = clock_mono_ms();
    return queue_push(&repl->renews.in, &req->reply.link);
}

static void renew_finish(struct renew_wait *w, int code)
{
    w->q->code = code;
    (void)queue_push_reply(w->q->reply.to, &w->q->reply.link); /* as in propose.c */
    free(w);
}

/* Nobody can be asked in time. */
static int renew_expired(const struct renew_wait *w)
{
    return w->q->op == REG_PROBE_REQ_TTL ? E_TIMEOUT : E_NOTLEADER;
}

/* Was that the last word? */
static bool renew_is_final(const struct renew_wait *w, int code)
{
    bool behind =
        w->q->op == REG_PROBE_REQ_TTL && code == E_NOTFOUND && core_now_ms(w->repl) < w->behind_ms;
    return code <= 0 && code != E_NOTLEADER && code != E_CANCELED && code != E_FULL && !behind;
}

static void on_answer(void *arg, int status, struct slice body)
{
    struct renew_wait *w = arg;
    struct rd in = rd_of(body);
    int code = (int32_t)rd_u32(&in);
    if (status == E_UNSUPPORTED && w->q->op == REG_PROBE_REQ_TTL && !w->unsaid) {
        w->unsaid = true;
        list_push(&w->repl->renews.waiting, &w->link);
        core_step(w->repl);
    } else if (status == 0 && rd_done(&in) && renew_is_final(w, code)) {
        renew_finish(w, code);
    } else if (status == E_CANCELED && atomic_load(&w->repl->stopping)) {
        renew_finish(w, E_CANCELED); /* it is we who stop, not the one who was asked */
    } else if (core_now_ms(w->repl) >= w->until_ms) {
        renew_finish(w, renew_expired(w));
    } else {
        w->retry_ms = core_now_ms(w->repl) + CORE_BEAT_MS;
        list_push(&w->repl->renews.waiting, &w->link);
    }
}

static bool renew_ask(struct repl *repl, struct renew_wait *w, uint64_t whom)
{
    if (whom == 0 || core_now_ms(repl) < w->retry_ms) {
        return false;
    }
    if (w->q->op == REG_PROBE_REQ_RENEW) {
        peers_call(repl->peers, whom, CALL_RENEW, w->q->session, CORE_ASK_MS, on_answer, w);
        return true;
    }
    struct buf body = BUF_INIT;
    buf_put_bytes(&body, w->q->check_id);
    buf_put_bytes(&body, w->q->status);
    buf_put_bytes(&body, w->q->output);
    if (!w->unsaid) {
        buf_put_bytes(&body, w->q->by.accessor);
        buf_put_bytes(&body, w->q->by.address);
        buf_put_bytes(&body, w->q->by.server);
        const bool conditional = w->q->has_owner || w->q->create_index != 0 || w->q->same_status;
        if (conditional && reg_feature_version(repl->options.store) >= FEATURE_HEARTBEAT_OWNER) {
            buf_put_u64(&body, w->q->create_index);
            buf_put_u8(&body, w->q->same_status);
            buf_put_u8(&body, w->q->has_owner);
            buf_put_bytes(&body, w->q->owner);
        }
    }
    bool good = buf_ok(&body);
    if (good) {
        relay_send(repl, whom, w->unsaid ? CALL_TTL : CALL_REPORT, buf_slice(&body), HOST_HOLD_MS,
                   on_answer, w);
    }
    buf_fini(&body);
    return good;
}

/* RENEW: here, when we lead; else to whoever does. False: nobody can be asked now. */
static bool renew_try(struct repl *repl, struct renew_wait *w)
{
    if (w->q->op == REG_PROBE_REQ_TTL) {
        return renew_ask(repl, w, relay_find(repl, w->q->node));
    }
    if (status_leads_with_store(repl)) {
        if (repl->local_prober->submit(repl->local_prober, w->q) == 0) {
            free(w); /* the prober answers */
        } else {
            renew_finish(w, E_FULL);
        }
        return true;
    }
    return renew_ask(repl, w, core_leader(repl));
}

static void renew_dequeue(struct repl *repl)
{
    struct list taken;
    struct list *link;
    list_init(&taken);
    (void)queue_take(&repl->renews.in, &taken); /* how many does not matter */
    while ((link = list_pop(&taken)) != NULL) {
        struct reg_reply *reply = container_of(link, struct reg_reply, link);
        struct reg_probe_req *q = container_of(reply, struct reg_probe_req, reply);
        struct renew_wait *w = calloc(1, sizeof *w);
        if (w == NULL) {
            q->code = E_NOMEM;
            (void)queue_push_reply(q->reply.to, &q->reply.link);
            continue;
        }
        uint64_t now_ms = core_now_ms(repl);
        *w = (struct renew_wait){.repl = repl, .q = q, .behind_ms = now_ms + HOST_BEHIND_MS};
        w->until_ms = now_ms + (q->op == REG_PROBE_REQ_TTL ? HOST_HOLD_MS : repl->options.hold_ms);
        w->retry_ms = q->delayed ? now_ms + CORE_BEAT_MS : 0;
        list_init(&w->link);
        list_push(&repl->renews.waiting, &w->link);
    }
}

void renew_step(struct repl *repl)
{
    renew_dequeue(repl);
    struct list now;
    struct list *link;
    list_init(&now);
    list_splice(&now, &repl->renews.waiting);
    while ((link = list_pop(&now)) != NULL) {
        struct renew_wait *w = container_of(link, struct renew_wait, link);
        if (atomic_load(&repl->stopping)) {
            renew_finish(w, E_CANCELED);
        } else if (w->q->op == REG_PROBE_REQ_TTL && status_is_overdue(repl, w->q->submitted_ms)) {
            renew_finish(w, renew_expired(w)); /* it could overwrite a newer report */
        } else if (renew_try(repl, w)) {
            continue;
        } else if (w->until_ms <= core_now_ms(repl)) {
            renew_finish(w, renew_expired(w));
        } else {
            list_push(&repl->renews.waiting, link);
        }
    }
}

/* ---- asked by other servers ---- */

struct renew_remote {
    struct reg_probe_req q;
    struct peer_call *call;
    struct buf words; /* what @q's slices point into */
};

static void on_renewed(struct reg_reply *reply)
{
    struct reg_probe_req *q = container_of(reply, struct reg_probe_req, reply);
    struct renew_remote *m = container_of(q, struct renew_remote, q);
    struct buf body = BUF_INIT;
    buf_put_u32(&body, (uint32_t)q->code);
    peers_answer(m->call, buf_ok(&body) ? 0 : E_FULL, buf_slice(&body));
    buf_fini(&body);
    buf_fini(&m->words);
    free(m);
}

/* Fill in what is asked for, from m->words. 0 or E_PROTO. */
static int renew_decode(struct renew_remote *m, uint8_t kind)
{
    struct slice all = buf_slice(&m->words);
    if (kind == CALL_RENEW) {
        m->q.op = REG_PROBE_REQ_RENEW;
        m->q.session = all;
        return 0;
    }
    struct rd in = rd_of(all);
    m->q.op = REG_PROBE_REQ_TTL;
    m->q.check_id = rd_bytes(&in);
    m->q.status = rd_bytes(&in);
    m->q.output = rd_bytes(&in);
    if (kind == CALL_REPORT) {
        m->q.by.accessor = rd_bytes(&in);
        m->q.by.address = rd_bytes(&in);
        m->q.by.server = rd_bytes(&in);
    }
    if (kind == CALL_REPORT && rd_left(&in) > 0) {
        m->q.create_index = rd_u64(&in);
        m->q.same_status = rd_u8(&in) != 0;
        m->q.has_owner = rd_u8(&in) != 0;
        m->q.owner = rd_bytes(&in);
    }
    return rd_done(&in) ? 0 : E_PROTO;
}

void renew_call(struct repl *repl, struct peer_call *call, uint8_t kind, struct slice body)
{
    const bool entitled = kind == CALL_RENEW
                              ? status_leads_with_store(repl)
                              : contact_has_lease(&repl->status.contact, core_now_ms(repl));
    bool ours = repl->local_prober != NULL && entitled;
    struct renew_remote *m = ours ? calloc(1, sizeof *m) : NULL;
    int status = E_NOTLEADER;
    if (m != NULL) {
        buf_add_slice(&m->words, body);
        m->call = call;
        m->q.reply = (struct reg_reply){.to = &repl->propose.remote, .done = on_renewed};
        list_init(&m->q.reply.link);
        status = buf_ok(&m->words) ? renew_decode(m, kind) : E_FULL;
        status = status == 0 ? repl->local_prober->submit(repl->local_prober, &m->q) : status;
    }
    if (status != 0) {
        if (m != NULL) {
            buf_fini(&m->words);
        }
        free(m);
        peers_answer(call, status, slice_of(NULL, 0));
    }
}

void renew_init(struct repl *repl)
{
    queue_init(&repl->renews.in, CORE_READ_BARRIERS_MAX, core_wake, repl);
    list_init(&repl->renews.waiting);
}

void renew_fini(struct repl *repl)
{
    renew_step(repl); /* stopping: everything is canceled */
    queue_fini(&repl->renews.in);
}
