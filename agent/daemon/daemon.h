/* The agent's parts: store, serving loops, health checks and watches; replication and the agent
 * listener on a server; the connection thread on a client agent.
 *
 * Owns them all, starts and stops them in the order of one table (daemon.c). Knows nothing of
 * command lines and signals: see process.c. The thread that starts a daemon makes all other calls,
 * too. */
#ifndef AGENT_DAEMON_DAEMON_H_
#define AGENT_DAEMON_DAEMON_H_

#include <stdint.h>

#include "agent/config/address.h"
#include "agent/datadir.h"
#include "agent/settings/config.h"
#include "base/err.h"

/* What follows from the configuration and the machine, before anything runs. */
struct daemon_identity {
    char node_id[UUID_LEN + 1];
    char address[ADDRESS_SIZE]; /* advertised */
    char bind[ADDRESS_SIZE];    /* to listen on for the other servers */
    struct addresses http;      /* n 0 when the port is off */
    struct addresses https;
    struct addresses dns;
    struct addresses xds, xds_tls;
};

struct from_consul;
struct daemon;

/* How the daemon reaches the process. */
struct daemon_hooks {
    /* The endpoints of the same names call these from a thread that may wait. */
    void (*leave)(void);
    int (*reload)(struct errmsg *e);
    void (*left)(void);              /* the response to a leave request has been sent */
    void (*on_twin)(const char *at); /* of a server: see reconciler.h; may be NULL */
    void (*on_clone)(void);    /* of a client agent: a live node has the same ID; may be NULL */
    void (*check_files)(void); /* checks changed configuration files; any thread; may be NULL */
    /* A server calls it when restart_check() can read @d, and before it serves clients. May be
     * NULL. */
    void (*on_replicating)(const struct daemon *d);
    struct from_consul *import; /* the registrations of -from-consul; may be NULL */
};

enum daemon_exit {
    DAEMON_STOP,            /* the node stays in the cluster */
    DAEMON_LEAVE_ON_SIGNAL, /* it leaves, unless it is a client agent that restarts at once */
    DAEMON_LEAVE
};

/* Expands the addresses, selects the advertised one, and reads or creates the node ID. Returns 0,
 * E_INVAL, E_NOTFOUND, E_UNSUPPORTED or an I/O error; @e then names the setting or the file. */
int daemon_identify(struct daemon_identity *id,
                    struct config *c,
                    const struct datadir *d,
                    struct errmsg *e);

/* Returns true if a server should restart with the advertised address @out, because the address
 * that it detected at its start is wrong or lost. A literal address in the configuration never
 * changes. */
bool daemon_find_better_address(const struct daemon *d, char out[ADDRESS_SIZE]);

/* Writes the advertised address. That of a client agent can change while it runs. */
void daemon_current_address(const struct daemon *d, char out[ADDRESS_SIZE]);

/* Starts all components, and returns when they serve requests. The only server of a cluster has its
 * own entries in the catalog by then. Other servers return "No cluster leader" until there is one.
 * All arguments are borrowed until daemon_stop(). After an error, no component runs. */
int daemon_start(struct daemon **out,
                 const struct config *c,
                 const struct datadir *d,
                 const struct daemon_identity *id,
                 const struct daemon_hooks *hooks,
                 struct errmsg *e);
/* Call it before daemon_start() with -from-consul. A client agent waits for up to an hour while its
 * HTTP or HTTPS port is in use, so that the import sees the last registrations of the Consul agent.
 */
void daemon_await_consul_agent(struct config *config);
/* Adapts the TLS settings of the finished configuration @fresh to the running agent. Returns an
 * error if a component cannot use the result. Changes no component. */
int daemon_prepare_reload(struct daemon *d, struct config *fresh, struct errmsg *e);
/* Applies the reloadable settings of @fresh, after daemon_prepare_reload() has accepted it. @d
 * takes the memory of @fresh, and leaves it empty. The call waits for the writes to the catalog.
 *
 * After 0, @e lists the settings that have changed since the start and need a restart. After an
 * error, it lists the steps that were applied and those that failed. */
int daemon_commit_reload(struct daemon *d, struct config *fresh, struct errmsg *e);
/* Runs the periodic tasks of the main thread, such as loading changed certificate files. */
void daemon_refresh(struct daemon *d);
/* Transfers the leadership or leaves the cluster. Call it before daemon_stop(). The agent serves
 * requests for at least performance.leave_drain_time, and tells clients to connect elsewhere. The
 * call lasts at most that time or about 11 s, whichever is longer, and logs its failures. */
void daemon_retire(struct daemon *d, enum daemon_exit how);
/* Stops serving, applies the rest of the log, and closes the store. @d may be NULL. */
void daemon_stop(struct daemon *d);

#endif
