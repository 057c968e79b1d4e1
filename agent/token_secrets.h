/* Secrets of tokens that can be read again, as in Consul: sealed when a token is made, opened for
 * who may write ACLs (registry/acl/acl_config.h, struct acl_sealer). What was sealed by a key that is
 * no longer among the servers' opens no more: then only its hash counts. Any thread, but for new
 * and free. */
#ifndef AGENT_TOKEN_SECRETS_H_
#define AGENT_TOKEN_SECRETS_H_

#include "agent/server_keys.h"
#include "registry/acl/acl_config.h"

struct token_secrets;

/* @keys outlive it. NULL: without memory. */
struct token_secrets *token_secrets_new(const struct server_keys *keys);
void token_secrets_free(struct token_secrets *s); /* NULL is fine */
struct acl_sealer token_secrets_sealer(struct token_secrets *s);

#endif
