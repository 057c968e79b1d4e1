/* The task that connects the machine of machine.h to the client's loop.
 *
 * The loop's lock guards a registration. Except for registration_start(), the caller holds it. */
#ifndef CLIENT_REGISTRATION_TASK_H_
#define CLIENT_REGISTRATION_TASK_H_

#include "client/client.h"
#include "client/registration/machine.h"
#include "client/registration/placement.h"
#include "client/registration/requests.h"

struct rollcall_registration {
    struct task task;
    struct rollcall *client;
    struct registration_policy policy;
    struct registration_state state;
    struct registration_instance instance;
    struct placement placement;
    struct rollcall_error error; /* the last failure or refusal */
    uint32_t drain_wait_ms;      /* from rollcall_drain() */
    /* The time of the last rollcall_heartbeat(), or 0. The lock does not guard these two. */
    atomic_uint_fast64_t alive_ms;
    atomic_bool is_hung; /* a request has reported that those calls have stopped */
    /* For `rollcall run`; see struct supervision_options. */
    json_t *(*define)(void *arg, const char *own_address, const char *node_address);
    void *define_arg;
    void (*on_passing)(void);
    bool (*port_is_foreign)(const char *address);
};

/* Passes @r to the loop of r->client. @r is from calloc(), and has its policy and instance. The
 * loop frees it after the phase REGISTRATION_DONE, and this function frees it after an error. */
int registration_start(struct rollcall_registration *r, struct rollcall_error *e);

/* Applies an event of the program: EVENT_REPORT, EVENT_DRAIN, EVENT_RESUME or EVENT_LEAVE. */
void registration_notify(struct rollcall_registration *r, struct registration_event event);

#endif
