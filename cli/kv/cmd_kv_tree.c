/* kv export and kv import, which use Consul's file format:
 *
 *     [{"key": "app/colour", "flags": 0, "value": "Z3JlZW4="}, ...]
 *
 * Keys are imported unchanged, whereas Consul turns "a//b" into "a/b". A name that is not valid
 * UTF-8 also has the field "key_base64". Only a URL can write such a name, and only a transaction
 * can write a name with an unprintable character. */
#include <string.h>
#include <strings.h>

#include "api/http/target.h"
#include "base/escape.h"
#include "base/text/json.h"
#include "base/text/json_member.h"
#include "base/text/json_reader.h"
#include "cli/input.h"
#include "cli/kv/kv.h"
#include "cli/show.h"
#include "registry/kv/reserved_keys.h"
#include "registry/routes/route_split.h"

static struct slice string_of(const json_t *string)
{
    return slice_of(json_string_value(string), json_string_length(string));
}

/* Returns true if the name @bytes becomes @text in JSON, which replaces invalid UTF-8. */
static bool key_reads_as(struct slice bytes, struct slice text)
{
    struct buf encoded = BUF_INIT;
    struct json j = json_to(&encoded);
    json_str(&j, bytes);
    json_t *decoded = input_json(buf_slice(&encoded), NULL);
    const bool is_equal = decoded != NULL && slice_eq(string_of(decoded), text);
    json_decref(decoded);
    buf_fini(&encoded);
    return is_equal;
}

/* ---- export ---- */

/* The form of the names in a response. */
enum key_form { KEYS_EXACT, KEYS_BASE64, KEYS_REPLACED };

enum { ENTRY_KEY, ENTRY_FLAGS, ENTRY_VALUE, ENTRY_PURGED, ENTRY_MEMBERS };

static void add_tree_entry(struct buf *out,
                           const struct rj_value entry[ENTRY_MEMBERS],
                           struct buf *key,
                           enum key_form form)
{
    struct json j = json_to(out);
    buf_add_str(out, "\n\t{\n\t\t\"key\": ");
    const size_t start = out->len;
    json_str(&j, buf_slice(key));
    if (form == KEYS_BASE64 && !key_reads_as(buf_slice(key), buf_slice(key))) {
        (void)cli_error(
            "Warning: exported a name that is not valid UTF-8 as %.*s. Its exact bytes are in "
            "key_base64, which Consul does not import",
            SLICE_ARGS(slice_from(buf_slice(out), start)));
        buf_printf(out, ",\n\t\t\"key_base64\": %.*s", SLICE_ARGS(entry[ENTRY_KEY].raw));
    } else if (form == KEYS_REPLACED && strstr(cli_string(key), "\uFFFD") != NULL) {
        (void)cli_error(
            "Warning: exported a name that is not valid UTF-8 as %s. If several names become "
            "equal, an import keeps only one of these keys. Consul does not return the exact names",
            cli_string(key));
    }
    buf_add_str(out, ",\n\t\t\"flags\": ");
    buf_add_u64(out, slice_to_u64_or(entry[ENTRY_FLAGS].raw, UINT64_MAX, 0));
    buf_add_str(out, ",\n\t\t\"value\": \"");
    rj_string(&entry[ENTRY_VALUE], out);
    buf_add_str(out, "\"\n\t}");
}

static int print_tree(struct cli_call *call, const struct rj_value *list, enum key_form form)
{
    static const char *const names[] = {"Key", "Flags", "Value", "Purged"};
    size_t n = 0;
    int omitted = 0;
    struct buf *key = cli_buf(call);
    struct slice unused;
    struct rj_value element;
    buf_add_char(&call->out, '[');
    for (struct rj_iter it = rj_iter(list); rj_next(&it, &unused, &element);) {
        struct rj_value entry[ENTRY_MEMBERS];
        rj_members(&element, names, ENTRY_MEMBERS, entry);
        buf_reset(key);
        rj_string(&entry[ENTRY_KEY], key);
        if (!buf_ok(key) || (form == KEYS_BASE64 && input_base64(key) != 0)) {
            buf_reset(&call->out);
            return cli_error("Error! Cannot parse the agent's response");
        }
        if (slice_is(entry[ENTRY_PURGED].raw, "true")) {
            omitted = cli_error("Error! Omitted %s, because its value at that time was purged",
                                cli_string(key));
            continue;
        }
        buf_add_str(&call->out, n++ > 0 ? "," : "");
        add_tree_entry(&call->out, entry, key, form);
    }
    buf_add_str(&call->out, n > 0 ? "\n]\n" : "]\n");
    return cli_flush(call) != 0 ? 1 : omitted;
}

/* Returns the completed request, or NULL after it has printed an error. */
static struct cli_request *export_read(struct cli_call *call, bool in_base64)
{
    struct cli_request *q = cli_request(call, "GET", "/v1/kv/%s", kv_key_arg(call, 0));
    cli_param(q, "recurse", "");
    cli_param_if(q, in_base64, "base64-keys");
    return kv_send_read(q) ? q : NULL;
}

/* The server uses this escape only as the replacement of an invalid byte. */
static bool export_has_replacement(struct cli_request *q)
{
    return strstr(cli_string(&q->response.body), "\\ufffd") != NULL;
}

static int export_run(struct cli_call *call)
{
    enum key_form form = KEYS_EXACT;
    struct cli_request *q = export_read(call, false);
    if (q != NULL && export_has_replacement(q)) {
        buf_fini(&q->response.body); /* it can be large */
        q = export_read(call, true);
    }
    if (q != NULL && q->response.has_base64_keys) {
        form = KEYS_BASE64;
    } else if (q != NULL && export_has_replacement(q)) {
        form = KEYS_REPLACED; /* Consul ignores the parameter */
    }
    if (q == NULL || cli_report_filtered(q, "keys") != 0) {
        return 1;
    }
    const struct slice body =
        q->response.status == 404 ? SLICE_LIT("[]") : buf_slice(&q->response.body);
    struct rj_value list;
    if (!rj_parse(body, &list) || list.type != RJ_ARRAY) {
        return cli_error("Error! Cannot parse the agent's response");
    }
    return print_tree(call, &list, form);
}

const struct cli_command cli_kv_export = {
    .name = "kv export",
    .args = "[options] [KEY_OR_PREFIX]",
    .max_args = 1,
    .synopsis = "Export keys as JSON",
    .help =
        "Prints all entries under the prefix as JSON, or all entries if no prefix is given. `kv "
        "import` reads this format, which is compatible with Consul's. Exporting the exact "
        "bytes of a name that is not valid UTF-8 needs a Rollcall server.",
    .example = "rollcall kv export app/ > app.json",
    .api = CLI_QUERY_API,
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

/* Appends @prefix and @key, with exactly one slash between them. */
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

/* An entry of the file. The call owns its buffers. */
struct tree_entry {
    struct buf *key;
    struct buf *value;
    uint64_t flags;
    const char *space; /* the namespace; NULL for the default */
    bool has_binary_key;
};

/* Returns the name of a field of @entry that the file format does not have, or NULL. */
static const char *import_unknown_field(json_t *entry)
{
    static const char *const known[] = {"key",   "key_base64", "flags",
                                        "value", "namespace",  "partition"};
    for (void *at = json_object_iter(entry); at != NULL; at = json_object_iter_next(entry, at)) {
        bool is_known = false;
        for (size_t i = 0; i < sizeof known / sizeof known[0]; i++) {
            is_known = is_known || strcasecmp(json_object_iter_key(at), known[i]) == 0;
        }
        if (!is_known) {
            return json_object_iter_key(at);
        }
    }
    return NULL;
}

/* Reads the entry at position @at of @list. Returns E_INVAL if it is invalid. */
static int read_tree_entry(struct cli_call *call,
                           const json_t *list,
                           size_t at,
                           struct tree_entry *out,
                           struct errmsg *e)
{
    const struct import_values *v = call->values;
    const json_t *entry = json_array_get(list, at);
    const json_t *name = json_member(entry, "key");
    const json_t *text = json_member(entry, "value");
    const json_t *flags = json_member(entry, "flags");
    const char *space = json_string_value(json_member(entry, "namespace"));
    bool none = space == NULL || space[0] == '\0' || strcmp(space, "default") == 0;
    *out = (struct tree_entry){
        .key = cli_buf(call), .value = cli_buf(call), .space = none ? NULL : space};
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
    /* A misspelled "value" would empty the key. Beside a value, other fields are harmless. */
    const char *unknown = text == NULL ? import_unknown_field(json_array_get(list, at)) : NULL;
    if (unknown != NULL) {
        return err_set(e, E_INVAL,
                       "Cannot unmarshal data: entry %zu has the unknown field \"%.64s\" and no "
                       "\"value\"; rename the field, or add \"value\": \"\" for an empty key",
                       at + 1, unknown);
    }
    struct buf *bytes = cli_buf(call);
    buf_add_slice(bytes, string_of(json_member(entry, "key_base64")));
    /* If "key" was edited after the export, that name applies. */
    out->has_binary_key = bytes->len > 0 && input_base64(bytes) == 0 &&
                          key_reads_as(buf_slice(bytes), string_of(name));
    join_key(out->key, v->prefix == NULL ? "" : v->prefix,
             out->has_binary_key ? buf_slice(bytes) : string_of(name));
    buf_add(out->value, json_string_value(text), json_string_length(text));
    if (!buf_ok(out->key) || !buf_ok(out->value)) {
        return err_set(e, E_NOMEM, "Error! %s", err_text(E_NOMEM));
    }
    return input_base64(out->value) == 0
               ? 0
               : err_set(
                     e, E_INVAL,
                     "Error base 64 decoding value for key %.300s: encode the value with `base64`, "
                     "or write plain text with `kv put`",
                     json_string_value(name));
}

static void add_key_line(struct buf *out, const char *label, const struct buf *key)
{
    buf_add_str(out, label);
    escape_add(out, buf_slice(key), ESCAPE_FIELD);
    buf_add_char(out, '\n');
}

static void add_set_operation(struct json *j, const struct tree_entry *t)
{
    json_obj(j);
    json_key(j, "KV");
    json_obj(j);
    json_put_cstr(j, "Verb", "set");
    json_key(j, "Key");
    json_str(j, buf_slice(t->key));
    json_key(j, "Value");
    json_base64(j, buf_slice(t->value));
    json_put_u64(j, "Flags", t->flags);
    json_obj_end(j);
    json_obj_end(j);
}

/* Returns the request that writes only @t. */
static struct cli_request *import_request(struct cli_call *call, const struct tree_entry *t)
{
    if (t->has_binary_key || target_printable(buf_slice(t->key))) {
        struct cli_request *q = cli_request(call, "PUT", "/v1/kv/");
        cli_path_add(q, buf_slice(t->key));
        cli_param_u64(q, "flags", t->flags);
        q->body = buf_slice(t->value);
        return q;
    }
    struct cli_request *q = cli_request(call, "PUT", "/v1/txn");
    struct buf *body = cli_buf(call);
    struct json j = json_to(body);
    json_arr(&j);
    add_set_operation(&j, t);
    json_arr_end(&j);
    q->body = buf_slice(body); /* the server rejects an incomplete body */
    return q;
}

/* Writes one entry. Returns the exit status. Sets *@has_skipped instead of failing if the entry is
 * a traffic split that would stop its service. */
static int import_one(struct cli_call *call, const json_t *list, size_t at, bool *has_skipped)
{
    struct tree_entry t;
    struct errmsg e = {""};
    if (read_tree_entry(call, list, at, &t, &e) != 0) {
        return cli_error("%s", e.text);
    }
    if (kv_is_reserved(buf_slice(t.key))) { /* an export has it, but the leader writes it */
        add_key_line(&call->out, "Skipped reserved key: ", t.key);
        return cli_flush(call);
    }
    struct cli_request *q = import_request(call, &t);
    cli_param(q, "ns", t.space);
    if (!cli_send(q, "Error! Failed writing data for key %s", cli_string(t.key))) {
        struct slice service;
        const bool is_skipped =
            q->response.status == 409 && route_split_is_key(buf_slice(t.key), &service);
        *has_skipped = *has_skipped || is_skipped;
        return is_skipped ? 0 : 1;
    }
    add_key_line(&call->out, "Imported: ", t.key);
    return cli_flush(call);
}

/* Writes the entries from @at in one transaction that every server accepts, so that a large file
 * does not wait for the disk after each key. Sets *@count to the size of the batch. Returns false
 * if nothing was written; single writes then report the reason. */
static bool import_batch(struct cli_call *call, const json_t *list, size_t at, size_t *count)
{
    enum { OPS_MAX = 64, BYTES_MAX = 256 * 1024 };
    struct buf *body = cli_buf(call);
    struct buf *lines = cli_buf(call);
    struct json j = json_to(body);
    json_arr(&j);
    for (*count = 0; *count < OPS_MAX && at + *count < json_array_size(list); ++*count) {
        struct tree_entry t;
        if (read_tree_entry(call, list, at + *count, &t, NULL) != 0 || t.space != NULL ||
            t.has_binary_key || body->len + t.value->len >= BYTES_MAX) {
            break;
        }
        add_set_operation(&j, &t);
        add_key_line(lines, "Imported: ", t.key);
    }
    json_arr_end(&j);
    struct cli_request *q = cli_request(call, "PUT", "/v1/txn");
    q->body = buf_slice(body);
    return *count > 1 && buf_ok(body) && buf_ok(lines) && cli_try(q) && cli_print(lines) == 0;
}

/* Warns about each key that starts with a slash, because other commands remove that slash from
 * their argument. The entries of @list have been imported. */
static void import_warn_of_slashes(struct cli_call *call, const json_t *list)
{
    const size_t mark = cli_mark(call);
    for (size_t at = 0; at < json_array_size(list); at++) {
        struct tree_entry t;
        if (read_tree_entry(call, list, at, &t, NULL) == 0 &&
            slice_starts(buf_slice(t.key), SLICE_LIT("/"))) {
            struct buf *shown = cli_buf(call);
            escape_add(shown, buf_slice(t.key), ESCAPE_FIELD);
            (void)cli_error(
                "Warning: the key %s starts with a slash. Other commands need a second slash to "
                "find it, as in `rollcall kv get //NAME`",
                cli_string(shown));
        }
        cli_release(call, mark);
    }
}

/* Checks all entries of @list, so that a malformed file changes nothing. Returns the exit status.
 */
static int import_validate(struct cli_call *call, const json_t *list)
{
    const size_t mark = cli_mark(call);
    for (size_t at = 0; at < json_array_size(list); at++) {
        struct tree_entry t;
        struct errmsg e = {""};
        if (read_tree_entry(call, list, at, &t, &e) != 0) {
            return cli_error("%s\nNo key was imported.", e.text);
        }
        cli_release(call, mark);
    }
    return 0;
}

static int import_all(struct cli_call *call, const json_t *list)
{
    const size_t mark = cli_mark(call);
    bool has_skipped = false;
    for (size_t at = 0, count; at < json_array_size(list); at += count) {
        const bool written = import_batch(call, list, at, &count);
        cli_release(call, mark);
        count = MAX(count, 1);
        for (size_t i = 0; !written && i < count; i++) {
            if (import_one(call, list, at + i, &has_skipped) != 0) {
                return 1;
            }
            cli_release(call, mark);
        }
    }
    import_warn_of_slashes(call, list);
    return has_skipped ? cli_error("All keys except those traffic splits were imported.") : 0;
}

static int import_run(struct cli_call *call)
{
    const char *source = call->args[0];
    if (source[0] == '\0') {
        return cli_usage_error(call, "Error! Empty DATA argument");
    }
    struct buf *data = cli_buf(call);
    struct errmsg e = {""};
    if (input_text_argument(source, data, &e) != 0) {
        return cli_error("Error! %s", e.text);
    }
    const json_t *list = cli_own(call, input_json(buf_slice(data), &e));
    buf_fini(data); /* the file can be large */
    if (list == NULL) {
        const bool is_file = source[0] == '@' || strcmp(source, "-") == 0;
        return cli_error("Cannot unmarshal data: %s%s", e.text,
                         is_file ? "" : "; to read a file, put @ before its name");
    }
    if (!json_is_array(list) && !json_is_null(list)) {
        return cli_error(
            "Cannot unmarshal data: expected a list of entries, as printed by `kv export`");
    }
    return import_validate(call, list) != 0 ? 1 : import_all(call, list);
}

const struct cli_command cli_kv_import = {
    .name = "kv import",
    .args = "[options] DATA",
    .min_args = 1,
    .max_args = 1,
    .args_error = "Error! Missing DATA argument",
    .extra_args_error = "Error! Too many arguments (expected 1, got %d)",
    .synopsis = "Import keys from JSON",
    .help =
        "Writes the entries from the output of `kv export`, whose format is compatible with "
        "Consul's. DATA is @file, - for standard input, or inline JSON. Imported keys overwrite "
        "existing keys of the same name; other keys are unchanged. If an entry is malformed, "
        "nothing is written. Otherwise, the import stops at the first "
        "entry that cannot be written. A traffic split that would stop its service is skipped, and "
        "the command then fails at the end.",
    .example = "rollcall kv import @app.json",
    .flags = import_flags,
    .values_size = sizeof(struct import_values),
    .api = CLI_QUERY_API,
    .run = import_run,
};
