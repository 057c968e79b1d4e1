/* The roots of the service mesh's authority, for programs that ask for them before they begin. The
 * certificate changes only with the servers' keys, which nothing in the store tells of: who waits
 * for another one is answered when his time is over. */
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "base/text/json.h"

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
    json_obj(j);
    json_put_cstr(j, "ID", root->id);
    json_put_cstr(j, "Name", API_AUTHORITY_NAME);
    json_put_u64(j, "SerialNumber", root->serial);
    json_put_cstr(j, "SigningKeyID", root->key_id);
    json_put_cstr(j, "NotBefore", root->not_before);
    json_put_cstr(j, "NotAfter", root->not_after);
    json_put_cstr(j, "RootCert", root->pem);
    json_key(j, "IntermediateCerts");
    json_nil(j);
    json_put_bool(j, "Active", active);
    json_put_cstr(j, "PrivateKeyType", "ed25519");
    json_put_u64(j, "PrivateKeyBits", 256);
    json_put_u64(j, "CreateIndex", 1);
    json_put_u64(j, "ModifyIndex", 1);
    json_obj_end(j);
}

void connect_roots_render(struct api_req *r, struct buf *out)
{
    const struct api_authority *a = &r->server->authority;
    struct api_root roots[API_ROOTS_MAX];
    char domain[API_TRUST_DOMAIN] = "";
    struct json j = json_to(out);
    const unsigned n = a->roots(a->arg, domain, roots);
    json_obj(&j);
    json_put_cstr(&j, "ActiveRootID", n == 0 ? "" : roots[0].id);
    json_put_cstr(&j, "TrustDomain", domain);
    json_key(&j, "Roots");
    json_arr(&j);
    for (unsigned i = 0; i < n; i++) {
        render_root(&j, &roots[i], i == 0);
    }
    json_arr_end(&j);
    json_obj_end(&j);
}
