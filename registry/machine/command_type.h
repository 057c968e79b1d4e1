/* The fields of a row of the command table, and the functions that the rows name. Only registry/
 * may use this header. */
#ifndef REGISTRY_MACHINE_COMMAND_TYPE_H_
#define REGISTRY_MACHINE_COMMAND_TYPE_H_

#include "registry/core/state.h"
#include "registry/machine/command_table.h"

/* The reasons for rejecting a decoded command. The first of each kind is kept. */
struct command_faults {
    const char *missing; /* a required name; the state machine also rejects this */
    const char *excess;  /* a limit that the HTTP API enforces for clients */
    bool is_leader_only;
};

struct estimate;   /* growth.c */
struct scope_walk; /* write_scope.c */

/* Only @decode and @apply are required. */
struct command_type {
    int (*decode)(struct slice body, struct reg_decoded *d);
    /* Applies the command deterministically. @out is a success when it is called. */
    void (*apply)(struct reg *r, const struct reg_decoded *d, struct reg_result *out);
    bool is_alone; /* it needs a log entry and a transaction of its own */

    /* Validation (validate.c). */
    void (*validate)(const struct reg_decoded *d, struct command_faults *faults);
    bool is_leader_only; /* other servers may not send it */

    /* Size limits (growth.c). A command needs these if it can add an unlimited number of rows. */
    enum reg_growth growth;
    bool (*adds)(struct rd body); /* returns false if the first bytes show that @growth is wrong */
    void (*estimate)(struct estimate *e, const struct reg_decoded *d);

    /* Write scopes (write_scope.c). @scope visits the affected records, and returns false if the
     * command needs no scope. @scope_resources has a bit for each enum acl_resource of those. */
    bool (*scope)(struct scope_walk *walk, const struct reg_decoded *d);
    unsigned scope_resources;

    /* The live migration from Consul (migration_apply.c). */
    bool (*consul_owns)(struct reg *r, const struct reg_decoded *d); /* it writes Consul's data */
    bool is_mirrored;                                                /* the mirror may send it */
    bool (*mirror_skips)(struct reg *r, const struct reg_decoded *d);
};

/* Returns the row for the type byte of a command. All fields are zero for an unknown type. */
const struct command_type *command_type_of(uint8_t type);
/* Returns 0, or E_CORRUPT if the body is malformed or the type is unknown. */
int command_decode(struct reg_decoded *d, const struct reg_command *command);
/* Decodes @command into r->decoded, and makes it the current command. Returns 0 or E_CORRUPT. After
 * success, *@missing describes a required name that the command lacks, or is NULL. */
int command_load(struct reg *r, const struct reg_command *command, const char **missing);

/* ---- validate.c ---- */

void validate_registration(const struct reg_decoded *d, struct command_faults *faults);
void validate_key(const struct reg_decoded *d, struct command_faults *faults);
void validate_txn(const struct reg_decoded *d, struct command_faults *faults);
void validate_session(const struct reg_decoded *d, struct command_faults *faults);
void validate_event(const struct reg_decoded *d, struct command_faults *faults);
void validate_coordinate(const struct reg_decoded *d, struct command_faults *faults);
void validate_prepared(const struct reg_decoded *d, struct command_faults *faults);
void validate_acl(const struct reg_decoded *d, struct command_faults *faults);
void validate_history(const struct reg_decoded *d, struct command_faults *faults);
void validate_migration(const struct reg_decoded *d, struct command_faults *faults);

/* ---- growth.c ---- */

bool key_adds(struct rd body);
bool txn_adds(struct rd body);
bool session_adds(struct rd body);
bool prepared_adds(struct rd body);
bool acl_adds(struct rd body);
void estimate_registration(struct estimate *e, const struct reg_decoded *d);
void estimate_key(struct estimate *e, const struct reg_decoded *d);
void estimate_txn(struct estimate *e, const struct reg_decoded *d);
void estimate_session(struct estimate *e, const struct reg_decoded *d);
void estimate_prepared(struct estimate *e, const struct reg_decoded *d);
void estimate_acl(struct estimate *e, const struct reg_decoded *d);

/* ---- write_scope.c ---- */

bool scope_of_registration(struct scope_walk *walk, const struct reg_decoded *d);
bool scope_of_deregistration(struct scope_walk *walk, const struct reg_decoded *d);
bool scope_of_txn(struct scope_walk *walk, const struct reg_decoded *d);
bool scope_of_prepared(struct scope_walk *walk, const struct reg_decoded *d);

/* ---- migration_apply.c ---- */

void apply_migration(struct reg *r, const struct reg_migration_op *op, struct reg_result *out);
bool consul_owns_registration(struct reg *r, const struct reg_decoded *d);
bool consul_owns_key(struct reg *r, const struct reg_decoded *d);
bool consul_owns_txn(struct reg *r, const struct reg_decoded *d);
bool consul_owns_acl(struct reg *r, const struct reg_decoded *d);
bool consul_owns_all(struct reg *r, const struct reg_decoded *d);
bool migration_skips_registration(struct reg *r, const struct reg_decoded *d);
bool migration_skips_deregistration(struct reg *r, const struct reg_decoded *d);
/* Returns the registry index for @command, which is at least @next. */
uint64_t migration_command_index(const struct reg_command *command, uint64_t next);
/* Returns true, and fails @out with E_BUSY, if the current command writes Consul's data. */
bool migration_rejects(struct reg *r, struct reg_result *out);

#endif
