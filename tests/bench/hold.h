/* What bench_hold.c measures with: one store, and commands that are gathered into entries.
 *
 * Nothing here is for other programs. Everything ends the process when it is refused. */
#ifndef TESTS_BENCH_HOLD_H_
#define TESTS_BENCH_HOLD_H_

#include "registry/batch.h"
#include "registry/core/store.h"

enum { HOLD_BATCH = REG_BATCH_COMMANDS_MAX, HOLD_ID = 48 };

#define HOLD_UUID_1 "00000000-0000-0000-0000-000000000001"
#define HOLD_UUID_N "00000000-0000-0000-0000-0000"

extern struct reg *hold_store;
extern struct buf hold_batch;  /* the commands of the next entry ... */
extern unsigned hold_in_batch; /* ... and how many they are */
extern unsigned hold_rows;     /* that each act concerns */
extern int64_t hold_wall_ns;   /* the time in the entries */
extern uint64_t hold_history;  /* bytes that the past may take; 0: it is not kept */

struct hold_took {
    double wall_ms, cpu_ms;
    bool ok, changed; /* of the last command's result */
};

/* Begin with the store in @dir, which is empty. */
void hold_open(const char *dir);
/* Apply what was gathered as one entry. */
struct hold_took hold_flush(void);
/* A command was added. */
void hold_next(void);
/* @prefix and a number of eight digits. */
struct slice hold_numbered(char room[HOLD_ID], const char *prefix, unsigned n);

/* Commands; where no node is given it is "big". With a session: it takes the key. */
void hold_put(struct slice key, struct slice session);
void hold_node(struct slice name, const char *address, const char *id);
void hold_check(struct slice id, struct slice service, const char *status);
void hold_service(struct slice id, struct slice name, uint8_t origin, bool with_check);
/* One that publishes a route. */
void hold_service_route(struct slice id, struct slice name);
void hold_session(struct slice id, enum reg_session_behavior behavior, struct reg_list checks);
void hold_token(unsigned n, int64_t expires_ns);

/* hold_seeds.c: what there is before an act. */
void seed_keys(void);
void seed_long_keys(void); /* a tenth as many */
void seed_routes(void);
void seed_checks(void);
void seed_names(void);
void seed_instances(void);
void seed_names_and_check(void);
void seed_names_with_routes(void);
void seed_instances_with_routes(void);
void seed_instance(void);
void seed_owned_instance(void);
void seed_server(void);
void seed_server_catalog(void);
void seed_owned(void);
void seed_consuls(void);
void seed_released(void);
void seed_deleted(void);
void seed_sessions(void);
void seed_followed(void);
void seed_ended(void);
void seed_queries(void);
void seed_tokens(void);
void seed_bindings(void);
void seed_nodes(void);

/* hold_restore.c: restore an archive of what there is; the last command is not applied yet. */
void act_restore(void);
void act_restore_older(void); /* ... of before the services came */

#endif
