/* A mutex separates the connection thread, which encodes, from the main thread, which reloads. */
#include "agent/client_node.h"

#include <pthread.h>
#include <stdlib.h>

#include "agent/reconciler/own_entries.h"

struct client_node {
    pthread_mutex_t lock;
    struct config config; /* a view: the memory is the daemon's */
    const char *node_id;
    struct address_monitor *address;
};

struct client_node *client_node_new(const struct config *config,
                                    const char *node_id,
                                    struct address_monitor *address)
{
    struct client_node *node = malloc(sizeof *node);
    if (node == NULL) {
        return NULL;
    }
    *node = (struct client_node){.config = *config, .node_id = node_id, .address = address};
    (void)pthread_mutex_init(&node->lock, NULL); /* cannot fail */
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

void client_node_encode(struct client_node *node, struct buf *out)
{
    const struct address_status status = address_monitor_status(node->address);
    pthread_mutex_lock(&node->lock);
    own_node_encode(&(struct own_server){&node->config, node->node_id, status.address}, out);
    pthread_mutex_unlock(&node->lock);
}
