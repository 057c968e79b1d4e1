/* The owner describes the node anew for each HELLO, because its address may have changed. */
#include "cluster/client/hello.h"

#include <openssl/crypto.h>

#include "base/version.h"
#include "registry/cache/cache.h"
#include "registry/feature.h"

/* Fills @record, into which @node then points. Returns false without memory. */
static bool client_hello_describe(const struct client_hello *hello,
                                  struct buf *record,
                                  struct reg_node *node)
{
    hello->options->describe_node(hello->options->arg, record);
    return buf_ok(record) && reg_node_decode(buf_slice(record), node) == 0;
}

int client_hello_init(struct client_hello *hello,
                      const struct cluster_client_options *options,
                      struct errmsg *e)
{
    struct reg_node node;
    *hello = (struct client_hello){.options = options};
    rand_bytes(&hello->incarnation, sizeof hello->incarnation);
    (void)client_hello_tokens_changed(hello); /* only records the version */
    if (!client_hello_describe(hello, &hello->node, &node)) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    return reg_cache_init(options->store, &node, e);
}

void client_hello_fini(struct client_hello *hello)
{
    buf_fini(&hello->node);
}

static void client_hello_refresh_node(struct client_hello *hello)
{
    struct buf record = BUF_INIT;
    struct reg_node node;
    if (!client_hello_describe(hello, &record, &node) ||
        slice_eq(buf_slice(&record), buf_slice(&hello->node))) {
        buf_fini(&record);
        return;
    }
    reg_cache_set_node(hello->options->store, &node);
    buf_fini(&hello->node);
    hello->node = record;
}

void client_hello_encode(struct client_hello *hello,
                         const uint8_t cluster[AGENT_CLUSTER_ID],
                         uint8_t flags,
                         struct buf *out)
{
    const struct cluster_client_options *options = hello->options;
    char secrets[3][ACL_SECRET_MAX + 1];
    struct agent_hello message = {.feature_version = FEATURE_VERSION,
                                  .flags = flags,
                                  .incarnation = hello->incarnation,
                                  .reconnect_timeout_ms = options->reconnect_timeout_ms,
                                  .serf_port = options->serf_port,
                                  .datacenter = slice_str(options->datacenter),
                                  .version = slice_str(options->version),
                                  .secret = slice_str(options->secret),
                                  .release = SLICE_LIT(ROLLCALL_VERSION)};
    client_hello_refresh_node(hello);
    (void)reg_node_decode(buf_slice(&hello->node), &message.node); /* it has been decoded before */
    const struct reg_cache_position cached = reg_cache_position(options->store);
    memcpy(message.cluster, cluster, sizeof message.cluster);
    message.highest_index =
        memcmp(cached.cluster, cluster, AGENT_CLUSTER_ID) == 0 ? cached.index : 0;
    if (options->acl != NULL) {
        message.tokens.agent = acl_own_get(options->acl, ACL_OWN_AGENT, secrets[0]);
        message.tokens.fallback = acl_own_get(options->acl, ACL_OWN_DEFAULT, secrets[1]);
        message.tokens.dns = acl_own_get(options->acl, ACL_OWN_DNS, secrets[2]);
    }
    agent_hello_encode(out, &message);
    OPENSSL_cleanse(secrets, sizeof secrets);
}

struct slice client_hello_address(const struct client_hello *hello)
{
    struct reg_node node;
    (void)reg_node_decode(buf_slice(&hello->node), &node); /* it has been decoded before */
    return node.address;
}

bool client_hello_tokens_changed(struct client_hello *hello)
{
    const unsigned before = hello->tokens_version;
    if (hello->options->acl != NULL) {
        hello->tokens_version = atomic_load(&hello->options->acl->version);
    }
    return hello->tokens_version != before;
}
