/* The command `kv history`. */
#include <stdio.h>
#include <string.h>

#include "cli/history_hint.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/timestamp.h"
#include "cli/table.h"
#include "cli/terminal.h"

enum {
    VALUE_SHOWN = 60,    /* bytes of a value in a table */
    VERSIONS_USUAL = 100 /* without -limit */
};

static const char *past_key_of(const char *arg)
{
    return arg[0] == '/' ? arg + 1 : arg;
}

static const char *past_path(struct buf *b, const char *endpoint, const char *key)
{
    buf_add_str(b, endpoint);
    http_escape_path(b, slice_str(key));
    buf_add_char(b, '?');
    return b->p;
}

static const char *past_path_end(struct buf *b)
{
    buf_add_char(b, '\0');
    return buf_ok(b) ? b->p : "/";
}

struct kv_history_values {
    const char *limit, *format;
};

static const struct flag kv_history_flags[] = {
    {"format", FLAG_STRING, offsetof(struct kv_history_values, format), "{pretty|json}",
     "Output format: pretty (default) or json."},
    {"limit", FLAG_STRING, offsetof(struct kv_history_values, limit), "number",
     "Maximum number of versions. The default is 100."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* The beginning of a value on one line. */
static void kv_history_add_value(struct table *t, const json_t *version)
{
    const json_t *value = json_object_get(version, "Value");
    struct buf text = BUF_INIT;
    if (!json_is_string(value)) {
        buf_add_str(&text,
                    json_is_true(json_object_get(version, "Purged")) ? "(purged)" : "(deleted)");
    } else {
        const char *s = json_string_value(value);
        size_t n = strnlen(s, VALUE_SHOWN);
        while (n > 0 && ((unsigned char)s[n] & 0xc0) == 0x80) {
            n--; /* do not cut a UTF-8 sequence */
        }
        buf_add(&text, s, n);
        buf_add_str(&text, strlen(s) > VALUE_SHOWN ? "..." : "");
    }
    table_add(t, buf_slice(&text));
    buf_fini(&text);
}

static void kv_history_add_note(struct table *t, const json_t *version)
{
    const char *note = object_str(version, "Note");
    struct buf text = BUF_INIT;
    if (json_is_true(json_object_get(version, "Undo"))) {
        buf_add_str(&text, note[0] != '\0' ? "undo: " : "undo");
    }
    buf_add_str(&text, note);
    table_add(t, buf_slice(&text));
    buf_fini(&text);
}

static void kv_history_pretty(struct buf *out, const json_t *root)
{
    static const char *const head[] = {"Index", "Time", "By", "Note", "Value"};
    struct table t;
    table_init(&t, 5, 2);
    for (size_t i = 0; i < 5; i++) {
        i == 1 ? moment_add_title(&t, head[i]) : table_add_str(&t, head[i]);
    }
    for (size_t i = 0; i < json_array_size(root); i++) {
        const json_t *v = json_array_get(root, i);
        char index[24];
        (void)snprintf(index, sizeof index, "%lld", object_int(v, "Index"));
        table_add_str(&t, index);
        moment_add(&t, object_str(v, "Time"));
        answer_add_by(&t, v);
        kv_history_add_note(&t, v);
        kv_history_add_value(&t, v);
    }
    table_fit(&t, terminal_width(), 1U << 2 | 1U << 3 | 1U << 4);
    table_print(&t, out);
    table_fini(&t);
}

static int kv_history_run(struct cli_call *call)
{
    const struct kv_history_values *v = call->values;
    struct buf path = BUF_INIT;
    size_t n;
    if (call->n_args != 1) {
        return cli_usage_error(call, "Error! Missing KEY argument");
    }
    (void)past_path(&path, "/v1/x/kv-history/", past_key_of(call->args[0]));
    query_add(&path, "limit", v->limit);
    const int status = answer_show_list(&call->client, v->format, "versions", past_path_end(&path),
                                        kv_history_pretty, &n);
    answer_tell_more(n, v->limit, VERSIONS_USUAL);
    if (n == 0) {
        absent_tell(&call->client, "key", past_key_of(call->args[0]));
    }
    buf_fini(&path);
    return status;
}

const struct cli_command cli_kv_history = {
    .name = "kv history",
    .args = "[options] KEY",
    .synopsis = "List the versions of a key",
    .help =
        "Lists the versions of a key, newest first, with the author and the note (`kv put -note`) "
        "of each. Long values are shortened. To print a complete version, run `rollcall kv get "
        "-at=INDEX KEY`.",
    .example = "rollcall kv history app/limit",
    .flags = kv_history_flags,
    .values_size = sizeof(struct kv_history_values),
    .http = true,
    .query = true,
    .run = kv_history_run,
};
