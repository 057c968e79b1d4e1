#include "cli/columns.h"

#include "cli/terminal.h"
#include "cli/timestamp.h"

void columns_print(struct buf *out,
                   const struct column *columns,
                   size_t n_columns,
                   const json_t *rows)
{
    struct table t;
    unsigned wraps = 0;
    table_init(&t, (unsigned)n_columns, 2);
    for (size_t i = 0; i < n_columns; i++) {
        if (columns[i].add_cell == cell_time && terminal_width() > 0) {
            table_printf(&t, "%s (%s)", columns[i].title, timestamp_zone());
        } else {
            table_add_str(&t, columns[i].title);
        }
        wraps |= columns[i].wrap == WRAP ? 1U << i : 0;
    }
    const size_t n_rows = json_is_object(rows) ? 1 : json_array_size(rows);
    for (size_t position = 0; position < n_rows; position++) {
        const json_t *row = json_is_object(rows) ? rows : json_array_get(rows, position);
        for (const struct column *c = columns; c < columns + n_columns; c++) {
            c->add_cell(&t, c->key != NULL ? json_object_get(row, c->key) : row);
        }
    }
    table_fit(&t, terminal_width(), wraps);
    table_print(&t, out);
}

void cell_value(struct table *t, const json_t *value)
{
    if (json_is_integer(value)) {
        cell_int(t, value);
    } else if (json_is_boolean(value)) {
        table_add_str(t, json_is_true(value) ? "true" : "false");
    } else {
        table_add_str(t, json_is_string(value) ? json_string_value(value) : "");
    }
}

void cell_int(struct table *t, const json_t *value)
{
    table_printf(t, "%" JSON_INTEGER_FORMAT, json_integer_value(value));
}

void cell_time(struct table *t, const json_t *value)
{
    char text[TIMESTAMP_SIZE];
    table_add_str(t, timestamp_format(json_is_string(value) ? json_string_value(value) : "", text));
}

void cell_author(struct table *t, const json_t *row)
{
    const char *author = object_str(row, "By");
    const char *server = object_str(row, "Server");
    const bool is_loopback = strncmp(author, "127.", 4) == 0 || strcmp(author, "::1") == 0;
    if (is_loopback && server[0] != '\0') {
        table_printf(t, "%s at %s", author, server);
    } else {
        table_add_str(t, author);
    }
}

const char *version_missing_value(const json_t *version)
{
    if (object_bool(version, "Withheld")) {
        return "(needs key:write)";
    }
    return object_bool(version, "Purged") ? "(purged)" : "(deleted)";
}
