/* The command `kv history`. */
#include <string.h>

#include "cli/columns.h"
#include "cli/history_hint.h"
#include "cli/kv/kv.h"
#include "cli/show.h"

enum {
    VALUE_SHOWN = 60,            /* bytes of a value in a table */
    VERSIONS_DEFAULT_LIMIT = 100 /* without -limit */
};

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

/* Adds the start of the value of @version. */
static void cell_version_value(struct table *t, const json_t *version)
{
    const json_t *value = json_object_get(version, "Value");
    struct buf text = BUF_INIT;
    if (!json_is_string(value)) {
        buf_add_str(&text, version_missing_value(version));
    } else {
        const char *s = json_string_value(value);
        size_t n = strnlen(s, VALUE_SHOWN);
        while (n > 0 && ((unsigned char)s[n] & 0xc0) == 0x80) {
            n--; /* do not cut a UTF-8 sequence */
        }
        buf_add(&text, s, n);
        buf_add_str(&text, strlen(s) > VALUE_SHOWN ? "..." : "");
    }
    table_take(t, &text);
}

static void cell_version_note(struct table *t, const json_t *version)
{
    const char *note = object_str(version, "Note");
    const char *undo = note[0] != '\0' ? "undo: " : "undo";
    table_printf(t, "%s%s", object_bool(version, "Undo") ? undo : "", note);
}

static void kv_history_pretty(struct buf *out, const json_t *root)
{
    static const struct column columns[] = {
        {"Index", "Index", cell_int, NO_WRAP},     {"Time", "Time", cell_time, NO_WRAP},
        {"By", NULL, cell_author, WRAP},           {"Note", NULL, cell_version_note, WRAP},
        {"Value", NULL, cell_version_value, WRAP},
    };
    columns_print(out, COLUMNS(columns), root);
}

static int kv_history_run(struct cli_call *call)
{
    const struct kv_history_values *v = call->values;
    struct cli_request *q = cli_get(call, "/v1/x/kv-history/%s?", kv_key_arg(call, 0));
    cli_param(q, "limit", v->limit);
    if (cli_show_list(q, v->format, "versions", kv_history_pretty) != 0) {
        return 1;
    }
    history_hint_limit(q, v->limit, VERSIONS_DEFAULT_LIMIT);
    history_hint_name(q, "key", kv_key_arg(call, 0));
    return 0;
}

const struct cli_command cli_kv_history = {
    .name = "kv history",
    .args = "[options] KEY",
    .min_args = 1,
    .max_args = 1,
    .args_error = "Error! Missing KEY argument",
    .synopsis = "List the versions of a key",
    .help =
        "Lists the versions of a key, newest first, with the author and the note (`kv put -note`) "
        "of each. Long values are shortened. To print a complete version, run `rollcall kv get "
        "-at=INDEX KEY`. Earlier values need write permission on the key.",
    .example = "rollcall kv history app/limit",
    .flags = kv_history_flags,
    .values_size = sizeof(struct kv_history_values),
    .api = CLI_QUERY_API,
    .run = kv_history_run,
};
