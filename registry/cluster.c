#include "registry/cluster.h"

#include <string.h>

/* The more there it is, the smaller. */
static int rank(enum reg_server_status status)
{
    switch (status) {
        case REG_SERVER_ALIVE:
            return 0;
        case REG_SERVER_LEAVING:
            return 1;
        case REG_SERVER_FAILED:
            return 2;
        case REG_SERVER_LEFT:
        case REG_SERVER_NONE:
            break;
    }
    return 3;
}

static bool is_before(const struct reg_server *x, const struct reg_server *y)
{
    int by_status = rank(x->status) - rank(y->status);
    return by_status != 0 ? by_status > 0 : x->last_contact_ms > y->last_contact_ms;
}

bool reg_server_replaced(const struct reg_cluster_view *v, const struct reg_server *x)
{
    for (unsigned i = 0; x->status != REG_SERVER_ALIVE && i < v->n; i++) {
        const struct reg_server *other = &v->servers[i];
        if (other->raft_id != x->raft_id && strcmp(other->name, x->name) == 0 &&
            is_before(x, other)) {
            return true;
        }
    }
    return false;
}

enum reg_erasure_state reg_server_erasure(const struct reg_server *server, uint64_t index)
{
    if (index != 0 && server->erasure.erased_index >= index) {
        return REG_ERASURE_COMPLETE;
    }
    if (server->status != REG_SERVER_ALIVE && server->status != REG_SERVER_LEAVING) {
        return REG_ERASURE_UNREACHABLE;
    }
    return server->erasure.state <= REG_ERASURE_FAILED
               ? (enum reg_erasure_state)server->erasure.state
               : REG_ERASURE_FAILED;
}

bool reg_server_is_expected(const struct reg_cluster_view *view, const struct reg_server *server)
{
    return server->configured ||
           (server->status != REG_SERVER_LEFT && !reg_server_replaced(view, server));
}
