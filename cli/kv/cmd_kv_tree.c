/* kv export, import: whole trees of keys as a file, in Consul's format.
 *
 *     [{"key": "app/colour", "flags": 0, "value": "Z3JlZW4="}, ...]
 *
 * Keys are written as they stand there; Consul makes "a/b" of "a//b". */
#include <stdlib.h>
#include <string.h>

#include "base/escape.h"
#include "base/text.h"
#include "base/text/json.h"
#include "base/text/json_member.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/input.h"
#include "registry/kv/reserved_keys.h"

/* "/v1/kv/@key?@query", or NULL without memory. */
static const char *tree_path(struct buf *b, struct slice key, const char *query)
{
    buf_add_str(b, "/v1/kv/");
    http_escape_path(b, key);
    buf_add_str(b, query);
    buf_add_char(b, '\0');
    return buf_ok(b) ? b->p : NULL;
}

/* ---- export ---- */

static void add_tree_entry(struct buf *out, const json_t *entry)
{
    const json_t *key = json_object_get(entry, "Key");
    uint64_t flags = 0;
    (void)input_u64(json_object_get(entry, "Flags"), &flags); /* stays 0 */
    struct json j = json_to(out);
    buf_add_str(out, "\n\t{\n\t\t\"key\": ");
    json_str(&j, slice_of(json_string_value(key), json_string_length(key)));
    buf_printf(out, ",\n\t\t\"flags\": %llu,\n\t\t\"value\": \"%s\"\n\t}",
               (unsigned long long)flags, object_str(entry, "Value"));
}

static int print_tree(const json_t *list)
{
    struct buf out = BUF_INIT;
    size_t n = 0;
    int omitted = 0;
    buf_add_char(&out, '[');
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *entry = json_array_get(list, i);
        if (json_is_true(json_object_get(entry, "Purged"))) {
            omitted = cli_error("Error! Omitted %s, because its value at that time was purged",
                                object_str(entry, "Key"));
            continue;
        }
        buf_add_str(&out, n++ > 0 ? "," : "");
        add_tree_entry(&out, entry);
    }
    buf_add_str(&out, n > 0 ? "\n]\n" : "]\n");
    int status = cli_print(&out);
    buf_fini(&out);
    return status != 0 ? status : omitted;
}

static int export_run(struct cli_call *call)
{
    if (call->n_args > 1) {
        return cli_usage_error(call, "Too many arguments (expected 1, got %d)", call->n_args);
    }
    const char *prefix = call->n_args == 0 ? "" : call->args[0];
    struct buf path = BUF_INIT;
    struct http_answer a;
    struct errmsg e = {""};
    const char *text = tree_path(&path, slice_str(prefix + (prefix[0] == '/')), "?recurse=");
    int rc = text == NULL ? err_set(&e, E_NOMEM, "%s", err_text(E_NOMEM))
                          : http_call(&call->client, "GET", text, slice_str(""), &a, &e);
    buf_fini(&path);
    if (rc != 0) {
        return cli_error("Error querying agent: %s", e.text);
    }
    int status = 0;
    json_t *list = NULL;
    if (a.status != 200 && a.status != 404) {
        status = cli_error("Error querying agent: Unexpected response code: %d (%.*s)%s", a.status,
                           (int)a.body.len, a.body.p, http_cure(&a));
    } else {
        status = answer_tell_hidden(&call->client, &a.rights, "keys");
        list = a.status == 404 ? json_array() : input_json(buf_slice(&a.body), &e);
    }
    buf_fini(&a.body);
    if (status == 0) {
        status = json_is_array(list) ? print_tree(list)
                                     : cli_error("Error! Cannot parse the agent's response");
    }
    json_decref(list);
    return status;
}

const struct cli_command cli_kv_export = {
    .name = "kv export",
    .args = "[options] [KEY_OR_PREFIX]",
    .synopsis = "Export keys as JSON",
    .help =
        "Prints all entries under the prefix as JSON, or all entries if no prefix is given. `kv "
        "import` reads this format, which is compatible with Consul's.",
    .example = "rollcall kv export app/ > app.json",
    .http = true,
    .query = true,
    .run = export_run,
};

/* ---- import ---- */

struct import_values {
    const char *prefix;
};

static const struct flag import_flags[] = {
    {"prefix", FLAG_STRING, offsetof(struct import_values, prefix), "text",
     "Import the keys under this prefix."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* @key below @prefix: one slash stands between them, whatever they end and begin with. */
static void join_key(struct buf *out, const char *prefix, struct slice key)
{
    prefix += prefix[0] == '/';
    size_t n = strlen(prefix);
    while (n > 0 && prefix[n - 1] == '/') {
        n--;
    }
    while (n > 0 && key.len > 0 && key.p[0] == '/') {
        key = slice_of(key.p + 1, key.len - 1);
    }
    buf_add(out, prefix, n);
    buf_add_str(out, n > 0 ? "/" : "");
    buf_add_slice(out, key);
}

/* An entry of a file, as it will be written. */
struct tree_entry {
    struct buf key;
    struct buf value;
    uint64_t flags;
    const char *space; /* the namespace; NULL: the default one */
};

static void tree_entry_fini(struct tree_entry *t)
{
    buf_fini(&t->key);
    buf_fini(&t->value);
}

/* Read entry @at of @list; E_INVAL: @e says what is wrong with it. */
static int read_tree_entry(const struct import_values *v,
                           const json_t *list,
                           size_t at,
                           struct tree_entry *out,
                           struct errmsg *e)
{
    const json_t *entry = json_array_get(list, at);
    const json_t *name = json_member(entry, "key");
    const json_t *text = json_member(entry, "value");
    const json_t *flags = json_member(entry, "flags");
    const char *space = json_string_value(json_member(entry, "namespace"));
    bool none = space == NULL || space[0] == '\0' || strcmp(space, "default") == 0;
    *out = (struct tree_entry){.space = none ? NULL : space};
    if (!json_is_string(name) || json_string_length(name) == 0 ||
        (text != NULL && !json_is_null(text) && !json_is_string(text))) {
        return err_set(e, E_INVAL,
                       "Cannot unmarshal data: entry %zu is not of the form "
                       "{\"key\": \"...\", \"flags\": 0, \"value\": \"...\"}",
                       at + 1);
    }
    if (flags != NULL && !json_is_null(flags) && !input_u64(flags, &out->flags)) {
        return err_set(e, E_INVAL, "Cannot unmarshal data: the flags of key %s are not an integer",
                       json_string_value(name));
    }
    join_key(&out->key, v->prefix == NULL ? "" : v->prefix,
             slice_of(json_string_value(name), json_string_length(name)));
    buf_add(&out->value, json_string_value(text), json_string_length(text));
    if (!buf_ok(&out->key) || !buf_ok(&out->value)) {
        return err_set(e, E_NOMEM, "Error! %s", err_text(E_NOMEM));
    }
    return input_base64(&out->value) == 0
               ? 0
               : err_set(e, E_INVAL, "Error base 64 decoding value for key %s",
                         json_string_value(name));
}

static void tell_imported(struct buf *out, const struct buf *key)
{
    buf_add_str(out, "Imported: ");
    escape_add(out, buf_slice(key), ESCAPE_FIELD);
    buf_add_char(out, '\n');
}

/* Write one entry. Returns the exit status. */
static int import_one(const struct cli_call *call, const json_t *list, size_t at)
{
    struct tree_entry t;
    struct errmsg e = {""};
    struct http_answer a;
    char query[48];
    struct buf path = BUF_INIT;
    struct buf out = BUF_INIT;
    int status = 0;
    if (read_tree_entry(call->values, list, at, &t, &e) != 0) {
        tree_entry_fini(&t);
        return cli_error("%s", e.text);
    }
    if (kv_is_reserved(buf_slice(&t.key))) { /* an export has it, but the leader writes it */
        buf_add_str(&out, "Skipped reserved key: ");
        escape_add(&out, buf_slice(&t.key), ESCAPE_FIELD);
        buf_add_char(&out, '\n');
        status = cli_print(&out);
        buf_fini(&out);
        tree_entry_fini(&t);
        return status;
    }
    (void)snprintf(query, sizeof query, "?flags=%llu", (unsigned long long)t.flags); /* it fits */
    const char *text = tree_path(&path, buf_slice(&t.key), query);
    if (text != NULL && t.space != NULL) {
        path.len--;
        buf_add_str(&path, "&ns=");
        http_escape_query(&path, slice_str(t.space));
        buf_add_char(&path, '\0');
        text = buf_ok(&path) ? path.p : NULL;
    }
    int rc = text == NULL ? err_set(&e, E_NOMEM, "%s", err_text(E_NOMEM))
                          : http_call_ok(&call->client, "PUT", text, buf_slice(&t.value), &a, &e);
    if (rc != 0) {
        status = cli_error("Error! Failed writing data for key %.*s: %s", (int)t.key.len, t.key.p,
                           e.text);
    } else {
        buf_fini(&a.body);
        tell_imported(&out, &t.key);
        status = cli_print(&out);
    }
    buf_fini(&out);
    buf_fini(&path);
    tree_entry_fini(&t);
    return status;
}

/* Write the entries from @at on in one transaction, as many as every server takes: a file of
 * thousands would wait for the disk with each key. Returns how many; 0: none was written, and one
 * after the other will tell why, if there is a reason. *@tried: how many it would have been. */
static size_t import_together(const struct cli_call *call,
                              const json_t *list,
                              size_t at,
                              size_t *tried)
{
    enum { OPS_MAX = 64, BYTES_MAX = 256 * 1024 };
    struct buf body = BUF_INIT;
    struct buf out = BUF_INIT;
    struct json j = json_to(&body);
    size_t n = 0;
    json_arr(&j);
    for (; n < OPS_MAX && at + n < json_array_size(list); n++) {
        struct tree_entry t;
        struct errmsg unused; /* it comes again when it is written alone */
        bool good = read_tree_entry(call->values, list, at + n, &t, &unused) == 0 &&
                    t.space == NULL && body.len + t.value.len < BYTES_MAX;
        if (good) {
            json_obj(&j);
            json_key(&j, "KV");
            json_obj(&j);
            json_put_cstr(&j, "Verb", "set");
            json_key(&j, "Key");
            json_str(&j, buf_slice(&t.key));
            json_key(&j, "Value");
            json_base64(&j, buf_slice(&t.value));
            json_put_u64(&j, "Flags", t.flags);
            json_obj_end(&j);
            json_obj_end(&j);
            tell_imported(&out, &t.key);
        }
        tree_entry_fini(&t);
        if (!good) {
            break;
        }
    }
    json_arr_end(&j);
    *tried = n;
    struct http_answer a;
    struct errmsg unused; /* as above */
    bool sent = n > 1 && buf_ok(&body) && buf_ok(&out) &&
                http_call(&call->client, "PUT", "/v1/txn", buf_slice(&body), &a, &unused) == 0;
    bool good = sent && a.status == 200;
    if (sent) {
        buf_fini(&a.body);
    }
    good = good && cli_print(&out) == 0;
    buf_fini(&body);
    buf_fini(&out);
    return good ? n : 0;
}

static int import_all(const struct cli_call *call, const json_t *list)
{
    size_t alone = 0; /* entries before this one are written by themselves */
    int status = 0;
    for (size_t at = 0; status == 0 && at < json_array_size(list);) {
        size_t tried = 0;
        size_t n = at < alone ? 0 : import_together(call, list, at, &tried);
        if (n == 0) {
            alone = at < alone ? alone : at + (tried > 0 ? tried : 1);
            status = import_one(call, list, at);
            n = 1;
        }
        at += n;
    }
    return status;
}

static int import_run(struct cli_call *call)
{
    struct buf data = BUF_INIT;
    struct errmsg e = {""};
    if (call->n_args != 1 || call->args[0][0] == '\0') {
        return call->n_args > 1 ? cli_usage_error(call, "Error! Too many arguments (expected 1, got %d)",
                                             call->n_args)
                                : cli_usage_error(call, "Error! %s DATA argument",
                                             call->n_args == 0 ? "Missing" : "Empty");
    }
    if (input_argument(call->args[0], &data, &e) != 0) {
        buf_fini(&data);
        return cli_error("Error! %s", e.text);
    }
    text_to_utf8(&data);
    json_t *list = buf_ok(&data) ? input_json(buf_slice(&data), &e) : NULL;
    buf_fini(&data);
    int status = 0;
    if (list == NULL) {
        bool file = call->args[0][0] == '@' || strcmp(call->args[0], "-") == 0;
        status = cli_error("Cannot unmarshal data: %s%s", e.text,
                           file ? "" : "; to read a file, put @ before its name");
    } else if (!json_is_array(list) && !json_is_null(list)) {
        status = cli_error(
            "Cannot unmarshal data: expected a list of entries, as printed by `kv export`");
    }
    status = status == 0 ? import_all(call, list) : status;
    json_decref(list);
    return status;
}

const struct cli_command cli_kv_import = {
    .name = "kv import",
    .args = "[options] DATA",
    .synopsis = "Import keys from JSON",
    .help =
        "Writes the entries from the output of `kv export`, whose format is compatible with "
        "Consul's. DATA is @file, - for standard input, or inline JSON. Imported keys overwrite "
        "existing keys of the same name; other keys are unchanged. The import stops at the first "
        "entry that cannot be written.",
    .example = "rollcall kv import @app.json",
    .flags = import_flags,
    .values_size = sizeof(struct import_values),
    .http = true,
    .query = true,
    .run = import_run,
};
