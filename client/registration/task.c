/* Each hook builds an event, steps the machine and performs the action. It logs last, because the
 * log callback runs without the lock, and another thread can then step the machine. */
#include "client/registration/task.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "client/call.h"
#include "client/fail.h"

#define HUNG_OUTPUT "the program has stopped calling rollcall_heartbeat()"

enum { DEFINE_RETRY_MS = 1000, PORT_RETRY_MS = 500 };

/* Returns the address in the instance's registration, which may be empty. */
static const char *registration_address(const struct rollcall_registration *r)
{
    if (r->policy.is_supervised) {
        return requests_address(&r->instance);
    }
    const char *address = r->instance.service.address;
    return address != NULL ? address : r->placement.own_address;
}

/* ---- the log ---- */

static void registration_log_accepted(const struct rollcall_registration *r, const struct answer *a)
{
    const struct service *s = &r->instance.service;
    loop_log(r->task.loop, "registered %s", s->id);
    for (size_t at = 0; at < s->warnings.len; at += strlen(s->warnings.p + at) + 1) {
        loop_log(r->task.loop, "%s: %s", s->id, s->warnings.p + at);
    }
    if (a->warnings[0] != '\0') {
        loop_log(r->task.loop, "%s: %s", s->id, a->warnings);
    }
    if (a->route_errors[0] != '\0') {
        loop_log(r->task.loop, "%s: these routes are not served: %s", s->id, a->route_errors);
    }
}

static void registration_log_refusal(const struct rollcall_registration *r, const struct answer *a)
{
    const struct service *s = &r->instance.service;
    struct rollcall_error hint = {""};
    if (a->http.status == 403 && a->missing[0] != '\0') {
        (void)fail(&hint, 0, "; the token needs %s", a->missing);
    }
    loop_log(r->task.loop, "the agent rejected the registration of %s: %s%s", s->id, r->error.text,
             hint.text);
}

/* Logs the @notice that the response @a has caused. */
static void registration_log(struct rollcall_registration *r,
                             enum registration_notice notice,
                             const struct answer *a)
{
    /* The text before and after the instance's ID. */
    static const char *const texts[][2] = {
        [NOTICE_MISSING] = {"", " is missing from the registry, registering it again"},
        [NOTICE_MOVE_POSTPONED] = {"this host has lost the address of ",
                                   ", which moves when its maintenance ends"},
        [NOTICE_OTHER_HOST] =
            {"", " is registered only for another host, registering it again for this one"},
        [NOTICE_DISPLACED] = {"another host has replaced ",
                              " again, retrying after a pause; give each host its own ID"},
        [NOTICE_OVERWRITTEN] = {"", " was overwritten by an older process, registering it again"},
        [NOTICE_TAKEN_OVER] = {"a newer process has registered ", ", pausing its updates here"},
        [NOTICE_TAKEN_OVER_IN_DRAIN] = {"a newer process has taken over ",
                                        ", which stays in lookups"},
        [NOTICE_SUCCESSOR_GONE] = {"",
                                   " is no longer registered by the newer process, registering it "
                                   "again"},
        [NOTICE_SUCCESSOR_SILENT] = {"",
                                     " gets no heartbeats from the newer process, registering it "
                                     "again"},
        [NOTICE_TOKEN_RENEWED] = {"registered ", " with the new token"},
        [NOTICE_TOKEN_REFUSED] = {"cannot register ", " with the new token, will retry: "},
        [NOTICE_PASSING] = {"", " passes its checks"},
        [NOTICE_NOT_PASSING_YET] = {"", " is not in lookups yet, because a check fails: "},
        [NOTICE_NO_LONGER_PASSING] = {"", " is no longer in lookups, because a check fails: "},
        [NOTICE_KEPT_FOR_OTHER] = {"", " stays registered for another process"},
        [NOTICE_KEPT_FOR_MAINTENANCE] = {"",
                                         " stays registered, so that its maintenance mode survives "
                                         "a restart"},
        [NOTICE_HANDED_BACK] = {"", " stays registered for the process that still uses its port"}};
    struct rollcall_error reason;
    const char *detail = "";
    if (notice == NOTICE_REFUSED || notice == NOTICE_REFUSED_AGAIN) {
        (void)refused(a, &r->error);
    } else if (notice == NOTICE_TOKEN_REFUSED) {
        (void)refused(a, &reason);
        detail = reason.text;
    } else if (notice == NOTICE_NOT_PASSING_YET || notice == NOTICE_NO_LONGER_PASSING) {
        detail = r->instance.check_output;
    } else if (notice == NOTICE_PASSING && r->state.listing.has_maintenance) {
        detail = ", but is in maintenance mode";
    }
    if (notice == NOTICE_REGISTERED) {
        registration_log_accepted(r, a);
    } else if (notice == NOTICE_REFUSED) {
        registration_log_refusal(r, a);
    } else if (notice == NOTICE_ADDRESS_LOST) {
        const char *address = registration_address(r);
        loop_log(r->task.loop, "this host has lost the address %s, registering again",
                 address[0] != '\0' ? address : r->placement.node_address);
    } else if (texts[notice][0] != NULL) {
        loop_log(r->task.loop, "%s%s%s%s", texts[notice][0], r->instance.service.id,
                 texts[notice][1], detail);
    }
}

/* ---- the hooks ---- */

static struct rollcall_registration *registration_of(struct task *t)
{
    return container_of(t, struct rollcall_registration, task);
}

/* Returns an event with the facts that the loop knows. */
static struct registration_event registration_event_of(struct task *t,
                                                       enum registration_event_type type,
                                                       uint64_t server)
{
    return (struct registration_event){
        .type = type,
        .server = server,
        .failures = t->failures,
        .token_version = credentials_token_version(t->loop->credentials),
        .n_servers = servers_count(&t->loop->servers),
        .is_repetition = t->fresh};
}

/* Completes the definition of `rollcall run` with the addresses that are known now. */
static bool registration_define(struct rollcall_registration *r, const struct server *to)
{
    const char *own_address = placement_default_address(&r->placement, to);
    return requests_set_definition(
        &r->instance, r->define(r->define_arg, own_address, r->placement.node_address));
}

static bool registration_has_lost_address(const struct rollcall_registration *r)
{
    return r->instance.service.address == NULL &&
           placement_has_lost(&r->placement, registration_address(r));
}

/* Selects the address and the server. Returns false if no request can go to @to now. */
static bool registration_place(struct rollcall_registration *r,
                               const struct server *to,
                               uint64_t now_ms)
{
    struct task *t = &r->task;
    if (r->state.phase == REGISTRATION_PLACING && registration_has_lost_address(r)) {
        placement_forget(&r->placement);
    }
    if (!r->policy.is_supervised) {
        if (r->state.phase == REGISTRATION_PLACING || r->state.next == SEND_REGISTER) {
            (void)placement_own_address(&r->placement, to); /* registration_address() reads it */
        }
        t->next_server = placement_skip_host(&r->placement, to, r->instance.service.address);
        t->due_ms = t->next_server != 0 ? now_ms : t->due_ms;
        return t->next_server == 0;
    }
    if (r->state.was_registered) {
        return true;
    }
    if (!registration_define(r, to)) {
        t->due_ms = now_ms + DEFINE_RETRY_MS;
        return false;
    }
    if (!placement_accepts(&r->placement, to->id, registration_address(r),
                           r->instance.service.id)) {
        t->due_ms = now_ms;
        return false;
    }
    return true;
}

/* Returns true if another program has the instance's port. Any registration or read would then let
 * the instance pass for that program. A stop continues, because it only removes the instance. */
static bool registration_lacks_port(const struct rollcall_registration *r)
{
    const char *address = registration_address(r);
    return r->port_is_foreign != NULL && r->state.phase != REGISTRATION_DRAINING &&
           r->state.phase != REGISTRATION_LEAVING &&
           r->port_is_foreign(address[0] != '\0' ? address : r->placement.node_address);
}

/* Returns true if the program has called rollcall_heartbeat(), but not for two thirds of the TTL.
 * The next heartbeat reports that within the last third. */
static bool registration_is_hung(struct rollcall_registration *r, uint64_t now_ms)
{
    const uint64_t alive_ms = atomic_load(&r->alive_ms);
    const bool is_hung = alive_ms != 0 && now_ms > alive_ms + r->policy.ttl_ms / 3 * 2ULL;
    if (is_hung) {
        atomic_store(&r->is_hung, true);
    }
    return is_hung;
}

static bool registration_ask(struct task *t,
                             const struct server *to,
                             struct request *out,
                             uint64_t now_ms)
{
    struct rollcall_registration *r = registration_of(t);
    if (!registration_place(r, to, now_ms)) {
        return false;
    }
    const char *node_query = placement_node_query(&r->placement);
    struct registration_event event = registration_event_of(t, EVENT_DUE, to->id);
    event.needs_node =
        (r->policy.is_supervised || service_probes_own_address(&r->instance.service)) &&
        !r->state.was_registered && node_query != NULL && registration_address(r)[0] == '\0';
    if (!event.needs_node && registration_lacks_port(r)) {
        t->due_ms = now_ms + PORT_RETRY_MS;
        return false;
    }
    event.has_lost_address = r->state.was_registered && registration_has_lost_address(r);
    const struct registration_action action =
        registration_step(&r->state, &r->policy, &event, now_ms);
    const struct request_context context = {
        .own_address = r->placement.own_address,
        .node_address = r->placement.node_address,
        .node_query = node_query,
        .ttl_failure = registration_is_hung(r, now_ms) ? HUNG_OUTPUT : NULL,
        .lost_address = event.has_lost_address ? registration_address(r) : NULL,
        .uses_full_id = r->state.move.uses_full_id,
        .needs_newest_output = action.needs_newest_output,
        .is_leaving = r->state.phase == REGISTRATION_LEAVING,
        .keeps_maintenance = r->state.had_maintenance};
    requests_encode(&r->instance, action.request, &context, out);
    out->limit_ms = action.limit_ms;
    return true;
}

/* Steps the machine in a hook that ends a request. */
static struct registration_action registration_complete(struct rollcall_registration *r,
                                                        const struct registration_event *event,
                                                        uint64_t now_ms)
{
    struct task *t = &r->task;
    const struct registration_action action =
        registration_step(&r->state, &r->policy, event, now_ms);
    t->due_ms = action.due_ms;
    t->next_server = action.server;
    t->is_preparing = action.keeps_backoff;
    t->failures = action.resets_backoff ? 0 : t->failures;
    t->closing = r->state.phase == REGISTRATION_DONE;
    if (action.notice == NOTICE_REGISTERED) {
        t->follows_server = r->state.bound_server != 0;
    }
    return action;
}

static bool registration_answered(struct task *t, const struct answer *a, uint64_t now_ms)
{
    struct rollcall_registration *r = registration_of(t);
    const enum registration_request request = r->state.sent.request;
    struct registration_event event = registration_event_of(t, EVENT_RESPONSE, t->x.server);
    const char *address = registration_address(r);
    requests_decode(&r->instance, request, a, r->state.registered_ms == 0, &event);
    if (event.listing.owner != OWNERSHIP_UNKNOWN) {
        const char *listed = r->instance.listed_address;
        event.listing.has_same_address = strcmp(listed, address) == 0;
        event.listing.is_elsewhere =
            !event.listing.has_same_address && placement_is_elsewhere(listed);
    }
    event.has_own_address = address[0] != '\0';
    if (request == SEND_FIND_NODE) {
        placement_on_node(&r->placement, a, r->policy.is_supervised);
    }
    event.binds = request == SEND_REGISTER && r->policy.is_supervised &&
                  placement_binds(&r->placement, event.server, address);
    const struct registration_action action = registration_complete(r, &event, now_ms);
    registration_log(r, action.notice, a);
    if (action.notice == NOTICE_PASSING && r->on_passing != NULL) {
        r->on_passing();
    }
    if (t->closing && event.result == RESULT_REFUSED) {
        t->completion.result.code = refused(a, &t->completion.result.error);
    }
    (void)pthread_cond_broadcast(&t->loop->changed);
    return !action.is_server_failure;
}

static void registration_failed(struct task *t, int code, const char *why, uint64_t now_ms)
{
    struct rollcall_registration *r = registration_of(t);
    const struct registration_event event = {.type = EVENT_FAILURE, .deadline_ms = t->due_ms};
    (void)fail(&r->error, code, "%s", why);
    if (registration_complete(r, &event, now_ms).notice == NOTICE_NOT_DEREGISTERED) {
        struct rollcall_result *result = &t->completion.result;
        result->code = fail(&result->error, ROLLCALL_ETIMEOUT, "%s could not be deregistered: %s",
                            r->instance.service.id, why);
        loop_log(t->loop, "%s", result->error.text);
    }
    (void)pthread_cond_broadcast(&t->loop->changed);
}

/* It does not wait, so that all services of a client share the time of rollcall_free(). */
static void registration_end(struct task *t)
{
    struct rollcall_registration *r = registration_of(t);
    struct loop *l = t->loop;
    (void)pthread_mutex_lock(&l->lock);
    registration_notify(r, (struct registration_event){.type = EVENT_LEAVE,
                                                       .deadline_ms = client_until(r->client)});
    (void)pthread_mutex_unlock(&l->lock);
}

/* rollcall_free() cancels only the completion of a deregistration, which continues. */
static void registration_cancel(struct task *t)
{
    assert(t->close_by_ms != 0);
}

static void registration_free(struct task *t)
{
    struct rollcall_registration *r = registration_of(t);
    service_fini(&r->instance.service);
    free(r);
}

/* ---- the interface ---- */

int registration_start(struct rollcall_registration *r, struct rollcall_error *e)
{
    static const struct task_kind kind = {registration_ask, registration_answered,
                                          registration_failed, registration_end, registration_free};
    r->task.kind = &kind;
    r->task.completion.cancel = registration_cancel;
    r->placement.servers = &r->client->loop.servers;
    (void)fail(&r->error, 0, "no server has responded yet");
    const int rc = task_start(&r->client->loop, &r->task, e);
    if (rc != 0) {
        registration_free(&r->task);
    }
    return rc;
}

void registration_notify(struct rollcall_registration *r, struct registration_event event)
{
    const struct registration_action action =
        registration_step(&r->state, &r->policy, &event, clock_mono_ms());
    if (action.due_ms != REGISTRATION_NEVER) {
        r->task.next_server = action.server;
        r->task.close_by_ms = r->state.leave_by_ms;
        task_poke(&r->task);
    }
}
