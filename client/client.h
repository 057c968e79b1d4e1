/* What is behind a client handle: the loop, and the settings that it and the calls read. */
#ifndef CLIENT_CLIENT_H_
#define CLIENT_CLIENT_H_

#include <stdatomic.h>
#include <stdint.h>

#include "client/loop.h"
#include "client/rollcall.h"

struct rollcall {
    struct loop loop;
    char *datacenter;
    char *server_name;
    uint32_t timeout_ms;
    atomic_uint_fast64_t end_by_ms; /* when rollcall_free() has to be through; UINT64_MAX before */
};

/* Works like rollcall_new(). Unless @credentials is NULL, the client takes a reference to it, and
 * ignores the token and the TLS files of @options and of the environment. */
int client_new_with_credentials(const struct rollcall_options *options,
                                struct credentials *credentials,
                                struct rollcall **out,
                                struct rollcall_error *e);

/* Works like rollcall_free(), with the monotonic time @deadline_ms in place of the timeout. */
void client_free_by(struct rollcall *c, uint64_t deadline_ms);

/* Until when a call that begins now may wait, by clock_mono_ms(). */
uint64_t client_until(const struct rollcall *c);

#endif
