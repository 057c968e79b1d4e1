/* A rendering does not name its services and nodes. They come from the list of routes and from the
 * format prometheus-sd. */
#include "cli/gateway/inventory.h"

#include "base/clock.h"
#include "base/hash.h"
#include "cli/request.h"

enum { AUTHORIZE_BATCH = 64 }; /* the server's limit */

static int inventory_no_memory(struct errmsg *e)
{
    return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

/* Sends @questions, and records each denied name as @loss and in @names. */
static int inventory_authorize(struct inventory *next,
                               enum inventory_loss loss,
                               const json_t *questions,
                               json_t *names,
                               struct errmsg *e)
{
    const size_t mark = cli_mark(next->call);
    struct cli_request *q = cli_request(next->call, "POST", "/v1/internal/acl/authorize");
    q->body = slice_str(cli_encode(next->call, questions, JSON_COMPACT));
    int rc = cli_perform(q, e);
    const json_t *results = cli_json(q);
    if (rc == 0 && json_array_size(results) != json_array_size(questions)) {
        rc = err_set(e, E_PROTO, "the response about the token's permissions is invalid");
    }
    for (size_t i = 0; rc == 0 && i < json_array_size(results); i++) {
        const json_t *result = json_array_get(results, i);
        const char *name = object_str(result, "Segment");
        if (!json_is_true(json_object_get(result, "Allow"))) {
            next->loss = loss;
            next->fingerprint += hash64(HASH64_INIT, slice_str(name));
            (void)err_set(&next->reason, E_DENIED,
                          "Permission denied: the token has lost %s:read for \"%.64s\". Restore "
                          "the permission, or restart this command to accept the removal",
                          object_str(result, "Resource"), name);
            rc = json_object_set(names, name, json_true()) == 0 ? 0 : inventory_no_memory(e);
        }
    }
    cli_release(next->call, mark);
    return rc;
}

/* Checks the token's permission for each name of @previous that is missing from @names. */
static int inventory_find_lost(struct inventory *next,
                               enum inventory_loss loss,
                               json_t *previous,
                               json_t *names,
                               struct errmsg *e)
{
    const char *resource = loss == LOST_NODES ? "node" : "service";
    json_t *questions = json_array();
    int rc = 0;
    for (void *it = json_object_iter(previous); rc == 0 && it != NULL;) {
        const char *name = json_object_iter_key(it);
        it = json_object_iter_next(previous, it);
        if (json_object_get(names, name) == NULL &&
            json_array_append_new(questions, json_pack("{ssssss}", "Resource", resource, "Segment",
                                                       name, "Access", "read")) != 0) {
            rc = inventory_no_memory(e);
        } else if (json_array_size(questions) >= (it != NULL ? AUTHORIZE_BATCH : 1)) {
            rc = inventory_authorize(next, loss, questions, names, e);
            (void)json_array_clear(questions); /* it is an array */
        }
    }
    json_decref(questions);
    return rc;
}

/* Reads the services or the nodes into @next, and keeps those of @previous that are lost. */
static int inventory_read(struct inventory *next,
                          enum inventory_loss loss,
                          json_t *previous,
                          struct errmsg *e)
{
    const bool of_nodes = loss == LOST_NODES;
    json_t *names = of_nodes ? next->nodes : next->services;
    const size_t mark = cli_mark(next->call);
    struct cli_request *q = cli_request(
        next->call, "GET", of_nodes ? "/v1/routes/render/prometheus-sd?" : "/v1/routes?");
    cli_param(q, "service", next->service);
    cli_param(q, "gateway", next->gateway);
    int rc = cli_perform(q, e);
    const json_t *list =
        cli_own(next->call, json_loadb(q->response.body.p, q->response.body.len,
                                       JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, NULL));
    for (size_t i = 0; rc == 0 && i < json_array_size(list); i++) {
        const json_t *item = json_array_get(list, i);
        const char *name = of_nodes
                               ? object_str(json_object_get(item, "labels"), "__meta_rollcall_node")
                               : object_str(item, "Service");
        if (!json_is_false(json_object_get(item, "Enabled"))) {
            rc = json_object_set(names, name, json_true()) == 0 ? 0 : inventory_no_memory(e);
        }
    }
    if (rc == 0 && q->response.rights.filtered[0] != '\0') {
        rc = inventory_find_lost(next, loss, previous, names, e);
    }
    /* The previous names stay if one route has plugins that cannot be parsed. After a 403, either
     * the gateway needs no nodes, or the server has detected the loss itself. */
    if (q->response.status == 403 || (rc == 0 && list == NULL)) {
        rc = previous == NULL || json_object_update(names, previous) == 0 ? 0
                                                                          : inventory_no_memory(e);
    }
    cli_release(next->call, mark);
    return rc;
}

/* Fills @next with the current names, and with the loss since @previous. */
static int inventory_refresh(const struct inventory *previous,
                             struct inventory *next,
                             struct errmsg *e)
{
    next->services = json_object();
    next->nodes = json_object();
    const int rc = inventory_read(next, LOST_SERVICES, previous->services, e);
    if (rc != 0 || json_object_size(next->services) > 0) {
        return rc != 0 ? rc : inventory_read(next, LOST_NODES, previous->nodes, e);
    }
    /* A removal raises the index, and so does a restore. */
    if (json_object_size(previous->services) > 0 &&
        (next->index < previous->index || previous->loss == LOST_CLUSTER)) {
        inventory_fini(next);
        next->services = json_incref(previous->services);
        next->nodes = json_incref(previous->nodes);
        next->loss = LOST_CLUSTER;
        (void)err_set(&next->reason, E_NOTFOUND,
                      "the cluster has no routes, and seems to have lost its data. Restore a "
                      "snapshot, or restart this command to accept the removal of all routes");
    }
    return 0;
}

int inventory_check(struct inventory *inventory,
                    const struct http_answer *rendering,
                    struct errmsg *e)
{
    struct inventory next = {.call = inventory->call,
                             .service = inventory->service,
                             .gateway = inventory->gateway,
                             .index = rendering->index,
                             .hash = hash64(HASH64_INIT, buf_slice(&rendering->body)),
                             .filtered = rendering->rights.filtered[0] != '\0'};
    const char *names = strchr(rendering->hash, '-'); /* the server's hash of them, if it has one */
    next.names_hash = names != NULL ? hash64(HASH64_INIT, slice_str(names)) : next.hash;
    const uint64_t now_ms = clock_mono_ms();
    const bool changed = next.hash != inventory->hash;
    const bool suspect = next.filtered || inventory->filtered || next.index < inventory->index;
    const bool due = inventory->refresh_ms != 0 && now_ms >= inventory->refresh_ms;
    if (!due && inventory->loss == LOST_NOTHING &&
        !(changed && (suspect || json_object_size(inventory->services) == 0))) {
        if (next.names_hash != inventory->names_hash && inventory->refresh_ms == 0) {
            inventory->refresh_ms = now_ms + (INVENTORY_DELAY_S * 1000ULL);
        }
        inventory->index = next.index;
        inventory->hash = next.hash;
        inventory->names_hash = next.names_hash;
        inventory->was_refreshed = false;
        return 0;
    }
    const int rc = inventory_refresh(inventory, &next, e);
    inventory->was_refreshed = next.was_refreshed = true;
    /* The cause may have ended only after this rendering, so the loss applies once more. */
    inventory->recovering =
        rc == 0 && next.loss < inventory->loss && !changed && !inventory->recovering;
    if (rc != 0 || inventory->recovering) {
        inventory_fini(&next);
        return rc;
    }
    inventory_fini(inventory);
    *inventory = next;
    return 0;
}

void inventory_fini(struct inventory *inventory)
{
    json_decref(inventory->services);
    json_decref(inventory->nodes);
}
