/* The record of a prepared query, and the command that writes it. The functions are pure. */
#ifndef REGISTRY_PREPARED_RECORD_H_
#define REGISTRY_PREPARED_RECORD_H_

#include "registry/model.h"

enum {
    REG_PREPARED_NAME_MAX = 1024, /* bytes */
    /* In failover_nearest, this value means that failover_dcs lists the peer and the datacenter of
     * each failover target. */
    REG_PREPARED_TARGETS = -1
};

struct reg_prepared {
    struct slice id;
    struct slice name;
    struct slice session;
    struct slice token;
    struct slice template_type; /* empty: no template */
    struct slice template_regexp;
    bool remove_empty_tags;
    struct slice service;
    int32_t failover_nearest; /* or REG_PREPARED_TARGETS */
    struct reg_list failover_dcs;
    bool only_passing;
    struct reg_list ignore_checks;
    struct slice near;
    struct reg_list tags; /* "!tag": excludes the tag */
    struct reg_list node_meta;
    struct reg_list service_meta;
    bool connect;
    struct slice ttl; /* text; empty: none */
    uint64_t create_index;
    uint64_t modify_index;
};

enum reg_prepared_verb { REG_PREPARED_CREATE = 1, REG_PREPARED_UPDATE, REG_PREPARED_DELETE };

struct reg_prepared_op {
    uint8_t verb; /* enum reg_prepared_verb; DELETE needs only the id */
    struct reg_prepared q;
};

/* The decoders return 0 or E_CORRUPT, and their results point into the input. */
void reg_command_prepared(struct buf *out, const struct reg_prepared_op *message);
int reg_prepared_op_decode(struct slice in, struct reg_prepared_op *message);
void reg_prepared_encode(struct buf *out, const struct reg_prepared *message);
int reg_prepared_decode(struct slice in, struct reg_prepared *message);

#endif
