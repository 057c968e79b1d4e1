/* operator/keyring: the join secrets of all servers, which Consul uses for its gossip. */
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "base/text/json.h"

struct keyring_body {
    struct slice key;
};
static const struct decode_field keyring_fields[] = {
    DECODE_FIELD("Key", TEXT, struct keyring_body, key)};
static const struct decode_object keyring_object = {
    .go_name = "keyringArgs",
    .size = sizeof(struct keyring_body),
    .fields = keyring_fields,
    .n_fields = 1,
};

/* ?relay-factor= is a number from 0 to 5. False: the request was answered. */
static bool relay_good(struct api_req *r)
{
    struct slice s = {NULL, 0};
    uint64_t n = 0;
    if (!api_param(r, "relay-factor", &s) || s.len == 0) {
        return true;
    }
    if (!handler_uint(s, &n)) {
        api_reply_error(r, 400,
                        "Error parsing relay factor: strconv.Atoi: parsing \"%.*s\": "
                        "invalid syntax",
                        s.len > 128 ? 128 : (int)s.len, s.p);
        return false;
    }
    if (n > 5) {
        api_reply_error(r, 400, "Invalid relay-factor: Relay factor must be in range: [0, 5]");
        return false;
    }
    return true;
}

/* ?local-only= to *@local: of a list, only what this datacenter has. False: the request was
 * answered. */
static bool take_local(struct api_req *r, bool *local)
{
    struct slice s = {NULL, 0};
    *local = false;
    if (!api_param(r, "local-only", &s) || s.len == 0) {
        return true;
    }
    if (!handler_bool(s, local)) {
        api_reply_error(r, 400,
                        "Error parsing local-only: strconv.ParseBool: parsing \"%.*s\": invalid "
                        "syntax",
                        s.len > 128 ? 128 : (int)s.len, s.p);
        return false;
    }
    if (*local && r->method != API_GET) {
        api_reply_error(r, 400,
                        "Invalid use of local-only: local-only can only be set for list requests");
        return false;
    }
    return true;
}

/* Consul asks two pools; here both are the servers. */
static void refuse_keyring(struct api_req *r,
                           unsigned failed,
                           unsigned asked,
                           const char *node,
                           const char *why)
{
    const char *dc = r->server->datacenter;
    api_reply_error(
        r, 500,
        "4 errors occurred:\n\t* WAN error: %u/%u nodes reported failure\n\t* %s.%s: %s\n"
        "\t* %s (LAN) error: %u/%u nodes reported failure\n\t* %s: %s\n\n",
        failed, asked, node, dc, why, dc, failed, asked, node, why);
}

static void add_pool(struct json *j, const struct api_req *r, const struct reg_keyring *k, bool wan)
{
    json_obj(j);
    json_put_bool(j, "WAN", wan);
    json_put_cstr(j, "Datacenter", r->server->datacenter);
    json_put_cstr(j, "Segment", "");
    for (int primary = 0; primary < 2; primary++) {
        json_key(j, primary ? "PrimaryKeys" : "Keys");
        json_obj(j);
        for (unsigned i = 0; i < k->n_keys; i++) {
            unsigned n = primary ? k->keys[i].primaries : k->keys[i].servers;
            if (n > 0) {
                json_put_u64(j, k->keys[i].text, n);
            }
        }
        json_obj_end(j);
    }
    json_put_u64(j, "NumNodes", k->n_servers);
    json_obj_end(j);
}

static void on_keys(struct api_req *r, const struct reg_cluster_req *q)
{
    const struct reg_keyring *k = q->keyring;
    if (q->code == E_UNSUPPORTED) {
        refuse_keyring(r, 1, 1, r->server->node,
                       k->op == REG_KEYRING_LIST ? "Keyring is empty (encryption not enabled)"
                                                 : "No keyring to modify (encryption not enabled)");
    } else if (q->code != 0) {
        handler_cluster_failed(r, q);
    } else if (k->n_failed > 0) {
        refuse_keyring(r, k->n_failed, k->n_servers, k->failed, k->why.text);
    } else if (k->op != REG_KEYRING_LIST) {
        api_reply_empty(r);
    } else {
        struct json j = json_to(api_buf(r));
        json_arr(&j);
        if (!k->local) {
            add_pool(&j, r, k, true);
        }
        add_pool(&j, r, k, false);
        json_arr_end(&j);
        api_reply_json(r, buf_slice(j.b));
    }
}

static void ask(struct api_req *r, enum reg_keyring_op op, struct slice key, bool local)
{
    struct reg_keyring *k = api_alloc(r, sizeof *k);
    *k = (struct reg_keyring){.op = op, .key = key, .local = local};
    const struct reg_cluster_req q = {.op = REG_CLUSTER_KEYRING, .keyring = k};
    if (r->server->cluster != NULL) {
        api_cluster(r, &q, on_keys);
    } else {
        refuse_keyring(r, 1, 1, r->server->node, "this server is not running in cluster mode");
    }
}

void operator_keyring_get(struct api_req *r)
{
    bool local;
    if (relay_good(r) && take_local(r, &local)) {
        ask(r, REG_KEYRING_LIST, slice_of(NULL, 0), local);
    }
}

void operator_keyring_change(struct api_req *r)
{
    struct keyring_body *body = api_alloc(r, sizeof *body);
    bool local;
    if (handler_decode(r, &keyring_object, body) && relay_good(r) && take_local(r, &local)) {
        ask(r,
            r->method == API_POST  ? REG_KEYRING_INSTALL
            : r->method == API_PUT ? REG_KEYRING_USE
                                   : REG_KEYRING_REMOVE,
            body->key, false);
    }
}
