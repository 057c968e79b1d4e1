/* For api/endpoints/txn.c only: transactions on nodes, services and checks; their bodies and their
 * results.
 *
 * What is asked for is checked as Consul checks it before it goes into the log (nodePreApply and
 * its like in agent/consul); get needs no more than a name. Texts are without HTTP status: every
 * refusal is one of the transaction's errors. */
#ifndef API_ENDPOINTS_TXN_CATALOG_H_
#define API_ENDPOINTS_TXN_CATALOG_H_

#include "api/json/registration.h"
#include "base/text/json.h"
#include "registry/command.h"

struct txn_node_op {
    struct slice verb;
    const struct define_register *node;
};

struct txn_service_op {
    struct slice verb, node;
    const struct define_service *service;
};

struct txn_check_op {
    struct slice verb;
    const struct define_catalog_check *check;
};

extern const struct decode_object txn_node_object;    /* struct txn_node_op */
extern const struct decode_object txn_service_object; /* struct txn_service_op */
extern const struct decode_object txn_check_object;   /* struct txn_check_op */

/* Fill @op, which is zero, from @in. Return 0, or E_INVAL with the text in @e; kind and verb are
 * set all the same. A verb that nobody knows is verb 0. */
int txn_node(const struct txn_node_op *in, struct reg_txn_op *op, struct define_error *e);
int txn_service(const struct decode_memory *m,
                const struct txn_service_op *in,
                struct reg_txn_op *op,
                struct define_error *e);
int txn_check(const struct decode_memory *m,
              const struct txn_check_op *in,
              struct reg_txn_op *op,
              struct define_error *e);

/* The member of a result: its name and the @record of that enum reg_txn_kind. */
void txn_render_catalog(struct json *j, struct slice datacenter, uint8_t kind, struct slice record);

#endif
