/* A job probes the queried check first. If that succeeds, it probes the other healthy checks of the
 * instance, one after another, to find out whether this server could own the instance. An instance
 * moves only to a server where strictly more of its checks succeed, so it cannot move back and
 * forth between two servers that each reach a part of it. */
#include "healthcheck/remote.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "healthcheck/round.h"

enum { QUERY_CHECK = 1, QUERY_ADDRESS = 2, QUERY_UDP_ADDRESS = 3 };
enum { FLAG_SILENT = 1, FLAG_CAN_OWN = 2 };
enum {
    SIBLINGS_MAX = 16,      /* an instance with more healthy network checks does not move */
    SIBLINGS_EXTRA_MS = 250 /* the time for them, beyond the timeout of the query */
};

#define NS_PER_MS ((uint64_t)1000000)

struct job {
    struct list link; /* in hc->remote_jobs */
    struct hc *hc;
    struct reg_remote_probe *req;
    struct hc_probe probe;
    struct buf definition; /* of the queried check; empty for an address */
    struct buf siblings;   /* the definitions of the other checks, each with its length */
    struct rd next_sibling;
    struct reg_check view; /* the definition that is being probed */
    uint64_t deadline_ns;
    uint64_t lost_ns; /* of the schedule, when the job started */
    bool has_result;  /* the queried check has been probed */
    struct hc_remote_result result;
    struct buf output;
};

/* ---- queries and results ---- */

unsigned hc_remote_timeout_ms(const struct reg_probe *def)
{
    const int64_t ns = def->timeout_ns > 0 ? def->timeout_ns : HC_TIMEOUT_DEFAULT_NS;
    const uint64_t ms = ((uint64_t)ns + NS_PER_MS - 1) / NS_PER_MS;
    return ms < HC_REMOTE_TIMEOUT_MAX_MS ? (unsigned)ms : HC_REMOTE_TIMEOUT_MAX_MS;
}

bool hc_remote_parse_target(const struct reg_probe *def, struct url *url)
{
    struct slice target = def->target;
    struct errmsg e;
    *url = (struct url){0};
    if (def->kind == REG_PROBE_HTTP) {
        return url_parse(target, url, &e) == 0;
    }
    if (def->kind == REG_PROBE_GRPC) {
        const char *slash = target.len == 0 ? NULL : memchr(target.p, '/', target.len);
        target.len = slash == NULL ? target.len : (size_t)(slash - target.p);
    }
    if (url_hostport_split(target, &url->host, &url->port, &e) != 0) {
        return false;
    }
    url->zone = url_zone_split(&url->host);
    return true;
}

/* Returns true if the target of @def depends on the machine that runs the probe: it is that
 * machine, or its IPv6 zone names an interface of that machine. */
static bool target_is_loopback(const struct reg_probe *def)
{
    struct url url;
    return hc_remote_parse_target(def, &url) &&
           (url_is_loopback(url.host) || url.host.len == 0 || url.zone.len > 0 ||
            slice_is(url.host, "0.0.0.0") || slice_is(url.host, "::"));
}

bool hc_remote_is_possible(struct hc *hc, const struct reg_probe *def)
{
    struct reg_node self;
    if (!hc_probe_goes_out(def->kind)) {
        return false;
    }
    /* Servers with loopback addresses all run on one machine. */
    return !target_is_loopback(def) ||
           (reg_node_find(hc->reader, hc->node, &self) && url_is_loopback(self.address));
}

static void query_begin(struct buf *b, uint8_t kind, bool urgent, unsigned timeout_ms)
{
    buf_put_u8(b, kind);
    buf_put_u8(b, urgent);
    buf_put_u32(b, timeout_ms);
}

void hc_remote_check_query(struct buf *b,
                           const struct hc_check *check,
                           unsigned timeout_ms,
                           bool urgent)
{
    query_begin(b, QUERY_CHECK, urgent, timeout_ms);
    buf_put_bytes(b, check->node);
    buf_put_bytes(b, check->id);
    buf_put_u64(b, hash64(0, buf_slice(&check->def)));
}

void hc_remote_address_query(struct buf *b,
                             struct slice address,
                             bool udp,
                             unsigned timeout_ms,
                             bool urgent)
{
    query_begin(b, udp ? QUERY_UDP_ADDRESS : QUERY_ADDRESS, urgent, timeout_ms);
    buf_put_bytes(b, address);
}

static void result_encode(struct buf *b, const struct hc_remote_result *result)
{
    buf_put_u8(b, (uint8_t)result->status);
    buf_put_u8(b, (uint8_t)result->cause);
    buf_put_u8(b, (result->silent ? FLAG_SILENT : 0) | (result->can_own ? FLAG_CAN_OWN : 0));
    buf_put_bytes(b, result->output);
}

int hc_remote_result_decode(struct slice bytes, struct hc_remote_result *out)
{
    struct rd in = rd_of(bytes);
    const uint8_t status = rd_u8(&in);
    const uint8_t cause = rd_u8(&in);
    const uint8_t flags = rd_u8(&in);
    const struct slice output = rd_bytes(&in);
    if (!rd_done(&in) || status > REG_CRITICAL || cause > HC_CAUSE_UNREACHED ||
        output.len > HC_REMOTE_OUTPUT_MAX) {
        return E_PROTO;
    }
    *out = (struct hc_remote_result){.status = (enum reg_status)status,
                                     .cause = (enum hc_cause)cause,
                                     .silent = (flags & FLAG_SILENT) != 0,
                                     .can_own = (flags & FLAG_CAN_OWN) != 0,
                                     .output = output};
    return 0;
}

/* ---- jobs ---- */

static void job_finish(struct job *job, int code)
{
    struct hc *hc = job->hc;
    if (code == 0) {
        job->result.output = buf_slice(&job->output);
        result_encode(&job->req->response, &job->result);
    }
    reg_remote_probe_reply(job->req, buf_ok(&job->req->response) ? code : E_FULL);
    list_remove(&job->link);
    hc_probe_fini(&job->probe);
    buf_fini(&job->definition);
    buf_fini(&job->siblings);
    buf_fini(&job->output);
    free(job);
    hc_pool_release(&hc->pool);
}

/* Probes job->view for at most @limit_ns. */
static void job_probe(struct job *job, uint64_t limit_ns)
{
    struct reg_probe *def = &job->view.probe;
    const uint64_t own_ns = hc_remote_timeout_ms(def) * NS_PER_MS;
    def->timeout_ns = (int64_t)(own_ns < limit_ns ? own_ns : limit_ns);
    const int32_t server_max = (int32_t)job->hc->options.settings.output_max;
    const bool own_max = def->output_max > 0 && def->output_max < server_max;
    hc_probe_start(&job->probe, def, (size_t)(own_max ? def->output_max : server_max));
}

/* Collects the healthy network checks of the instance, except the queried one. Returns false if the
 * instance has a check that depends on its current server, or too many checks. */
static bool job_collect_siblings(struct job *job)
{
    struct hc *hc = job->hc;
    struct reg_iter it;
    struct reg_check other;
    unsigned n = 0;
    bool portable = true;
    reg_read_begin(hc->reader);
    reg_instance_checks(hc->reader, &it, job->view.node, job->view.service_id);
    while (portable && reg_checks_next(&it, &other)) {
        if (!hc_probe_runs(other.probe.kind) || !reg_origin_is_agent(other.origin) ||
            slice_eq(other.check_id, job->view.check_id)) {
            continue;
        }
        portable = hc_remote_is_possible(hc, &other.probe);
        if (portable && reg_status_of(other.status) != REG_CRITICAL) {
            buf_reset(&hc->scratch);
            hc_definition_encode(&hc->scratch, &other);
            buf_put_bytes(&job->siblings, buf_slice(&hc->scratch));
            portable = ++n <= SIBLINGS_MAX && buf_ok(&hc->scratch);
        }
    }
    reg_iter_end(&it);
    reg_read_end(hc->reader);
    job->next_sibling = rd_of(buf_slice(&job->siblings));
    return portable && buf_ok(&job->siblings);
}

/* Records the result of the queried check. Returns true if the instance may be able to move. */
static bool job_keep_result(struct job *job)
{
    const struct hc_probe *probe = &job->probe;
    const size_t len = probe->output.len;
    job->has_result = true;
    job->result = (struct hc_remote_result){
        .status = probe->status, .cause = probe->cause, .silent = probe->silent};
    buf_add(&job->output, probe->output.p, len < HC_REMOTE_OUTPUT_MAX ? len : HC_REMOTE_OUTPUT_MAX);
    return probe->status != REG_CRITICAL && job->view.service_id.len > 0 &&
           job_collect_siblings(job);
}

static void on_probe_done(struct hc_probe *probe)
{
    struct job *job = container_of(probe, struct job, probe);
    if (probe->canceled || job->hc->stopping) {
        job_finish(job, E_CANCELED);
        return;
    }
    if (hc_stalled_since(job->hc, job->lost_ns)) {
        job_finish(job, E_AGAIN);
        return;
    }
    const bool portable = job->has_result ? probe->status != REG_CRITICAL : job_keep_result(job);
    const uint64_t now_ns = hc_loop_now();
    job->result.can_own = portable && rd_left(&job->next_sibling) == 0;
    if (portable && !job->result.can_own && now_ns < job->deadline_ns &&
        reg_check_decode(rd_bytes(&job->next_sibling), &job->view) == 0) {
        job_probe(job, job->deadline_ns - now_ns);
    } else {
        job_finish(job, 0);
    }
}

/* Reads the definition of the check that the rest of the query names. Returns 0 or a reply code. */
static int job_load_check(struct job *job, struct rd *query)
{
    struct hc *hc = job->hc;
    const struct slice node = rd_bytes(query);
    const struct slice id = rd_bytes(query);
    const uint64_t hash = rd_u64(query);
    if (!rd_done(query) || node.len == 0 || id.len == 0) {
        return E_PROTO;
    }
    struct reg_check check;
    int rc = E_AGAIN;
    reg_read_begin(hc->reader);
    if (reg_check_find(hc->reader, node, id, &check) && hc_probe_goes_out(check.probe.kind)) {
        rc = check.origin == REG_ORIGIN_CATALOG && !hc->options.settings.external ? E_DENIED : 0;
        hc_definition_encode(&job->definition, &check);
    }
    reg_read_end(hc->reader);
    if (rc != 0) {
        return rc;
    }
    const struct slice definition = buf_slice(&job->definition);
    const bool same = buf_ok(&job->definition) && hash64(0, definition) == hash;
    return same && reg_check_decode(definition, &job->view) == 0 ? 0 : E_AGAIN;
}

static int job_load_address(struct job *job, struct rd *query, uint8_t kind, uint64_t timeout_ns)
{
    job->view.probe =
        (struct reg_probe){.kind = kind == QUERY_UDP_ADDRESS ? REG_PROBE_UDP : REG_PROBE_TCP,
                           .target = rd_bytes(query),
                           .timeout_ns = (int64_t)timeout_ns};
    return rd_done(query) ? 0 : E_PROTO;
}

static void job_start(struct hc *hc, struct reg_remote_probe *req)
{
    struct rd query = rd_of(req->query);
    const uint8_t kind = rd_u8(&query);
    const bool urgent = rd_u8(&query) != 0;
    const uint32_t timeout_ms = rd_u32(&query);
    if (kind < QUERY_CHECK || kind > QUERY_UDP_ADDRESS || timeout_ms == 0 ||
        timeout_ms > HC_REMOTE_TIMEOUT_MAX_MS) {
        reg_remote_probe_reply(req, E_PROTO);
        return;
    }
    struct job *job = calloc(1, sizeof *job);
    if (job == NULL || !hc_pool_reserve(&hc->pool, urgent)) {
        free(job);
        reg_remote_probe_reply(req, E_FULL);
        return;
    }
    const uint64_t timeout_ns = timeout_ms * NS_PER_MS;
    job->hc = hc;
    job->req = req;
    job->deadline_ns = hc_loop_now() + timeout_ns + SIBLINGS_EXTRA_MS * NS_PER_MS;
    job->lost_ns = hc->loop.schedule.lost_ns;
    list_init(&job->link);
    list_push(&hc->remote_jobs, &job->link);
    hc_probe_init(&job->probe, &hc->loop, on_probe_done);
    const int rc = kind == QUERY_CHECK ? job_load_check(job, &query)
                                       : job_load_address(job, &query, kind, timeout_ns);
    if (rc == 0) {
        job_probe(job, timeout_ns);
    } else {
        job_finish(job, rc);
    }
}

void hc_remote_run(struct hc *hc)
{
    struct list requests;
    struct list *link;
    list_init(&requests);
    (void)queue_take(&hc->remote_requests, &requests); /* the count is not needed */
    while ((link = list_pop(&requests)) != NULL) {
        struct reg_remote_probe *req = container_of(link, struct reg_remote_probe, reply.link);
        if (hc->stopping) {
            reg_remote_probe_reply(req, E_CANCELED);
        } else if (req->op == REG_REMOTE_ADDRESS) {
            hc_round_probe_address(hc, req);
        } else {
            job_start(hc, req);
        }
    }
}

void hc_remote_stop(struct hc *hc)
{
    queue_close(&hc->remote_requests);
    hc_remote_run(hc);
    for (struct list *link = hc->remote_jobs.next; link != &hc->remote_jobs; link = link->next) {
        hc_probe_cancel(&container_of(link, struct job, link)->probe); /* the job ends later */
    }
    if (hc->options.peers != NULL) {
        hc->options.peers->close(hc->options.peers);
    }
}
