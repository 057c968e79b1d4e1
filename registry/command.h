/* Commands: the writes that the Raft log carries. A log entry is a batch of them (batch.h).
 *
 *     u32 length | u8 type | body | author (author.h) | write scope (machine/write_scope.h)
 *
 * The author and the scope are optional, and a bit of the type marks each. A command contains every
 * time and ID that it needs, so that applying it gives the same result on all servers.
 *
 * An encoder appends one command, including its length, to a buffer. A decoder reads a body, and
 * returns 0 or E_CORRUPT. Its result points into the body. All functions are pure. */
#ifndef REGISTRY_COMMAND_H_
#define REGISTRY_COMMAND_H_

#include "base/err.h"
#include "registry/feature.h"
#include "registry/model.h"

enum {
    REG_COMMAND_SIZE_MAX = 4 * 1024 * 1024,
    REG_COMMAND_HEAD = 5,    /* bytes of the length and the type */
    REG_COMMAND_TYPE = 0x3f, /* the bits of the type that hold an enum reg_command_type */
    WRITE_SCOPE_BIT = 0x40
};

/* Limits on the records that clients register. */
enum {
    REG_NAME_MAX = 1024,          /* bytes of a name or ID */
    REG_META_PAIRS_MAX = 64,      /* of a service or node */
    REG_CHECKS_MAX = 1024,        /* in one registration */
    REG_SESSION_CHECKS_MAX = 1024 /* other writes wait while they are examined */
};

/* The values are stored in the log. Each type has a row in machine/command_table.h. */
enum reg_command_type {
    REG_CMD_REGISTER = 1,
    REG_CMD_DEREGISTER = 2,
    REG_CMD_CHECK_STATUS = 3,
    REG_CMD_KV = 4,
    REG_CMD_SESSION = 5,
    REG_CMD_EVENT = 6, /* kv/event.h */
    REG_CMD_COORD = 7, /* catalog/coord.h */
    REG_CMD_TXN = 8,
    REG_CMD_PREPARED = 9,         /* prepared_record.h */
    REG_CMD_EXPIRE_FAILURES = 23, /* catalog/failure_expiry.h */
    REG_CMD_REHOME = 24,          /* catalog/owned.h */
    REG_CMD_MOVE = 25,            /* catalog/move.h */
    REG_CMD_UPTIME = 26,          /* catalog/uptime.h */
    REG_CMD_SUPERSEDE = 28,       /* catalog/superseded.h */
    REG_CMD_SAVE_TTLS = 29,       /* catalog/continuity/saved_ttl.h */
    REG_CMD_PERIOD = 30,          /* catalog/period.h */
    REG_CMD_UNCLAIM = 31,         /* routes/route_claim.h */
    REG_CMD_AUTOPILOT = 32,       /* operator/autopilot.h */
    REG_CMD_STATE_HASH = 33,      /* core/statehash.h */
    REG_CMD_ACL = 34,             /* acl/acl_object.h */
    REG_CMD_HISTORY = 35,         /* history/history.h */
    REG_CMD_ELECTION = 40,        /* history/cluster_event.h */
    REG_CMD_MIGRATION = 44,       /* operator/migration.h */
    REG_CMD_RESTORE_BEGIN = 48,
    REG_CMD_RESTORE_ROWS = 49,
    REG_CMD_RESTORE_END = 50
};

/* ---- Framing ---- */

/* An encoder calls these before and after it appends the body. @b fails if the command is too
 * large. */
size_t reg_command_begin(struct buf *b, enum reg_command_type type);
void reg_command_end(struct buf *b, size_t at);

/* The parts of an encoded command. */
struct reg_command {
    uint8_t type; /* enum reg_command_type */
    struct slice body;
    struct slice author; /* empty if the command has none */
    struct slice scope;  /* its pointer is NULL if the command has none */
};
/* Splits @encoded, which must be exactly one command with its length. Returns 0 or E_CORRUPT. */
int reg_command_open(struct slice encoded, struct reg_command *out);

/* Moves the scope of a command from @type and @body to @scope. Returns 0 or E_CORRUPT. */
int write_scope_split(uint8_t *type, struct slice *body, struct slice *scope);

/* ---- Results ---- */

struct reg_result {
    int status;     /* 0 or E_*; after an error, nothing has changed */
    bool ok;        /* the `true` or `false` of Consul's response */
    bool changed;   /* the command notified a watcher */
    uint64_t index; /* the registry index after the command */
    char text[256]; /* the error message, in Consul's words */
    /* Only a transaction has a payload, which the owner of the result frees. With @ok, it has a u8
     * enum reg_txn_kind and a record for each result. Otherwise it has a u32 operation and a text
     * for each error. buf_put_bytes() writes the records and texts. */
    char *payload;
    size_t payload_len;
};

/* Sets the error @status and its message in @out. */
void result_fail(struct reg_result *out, int status, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- The catalog ---- */

/* The flags of a registration. */
enum {
    REG_REG_NODE = 1,           /* write @node; without this flag, it must exist */
    REG_REG_SERVICE = 2,        /* write @service */
    REG_REG_KEEP_STATUS = 4,    /* an existing check keeps its status and output */
    REG_REG_REPLACE_CHECKS = 8, /* delete the service's other checks */
    REG_REG_CHECK_SERVICE = 16, /* report a check's missing service as the agent endpoints do */
    REG_REG_MOVE = 256,         /* move the same instance here from another server (owned.h) */
    /* Reject the ID of a service with another name, and the ID of another service's check. The
     * sender was authorized while these IDs were free. */
    REG_REG_FREE_IDS = 512,
    /* With REG_REG_FREE_IDS: the sender may replace services and checks that were created up to
     * @authorized_index. */
    REG_REG_REPLACE_AUTHORIZED = 1 << 24,
    /* Reject with E_BUSY the ID of a cluster-owned instance at another address, or of one of its
     * checks. The sender then chooses another ID (shared_id.h). */
    REG_REG_OWN_IDS = 1024,
    /* The sender is the instance's own host, not a registrar (departed.h). REG_REG_OWN_IDS implies
     * this. */
    REG_REG_BY_HOST = 2048,
    /* Replace the cluster-owned entries that have this ID at other addresses (superseded.h). */
    REG_REG_UNIQUE_ID = 1 << 16,
    /* The sender is at the address of a replaced entry, and must keep its access to the ID. */
    REG_REG_BY_OLD_HOST = 1 << 17,
    /* The agent has kept the instance, although the catalog has lost it. */
    REG_REG_KEPT_BY_AGENT = 1 << 18
};

/* Writes a node, a service and checks. If the result's `ok` is false, the command did a part of its
 * work and must be sent again. That happens when a server with many instances is renamed, and when
 * many checks of an instance are replaced. */
struct reg_register {
    uint32_t flags;
    struct reg_node node;       /* its name is always required */
    struct reg_service service; /* its node is ignored */
    const struct reg_check *checks;
    unsigned n_checks;         /* at most REG_CHECKS_MAX */
    uint64_t authorized_index; /* 0 without REG_REG_REPLACE_AUTHORIZED */
};
void reg_command_register(struct buf *b, const struct reg_register *c);
/* Decodes up to @checks_max checks into @checks. */
int reg_register_decode(struct slice body,
                        struct reg_register *c,
                        struct reg_check *checks,
                        unsigned checks_max);
/* Decodes everything before the checks. The caller reads each with rd_bytes(@checks). */
int reg_register_open(struct slice body, struct reg_register *c, struct rd *checks);

/* Deletes an instance with its checks, or else a check, or else the node. */
struct reg_deregister {
    struct slice node;
    struct slice service_id;
    struct slice check_id;
    /* If not 0, the timer of @check_id had expired at this registry index. The instance stays if it
     * was registered later, or if that check is no longer critical. */
    uint64_t decided_index;
    /* Nobody has asked to end maintenance. A check stays unless it is a drain. An instance is
     * removed, but all of its periods are saved (catalog/saved_checks.h). */
    bool only_drain;
};
void reg_command_deregister(struct buf *out, const struct reg_deregister *message);
int reg_deregister_decode(struct slice in, struct reg_deregister *message);

/* Stores the result of a check. */
struct reg_check_status {
    struct slice node;
    struct slice check_id;
    struct slice status;
    struct slice output;
    /* The check must have these indexes, unless they are 0. The first keeps a late result from a
     * new check with the same ID. A different ModifyIndex fails with E_BUSY. */
    uint64_t create_index;
    uint64_t modify_index;
};
void reg_command_check_status(struct buf *out, const struct reg_check_status *message);
int reg_check_status_decode(struct slice in, struct reg_check_status *message);

/* ---- Keys and sessions ---- */

enum reg_kv_verb {
    REG_KV_SET = 1,
    REG_KV_CAS, /* @index is the expected ModifyIndex, or 0 if the key must not exist */
    REG_KV_DELETE,
    REG_KV_DELETE_CAS,
    REG_KV_DELETE_TREE, /* @key is the prefix */
    REG_KV_LOCK,
    REG_KV_UNLOCK,
    /* The remaining verbs are valid only in transactions. */
    REG_KV_GET,
    REG_KV_GET_OR_EMPTY,
    REG_KV_GET_TREE,
    REG_KV_CHECK_INDEX,
    REG_KV_CHECK_SESSION,
    REG_KV_CHECK_NOT_EXISTS
};

struct reg_kv_op {
    uint8_t verb; /* enum reg_kv_verb */
    struct slice key;
    struct slice value;
    uint64_t flags;
    uint64_t index;
    struct slice session; /* only for LOCK, UNLOCK and CHECK_SESSION */
};
void reg_command_kv(struct buf *out, const struct reg_kv_op *message);
int reg_kv_op_decode(struct slice in, struct reg_kv_op *message);

enum reg_session_verb { REG_SESSION_CREATE = 1, REG_SESSION_DESTROY };

struct reg_session_op {
    uint8_t verb;               /* enum reg_session_verb */
    struct reg_session session; /* DESTROY uses only the ID */
};
void reg_command_session(struct buf *out, const struct reg_session_op *message);
int reg_session_op_decode(struct slice in, struct reg_session_op *message);

/* Returns true if @id is a well-formed session ID. Otherwise it sets the error in @out. */
bool reg_session_id_ok(struct slice id, struct reg_result *out);

/* ---- Transactions ---- */

/* The operations in a client's transaction, and in a server's own. */
enum { REG_TXN_OPS_MAX = 128, REG_TXN_OPS_MANY = 1024 };

/* An encoded KV operation starts with its verb, and any other operation with one of these higher
 * values. */
enum reg_txn_kind {
    REG_TXN_KV = 0,
    REG_TXN_NODE = 0xf0,
    REG_TXN_SERVICE = 0xf1,
    REG_TXN_CHECK = 0xf2
};

enum reg_txn_verb {
    REG_TXN_GET = 1,
    REG_TXN_SET,
    REG_TXN_CAS, /* the record has the expected ModifyIndex, or 0 if it must not exist */
    REG_TXN_DELETE,
    REG_TXN_DELETE_CAS
};

/* An operation with the verb 0 always fails. Its error message names the client's unknown verb,
 * which is in @unknown, or in @kv.value for a key.
 *
 * A transaction that only deletes a server's node deletes a part of the node's entries. The sender
 * repeats it until it changes nothing. */
struct reg_txn_op {
    uint8_t kind;  /* enum reg_txn_kind */
    uint8_t verb;  /* enum reg_txn_verb; a KV operation has its verb in @kv */
    bool free_ids; /* for SET and CAS of a service or check: see REG_REG_FREE_IDS */
    struct slice unknown;
    union {
        struct reg_kv_op kv;
        struct reg_node node;
        struct reg_service service; /* with its node */
        struct reg_check check;     /* with its node */
    };
};

struct reg_txn {
    const struct reg_txn_op *ops;
    unsigned n; /* at most REG_TXN_OPS_MANY */
};
void reg_command_txn(struct buf *b, const struct reg_txn *c);
/* Decodes up to REG_TXN_OPS_MANY operations into @ops. */
int reg_txn_decode(struct slice body, struct reg_txn *c, struct reg_txn_op *ops);

/* ---- Restores ---- */

/* The body of all three commands of a restore. A new BEGIN cancels an unfinished restore. */
struct reg_restore {
    uint64_t id;
    uint64_t count;     /* BEGIN and END: the number of rows; ROWS: the chunk's number, from 0 */
    struct slice bytes; /* BEGIN: the header; ROWS: the rows (snapshot/statefile.h) */
};
void reg_command_restore(struct buf *b, enum reg_command_type type, const struct reg_restore *c);
int reg_restore_decode(struct slice in, struct reg_restore *message);

#endif
