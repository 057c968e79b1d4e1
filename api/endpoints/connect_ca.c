/* The roots of the service mesh's authority, for programs that ask for them before they begin. The
 * certificate changes only with the servers' keys, which nothing in the store tells of: who waits
 * for another one is answered when his time is over. */
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "base/text/json_emit.h"

void connect_roots_find(struct api_req *r, struct api_resource *res)
{
    const struct slice nothing = {NULL, 0};
    if (r->server->authority.arg == NULL) {
        res->status = 500;
        res->error = "Connect must be enabled in order to use this endpoint";
        return;
    }
    handler_watch(res, REG_W_KEY, nothing); /* no key has this name */
    res->private_body = true;
    res->index = 1;
}

static void render_root(struct json *j, const struct api_root *root, bool active)
{
    json_emit(j, "{ID:?,Name:?,SerialNumber:?,SigningKeyID:?", J(root->id), J(API_AUTHORITY_NAME),
              J(root->serial), J(root->key_id));
    json_emit(j, "NotBefore:?,NotAfter:?,RootCert:?,IntermediateCerts:null,Active:?",
              J(root->not_before), J(root->not_after), J(root->pem), J_BOOL(active));
    json_emit(j, "PrivateKeyType:'ed25519',PrivateKeyBits:256,CreateIndex:1,ModifyIndex:1}");
}

void connect_roots_render(struct api_req *r, struct buf *out)
{
    const struct api_authority *a = &r->server->authority;
    struct api_root roots[API_ROOTS_MAX];
    char domain[API_TRUST_DOMAIN] = "";
    struct json j = json_to(out);
    const unsigned n = a->roots(a->arg, domain, roots);
    json_emit(&j, "{ActiveRootID:?,TrustDomain:?,Roots:[", J(n == 0 ? "" : roots[0].id), J(domain));
    for (unsigned i = 0; i < n; i++) {
        render_root(&j, &roots[i], i == 0);
    }
    json_emit(&j, "]}");
}
