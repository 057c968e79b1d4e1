/* The HTTP endpoints that describe the xDS service of this agent. A worker thread writes the list
 * of clients, because it visits every stream. */
#include "api/xds/handlers.h"

#include "api/xds/clients.h"
#include "base/clock.h"
#include "base/net/ip.h"
#include "base/text/json_emit.h"
#include "base/tls/tls_identity.h"

enum {
    LISTED_DEFAULT = 1000,
    LISTED_MAX = 10000,
    LIST_SIZE_MAX = 4 * 1024 * 1024 /* a body of this size gets no further client */
};

/* ---- the ports ---- */

static bool ports_is_client_address(const struct api_server *server, struct ip address)
{
    for (size_t i = 0; i < API_CLIENT_ADDRS_MAX && server->client_addrs[i] != NULL; i++) {
        struct ip ip;
        if (ip_parse(slice_str(server->client_addrs[i]), &ip) && ip_equal(ip, address)) {
            return true;
        }
    }
    return false;
}

/* Returns true if @host, at which the caller reaches the HTTP API, also leads to @listener. */
static bool ports_host_reaches(const struct api_server *server,
                               struct slice host,
                               struct ip listener)
{
    struct ip ip;
    const bool is_ip = ip_parse(slice_is(host, "localhost") ? SLICE_LIT("127.0.0.1") : host, &ip);
    if (ip_is_unspecified(listener) || (is_ip && ip_equal(ip, listener))) {
        return true;
    }
    /* A name or a translated address is assumed to stand for an external address of the API. */
    const bool is_direct = is_ip && (ip_is_loopback(ip) || ports_is_client_address(server, ip));
    return !is_direct && !ip_is_loopback(listener) && ports_is_client_address(server, listener);
}

/* Returns "" if the caller can use ?host, and otherwise the most widely reachable of @listeners.
 * The endpoint needs no permission, so it does not list them all. */
static const char *ports_select_address(struct api_req *r,
                                        const char *const listeners[API_XDS_ADDRS_MAX])
{
    enum reach { NONE, SOCKET, LOOPBACK, NETWORK } best_reach = NONE;
    const char *best = "";
    const struct slice host = api_value(r, "host");
    for (size_t i = 0; host.len > 0 && i < API_XDS_ADDRS_MAX && listeners[i] != NULL; i++) {
        struct ip ip;
        enum reach reach = SOCKET;
        if (ip_parse(slice_str(listeners[i]), &ip)) {
            if (ports_host_reaches(r->server, host, ip)) {
                return "";
            }
            reach = ip_is_loopback(ip) ? LOOPBACK : NETWORK;
        }
        if (reach > best_reach) {
            best_reach = reach;
            best = listeners[i];
        }
    }
    return best;
}

void xds_ports_get(struct api_req *r)
{
    const struct api_server *server = r->server;
    const bool is_privileged = r->who != NULL && acl_may(r->acl, ACL_ACL, SLICE_LIT(""), ACL_WRITE);
    const bool reads_service = r->acl == NULL || acl_check_any(r->acl, ACL_SERVICE, ACL_READ);
    const bool needs_certificate =
        server->xds_identity != NULL && tls_identity_rules(server->xds_identity).demands;
    struct buf *body = api_buf(r);
    struct json j = json_to(body);
    json_emit(&j, "{Port:?,Address:?", J(server->xds_port),
              J(ports_select_address(r, server->xds_addrs)));
    json_emit(&j, "TLSPort:?,TLSAddress:?,TLSVerifyIncoming:?", J(server->xds_tls_port),
              J(ports_select_address(r, server->xds_tls_addrs)), J_BOOL(needs_certificate));
    json_emit(&j, "TokenHasACLWrite:?,TokenHasServiceRead:?}", J_BOOL(is_privileged),
              J_BOOL(reads_service));
    api_reply_json(r, buf_slice(body));
}

/* ---- the list of clients ---- */

struct client_list {
    struct acl_who *who;  /* a reference; NULL without ACLs */
    struct slice service; /* empty: any */
    struct slice id_prefix;
    uint64_t limit;
    int64_t now_ns;
    struct json json;
    uint64_t n_matching;
    bool has_hidden_target;
};

static bool client_list_may_read(const struct client_list *list, struct slice service)
{
    return list->who == NULL || acl_may(list->who->acl, ACL_SERVICE, service, ACL_READ);
}

static const struct xds_client_target *target_of(struct list *link)
{
    return container_of(link, struct xds_client_target, link);
}

static bool client_list_matches(const struct client_list *list, const struct xds_client *client)
{
    if (!slice_starts(slice_str(client->id), list->id_prefix)) {
        return false;
    }
    bool matches = list->service.len == 0;
    for (struct list *link = client->targets.next; link != &client->targets && !matches;
         link = link->next) {
        const struct slice service = target_of(link)->service;
        matches = slice_ieq(service, list->service) && client_list_may_read(list, service);
    }
    return matches;
}

/* Returns false if the caller cannot read one of the targets. */
static bool client_list_put_targets(struct client_list *list, const struct xds_client *client)
{
    static const char *const states[] = {[XDS_TARGET_WAITING] = "waiting",
                                         [XDS_TARGET_SERVED] = "served",
                                         [XDS_TARGET_DENIED] = "denied"};
    bool is_complete = true;
    json_arr_member(&list->json, "Targets");
    for (struct list *link = client->targets.next; link != &client->targets; link = link->next) {
        const struct xds_client_target *target = target_of(link);
        const struct slice service = target->service;
        if (!client_list_may_read(list, service)) {
            is_complete = false;
        } else if (list->service.len == 0 || slice_ieq(service, list->service)) {
            const unsigned n_endpoints = target->n_endpoints;
            json_emit(&list->json, "{Name:?,Service:?,State:?,Endpoints:?}", J(target->name),
                      J(service), J(states[target->state]), J(n_endpoints));
        }
    }
    json_arr_end(&list->json);
    return is_complete;
}

static void client_list_add(void *arg, const struct xds_client *client)
{
    struct client_list *list = arg;
    struct json *j = &list->json;
    if (!client_list_matches(list, client) || ++list->n_matching > list->limit ||
        j->b->len >= LIST_SIZE_MAX) {
        return;
    }
    char address[IP_TEXT_SIZE];
    const int64_t age_s = (list->now_ns - client->connected_ns) / INT64_C(1000000000);
    json_emit(j, "{ID:?,Cluster:?,Address:?,UserAgent:?,Zone:?,AccessorID:?", J(client->id),
              J(client->cluster),
              J(ip_format(ip_unmap(ip_from_bytes(client->address, ACCESS_ADDRESS)), address)),
              J(client->user_agent), J(client->zone), J(client->accessor));
    json_emit(j, "Connected:?,AgeSeconds:?", J_DATE(client->connected_ns),
              J(age_s > 0 ? age_s : 0));
    const bool is_complete = client_list_put_targets(list, client);
    list->has_hidden_target = list->has_hidden_target || (!is_complete && list->service.len == 0);
    json_arr_member(j, "Rejections");
    for (int type = 0; type < XDS_TYPES; type++) {
        if (client->rejections[type] != NULL) { /* its text can name any target of the client */
            json_emit(j, "{Type:?,Error:?}", J(xds_type_name((enum xds_type)type)),
                      J(is_complete ? client->rejections[type] : "<hidden>"));
        }
    }
    json_emit(j, "]}");
}

static void client_list_write(void *arg)
{
    struct client_list *list = arg;
    json_emit(&list->json, "{Clients:[");
    xds_clients_each(client_list_add, list);
    json_emit(&list->json, "],Total:?}", J(list->n_matching));
}

static void client_list_reply(struct api_req *r, void *arg)
{
    const struct client_list *list = arg;
    if (!buf_ok(list->json.b)) {
        api_reply_error(r, 500, "Cannot list the xDS clients: %s", err_text(E_NOMEM));
        return;
    }
    if (list->has_hidden_target && !list->who->anonymous) {
        api_set_header(r, "X-Consul-Results-Filtered-By-Acls", SLICE_LIT("true"));
    }
    api_reply_json(r, buf_slice(list->json.b));
}

static void client_list_release(void *who)
{
    acl_who_unref(who);
}

void xds_clients_get(struct api_req *r)
{
    struct client_list *list = api_alloc(r, sizeof *list);
    *list = (struct client_list){.service = api_copy(r, api_value(r, "service")),
                                 .id_prefix = api_copy(r, api_value(r, "id")),
                                 .limit = LISTED_DEFAULT,
                                 .now_ns = clock_wall_ns(),
                                 .json = json_to(api_buf(r))};
    const struct slice limit = api_value(r, "limit");
    if (limit.len > 0 && !slice_to_u64(limit, LISTED_MAX, &list->limit)) {
        api_reply_error(r, 400, "Invalid value for ?limit: must be a number from 0 to %d",
                        LISTED_MAX);
        return;
    }
    if (list->service.len > 0 && !api_allowed(r, ACL_SERVICE, list->service, ACL_READ)) {
        return;
    }
    if (r->who != NULL) {
        list->who = acl_who_ref(r->who);
        api_at_end(r, client_list_release, list->who);
    }
    api_work(r, client_list_write, list, client_list_reply);
}
