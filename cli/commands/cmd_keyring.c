/* keyring: the join secrets of all servers. */
#include <stdlib.h>
#include <string.h>

#include "cli/request.h"
#include "cli/command.h"

struct keyring_values {
    const char *install;
    const char *use;
    const char *remove;
    bool list;
    bool list_primary;
    bool local;
    uint64_t relay;
};

static const struct flag keyring_flags[] = {
    {"install", FLAG_STRING, offsetof(struct keyring_values, install), "key",
     "Add a key on all servers. The primary key does not change."},
    {"use", FLAG_STRING, offsetof(struct keyring_values, use), "key",
     "Make an installed key the primary key on all servers."},
    {"remove", FLAG_STRING, offsetof(struct keyring_values, remove), "key",
     "Remove a key from all servers. The primary key cannot be removed."},
    {"list", FLAG_BOOL, offsetof(struct keyring_values, list), NULL, "List all installed keys."},
    {"list-primary", FLAG_BOOL, offsetof(struct keyring_values, list_primary), NULL,
     "List the primary keys."},
    {"local-only", FLAG_BOOL, offsetof(struct keyring_values, local), NULL,
     "With -list: list only the keys of the server that receives the request."},
    {"relay-factor", FLAG_U64, offsetof(struct keyring_values, relay), "number",
     "Accepted for Consul compatibility (0 to 5); has no effect."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* "  <key> [n/m]" for each key of each pool. */
static void add_pools(struct buf *out, json_t *pools, const char *which)
{
    for (size_t i = 0; i < json_array_size(pools); i++) {
        const json_t *pool = json_array_get(pools, i);
        const json_t *keys = json_object_get(pool, which);
        size_t n;
        const char **names = sorted_names(keys, &n);
        if (json_is_true(json_object_get(pool, "WAN"))) {
            buf_add_str(out, "\nWAN:\n");
        } else {
            buf_printf(out, "\n%s (LAN):\n", object_str(pool, "Datacenter"));
        }
        for (size_t k = 0; k < n; k++) {
            buf_printf(out, "  %s [%lld/%lld]\n", names[k], object_int(keys, names[k]),
                       object_int(pool, "NumNodes"));
        }
        free(names);
    }
}

static int list_keys(struct cli_call *call, const struct keyring_values *v)
{
    struct errmsg e;
    json_t *pools = NULL;
    struct buf out = BUF_INIT;
    buf_add_str(&out, "==> Gathering installed encryption keys...\n");
    int status = cli_print(&out);
    buf_reset(&out);
    if (status == 0 &&
        answer_get(&call->client,
                   v->local ? "/v1/operator/keyring?local-only" : "/v1/operator/keyring", &pools,
                   &e) != 0) {
        status = cli_error("error: %s", e.text);
    }
    add_pools(&out, pools, v->list_primary ? "PrimaryKeys" : "Keys");
    status = status == 0 ? cli_print(&out) : status;
    buf_fini(&out);
    json_decref(pools);
    return status;
}

static int change(struct cli_call *call, const char *method, const char *key, const char *doing)
{
    struct errmsg e;
    struct http_answer a;
    struct buf out = BUF_INIT;
    buf_printf(&out, "==> %s gossip encryption key...\n", doing);
    int status = cli_print(&out);
    buf_fini(&out);
    json_t *body = json_pack("{s:s}", "Key", key);
    char *text = body == NULL ? NULL : json_dumps(body, 0);
    json_decref(body);
    if (status == 0 && text == NULL) {
        status = cli_error("\"%s\" is not a valid encryption key", key);
    } else if (status == 0 && http_call_ok(&call->client, method, "/v1/operator/keyring",
                                           slice_str(text), &a, &e) != 0) {
        status = cli_error("error: %s", e.text);
    } else if (status == 0) {
        buf_fini(&a.body);
    }
    free(text);
    return status;
}

static int keyring_run(struct cli_call *call)
{
    const struct keyring_values *v = call->values;
    int orders =
        (v->install != NULL) + (v->use != NULL) + (v->remove != NULL) + v->list + v->list_primary;
    if (call->n_args > 0) {
        return cli_usage_error(call, "Too many arguments (expected 0, got %d)", call->n_args);
    }
    if (orders != 1) {
        return cli_error(
            "Only a single action is allowed: one of -install, -use, -remove, -list and "
            "-list-primary");
    }
    if (v->relay > 5) {
        return cli_error("Error parsing relay factor: Relay factor must be in range: [0, 5]");
    }
    return v->install != NULL  ? change(call, "POST", v->install, "Installing new")
           : v->use != NULL    ? change(call, "PUT", v->use, "Changing primary")
           : v->remove != NULL ? change(call, "DELETE", v->remove, "Removing")
                               : list_keys(call, v);
}

const struct cli_command cli_keyring = {
    .name = "keyring",
    .args = "[options]",
    .synopsis = "Manage the cluster encryption keys",
    .help =
        "Lists and changes the cluster encryption keys (the setting `encrypt`) on all servers. "
        "Servers use these keys to authenticate each other and to encrypt their traffic. To rotate "
        "a key, run -install and then -use with the new key, and -remove with the old key. "
        "Each step also applies to the other datacenters, unless `encrypt_servers` is set.",
    .example =
        "key=$(rollcall keygen)\n"
        "rollcall keyring -install=\"$key\"\n"
        "rollcall keyring -use=\"$key\"\n"
        "rollcall keyring -list",
    .flags = keyring_flags,
    .values_size = sizeof(struct keyring_values),
    .http = true,
    .run = keyring_run,
};
