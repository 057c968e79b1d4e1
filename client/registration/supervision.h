/* The registration of a program that another process supervises, for `rollcall run`.
 *
 * It uses the task of rollcall_register(), with a complete JSON definition. This interface is
 * internal: the library does not export it. No function waits for the registry, except
 * supervision_wait_registered(). */
#ifndef CLIENT_REGISTRATION_SUPERVISION_H_
#define CLIENT_REGISTRATION_SUPERVISION_H_

#include <jansson.h>

#include "client/rollcall.h"

struct supervision;

struct supervision_options {
    /* Returns a new definition with an ID and a Meta object, or NULL without memory. @own_address
     * is the address from which this host reaches the registry, or "" if the registry is local.
     * @node_address is then the address at which clients will look for the instance, if it is
     * known. It runs on the library's thread, and again for each attempt until a registration
     * succeeds. */
    json_t *(*define)(void *arg, const char *own_address, const char *node_address);
    void *arg;
    /* Runs on the library's thread when the checks begin to pass. It must not block. May be NULL.
     */
    void (*on_passing)(void);
    /* Returns true if another program has the instance's port at @address, which may be empty. The
     * instance is neither registered nor confirmed meanwhile. It runs on the library's thread
     * before each request. May be NULL. */
    bool (*port_is_foreign)(const char *address);
    bool shares_port; /* another process listened on the port before the program started */
};

enum supervision_drain {
    SUPERVISION_DRAIN_PENDING,
    SUPERVISION_DRAIN_CONFIRMED,  /* lookups omit the instance, or another process owns it */
    SUPERVISION_DRAIN_UNNECESSARY /* the instance was never in lookups */
};

/* Starts to register. *@out is valid until supervision_finish() or rollcall_free(). */
int supervision_start(struct rollcall *client,
                      const struct supervision_options *options,
                      struct supervision **out,
                      struct rollcall_error *e);

/* Waits up to @wait_ms for the first registration, unless an attempt has already failed. */
void supervision_wait_registered(struct supervision *s, uint32_t wait_ms);

/* Starts to take the instance out of lookups, unless that has begun, and returns the progress. The
 * instance stays registered, in maintenance mode. *@end_ms becomes the monotonic time at which a
 * drain of @wait_ms ends. */
enum supervision_drain supervision_drain(struct supervision *s, uint64_t wait_ms, uint64_t *end_ms);

/* Ends the drain, if there is one, and starts to return the instance to lookups. */
void supervision_resume(struct supervision *s);

/* Starts the deregistration, with @note as its reason in history. It is abandoned at the monotonic
 * time @deadline_ms, and rollcall_free() waits for it.
 * If @port_is_in_use, an instance that was taken over from a running process returns to it. */
void supervision_finish(struct supervision *s,
                        const char *note,
                        bool port_is_in_use,
                        uint64_t deadline_ms);

#endif
