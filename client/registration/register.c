/* The functions of rollcall.h that register a service. Each passes an event to the task, or reads
 * its state. */
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/thread.h"
#include "base/utf8.h"
#include "client/call.h"
#include "client/fail.h"
#include "client/registration/task.h"

enum { LIBRARY_READ_INTERVAL_MS = 10000 };

int rollcall_register(struct rollcall *c,
                      const struct rollcall_service *s,
                      struct rollcall_registration **out,
                      struct rollcall_error *e)
{
    int rc = loop_usable(&c->loop, false, e);
    if (rc != 0) {
        return rc;
    }
    struct rollcall_registration *r = calloc(1, sizeof *r);
    if (r == NULL) {
        return fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    struct service *service = &r->instance.service;
    rc = service_init(service, s, e);
    ownership_new_stamp(r->instance.stamp, service->ttl_ms == 0); /* a TTL needs no confirmation */
    rc = rc == 0 ? service_add_stamp(service, r->instance.stamp, e) : rc;
    if (rc != 0) {
        service_fini(service);
        free(r);
        return rc;
    }
    r->client = c;
    r->instance.ttl_status = "passing";
    r->policy = (struct registration_policy){.ttl_ms = service->ttl_ms,
                                             .read_interval_ms = LIBRARY_READ_INTERVAL_MS,
                                             .has_stamp = service->has_stamp};
    rc = registration_start(r, e);
    if (rc == 0 && out != NULL) {
        *out = r;
    }
    return rc;
}

static bool register_is_absent(const struct registration_state *state)
{
    return !state->was_registered || state->phase == REGISTRATION_CLAIMING;
}

int rollcall_registered(struct rollcall_registration *r, uint32_t wait_ms, struct rollcall_error *e)
{
    struct loop *l = r->task.loop;
    const struct registration_state *state = &r->state;
    int rc = loop_usable(l, wait_ms > 0, e);
    if (rc != 0) {
        return rc;
    }
    const uint64_t until_ms = clock_mono_ms() + wait_ms;
    (void)pthread_mutex_lock(&l->lock);
    while (register_is_absent(state) && !state->is_refused &&
           thread_wait(&l->changed, &l->lock, until_ms)) {
    }
    if (register_is_absent(state) || state->is_refused) {
        rc =
            fail(e, state->is_refused ? ROLLCALL_EREFUSED : ROLLCALL_ETIMEOUT, "%s", r->error.text);
    }
    (void)pthread_mutex_unlock(&l->lock);
    return rc;
}

/* Truncates between characters and replaces invalid bytes, because JSON must be valid UTF-8. */
static void register_copy_note(char out[INSTANCE_TEXT_SIZE], const char *note)
{
    const size_t len = strnlen(note, INSTANCE_TEXT_SIZE + 3); /* with the whole last character */
    size_t at = 0;
    while (at < len) {
        const size_t n = utf8_len((const unsigned char *)note + at, len - at);
        if (at + MAX(n, 1) >= INSTANCE_TEXT_SIZE) {
            break;
        }
        memcpy(out + at, n > 0 ? note + at : "?", MAX(n, 1));
        at += MAX(n, 1);
    }
    out[at] = '\0';
}

void rollcall_report(struct rollcall_registration *r, enum rollcall_status status, const char *note)
{
    struct loop *l = r->task.loop;
    if (loop_usable(l, false, NULL) != 0) {
        return;
    }
    (void)pthread_mutex_lock(&l->lock);
    r->instance.ttl_status = status == ROLLCALL_PASSING   ? "passing"
                             : status == ROLLCALL_WARNING ? "warning"
                                                          : "critical";
    register_copy_note(r->instance.ttl_output, note != NULL ? note : "");
    registration_notify(r, (struct registration_event){.type = EVENT_REPORT});
    (void)pthread_mutex_unlock(&l->lock);
}

int rollcall_heartbeat(struct rollcall_registration *r, struct rollcall_error *e)
{
    struct loop *l = r->task.loop;
    const int rc = loop_usable(l, false, e);
    if (rc != 0) {
        return rc;
    }
    if (r->policy.ttl_ms == 0) {
        return fail(e, ROLLCALL_EINVAL, "%s has no TTL check; set ttl_ms", r->instance.service.id);
    }
    atomic_store(&r->alive_ms, clock_mono_ms());
    if (atomic_exchange(&r->is_hung, false)) {
        (void)pthread_mutex_lock(&l->lock);
        registration_notify(r, (struct registration_event){.type = EVENT_REPORT});
        (void)pthread_mutex_unlock(&l->lock);
    }
    return 0;
}

void rollcall_drain(struct rollcall_registration *r, uint32_t drain_ms)
{
    struct loop *l = r->task.loop;
    if (loop_usable(l, false, NULL) != 0) {
        return;
    }
    (void)pthread_mutex_lock(&l->lock);
    r->drain_wait_ms = drain_ms;
    registration_notify(r, (struct registration_event){.type = EVENT_DRAIN});
    (void)pthread_cond_broadcast(&l->changed);
    (void)pthread_mutex_unlock(&l->lock);
}

static int register_drain_result(const struct rollcall_registration *r, struct rollcall_error *e)
{
    const struct registration_state *state = &r->state;
    const char *id = r->instance.service.id;
    if (state->phase != REGISTRATION_DRAINING) {
        return fail(e, ROLLCALL_EINVAL, "%s is not draining; call rollcall_drain() first", id);
    }
    if (clock_mono_ms() < registration_drain_end_ms(state, r->drain_wait_ms)) {
        return fail(e, ROLLCALL_ETIMEOUT, "%s is still draining", id);
    }
    if (state->drain.progress != DRAIN_PENDING) {
        return 0;
    }
    const bool has_reason = state->is_refused || r->task.failures > 0;
    return fail(e, state->is_refused ? ROLLCALL_EREFUSED : ROLLCALL_EUNKNOWN,
                "the registry did not confirm the removal of %s from lookups%s%s", id,
                has_reason ? ": " : "", has_reason ? r->error.text : "");
}

int rollcall_drained(struct rollcall_registration *r, uint32_t wait_ms, struct rollcall_error *e)
{
    struct loop *l = r->task.loop;
    int rc = loop_usable(l, wait_ms > 0, e);
    if (rc != 0) {
        return rc;
    }
    const uint64_t until_ms = clock_mono_ms() + wait_ms;
    (void)pthread_mutex_lock(&l->lock);
    while (register_drain_result(r, NULL) == ROLLCALL_ETIMEOUT && clock_mono_ms() < until_ms) {
        const uint64_t end_ms = registration_drain_end_ms(&r->state, r->drain_wait_ms);
        (void)thread_wait(&l->changed, &l->lock, MIN(end_ms, until_ms)); /* the loop checks both */
    }
    rc = register_drain_result(r, e);
    (void)pthread_mutex_unlock(&l->lock);
    return rc;
}

int rollcall_deregister_async(struct rollcall_registration *r,
                              rollcall_done_fn *done,
                              void *arg,
                              struct rollcall_error *e)
{
    if (r == NULL) {
        return fail(e, ROLLCALL_EINVAL, "the registration is NULL");
    }
    struct loop *l = r->task.loop;
    int rc = loop_usable(l, false, e);
    if (rc != 0) {
        return rc;
    }
    (void)pthread_mutex_lock(&l->lock);
    rc = task_add_completion(&r->task, done, arg, e);
    if (rc == 0) {
        registration_notify(r, (struct registration_event){.type = EVENT_LEAVE,
                                                           .deadline_ms = client_until(r->client)});
    }
    (void)pthread_mutex_unlock(&l->lock);
    return rc;
}

void rollcall_deregister(struct rollcall_registration *r)
{
    if (r == NULL) {
        return;
    }
    /* If rollcall_free() rejects the call, it deregisters the instance itself. */
    struct call_waiter waiter = {.loop = r->task.loop};
    const bool waits = loop_usable(waiter.loop, true, NULL) == 0;
    if (rollcall_deregister_async(r, waits ? call_wake : NULL, &waiter, NULL) == 0 && waits) {
        (void)call_wait(&waiter, NULL); /* the log has any failure */
    }
}
