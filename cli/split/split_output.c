#include "cli/split/split_output.h"

#include "base/escape.h"
#include "cli/columns.h"
#include "registry/routes/route_split.h"

static void split_cell_percent(struct table *t, const json_t *value)
{
    if (json_is_number(value)) {
        table_printf(t, "%g%%", json_number_value(value));
    } else {
        table_add_str(t, "-");
    }
}

void split_pretty(struct buf *out, const json_t *root)
{
    static const struct column columns[] = {
        {"Service", "Service", cell_value, WRAP},
        {"Tag", "Tag", cell_value, WRAP},
        {"Requested", "Weight", split_cell_percent, NO_WRAP},
        {"Effective", "Share", split_cell_percent, NO_WRAP},
        {"Passing instances", "Instances", cell_int, NO_WRAP},
    };
    const size_t n = json_is_array(root) ? json_array_size(root) : 1;
    struct buf warnings = BUF_INIT;
    json_t *rows = json_array();
    for (size_t i = 0; i < n; i++) {
        const json_t *split = json_is_array(root) ? json_array_get(root, i) : root;
        const json_t *notes = json_object_get(split, "Warnings");
        json_t *other = json_object_get(split, "Other");
        const size_t first = json_array_size(rows);
        (void)json_array_extend(rows, json_object_get(split, "Splits")); /* fails without memory */
        if (object_int(other, "Instances") > 0) {
            object_set_str(other, "Tag", "(other)");
            (void)json_array_append(rows, other);
        }
        for (size_t k = first; k < json_array_size(rows); k++) {
            object_set_str(json_array_get(rows, k), "Service", object_str(split, "Service"));
        }
        if (!object_bool(split, "Lookups") && json_array_size(rows) > first) {
            escape_line(&warnings, "The split of %s applies only to gateways.",
                        object_str(split, "Service"));
        }
        for (size_t k = 0; k < json_array_size(notes); k++) {
            escape_line(&warnings, "Warning for %s: %s.", object_str(split, "Service"),
                        array_str(notes, k));
        }
    }
    if (n == 0) {
        buf_add_str(out, "No service has a split\n");
    } else {
        columns_print(out, COLUMNS(columns), rows);
    }
    buf_add_slice(out, buf_slice(&warnings));
    buf_fini(&warnings);
    json_decref(rows);
}

static void split_cell_version(struct table *t, const json_t *version)
{
    struct route_split split;
    struct buf text = BUF_INIT;
    if (!json_is_string(json_object_get(version, "Value"))) {
        buf_add_str(&text, version_missing_value(version));
    } else if (route_split_parse(slice_str(object_str(version, "Value")), &split, NULL) == 0) {
        route_split_describe_stored(&text, &split);
    } else {
        buf_add_str(&text, "(invalid)");
    }
    buf_add_str(&text, object_bool(version, "Undo") ? " (undo)" : "");
    table_take(t, &text);
}

void split_history_pretty(struct buf *out, const json_t *root)
{
    static const struct column columns[] = {
        {"Index", "Index", cell_int, NO_WRAP},     {"Time", "Time", cell_time, NO_WRAP},
        {"Split", NULL, split_cell_version, WRAP}, {"By", NULL, cell_author, WRAP},
        {"Note", "Note", cell_value, WRAP},
    };
    columns_print(out, COLUMNS(columns), root);
}
