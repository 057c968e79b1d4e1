/* The table of commands. Each row has a command's type, its member and struct in struct
 * reg_decoded, its decoder, its apply function, and the optional fields of struct command_type. */
#ifndef REGISTRY_MACHINE_COMMAND_TABLE_H_
#define REGISTRY_MACHINE_COMMAND_TABLE_H_

#include "registry/acl/acl_object.h"
#include "registry/catalog/continuity/saved_ttl.h"
#include "registry/catalog/coord.h"
#include "registry/catalog/failure_expiry.h"
#include "registry/catalog/move.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/period.h"
#include "registry/catalog/superseded.h"
#include "registry/core/statehash.h"
#include "registry/history/cluster_event.h"
#include "registry/history/history.h"
#include "registry/kv/event.h"
#include "registry/machine/commands.h"
#include "registry/operator/autopilot.h"
#include "registry/operator/migration.h"
#include "registry/prepared_record.h"
#include "registry/routes/route_claim.h"

#define CATALOG_RESOURCES (1U << ACL_NODE | 1U << ACL_SERVICE)

/* clang-format off */
#define COMMAND_TABLE(ROW) \
    ROW(REG_CMD_REGISTER, reg, struct reg_register, decode_registration, apply_register, \
        .validate = validate_registration, \
        .growth = REG_GROWS_LIVE, .estimate = estimate_registration, \
        .scope = scope_of_registration, .scope_resources = CATALOG_RESOURCES, \
        .consul_owns = consul_owns_registration, \
        .is_mirrored = true, .mirror_skips = migration_skips_registration) \
    ROW(REG_CMD_DEREGISTER, dereg, struct reg_deregister, reg_deregister_decode, apply_deregister, \
        .scope = scope_of_deregistration, .scope_resources = CATALOG_RESOURCES, \
        .is_mirrored = true, .mirror_skips = migration_skips_deregistration) \
    ROW(REG_CMD_CHECK_STATUS, status, struct reg_check_status, reg_check_status_decode, \
        apply_check_status, ) \
    ROW(REG_CMD_KV, kv, struct reg_kv_op, reg_kv_op_decode, apply_kv, \
        .validate = validate_key, \
        .growth = REG_GROWS_ROWS, .adds = key_adds, .estimate = estimate_key, \
        .consul_owns = consul_owns_key, .is_mirrored = true) \
    ROW(REG_CMD_SESSION, session, struct reg_session_op, reg_session_op_decode, apply_session, \
        .validate = validate_session, \
        .growth = REG_GROWS_LIVE, .adds = session_adds, .estimate = estimate_session, \
        .consul_owns = consul_owns_all) \
    ROW(REG_CMD_EVENT, event, struct reg_event, reg_event_decode, apply_event, \
        .validate = validate_event) \
    ROW(REG_CMD_COORD, coord, struct reg_coord, reg_coord_decode, apply_coord, \
        .validate = validate_coordinate) \
    ROW(REG_CMD_TXN, txn, struct reg_txn, decode_txn, apply_txn, \
        .validate = validate_txn, \
        .growth = REG_GROWS_LIVE, .adds = txn_adds, .estimate = estimate_txn, \
        .scope = scope_of_txn, .scope_resources = CATALOG_RESOURCES, \
        .consul_owns = consul_owns_txn) \
    ROW(REG_CMD_PREPARED, prepared, struct reg_prepared_op, reg_prepared_op_decode, apply_prepared, \
        .validate = validate_prepared, \
        .growth = REG_GROWS_ROWS, .adds = prepared_adds, .estimate = estimate_prepared, \
        .scope = scope_of_prepared, .scope_resources = 1U << ACL_QUERY, \
        .consul_owns = consul_owns_all, .is_mirrored = true) \
    ROW(REG_CMD_REHOME, rehome, struct reg_rehome, reg_rehome_decode, apply_rehome, \
        .is_leader_only = true) \
    ROW(REG_CMD_MOVE, move, struct reg_move, reg_move_decode, apply_move, ) \
    ROW(REG_CMD_UPTIME, uptime_step_max_ms, uint32_t, reg_uptime_decode, apply_uptime, ) \
    ROW(REG_CMD_SUPERSEDE, supersede, struct reg_supersede, reg_supersede_decode, apply_supersede, \
        .is_leader_only = true) \
    ROW(REG_CMD_SAVE_TTLS, ttls, struct reg_save_ttls, reg_save_ttls_decode, apply_save_ttls, ) \
    ROW(REG_CMD_PERIOD, period, struct reg_period, reg_period_decode, apply_period, ) \
    ROW(REG_CMD_EXPIRE_FAILURES, failures, struct reg_expire_failures, reg_expire_failures_decode, \
        apply_expire_failures, .is_leader_only = true) \
    ROW(REG_CMD_UNCLAIM, unclaim, struct reg_unclaim, reg_unclaim_decode, apply_unclaim, ) \
    ROW(REG_CMD_AUTOPILOT, autopilot, struct reg_autopilot_op, reg_autopilot_op_decode, \
        apply_autopilot, ) \
    ROW(REG_CMD_STATE_HASH, claim, struct state_claim, state_claim_decode, apply_state_hash, \
        .is_leader_only = true) \
    ROW(REG_CMD_ACL, acl, struct reg_acl_op, reg_acl_op_decode, apply_acl, \
        .validate = validate_acl, \
        .growth = REG_GROWS_ROWS, .adds = acl_adds, .estimate = estimate_acl, \
        .consul_owns = consul_owns_acl, .is_mirrored = true) \
    ROW(REG_CMD_HISTORY, history, struct reg_history_op, reg_history_op_decode, apply_history, \
        .validate = validate_history) \
    ROW(REG_CMD_ELECTION, election, struct reg_election, reg_election_decode, apply_election, ) \
    ROW(REG_CMD_MIGRATION, migration, struct reg_migration_op, reg_migration_op_decode, \
        apply_migration, .validate = validate_migration) \
    ROW(REG_CMD_RESTORE_BEGIN, restore_begin, struct reg_restore, reg_restore_decode, \
        apply_restore, .is_alone = true) \
    ROW(REG_CMD_RESTORE_ROWS, restore_rows, struct reg_restore, reg_restore_decode, apply_restore, ) \
    ROW(REG_CMD_RESTORE_END, restore_end, struct reg_restore, reg_restore_decode, apply_restore, \
        .is_alone = true)
/* clang-format on */

#define COMMAND_MEMBER(type, member, body_type, ...) body_type member;

/* A decoded command, which points into the encoded one. */
struct reg_decoded {
    uint8_t type; /* enum reg_command_type; it selects the member of the union */
    union {
        COMMAND_TABLE(COMMAND_MEMBER)
    };
    union { /* @reg and @txn point to these */
        struct reg_check checks[REG_CHECKS_MAX];
        struct reg_txn_op ops[REG_TXN_OPS_MANY];
    } room;
};

#endif
