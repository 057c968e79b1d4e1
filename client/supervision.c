/* register.c decides when to register and deregister. This file inserts steps after its reads of
 * the instance:
 *
 *     the instance has no address     ──► FIND_NODE, before the first read
 *     a predecessor left the instance ──► REMOVE_STALE ──► register
 *     a predecessor's drain is active ──► END_DRAIN
 *     supervision_drain()             ──► BEGIN_DRAIN ──► CONFIRM_DRAIN
 *     the predecessor still runs at the exit ──► HAND_BACK, in place of the deregistration
 *     the instance is still bound to a former server ──► REMOVE_FORMER
 *
 * A failed step is never repeated directly: the next read selects it again if it is still needed.
 * A drain is the maintenance mode with DRAIN_REASON. Any other maintenance is an operator's. */
#include "client/supervision.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/net/drain_reason.h"
#include "base/thread.h"
#include "client/call.h"
#include "client/fail.h"
#include "client/placement.h"
#include "client/register_private.h"

#define OLDEST_STAMP "0"

enum {
    READ_INTERVAL_MS = 5000,
    DRAIN_RETRY_MS = 100,
    DRAIN_READ_MS = 500, /* a successor that fails can end the drain and hand the instance back */
    FAILOVER_MS = 1500,  /* above the second for which a client agent waits for its servers */
    NODE_FAILURE_MS = 2500, /* until lookups omit the entries of a stopped server */
    /* Reading checks costs a server more, so it slows down after the first period if they pass, and
     * after the second in any case. */
    SETTLE_MS = 10000,
    STARTUP_MAX_MS = 300000,
    CHECKS_INTERVAL_MS = 30000 /* from then on */
};

enum step {
    NO_STEP,
    FIND_NODE,
    REMOVE_STALE,
    END_DRAIN,
    BEGIN_DRAIN,
    CONFIRM_DRAIN,
    HAND_BACK,
    REMOVE_FORMER
};

struct supervision {
    struct rollcall_registration registration; /* service.body is the complete definition */
    struct supervision_options options;
    enum step next_step;
    enum step step;    /* of the request under way */
    bool reads_checks; /* the request under way does */
    uint64_t registered_ms;
    uint64_t checks_read_ms;
    bool has_passed; /* since the last registration */
    bool may_have_been_listed;
    bool has_reported_failure; /* the log's last line about the checks */
    bool has_removed_stale;
    bool has_taken_over;    /* it has replaced the instance of a process on the same port */
    bool keeps_maintenance; /* an operator's, as of the last read of the checks */
    bool has_seen_drain;    /* in that read */
    bool is_draining;
    enum supervision_drain drain;
    char node[NOTE_SIZE]; /* of the instance, at the start of the drain */
    struct placement placement;
    bool hands_back;
    char note[NOTE_SIZE];
};

/* The instance in a response of agent/health/service/id. */
struct listing {
    bool exists;
    bool has_same_address;
    bool has_drain;
    bool has_operator_maintenance;
    bool is_critical;       /* a check other than maintenance is */
    char output[NOTE_SIZE]; /* of such a check */
    char node[NOTE_SIZE];
};

static struct supervision *supervision_of(struct task *t)
{
    return container_of(t, struct supervision, registration.task);
}

static const char *supervision_text(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text != NULL ? text : "";
}

/* Node checks are ignored. */
static void supervision_read_checks(const json_t *checks, struct listing *out)
{
    for (size_t i = 0; i < json_array_size(checks); i++) {
        const json_t *check = json_array_get(checks, i);
        const struct slice id = slice_str(supervision_text(check, "CheckID"));
        if (supervision_text(check, "ServiceID")[0] == '\0') {
            continue;
        }
        (void)snprintf(out->node, sizeof out->node, "%s", /* it may be truncated */
                       supervision_text(check, "Node"));
        if (strcmp(supervision_text(check, "Notes"), DRAIN_REASON) == 0) {
            out->has_drain = true;
        } else if (slice_starts(id, SLICE_LIT("_service_maintenance")) ||
                   slice_starts(id, SLICE_LIT("_node_maintenance"))) {
            out->has_operator_maintenance = true;
        } else if (strcmp(supervision_text(check, "Status"), "critical") == 0) {
            out->is_critical = true;
            (void)snprintf(out->output, sizeof out->output, "%s", /* it may be truncated */
                           supervision_text(check, "Output"));
        }
    }
}

static struct listing supervision_read_listing(const struct supervision *s, const struct answer *a)
{
    json_t *root = json_loadb(a->http.body.p, a->http.body.len, 0, NULL);
    const json_t *service = json_object_get(root, "Service");
    struct listing listing = {
        .exists = json_is_object(service),
        .has_same_address = strcmp(supervision_text(service, "Address"),
                                   supervision_text(s->registration.service.body, "Address")) == 0};
    supervision_read_checks(json_object_get(root, "Checks"), &listing);
    json_decref(root);
    return listing;
}

/* ---- requests ---- */

static bool supervision_define(struct supervision *s, const struct server *to)
{
    struct rollcall_registration *r = &s->registration;
    const char *own_address = placement_own_address(r, to);
    json_decref(r->service.body);
    r->service.body = s->options.define(s->options.arg, own_address, s->placement.node_address);
    /* The caller has limited the ID, and the hint may be truncated. */
    (void)snprintf(r->service.id, sizeof r->service.id, "%s",
                   supervision_text(r->service.body, "ID"));
    (void)snprintf(r->denial_hint, sizeof r->denial_hint,
                   "; use a token with the rule service \"%s\" { policy = \"write\" }",
                   supervision_text(r->service.body, "Name"));
    return r->service.body != NULL;
}

static void supervision_ask_to_register(struct supervision *s,
                                        const char *stamp,
                                        struct request *out)
{
    json_t *body = s->registration.service.body;
    request_init(out, "PUT", "/v1/agent/service/register", NULL);
    if (!s->keeps_maintenance &&
        !s->registration.renews_token) { /* in Consul, this parameter ends maintenance */
        request_param(out, "replace-existing-checks", "true");
    }
    const int rc =
        json_object_set_new(json_object_get(body, "Meta"), OWNERSHIP_META_KEY, json_string(stamp));
    char *text = rc == 0 ? json_dumps(body, JSON_COMPACT) : NULL;
    buf_add_str(&out->body, text != NULL ? text : "");
    out->body.failed = out->body.failed || text == NULL;
    free(text);
}

static void supervision_ask_to_deregister(const struct supervision *s,
                                          const char *note,
                                          struct request *out)
{
    request_init(out, "PUT", "/v1/agent/service/deregister/", s->registration.service.id);
    request_param(out, "note", note);
}

static void supervision_ask_step(struct supervision *s, struct request *out)
{
    const struct service *service = &s->registration.service;
    char filter[SERVICE_ID_MAX + 32];
    switch (s->step) {
        case FIND_NODE:
            request_init(out, "GET", placement_node_query(&s->placement, &s->registration), NULL);
            break;
        case REMOVE_STALE:
            supervision_ask_to_deregister(s, "replaced by a new rollcall run", out);
            break;
        case END_DRAIN:
        case BEGIN_DRAIN:
            request_init(out, "PUT", "/v1/agent/service/maintenance/", service->id);
            request_param(out, "enable", s->step == BEGIN_DRAIN ? "true" : "false");
            request_param(out, "reason", DRAIN_REASON);
            break;
        case CONFIRM_DRAIN: /* an agent accepts a write before its servers have committed it */
            (void)snprintf(filter, sizeof filter, "ServiceID == `%s`", service->id); /* it fits */
            /* A lookup by service would record this host as a consumer of the service. */
            request_init(out, "GET", "/v1/health/node/", s->node);
            request_param(out, "filter", filter);
            break;
        case HAND_BACK: /* the predecessor finds an older stamp, and registers again */
            supervision_ask_to_register(s, OLDEST_STAMP, out);
            break;
        case REMOVE_FORMER:
            supervision_ask_to_deregister(s, "moved to another server by rollcall run", out);
            break;
        case NO_STEP:
            break;
    }
}

static bool supervision_needs_checks(const struct supervision *s, uint64_t now_ms)
{
    const enum state state = s->registration.state;
    const bool is_starting =
        now_ms - s->registered_ms < (s->has_passed ? SETTLE_MS : STARTUP_MAX_MS);
    return s->is_draining || state == ABSENT || state == LEAVING ||
           (state == PRESENT && (is_starting || now_ms - s->checks_read_ms >= CHECKS_INTERVAL_MS));
}

static bool supervision_ask(struct task *t,
                            const struct server *to,
                            struct request *out,
                            uint64_t now_ms)
{
    struct supervision *s = supervision_of(t);
    struct rollcall_registration *r = &s->registration;
    if (r->state == PRESENT && !s->is_draining && placement_forget_lost_address(&s->placement, r)) {
        r->state = ABSENT; /* the check of the old instance removes it */
        r->was_registered = r->may_write = s->has_removed_stale = false;
        s->next_step = NO_STEP;
    }
    if (!r->was_registered && !supervision_define(s, to)) {
        t->due_ms = now_ms + RETRY_MAX_MS;
        return false;
    }
    if (!r->was_registered && !placement_accepts(&s->placement, r, to->id)) {
        t->due_ms = now_ms;
        return false;
    }
    if (!t->fresh || r->asked != r->state) { /* otherwise a kept connection was closed: repeat */
        s->step = s->next_step;
    }
    s->next_step = NO_STEP;
    if (s->step == FIND_NODE ||
        (s->step == REMOVE_FORMER && to->id != s->placement.former_server)) {
        s->step = NO_STEP; /* these are selected again if they are still needed */
    }
    if (r->state == ABSENT && !r->was_registered &&
        placement_node_query(&s->placement, r) != NULL) {
        s->step = FIND_NODE;
    }
    if (s->step != NO_STEP) {
        supervision_ask_step(s, out);
    } else {
        registration_begin_request(r, now_ms);
        s->reads_checks = r->reads_owner && supervision_needs_checks(s, now_ms);
        if (r->reads_owner) {
            request_init(out, "GET",
                         s->reads_checks ? "/v1/agent/health/service/id/" : "/v1/agent/service/",
                         r->service.id);
        } else if (r->state == LEAVING) {
            supervision_ask_to_deregister(s, s->note, out);
        } else {
            supervision_ask_to_register(s, r->stamp, out);
        }
    }
    /* A stop cannot wait long for a server that hangs. If all have failed, they may only be slow.
     */
    if ((s->step != NO_STEP || !r->registers) && t->failures <= servers_count(&t->loop->servers)) {
        out->limit_ms = FAILOVER_MS;
    }
    return true;
}

/* ---- responses ---- */

static void supervision_take_step(struct supervision *s, enum step step, uint64_t now_ms)
{
    s->next_step = step;
    s->registration.task.is_preparing = true;
    s->registration.task.due_ms = now_ms;
}

/* Returns true unless the checks in @a lack maintenance. A token without node:read receives no
 * checks, but its response still shows that the servers have a leader. */
static bool supervision_confirms_drain(const struct answer *a)
{
    struct listing listing = {.exists = false};
    json_t *checks = json_loadb(a->http.body.p, a->http.body.len, 0, NULL);
    supervision_read_checks(checks, &listing);
    const bool is_empty = json_array_size(checks) == 0;
    json_decref(checks);
    return is_empty || listing.has_drain || listing.has_operator_maintenance;
}

static void supervision_end_drain_steps(struct supervision *s, uint64_t now_ms)
{
    if (s->drain == SUPERVISION_DRAIN_PENDING) {
        s->drain = SUPERVISION_DRAIN_CONFIRMED;
    }
    s->registration.task.due_ms = now_ms + DRAIN_READ_MS;
}

static bool supervision_on_step(struct supervision *s, const struct answer *a, uint64_t now_ms)
{
    struct rollcall_registration *r = &s->registration;
    const bool succeeded = a->http.status == 200 || registration_is_unknown(a);
    if (s->step == FIND_NODE) {
        placement_on_node(&s->placement, r, a);
        supervision_take_step(s, NO_STEP, now_ms);
        return true;
    }
    if (s->step == REMOVE_FORMER) {
        s->placement.former_server =
            !succeeded && answer_is_trouble(a) ? s->placement.former_server : 0;
        r->task.is_preparing = true; /* that server is not the current one */
        r->task.due_ms = now_ms + OWNER_POLL_MS;
        return true;
    }
    if (!succeeded && answer_is_trouble(a)) {
        return false;
    }
    r->task.due_ms = now_ms;
    if (r->asked != r->state) {
        return true; /* the program has exited meanwhile */
    }
    if (s->step == CONFIRM_DRAIN) {
        r->task.due_ms = now_ms + DRAIN_RETRY_MS;
        if (supervision_confirms_drain(a)) {
            supervision_end_drain_steps(s, now_ms);
        }
    } else if (!succeeded) {
        r->task.due_ms = now_ms + (s->is_draining ? RETRY_MAX_MS : READ_INTERVAL_MS);
        r->task.closing = s->step == HAND_BACK;
        registration_set_refused(r, a);
    } else if (s->step == BEGIN_DRAIN) {
        supervision_take_step(s, CONFIRM_DRAIN, now_ms);
    } else if (s->step == REMOVE_STALE) {
        s->has_removed_stale = true;
    } else if (s->step == END_DRAIN) {
        r->task.due_ms = now_ms + OWNER_POLL_MS;
    } else {
        r->task.closing = true;
        loop_log(r->task.loop, "%s stays registered for the process that still uses its port",
                 r->service.id);
    }
    return true;
}

static void supervision_on_read_while_draining(struct supervision *s,
                                               const struct answer *a,
                                               const struct listing *listing,
                                               enum ownership owner,
                                               uint64_t now_ms)
{
    if (!listing->exists && !registration_is_unknown(a)) {
        s->registration.task.due_ms = now_ms + RETRY_MAX_MS;
        registration_set_refused(&s->registration, a);
    } else if (!listing->exists && s->placement.bound_server != 0 &&
               s->placement.bound_server != s->registration.task.x.server) {
        s->placement.bound_server = 0;
        s->registration.task.due_ms = now_ms + NODE_FAILURE_MS;
    } else if (!listing->exists || (owner != OWNERSHIP_OWN && owner != OWNERSHIP_UNKNOWN) ||
               (s->drain == SUPERVISION_DRAIN_CONFIRMED &&
                (listing->has_drain || listing->has_operator_maintenance))) {
        if (owner == OWNERSHIP_LATER && s->drain == SUPERVISION_DRAIN_PENDING) {
            loop_log(s->registration.task.loop,
                     "a newer command has taken over %s, which stays in lookups",
                     s->registration.service.id);
        }
        supervision_end_drain_steps(s, now_ms);
    } else {
        if (listing->is_critical && !s->may_have_been_listed &&
            now_ms - s->registered_ms < STARTUP_MAX_MS) {
            s->drain = SUPERVISION_DRAIN_UNNECESSARY;
        }
        /* The checks of an unknown node are an empty list. The sizes are equal. */
        (void)snprintf(s->node, sizeof s->node, "%s",
                       listing->node[0] != '\0' ? listing->node : "-");
        supervision_take_step(s, BEGIN_DRAIN, now_ms); /* the checks could still start to pass */
    }
}

/* A registration keeps the status of existing checks, so a predecessor's instance is removed first.
 * It stays if its status is still true, or if an operator's maintenance would be lost. */
static void supervision_on_first_read(struct supervision *s,
                                      const struct listing *listing,
                                      enum ownership owner,
                                      uint64_t now_ms)
{
    const bool has_predecessor =
        listing->exists && listing->has_same_address && owner != OWNERSHIP_OWN;
    s->has_taken_over = s->has_taken_over ||
                        (has_predecessor && s->options.shares_port && owner == OWNERSHIP_EARLIER);
    if (has_predecessor && owner != OWNERSHIP_LATER && !s->options.shares_port &&
        !listing->has_operator_maintenance && !s->has_removed_stale) {
        supervision_take_step(s, REMOVE_STALE, now_ms);
    } else {
        s->registration.may_write = true;
        supervision_take_step(s, NO_STEP, now_ms);
    }
}

/* Logs each change between passing and failing. A failure is normal while the program starts. */
static void supervision_log_health(struct supervision *s,
                                   const struct listing *listing,
                                   uint64_t age_ms)
{
    const struct rollcall_registration *r = &s->registration;
    const bool failure_is_unusual =
        s->has_passed || (age_ms >= SETTLE_MS && listing->output[0] != '\0');
    if (!listing->is_critical && (!s->has_passed || s->has_reported_failure)) {
        s->has_passed = s->may_have_been_listed = true;
        s->has_reported_failure = false;
        loop_log(r->task.loop, "%s passes its checks%s", r->service.id,
                 listing->has_operator_maintenance ? ", but is in maintenance mode" : "");
    } else if (listing->is_critical && failure_is_unusual && !s->has_reported_failure) {
        s->has_reported_failure = true;
        loop_log(r->task.loop, "%s is %s, because a check fails: %s", r->service.id,
                 s->has_passed ? "no longer in lookups" : "not in lookups yet", listing->output);
    }
}

static void supervision_on_own_checks(struct supervision *s,
                                      const struct listing *listing,
                                      uint64_t now_ms)
{
    const uint64_t age_ms = now_ms - s->registered_ms;
    s->checks_read_ms = now_ms;
    s->registration.task.due_ms = now_ms + MIN(MAX(age_ms / 4, OWNER_POLL_MS), READ_INTERVAL_MS);
    if (listing->has_drain) {
        supervision_take_step(s, END_DRAIN, now_ms);
    } else {
        supervision_log_health(s, listing, age_ms);
    }
}

static bool supervision_on_checks(struct supervision *s,
                                  const struct answer *response,
                                  uint64_t now_ms)
{
    struct rollcall_registration *r = &s->registration;
    const struct listing listing = supervision_read_listing(s, response);
    const bool was_handed_back = (s->is_draining || r->state == LEAVING) && r->was_registered &&
                                 ownership_of(response, OLDEST_STAMP, false, "") == OWNERSHIP_OWN;
    const enum ownership owner =
        was_handed_back ? OWNERSHIP_OWN : ownership_of(response, r->stamp, false, "");
    struct answer a = *response;
    a.http.status = listing.exists ? 200 : a.http.status; /* 429 and 503 report the health */
    if (answer_is_trouble(&a) && !registration_is_unknown(&a)) {
        return false; /* without the owner, a deregistration could remove a successor's instance */
    }
    if (r->asked != r->state) {
        return registration_answered(&r->task, &a, now_ms);
    }
    s->has_seen_drain = listing.has_drain;
    s->keeps_maintenance =
        listing.has_operator_maintenance && (listing.has_same_address || owner == OWNERSHIP_OWN);
    if (r->state == LEAVING && owner == OWNERSHIP_OWN && s->hands_back) {
        supervision_take_step(s, HAND_BACK, now_ms);
    } else if (r->state == LEAVING && owner == OWNERSHIP_OWN && s->keeps_maintenance) {
        r->task.closing = true;
        loop_log(r->task.loop,
                 "%s stays registered, so that its maintenance mode survives a restart",
                 r->service.id);
    } else if (r->state == LEAVING && was_handed_back) {
        r->may_write = true;
        supervision_take_step(s, NO_STEP, now_ms);
    } else if (r->state != LEAVING && s->is_draining) {
        supervision_on_read_while_draining(s, &a, &listing, owner, now_ms);
    } else if (r->state == ABSENT && !r->was_registered) {
        supervision_on_first_read(s, &listing, owner, now_ms);
    } else {
        const bool was_refused = r->refused;
        (void)registration_answered(&r->task, &a, now_ms); /* it accepts this status */
        if (r->state == PRESENT && owner == OWNERSHIP_OWN && !r->renews_token) {
            r->refused = was_refused && listing.has_drain; /* END_DRAIN logs a refusal once */
            supervision_on_own_checks(s, &listing, now_ms);
        }
    }
    return true;
}

static bool supervision_answered(struct task *t, const struct answer *a, uint64_t now_ms)
{
    struct supervision *s = supervision_of(t);
    struct rollcall_registration *r = &s->registration;
    if (s->step != NO_STEP) {
        return supervision_on_step(s, a, now_ms);
    }
    const bool registers = r->registers;
    if (registers && a->http.status == 200) {
        s->may_have_been_listed = s->may_have_been_listed || r->was_registered;
        s->registered_ms = now_ms;
        s->has_passed = false;
        placement_on_registered(&s->placement, r, t->x.server);
    }
    const bool accepted =
        s->reads_checks ? supervision_on_checks(s, a, now_ms) : registration_answered(t, a, now_ms);
    if (s->is_draining && r->state != LEAVING) {
        r->may_write = false; /* a draining instance is not registered again */
    } else if (registers && r->state == PRESENT && s->has_seen_drain) {
        t->due_ms = now_ms; /* otherwise the pause prevents a busy loop if no registration lasts */
    } else if (s->placement.former_server != 0 && accepted && r->reads_owner &&
               r->state == PRESENT && s->next_step == NO_STEP && !r->may_write && s->has_passed) {
        supervision_take_step(s, REMOVE_FORMER, now_ms);
        t->next_server = s->placement.former_server;
    } else {
        t->due_ms = MIN(t->due_ms, now_ms + READ_INTERVAL_MS);
    }
    return accepted;
}

static void supervision_failed(struct task *t, int code, const char *why, uint64_t now_ms)
{
    const struct supervision *s = supervision_of(t);
    const bool is_urgent = s->is_draining || s->registration.state == LEAVING;
    registration_failed(t, code, why, now_ms);
    if (s->step == REMOVE_FORMER) {
        t->failures = 0; /* the current server has not failed */
        t->due_ms = now_ms + OWNER_POLL_MS;
    }
    t->due_ms = MIN(t->due_ms, now_ms + (is_urgent ? DRAIN_RETRY_MS : READ_INTERVAL_MS));
    (void)pthread_cond_broadcast(&t->loop->changed);
}

static void supervision_free(struct task *t)
{
    struct supervision *s = supervision_of(t);
    service_fini(&s->registration.service);
    free(s);
}

/* ---- the interface ---- */

int supervision_start(struct rollcall *client,
                      const struct supervision_options *options,
                      struct supervision **out,
                      struct rollcall_error *e)
{
    static const struct task_kind kind = {supervision_ask, supervision_answered, supervision_failed,
                                          registration_end, supervision_free};
    struct supervision *s = calloc(1, sizeof *s);
    if (s == NULL) {
        return fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    s->options = *options;
    s->registration =
        (struct rollcall_registration){.task.kind = &kind,
                                       .client = client,
                                       .service = {.id = "the instance", .has_stamp = true},
                                       .reads_owner = true,
                                       .reads_first = true};
    ownership_new_stamp(s->registration.stamp);
    servers_avoid_host(&client->loop.servers, (struct ip){.len = 0}); /* until it has an address */
    const int rc = task_start(&client->loop, &s->registration.task, e);
    if (rc != 0) {
        free(s);
        return rc;
    }
    *out = s;
    return 0;
}

void supervision_wait_registered(struct supervision *s, uint32_t wait_ms)
{
    const struct rollcall_registration *r = &s->registration;
    struct loop *l = r->task.loop;
    const uint64_t until_ms = clock_mono_ms() + wait_ms;
    (void)pthread_mutex_lock(&l->lock);
    while (!r->was_registered && !r->refused && !s->is_draining &&
           r->task.failures < servers_count(&l->servers) &&
           thread_wait(&l->changed, &l->lock, until_ms)) {
    }
    (void)pthread_mutex_unlock(&l->lock);
}

enum supervision_drain supervision_drain(struct supervision *s)
{
    struct rollcall_registration *r = &s->registration;
    (void)pthread_mutex_lock(&r->task.loop->lock);
    if (!s->is_draining) {
        s->is_draining = true;
        s->drain = r->was_registered ? SUPERVISION_DRAIN_PENDING : SUPERVISION_DRAIN_UNNECESSARY;
        s->next_step = NO_STEP;
        r->task.next_server = 0;
        r->may_write = false;
        r->asked = OUTDATED;
        task_poke(&r->task);
    }
    const enum supervision_drain drain = s->drain;
    (void)pthread_mutex_unlock(&r->task.loop->lock);
    return drain;
}

void supervision_finish(struct supervision *s,
                        const char *note,
                        bool port_is_in_use,
                        uint64_t deadline_ms)
{
    struct loop *l = s->registration.task.loop;
    (void)pthread_mutex_lock(&l->lock);
    (void)snprintf(s->note, sizeof s->note, "%s", note); /* it may be truncated */
    s->hands_back = s->has_taken_over && port_is_in_use;
    s->next_step = NO_STEP;
    s->registration.task.next_server = 0;
    registration_leave(&s->registration);
    s->registration.task.close_by_ms = deadline_ms;
    (void)pthread_mutex_unlock(&l->lock);
}
