/* The messages of AGENT_CALL_KEYRING, with which `rollcall keyring` reaches another datacenter.
 *
 * A request and a successful response are sealed with the sender's primary key. The body of an
 * error is its text. A decoder returns 0 or E_PROTO, and ignores trailing bytes. */
#ifndef CLUSTER_FEDERATION_KEYRING_PROTOCOL_H_
#define CLUSTER_FEDERATION_KEYRING_PROTOCOL_H_

#include "base/buf.h"
#include "registry/cluster.h"

/* Appends the operation, the key, the token and `only_verifies` of @message. */
void keyring_request_encode(struct buf *out, const struct reg_keyring *message);
/* The slices of @message point into @in. */
int keyring_request_decode(struct slice in, struct reg_keyring *message);
/* Appends the number of servers and the keys of @result. */
void keyring_result_encode(struct buf *out, const struct reg_keyring *result);
int keyring_result_decode(struct slice body, struct reg_keyring *out);

enum keyring_step {
    KEYRING_STEP_DONE,  /* all servers already have the result of the operation */
    KEYRING_STEP_SAFE,  /* other datacenters may apply it before this one */
    KEYRING_STEP_UNSAFE /* that would break their links to this one */
};
/* Judges the change in @request for a datacenter whose servers have the keys in @list. */
enum keyring_step keyring_judge_step(const struct reg_keyring *request,
                                     const struct reg_keyring *list);

#endif
