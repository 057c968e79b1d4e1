/* The parts of a daemon that only one role has. This header is for agent/daemon/ only.
 *
 * The table in daemon.c gives their order. Each stop function accepts a part that never started. */
#ifndef AGENT_DAEMON_DAEMON_PARTS_H_
#define AGENT_DAEMON_DAEMON_PARTS_H_

#include "agent/daemon/options.h"

enum part_role { SERVER = 1, CLIENT = 2, BOTH = SERVER | CLIENT };

static inline bool daemon_has_role(const struct daemon *d, enum part_role role)
{
    return role == BOTH || role == (d->config->server ? SERVER : CLIENT);
}

/* ---- daemon.c ---- */

/* Makes the serving threads report that this agent is about to stop. */
void daemon_announce_stop(struct daemon *d);
/* Waits until performance.leave_drain_time has passed since @since_ms. */
void daemon_drain(const struct daemon *d, uint64_t since_ms);

/* ---- daemon_identify.c ---- */

int daemon_create_address_monitor(struct daemon *d, struct errmsg *e);
void daemon_free_address_monitor(struct daemon *d);
int daemon_start_address_monitor(struct daemon *d, struct errmsg *e);
void daemon_stop_address_monitor(struct daemon *d);

/* ---- daemon_server.c ---- */

int daemon_start_server_keys(struct daemon *d, struct errmsg *e);
void daemon_stop_server_keys(struct daemon *d);
int daemon_start_store(struct daemon *d, struct errmsg *e);
void daemon_stop_registrations(struct daemon *d);
int daemon_start_replication(struct daemon *d, struct errmsg *e);
void daemon_stop_replication(struct daemon *d);
int daemon_start_stale_entries(struct daemon *d, struct errmsg *e);
void daemon_stop_stale_entries(struct daemon *d);
int daemon_start_own_entries(struct daemon *d, struct errmsg *e);
int daemon_start_backups(struct daemon *d, struct errmsg *e);
void daemon_stop_backups(struct daemon *d);
int daemon_start_migrator(struct daemon *d, struct errmsg *e);
void daemon_stop_migrator(struct daemon *d);
int daemon_start_reconciler(struct daemon *d, struct errmsg *e);
void daemon_stop_reconciler(struct daemon *d);
int daemon_await_catch_up(struct daemon *d, struct errmsg *e);
int daemon_create_listener(struct daemon *d, struct errmsg *e);
int daemon_start_listener(struct daemon *d, struct errmsg *e);
void daemon_stop_listener(struct daemon *d);
void daemon_free_listener(struct daemon *d);
void daemon_retire_server(struct daemon *d, bool leave);

/* ---- daemon_client.c ---- */

int daemon_start_cache(struct daemon *d, struct errmsg *e);
int daemon_start_connection(struct daemon *d, struct errmsg *e);
void daemon_stop_connection(struct daemon *d);
int daemon_register_definitions(struct daemon *d, struct errmsg *e);
/* Continues the import of -from-consul, if there is one. It logs its errors and returns 0. */
int daemon_import_registrations(struct daemon *d, struct errmsg *e);
int daemon_connect(struct daemon *d, struct errmsg *e);
/* Applies the node metadata and the definitions of @config, which is borrowed until the next call.
 */
int daemon_reload_client(struct daemon *d, const struct config *config, struct errmsg *e);
void daemon_retire_client(struct daemon *d, enum daemon_exit how);

#endif
