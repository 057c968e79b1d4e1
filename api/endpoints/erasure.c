/* The progress comes from the cluster view, which has the latest status message of each server. */
#include "api/endpoints/erasure.h"

#include "api/endpoints/common.h"
#include "base/text/json_emit.h"
#include "registry/cluster.h"

static const char *const state_names[] = {
    [REG_ERASURE_RUNNING] = "running",   [REG_ERASURE_NO_SPACE] = "no-space",
    [REG_ERASURE_FAILED] = "failed",     [REG_ERASURE_UNREACHABLE] = "unreachable",
    [REG_ERASURE_COMPLETE] = "complete",
};

static const struct reg_cluster_view *load_view(struct api_req *r)
{
    struct reg_cluster_view *view = api_alloc(r, sizeof *view);
    if (r->server->cluster != NULL) {
        r->server->cluster->view(r->server->cluster, view);
    }
    return view;
}

static bool is_complete(const struct reg_cluster_view *view, uint64_t index)
{
    for (unsigned i = 0; i < view->n; i++) {
        if (reg_server_is_expected(view, &view->servers[i]) &&
            reg_server_erasure(&view->servers[i], index) != REG_ERASURE_COMPLETE) {
            return false;
        }
    }
    return index != 0;
}

/* A caller without node:read sees the Raft address, which /v1/status/peers shows to everyone. */
static const char *visible_name(const struct api_req *r, const struct reg_server *server)
{
    const bool visible = acl_may(r->acl, ACL_NODE, slice_str(server->name), ACL_READ);
    return visible && server->name[0] != '\0' ? server->name : server->address;
}

bool erasure_is_complete(struct api_req *r, uint64_t index)
{
    return is_complete(load_view(r), index);
}

void erasure_write(struct api_req *r, uint64_t index, struct json *json)
{
    const struct reg_cluster_view *view = load_view(r);
    json_emit(json, "{Index:?,Complete:?,Servers:[", J(index), J_BOOL(is_complete(view, index)));
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *server = &view->servers[i];
        if (reg_server_is_expected(view, server)) {
            json_emit(json, "{Name:?,State:?}", J(visible_name(r, server)),
                      J(state_names[reg_server_erasure(server, index)]));
        }
    }
    json_emit(json, "]}");
}

void erasure_get(struct api_req *r)
{
    uint64_t index;
    if (!slice_to_u64(r->tail, UINT64_MAX, &index)) {
        api_reply_error(r, 400, "Invalid index: must be the Erasure.Index that a purge returned");
        return;
    }
    struct buf *out = api_buf(r);
    struct json json = json_to(out);
    erasure_write(r, index, &json);
    api_reply_json(r, buf_slice(out));
}
