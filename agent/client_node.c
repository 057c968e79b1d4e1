/* A mutex separates the connection thread, which encodes, from the main thread, which reloads. */
#include "agent/client_node.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "agent/config/config_addresses.h"
#include "agent/reconciler/own_entries.h"

struct client_node {
    pthread_mutex_t lock;
    struct config config; /* a view: the memory is the daemon's */
    const char *node_id;
    char address[ADDRESS_SIZE];
};

struct client_node *client_node_new(const struct config *config,
                                    const char *node_id,
                                    const char *address)
{
    struct client_node *node = malloc(sizeof *node);
    if (node == NULL) {
        return NULL;
    }
    *node = (struct client_node){.config = *config, .node_id = node_id};
    (void)snprintf(node->address, sizeof node->address, "%s", address); /* same size */
    (void)pthread_mutex_init(&node->lock, NULL);                        /* cannot fail */
    return node;
}

void client_node_free(struct client_node *node)
{
    if (node != NULL) {
        (void)pthread_mutex_destroy(&node->lock); /* no thread is left to hold it */
        free(node);
    }
}

void client_node_set_config(struct client_node *node, const struct config *config)
{
    pthread_mutex_lock(&node->lock);
    node->config = *config;
    pthread_mutex_unlock(&node->lock);
}

static void client_node_resolve(struct client_node *node)
{
    /* The search adds warnings to its configuration, so it gets a separate one without ports. */
    struct config scratch = {.bind_addr = node->config.bind_addr,
                             .advertise_addr = node->config.advertise_addr};
    struct config_addresses found;
    struct errmsg unused;
    if (config_find_addresses(&found, &scratch, &unused) == 0) {
        memcpy(node->address, found.advertised, sizeof node->address);
    }
    config_fini(&scratch);
}

void client_node_encode(struct client_node *node, struct buf *out)
{
    pthread_mutex_lock(&node->lock);
    client_node_resolve(node);
    own_node_encode(&(struct own_server){&node->config, node->node_id, node->address}, out);
    pthread_mutex_unlock(&node->lock);
}
