/* operator/keyring: the join secrets of all servers, which Consul uses for its gossip.
 *
 * In a federation, a request passes through these phases, one datacenter at a time:
 *
 *     VERIFY the other datacenters ─► LOCAL ─► REMOTE: the other datacenters
 *
 * A list skips the first. After it, each datacenter can apply the change without breaking a link.
 */
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "base/text/json_emit.h"
#include "registry/federation.h"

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
    if (!slice_to_u64(s, UINT64_MAX, &n)) {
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
    struct buf *changed = api_buf(r);
    if (r->method != API_GET && failed < asked) {
        buf_printf(changed,
                   "The change was applied on %u of %u servers of %s, and in no other datacenter. "
                   "Correct the error, and repeat the command",
                   asked - failed, asked, dc);
    }
    api_reply_error(
        r, 500,
        "4 errors occurred:\n\t* WAN error: %u/%u nodes reported failure\n\t* %s.%s: %s\n"
        "\t* %s (LAN) error: %u/%u nodes reported failure\n\t* %s: %s\n\n%.*s",
        failed, asked, node, dc, why, dc, failed, asked, node, why, SLICE_ARGS(buf_slice(changed)));
}

static void add_pool(struct json *j, const char *datacenter, const struct reg_keyring *k, bool wan)
{
    json_emit(j, "{WAN:?,Datacenter:?,Segment:''", J_BOOL(wan), J(datacenter));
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
    json_emit(j, "NumNodes:?}", J(k->n_servers));
}

/* ---- all datacenters ---- */

enum keyring_phase { KEYRING_VERIFY, KEYRING_LOCAL, KEYRING_REMOTE };

struct keyring_round {
    enum keyring_phase phase;
    struct reg_keyring request;
    struct reg_keyring own; /* the result of this datacenter */
    unsigned n_others;
    unsigned position; /* among the other datacenters */
    struct reg_datacenter *others;
    struct reg_keyring *results; /* of the others; n_servers is 0 after a failure */
    struct buf *failures;
};

static void keyring_add_counts(struct reg_keyring *total, const struct reg_keyring *part)
{
    total->n_servers += part->n_servers;
    for (unsigned i = 0; i < part->n_keys; i++) {
        unsigned k = 0;
        while (k < total->n_keys && strcmp(total->keys[k].text, part->keys[i].text) != 0) {
            k++;
        }
        if (k < total->n_keys) {
            total->keys[k].servers += part->keys[i].servers;
            total->keys[k].primaries += part->keys[i].primaries;
        } else if (k < REG_KEYS_MAX) {
            total->keys[total->n_keys++] = part->keys[i];
        }
    }
}

static void keyring_reply_list(struct api_req *r, const struct keyring_round *round)
{
    struct reg_keyring total = round->own;
    struct json j = json_to(api_buf(r));
    for (unsigned i = 0; i < round->n_others; i++) {
        keyring_add_counts(&total, &round->results[i]);
    }
    json_arr(&j);
    if (!round->request.local) {
        add_pool(&j, r->server->datacenter, &total, true);
    }
    add_pool(&j, r->server->datacenter, &round->own, false);
    for (unsigned i = 0; i < round->n_others; i++) {
        if (round->results[i].n_servers > 0) {
            add_pool(&j, round->others[i].name, &round->results[i], false);
        }
    }
    json_arr_end(&j);
    api_reply_json(r, buf_slice(j.b));
}

static void keyring_reply_round(struct api_req *r, const struct keyring_round *round)
{
    const struct slice failures = buf_slice(round->failures);
    if (failures.len > 0 && round->request.op == REG_KEYRING_LIST) {
        api_reply_error(
            r, 500,
            "Cannot list the keys of all datacenters.%.*s Use -local-only for those of this server",
            SLICE_ARGS(failures));
    } else if (failures.len > 0) {
        api_reply_error(
            r, 500,
            "The keys were changed in %s, but not in all datacenters.%.*s Repeat the command there",
            r->server->datacenter, SLICE_ARGS(failures));
    } else if (round->request.op == REG_KEYRING_LIST) {
        keyring_reply_list(r, round);
    } else {
        api_reply_empty(r);
    }
}

static void keyring_continue(struct api_req *r);

static void keyring_on_remote(struct api_req *r, const struct reg_cluster_req *q)
{
    struct keyring_round *round = r->user;
    const char *datacenter = round->others[round->position++].name;
    if (q->code != 0 && round->phase == KEYRING_VERIFY) {
        api_reply_error(
            r, 500,
            "No key was changed, because that could break the link to the datacenter %s: %s",
            datacenter, q->why.text);
        return;
    }
    if (q->code != 0) {
        *q->keyring = round->request;
    }
    /* A list omits the datacenters that deny the token or have no keyring. */
    const bool is_omitted =
        round->request.op == REG_KEYRING_LIST && (q->code == E_DENIED || q->code == E_UNSUPPORTED);
    if (q->code != 0 && !is_omitted) {
        buf_printf(round->failures, " %s: %s.", datacenter, q->why.text);
    }
    keyring_continue(r);
}

static void on_keys(struct api_req *r, const struct reg_cluster_req *q)
{
    struct keyring_round *round = r->user;
    const struct reg_keyring *k = q->keyring;
    if (q->code == E_UNSUPPORTED) {
        refuse_keyring(r, 1, 1, r->server->node,
                       k->op == REG_KEYRING_LIST ? "Keyring is empty (encryption not enabled)"
                                                 : "No keyring to modify (encryption not enabled)");
    } else if (q->code != 0) {
        handler_cluster_failed(r, q);
    } else if (k->n_failed > 0) {
        refuse_keyring(r, k->n_failed, k->n_servers, k->failed, k->why.text);
    } else {
        round->phase = KEYRING_REMOTE;
        round->position = 0;
        keyring_continue(r);
    }
}

static void keyring_continue(struct api_req *r)
{
    struct keyring_round *round = r->user;
    struct reg_cluster_req q = {.op = REG_CLUSTER_KEYRING, .keyring = &round->own};
    if (round->phase != KEYRING_LOCAL && round->position < round->n_others) {
        q.wan = true;
        q.target = slice_str(round->others[round->position].name);
        q.keyring = &round->results[round->position];
        *q.keyring = round->request;
        q.keyring->only_verifies = round->phase == KEYRING_VERIFY;
        api_cluster(r, &q, keyring_on_remote);
    } else if (round->phase != KEYRING_REMOTE) {
        round->own = round->request;
        api_cluster(r, &q, on_keys);
    } else {
        keyring_reply_round(r, round);
    }
}

static void ask(struct api_req *r, enum reg_keyring_op op, struct slice key, bool local)
{
    struct reg_federation *federation = r->server->federation;
    if (r->server->cluster == NULL) {
        refuse_keyring(r, 1, 1, r->server->node, "this server is not running in cluster mode");
        return;
    }
    struct keyring_round *round = api_alloc(r, sizeof *round);
    *round =
        (struct keyring_round){.phase = op == REG_KEYRING_LIST ? KEYRING_LOCAL : KEYRING_VERIFY,
                               .request = {.op = op, .key = key, .local = local, .token = r->token},
                               .failures = api_buf(r)};
    if (!local && reg_federation_is_used(federation) && federation->shares_keyring) {
        round->others = api_alloc(r, REG_DATACENTERS_MAX * sizeof *round->others);
        round->n_others = federation->datacenters(federation, round->others);
        round->results = api_alloc(r, (round->n_others + 1) * sizeof *round->results);
    }
    if (r->token.len == 0 && r->acl != NULL) {
        round->request.token =
            acl_own_get(r->server->acl, ACL_OWN_DEFAULT, api_alloc(r, ACL_SECRET_MAX + 1));
    }
    r->user = round;
    keyring_continue(r);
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
