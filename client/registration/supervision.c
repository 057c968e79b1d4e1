/* A supervision is a registration with the policy of `rollcall run`. */
#include "client/registration/supervision.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/thread.h"
#include "client/fail.h"
#include "client/registration/task.h"

enum { SUPERVISED_READ_INTERVAL_MS = 5000 };

struct supervision {
    struct rollcall_registration registration;
};

int supervision_start(struct rollcall *client,
                      const struct supervision_options *options,
                      struct supervision **out,
                      struct rollcall_error *e)
{
    struct supervision *s = calloc(1, sizeof *s);
    if (s == NULL) {
        return fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    s->registration = (struct rollcall_registration){
        .client = client,
        .policy = {.read_interval_ms = SUPERVISED_READ_INTERVAL_MS,
                   .has_stamp = true,
                   .is_supervised = true,
                   .shares_port = options->shares_port},
        .instance.service = {.id = "the instance", .has_stamp = true},
        .define = options->define,
        .define_arg = options->arg,
        .on_passing = options->on_passing,
        .port_is_foreign = options->port_is_foreign};
    ownership_new_stamp(s->registration.instance.stamp, true);
    servers_avoid_host(&client->loop.servers, (struct ip){.len = 0}); /* until it has an address */
    const int rc = registration_start(&s->registration, e);
    if (rc == 0) {
        *out = s;
    }
    return rc;
}

void supervision_wait_registered(struct supervision *s, uint32_t wait_ms)
{
    const struct rollcall_registration *r = &s->registration;
    struct loop *l = r->task.loop;
    const uint64_t until_ms = clock_mono_ms() + wait_ms;
    (void)pthread_mutex_lock(&l->lock);
    while (r->state.phase == REGISTRATION_PLACING && !r->state.is_refused &&
           r->task.failures < servers_count(&l->servers) &&
           thread_wait(&l->changed, &l->lock, until_ms)) {
    }
    (void)pthread_mutex_unlock(&l->lock);
}

enum supervision_drain supervision_drain(struct supervision *s, uint64_t wait_ms, uint64_t *end_ms)
{
    static const enum supervision_drain results[] = {
        [DRAIN_PENDING] = SUPERVISION_DRAIN_PENDING,
        [DRAIN_CONFIRMED] = SUPERVISION_DRAIN_CONFIRMED,
        [DRAIN_UNNECESSARY] = SUPERVISION_DRAIN_UNNECESSARY};
    struct rollcall_registration *r = &s->registration;
    (void)pthread_mutex_lock(&r->task.loop->lock);
    registration_notify(r, (struct registration_event){.type = EVENT_DRAIN});
    const enum supervision_drain drain = results[r->state.drain.progress];
    *end_ms = registration_drain_end_ms(&r->state, wait_ms);
    (void)pthread_mutex_unlock(&r->task.loop->lock);
    return drain;
}

void supervision_resume(struct supervision *s)
{
    struct rollcall_registration *r = &s->registration;
    (void)pthread_mutex_lock(&r->task.loop->lock);
    registration_notify(r, (struct registration_event){.type = EVENT_RESUME});
    (void)pthread_mutex_unlock(&r->task.loop->lock);
}

void supervision_finish(struct supervision *s,
                        const char *note,
                        bool port_is_in_use,
                        uint64_t deadline_ms)
{
    struct rollcall_registration *r = &s->registration;
    struct loop *l = r->task.loop;
    (void)pthread_mutex_lock(&l->lock);
    /* It may be truncated. */
    (void)snprintf(r->instance.exit_note, sizeof r->instance.exit_note, "%s", note);
    registration_notify(
        r, (struct registration_event){
               .type = EVENT_LEAVE, .deadline_ms = deadline_ms, .port_is_in_use = port_is_in_use});
    (void)pthread_mutex_unlock(&l->lock);
}
