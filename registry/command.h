/* Commands: what the Raft log carries. One log entry is a batch of commands.
 *
 *     batch    u8 version (1) | u8 rules | u16 passed | u32 count | i64 wall_ns | commands | zero
 * pad command  u32 length | u8 type | body
 *
 * A command brings every time stamp and identifier it needs; applying it consults no clock, no
 * random source and no floating point number: all servers must come to the same state. Encoders
 * append one command, length included, to a buffer; the proposer joins them with reg_batch_*().
 * Decoding checks every length: a malformed entry is E_CORRUPT and changes nothing. Pure; any
 * thread. */
#ifndef REGISTRY_COMMAND_H_
#define REGISTRY_COMMAND_H_

#include "base/err.h"
#include "registry/feature.h"
#include "registry/model.h"

/* Two clocks are in the log. wall_ns is the leader's time of day, for dates. It may jump, and each
 * leader has its own; so nothing that lasts a while may end by it. What lasts counts by `passed`,
 * the time since the entry before, which only goes forward: in steps of REG_STEP_NS, at most
 * UINT16_MAX of them (17 minutes). A new leader that does not know how long ago the last entry was
 * begins with 0. In both cases a duration can become longer, never shorter. */
#define REG_STEP_NS ((int64_t)16000000)

enum {
    REG_BATCH_HEADER = 16,           /* bytes before the first command */
    REG_BATCH_COMMANDS_MAX = 512,    /* commands in one entry */
    REG_BATCH_SIZE_MAX = 256 * 1024, /* bytes in one entry, but one larger command goes alone */
    REG_COMMAND_SIZE_MAX = 4 * 1024 * 1024
};

/* Of what is registered, by clients and for them. */
enum {
    REG_NAME_MAX = 1024,          /* bytes of a name or id; each check repeats those it has */
    REG_META_PAIRS_MAX = 64,      /* of a service or node */
    REG_SESSION_CHECKS_MAX = 1024 /* all of them are looked at while every other write waits */
};

enum reg_command_type {
    REG_CMD_REGISTER = 1, /* node, service and checks, each optional but the node's name */
    REG_CMD_DEREGISTER,   /* a node, a service instance or a check */
    REG_CMD_CHECK_STATUS, /* what a prober found */
    REG_CMD_KV,
    REG_CMD_SESSION,            /* a session begins or ends */
    REG_CMD_EVENT,              /* a user event: registry/kv/event.h */
    REG_CMD_COORD,              /* a node's coordinate: registry/catalog/coord.h */
    REG_CMD_TXN,                /* several operations: all or none */
    REG_CMD_PREPARED,           /* a prepared query: registry/prepared/prepared.h */
    REG_CMD_REHOME = 24,        /* the instances of a dead server move: registry/catalog/owned.h */
    REG_CMD_MOVE = 25,          /* one instance moves to another server: registry/catalog/move.h */
    REG_CMD_UPTIME = 26,        /* advances the deregistration timers: registry/catalog/uptime.h */
    REG_CMD_SUPERSEDE = 28,     /* remove a stale entry of an ID: registry/catalog/superseded.h */
    REG_CMD_AUTOPILOT = 32,     /* registry/operator/autopilot.h */
    REG_CMD_STATE_HASH,         /* what the leader's state is: registry/core/statehash.h */
    REG_CMD_ACL,                /* tokens, policies and the like: registry/acl/acl_object.h */
    REG_CMD_HISTORY,            /* forget some of the past: registry/history/history.h */
    REG_CMD_ELECTION = 40,      /* a report of an election: registry/history/cluster_event.h */
    REG_CMD_MIGRATION = 44,     /* a live migration from Consul: registry/operator/migration.h */
    REG_CMD_RESTORE_BEGIN = 48, /* a restore: what is to come ... */
    REG_CMD_RESTORE_ROWS,       /* ... some rows ... */
    REG_CMD_RESTORE_END         /* ... that was all: put them in the place of all there is */
};

/* REG_CMD_REGISTER flags. */
enum {
    REG_REG_NODE = 1,           /* @node is to be written (else it must exist) */
    REG_REG_SERVICE = 2,        /* @service is to be written */
    REG_REG_KEEP_STATUS = 4,    /* a check that exists keeps status and output (agent routes) */
    REG_REG_REPLACE_CHECKS = 8, /* checks of this service that are not named go away */
    REG_REG_CHECK_SERVICE = 16, /* refuse a check whose service_id is not on the node */
    REG_REG_MOVE = 256,         /* the same instance on another server moves here: owned.h */
    /* Refuse the id of a service that has another name, and that of another service's check:
     * whoever may write only this one was vetted when the id was free. */
    REG_REG_FREE_IDS = 512,
    /* With REG_REG_FREE_IDS: the sender may replace services and checks that were created up to
     * @authorized_index. Servers before FEATURE_AUTHORIZED_INDEX cannot decode such a command. */
    REG_REG_REPLACE_AUTHORIZED = 1 << 24,
    /* Refuse (E_BUSY) the id of a cluster-owned instance at another address, and that of a check of
     * one: both are to live, so the sender has to tell them apart (owned.h). */
    REG_REG_OWN_IDS = 1024,
    /* The sender is the instance's own host, not a registrar (departed.h). REG_REG_OWN_IDS implies
     * this. Older servers ignore the flag. */
    REG_REG_BY_HOST = 2048,
    /* Replace the cluster-owned entries that have this ID at other addresses (superseded.h). */
    REG_REG_UNIQUE_ID = 1 << 16,
    /* The sender is at the address of a replaced entry, and must keep its access to the ID. */
    REG_REG_BY_OLD_HOST = 1 << 17
};

/* The result's `ok` is false when there was more to do than one command may, and some of it is
 * done: then it is sent again. So it is with a server that has another name now, and takes very
 * many instances along, and with an instance of which very many checks are replaced. */
struct reg_register {
    uint32_t flags;
    struct reg_node node;       /* .name is always needed */
    struct reg_service service; /* .node is ignored: it is node.name */
    const struct reg_check *checks;
    unsigned n_checks;         /* at most 1024 */
    uint64_t authorized_index; /* 0 without REG_REG_REPLACE_AUTHORIZED */
};

struct reg_deregister {
    struct slice node;
    struct slice service_id; /* not empty: this instance and its checks */
    struct slice check_id;   /* not empty (and service_id empty): this check */
};

struct reg_check_status {
    struct slice node;
    struct slice check_id;
    struct slice status;
    struct slice output;
    /* What the check must have been registered as (its create_index), so that a late result never
     * hits a namesake; 0 = any. */
    uint64_t create_index;
    /* What it must be since (compare-and-set): else E_BUSY. 0 = any, and then not in the log. */
    uint64_t modify_index;
};

enum reg_kv_verb {
    REG_KV_SET = 1,
    REG_KV_CAS, /* @index: the expected ModifyIndex; 0 = only if absent */
    REG_KV_DELETE,
    REG_KV_DELETE_CAS,
    REG_KV_DELETE_TREE, /* @key is the prefix */
    REG_KV_LOCK,        /* @session takes the key, if nobody has it */
    REG_KV_UNLOCK,      /* @session, which holds the key, lets go of it */
    /* In transactions only. */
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
    struct slice session; /* LOCK, UNLOCK, CHECK_SESSION */
};

enum reg_session_verb { REG_SESSION_CREATE = 1, REG_SESSION_DESTROY };

struct reg_session_op {
    uint8_t verb;               /* enum reg_session_verb */
    struct reg_session session; /* DESTROY: only its id */
};

/* For encoders in files of their own: what stands before and behind a body. */
size_t reg_command_begin(struct buf *b, enum reg_command_type type);
void reg_command_end(struct buf *b, size_t at);

/* The three commands of a restore share this; a later BEGIN ends one that was not finished. */
struct reg_restore {
    uint64_t id;        /* tells restores apart */
    uint64_t count;     /* BEGIN, END: rows in all; ROWS: the number of the piece, from 0 */
    struct slice bytes; /* BEGIN: a header, ROWS: rows, as in registry/snapshot/statefile.h */
};

void reg_command_restore(struct buf *b, enum reg_command_type type, const struct reg_restore *c);
/* Operations of a transaction: of a client's; and from FEATURE_HISTORY on of one that the server
 * makes. */
enum { REG_TXN_OPS_MAX = 128, REG_TXN_OPS_MANY = 1024 };

/* What an operation is about. In the log an operation on a key begins with its verb, the others
 * with these: no verb is so high. */
enum reg_txn_kind { REG_TXN_KV = 0, REG_TXN_NODE = 0xf0, REG_TXN_SERVICE, REG_TXN_CHECK };

/* What to do with a node, service or check. */
enum reg_txn_verb {
    REG_TXN_GET = 1,
    REG_TXN_SET,
    REG_TXN_CAS, /* as SET; the record's modify_index is the expected one, 0 = only if absent */
    REG_TXN_DELETE,
    REG_TXN_DELETE_CAS
};

/* One operation. One of verb 0 always fails, with the verb that nobody knows in its text: @unknown,
 * or for keys @kv.value. */
struct reg_txn_op {
    uint8_t kind; /* enum reg_txn_kind */
    uint8_t verb; /* enum reg_txn_verb; for keys it is in @kv */
    /* SET and CAS of a service or check: as REG_REG_FREE_IDS. Not known to servers of rules below
     * 2. DELETE of a node, the only operation: from FEATURE_PARTIAL_DELETE on a command deletes a
     * part of what is on a server's node, and is sent again while it changes something. */
    bool free_ids;
    struct slice unknown;
    union {
        struct reg_kv_op kv;
        struct reg_node node;
        struct reg_service service; /* with .node */
        struct reg_check check;     /* with .node */
    };
};

struct reg_txn {
    const struct reg_txn_op *ops;
    unsigned n; /* at most REG_TXN_OPS_MANY */
};

void reg_command_register(struct buf *b, const struct reg_register *c);
void reg_command_deregister(struct buf *b, const struct reg_deregister *c);
void reg_command_check_status(struct buf *b, const struct reg_check_status *c);
void reg_command_kv(struct buf *b, const struct reg_kv_op *c);
void reg_command_session(struct buf *b, const struct reg_session_op *c);
void reg_command_txn(struct buf *b, const struct reg_txn *c);

/* Append a command whose @body is encoded already, by the header that owns it; fails @b if @body
 * failed. */
void reg_command_body(struct buf *b, enum reg_command_type type, const struct buf *body);

/* Begin a batch in the empty buffer @b; append commands behind it; then close it, which writes the
 * count and pads with zeros to a multiple of 8, as the consensus library wants its entries. */
void reg_batch_begin(struct buf *b, int64_t wall_ns);
void reg_batch_end(struct buf *b, uint32_t count);
/* The closed batch is to be applied by these rules instead of FEATURE_VERSION. */
void reg_batch_set_rules(char *batch, uint8_t rules);
/* So much time has passed since the batch before, in steps of REG_STEP_NS; 0 unless it is set. */
void reg_batch_set_passed(char *batch, uint16_t passed);

/* A cursor over a batch. */
struct reg_batch {
    uint8_t rules;
    uint16_t passed;
    uint32_t count;
    int64_t wall_ns;
    struct rd rest;
    struct slice by; /* who sent the command that was read last: registry/author.h */
    struct slice scope; /* of that command: registry/machine/write_scope.h */
};
/* Returns 0 or E_CORRUPT. */
int reg_batch_open(struct slice entry, struct reg_batch *batch);
/* The next command's type and body. 0, E_EOF after the last, E_CORRUPT. */
int reg_batch_next(struct reg_batch *batch, uint8_t *type, struct slice *body);

/* Room for a command that is decoded; some 0.6 MiB, of which most commands touch little. */
struct reg_decoded;
struct reg_decoded *reg_decoded_new(void); /* NULL without memory */
void reg_decoded_free(struct reg_decoded *d);

/* May @command, one with its length that another server sent, go into the log? Whoever has a
 * server's certificate could else end all servers with one that nobody can apply. Returns 0;
 * E_CORRUPT: it does not decode; E_DENIED: only a leader writes such, by itself; E_INVAL: a name is
 * missing, or it breaks a bound that api/ has for clients. @e says which. */
int reg_command_vet(struct reg_decoded *d, struct slice command, struct errmsg *e);
/* Can each command of this log entry be read here? An entry that cannot ends who applies it. */
bool reg_entry_decodes(struct reg_decoded *d, struct slice entry);

/* What an encoded command, which is good, may add to the state. */
enum reg_growth {
    REG_GROWS_NOT,
    REG_GROWS_ROWS, /* rows that only take room */
    REG_GROWS_LIVE  /* ... checks or sessions, too, which somebody has to look after */
};
enum reg_growth reg_command_growth(struct slice command);
/* Must it be the only one of its entry? What begins or ends a restore needs a
 * transaction of its own. */
bool reg_command_is_alone(struct slice command);

enum { REG_CHECKS_MAX = 1024 }; /* in one registration */

/* Decode a body. Returns 0 or E_CORRUPT. Up to @checks_max checks go to @checks. */
int reg_register_decode(struct slice body,
                        struct reg_register *c,
                        struct reg_check *checks,
                        unsigned checks_max);
/* All but the checks: @c->n_checks of them are in @checks, each as bytes for reg_check_decode(). */
int reg_register_open(struct slice body, struct reg_register *c, struct rd *checks);
int reg_deregister_decode(struct slice body, struct reg_deregister *c);
int reg_check_status_decode(struct slice body, struct reg_check_status *c);
int reg_kv_op_decode(struct slice body, struct reg_kv_op *c);
int reg_session_op_decode(struct slice body, struct reg_session_op *c);
/* Up to REG_TXN_OPS_MANY operations go to @ops. */
int reg_txn_decode(struct slice body, struct reg_txn *c, struct reg_txn_op *ops);

int reg_restore_decode(struct slice body, struct reg_restore *c);

/* What applying one command gave. */
struct reg_result {
    int status;     /* 0, or E_*: then nothing was changed and @text says why, in Consul's words */
    bool ok;        /* KV: what Consul answers, true or false */
    bool changed;   /* false: all was so already, and no index moved */
    uint64_t index; /* the registry index after the command */
    char text[256];
    /* TXN: with @ok u8 enum reg_txn_kind and the record for each result, else u32 operation and
     * text for each error; records and texts as buf_put_bytes() writes them. From malloc(), owned
     * by whoever has the result; else NULL. */
    char *payload;
    size_t payload_len;
};

/* True when @id can be a session's; else status and Consul's text are in @out. */
bool reg_session_id_ok(struct slice id, struct reg_result *out);

#endif
