/* Commands of the log, decoded whole. Header for registry/ only; what a leader asks before it takes
 * the commands of another server is in command.h.
 *
 * The state machine applies what comes out here, and reg_command_vet() looks at the same: so what a
 * leader lets into the log can be applied by all. Views point into the command's bytes. Pure; any
 * thread, each with a struct of its own. */
#ifndef REGISTRY_DECODED_H_
#define REGISTRY_DECODED_H_

#include "registry/acl/acl_object.h"
#include "registry/catalog/coord.h"
#include "registry/catalog/move.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/superseded.h"
#include "registry/core/statehash.h"
#include "registry/history/cluster_event.h"
#include "registry/history/history.h"
#include "registry/kv/event.h"
#include "registry/operator/autopilot.h"
#include "registry/operator/migration.h"
#include "registry/prepared/prepared.h"

struct reg_decoded {
    uint8_t type; /* enum reg_command_type: it tells which of these is meant */
    union {
        struct reg_register reg;
        struct reg_deregister dereg;
        struct reg_check_status status;
        struct reg_kv_op kv;
        struct reg_session_op session;
        struct reg_event event;
        struct reg_coord coord;
        struct reg_txn txn;
        struct reg_prepared_op prepared;
        struct reg_rehome rehome;
        struct reg_move move;
        uint32_t uptime_step_max_ms;
        struct reg_autopilot_op autopilot;
        struct reg_supersede supersede;
        struct state_claim claim;
        struct reg_acl_op acl;
        struct reg_history_op history;
        struct reg_election election;
        struct reg_migration_op migration;
        struct reg_restore restore;
    };
    union { /* what @reg and @txn point to: too large for a stack */
        struct reg_check checks[REG_CHECKS_MAX];
        struct reg_txn_op ops[REG_TXN_OPS_MANY];
    } room;
};

/* Returns 0; E_CORRUPT, also for a type that is not known here. */
int reg_decode(struct reg_decoded *d, uint8_t type, struct slice body);

/* Nothing can be stored without a name, and to try would end the process. NULL: @d has all it
 * needs. Else what is missing; then the state machine refuses the command. No command that was ever
 * applied lacks any of it. */
const char *reg_decoded_lacks(const struct reg_decoded *d);

#endif
