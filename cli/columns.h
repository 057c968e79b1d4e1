/* Tables of JSON objects, declared as a list of columns. */
#ifndef CLI_COLUMNS_H_
#define CLI_COLUMNS_H_

#include "cli/object.h"
#include "cli/table.h"

struct column {
    const char *title;
    const char *key; /* the field of the row that `add_cell` gets; NULL passes the whole row */
    void (*add_cell)(struct table *t, const json_t *value);
    enum { NO_WRAP, WRAP } wrap; /* on a narrow terminal */
};

#define COLUMNS(array) (array), sizeof(array) / sizeof(array)[0]

/* Appends a line with the titles, and a row for each object in @rows, which may be one object. */
void columns_print(struct buf *out,
                   const struct column *columns,
                   size_t n_columns,
                   const json_t *rows);

/* Adds a string, an integer or a boolean. Any other value leaves the cell empty. */
void cell_value(struct table *t, const json_t *value);
/* Adds an integer. An absent value is 0. */
void cell_int(struct table *t, const json_t *value);
/* Adds a server's date. On a terminal it is the local time, and the title names the zone. */
void cell_time(struct table *t, const json_t *value);
/* Adds the author of a change, from the fields By and Server of @row. */
void cell_author(struct table *t, const json_t *row);
/* Returns the text that replaces the value of a key's @version, which has none. */
const char *version_missing_value(const json_t *version);

#endif
