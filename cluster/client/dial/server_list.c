/* A vector with linear searches. Servers from heartbeats outrank join addresses, which may be out
 * of date. The saved form is a magic number, the hash of the join addresses, and the name and
 * address of each server. An entry without an address has the cluster ID as its name. Older
 * releases skip that entry. */
#include "cluster/client/dial/server_list.h"

#include <stdio.h>

#include "base/net/ip.h"

#define RANK_MEMBER (UINT64_C(1) << 63)
#define SAVED_MAGIC UINT32_C(0x31534c52) /* "RLS1" */

bool server_list_sockaddr(const char *address, struct sockaddr_storage *out)
{
    struct server_address parsed;
    *out = (struct sockaddr_storage){0};
    return server_address_parse(address, 0, 0, &parsed) == 0 &&
           sockaddr_parse(slice_str(parsed.host), parsed.port, out);
}

void server_list_fini(struct server_list *list)
{
    vector_fini(&list->all);
}

struct known_server *server_list_find(const struct server_list *list, const char *address)
{
    for (size_t i = 0; i < list->all.len; i++) {
        if (strcmp(list->all.items[i].address, address) == 0) {
            return &list->all.items[i];
        }
    }
    return NULL;
}

struct known_server *server_list_preferred(const struct server_list *list)
{
    struct known_server *best = NULL;
    for (size_t i = 0; i < list->all.len; i++) {
        struct known_server *server = &list->all.items[i];
        if (server->status == REG_SERVER_ALIVE &&
            (best == NULL || server->retry.rank > best->retry.rank)) {
            best = server;
        }
    }
    return best;
}

static void server_list_copy(char *to, size_t size, struct slice text)
{
    (void)snprintf(to, size, "%.*s", (int)MIN(text.len, size), text.len == 0 ? "" : text.p);
}

/* A server that is known to have failed ranks with the join addresses. */
static void server_list_rank(const struct server_list *list, struct known_server *server)
{
    const char *key = server->name[0] != '\0' ? server->name : server->address;
    const uint64_t rank = retry_rank(slice_str(key), slice_str(list->node_id)) >> 1;
    server->retry.rank = server->status == REG_SERVER_ALIVE ? rank | RANK_MEMBER : rank;
}

struct known_server *server_list_add(struct server_list *list,
                                     struct slice address,
                                     enum server_source source)
{
    struct known_server fresh = {.sources = source};
    struct sockaddr_storage unused;
    server_list_copy(fresh.address, sizeof fresh.address, address);
    struct known_server *known = server_list_find(list, fresh.address);
    if (known != NULL) {
        known->sources |= source;
        return known;
    }
    /* Join addresses leave room for all servers from heartbeats. */
    const size_t limit = SERVER_LIST_MAX - (source == SERVER_FROM_HEARTBEAT ? 0 : REG_SERVERS_MAX);
    server_list_rank(list, &fresh);
    if (list->all.len >= limit || !server_list_sockaddr(fresh.address, &unused) ||
        !vector_push(&list->all, &fresh)) {
        return NULL;
    }
    return &list->all.items[list->all.len - 1];
}

static void server_list_drop(struct server_list *list,
                             struct known_server *server,
                             enum server_source source)
{
    server->sources &= ~(unsigned)source;
    if (source == SERVER_FROM_HEARTBEAT) {
        server->name[0] = '\0';
        server->status = REG_SERVER_NONE;
        server->leader = false;
        server_list_rank(list, server);
    }
    if (server->sources == 0) {
        *server = list->all.items[--list->all.len];
    }
}

void server_list_remove(struct server_list *list, const char *address, enum server_source source)
{
    struct known_server *server = server_list_find(list, address);
    if (server != NULL) {
        server_list_drop(list, server, source);
    }
}

/* Returns the entry of @status for @address. A replaced server may share the address of its
 * successor, so a live one wins. */
static const struct agent_server *server_list_entry(const struct agent_status *status,
                                                    struct slice address)
{
    const struct agent_server *found = NULL;
    for (unsigned i = 0; i < status->n_servers; i++) {
        const struct agent_server *entry = &status->servers[i];
        if (entry->status != REG_SERVER_LEFT && slice_eq(entry->address, address) &&
            (found == NULL || entry->status == REG_SERVER_ALIVE)) {
            found = entry;
        }
    }
    return found;
}

/* Returns true if the server is new or has another name. */
static bool server_list_learn(struct server_list *list, const struct agent_server *entry)
{
    struct known_server *server = server_list_add(list, entry->address, SERVER_FROM_HEARTBEAT);
    if (server == NULL) {
        return false;
    }
    const bool changed = !slice_is(entry->name, server->name);
    server_list_copy(server->name, sizeof server->name, entry->name);
    server_list_copy(server->node_id, sizeof server->node_id, entry->node_id);
    server->status = entry->status <= REG_SERVER_FAILED ? entry->status : (uint8_t)REG_SERVER_NONE;
    server->leader = entry->leader;
    server_list_rank(list, server);
    return changed;
}

bool server_list_update(struct server_list *list, const struct agent_status *status)
{
    bool changed = false;
    for (size_t i = list->all.len; i-- > 0;) {
        struct known_server *server = &list->all.items[i];
        if ((server->sources & SERVER_FROM_HEARTBEAT) != 0 &&
            server_list_entry(status, slice_str(server->address)) == NULL) {
            server_list_drop(list, server, SERVER_FROM_HEARTBEAT);
            changed = true;
        }
    }
    for (unsigned i = 0; i < status->n_servers; i++) {
        const struct agent_server *entry = &status->servers[i];
        if (server_list_entry(status, entry->address) == entry && server_list_learn(list, entry)) {
            changed = true;
        }
    }
    return changed;
}

bool server_list_may_change_cluster(const struct server_list *list,
                                    const struct known_server *server)
{
    static const uint8_t no_cluster[AGENT_CLUSTER_ID];
    if (server->join_requested || memcmp(list->cluster, no_cluster, sizeof no_cluster) == 0) {
        return true;
    }
    for (size_t i = 0; i < list->all.len; i++) {
        const struct known_server *other = &list->all.items[i];
        const bool has_waited = list->retry_join_changed ||
                                other->tried_ms >= other->result_since_ms + CLUSTER_CHANGE_WAIT_MS;
        /* An earlier failure may have been an outage of the agent's own network. */
        const bool has_failed =
            (other->result == DIAL_UNAVAILABLE || other->result == DIAL_REJECTED) &&
            server->result == DIAL_OTHER_CLUSTER && other->tried_ms >= server->result_since_ms;
        if (other != server && other->result != DIAL_OTHER_CLUSTER && !(has_failed && has_waited)) {
            return false;
        }
    }
    return server->sources != SERVER_FROM_HEARTBEAT;
}

enum join_outcome server_list_outcome(const struct server_list *list)
{
    size_t counts[DIAL_OTHER_CLUSTER + 1] = {0};
    for (size_t i = 0; i < list->all.len; i++) {
        counts[list->all.items[i].result]++;
    }
    if (counts[DIAL_UNTRIED] + counts[DIAL_DELAYED] > 0) {
        return JOIN_UNDECIDED;
    }
    /* A reused address says nothing about the servers that are down. */
    const bool is_replaced = counts[DIAL_OTHER_CLUSTER] > 0 && counts[DIAL_UNAVAILABLE] == 0;
    return is_replaced || counts[DIAL_REJECTED] + counts[DIAL_CONFLICT] > 0 ? JOIN_REJECTED
                                                                            : JOIN_UNAVAILABLE;
}

void server_list_encode(const struct server_list *list, uint64_t join_hash, struct buf *out)
{
    buf_put_u32(out, SAVED_MAGIC);
    buf_put_u64(out, join_hash);
    if (list->is_pinned) {
        buf_put_bytes(out, slice_of((const char *)list->cluster, sizeof list->cluster));
        buf_put_bytes(out, SLICE_LIT(""));
    }
    for (size_t i = 0; i < list->all.len; i++) {
        const struct known_server *server = &list->all.items[i];
        if ((server->sources & SERVER_FROM_HEARTBEAT) != 0) {
            buf_put_bytes(out, slice_str(server->name));
            buf_put_bytes(out, slice_str(server->address));
        }
    }
}

int server_list_decode(struct server_list *list, uint64_t join_hash, struct slice saved)
{
    struct agent_status status = {.n_servers = 0};
    const char *cluster = NULL;
    struct rd in = rd_of(saved);
    const uint32_t magic = rd_u32(&in);
    const uint64_t saved_hash = rd_u64(&in);
    while (rd_ok(&in) && rd_left(&in) > 0 && status.n_servers < REG_SERVERS_MAX) {
        struct agent_server entry = {.status = REG_SERVER_ALIVE};
        entry.name = rd_bytes(&in);
        entry.address = rd_bytes(&in);
        if (entry.address.len == 0 && entry.name.len == sizeof list->cluster) {
            cluster = entry.name.p;
        } else {
            status.servers[status.n_servers++] = entry;
        }
    }
    if (magic != SAVED_MAGIC || !rd_done(&in)) {
        return E_CORRUPT;
    }
    if (cluster != NULL) {
        memcpy(list->cluster, cluster, sizeof list->cluster);
        list->is_pinned = true;
    }
    if (saved_hash != join_hash) {
        list->retry_join_changed = true;
        return E_INVAL;
    }
    (void)server_list_update(list, &status); /* the file needs no rewrite */
    return 0;
}
