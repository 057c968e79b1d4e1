/* Watches whether the host still has the advertised address, and finds its replacement.
 *
 *     PRESENT ─ it disappears ─► MISSING ─ 2 s ─► LOST
 *        ▲                          │               │
 *        └──────────────────────────┴───────────────┘ it returns, or is replaced
 *
 * An address also disappears when its interface has lacked its carrier for 10 s. An address that
 * the host has never had, in this run or an earlier one, is assumed to be behind NAT and is always
 * PRESENT. The exception is a literal bind_addr within a subnet of the host. The monitor causes no
 * network traffic. */
#ifndef AGENT_ADDRESS_ADDRESS_MONITOR_H_
#define AGENT_ADDRESS_ADDRESS_MONITOR_H_

#include <sys/socket.h>

#include "agent/config/address.h"
#include "agent/settings/config.h"

enum address_state { ADDRESS_PRESENT, ADDRESS_MISSING, ADDRESS_LOST };

struct address_status {
    enum address_state state;
    uint64_t missing_ms; /* clock_mono_ms() at which it disappeared; 0 while it is present */
    char address[ADDRESS_SIZE];
    /* On a server, which must restart to change its address: the replacement, or "". */
    char replacement[ADDRESS_SIZE];
};

struct address_monitor;

struct address_monitor_options {
    const struct config *config; /* borrowed until address_monitor_free() */
    const char *address;         /* the address that @config selected at the start */
    const char *directory;       /* the data directory; see address_record.h */
    /* Reports a new state or address, on the monitor's thread or in address_monitor_start(). */
    void (*on_change)(void *arg, const struct address_status *status, bool is_replaced);
    void *arg;
};

/* Returns NULL without memory. */
struct address_monitor *address_monitor_new(const struct address_monitor_options *options);
/* Examines the interfaces once, and starts the thread. Returns 0 or E_NOMEM. */
int address_monitor_start(struct address_monitor *monitor);
/* Ends the thread. NULL is allowed. */
void address_monitor_stop(struct address_monitor *monitor);
/* Frees a stopped monitor. NULL is allowed. */
void address_monitor_free(struct address_monitor *monitor);

/* Any thread may call this function. */
struct address_status address_monitor_status(struct address_monitor *monitor);

/* Returns true if @address appears to be a floating address on the node's interface, which must not
 * replace the node's address. Any thread may call this function, which lists the interfaces. */
bool address_monitor_is_floating(struct address_monitor *monitor, const char *address);

/* Corrects an address that was selected before the host's network was complete. A client agent
 * calls it on its connection thread before it introduces itself to @server. Only the first call can
 * change the address, and on_change does not report it. */
void address_monitor_confirm(struct address_monitor *monitor,
                             const struct sockaddr_storage *server);

#endif
