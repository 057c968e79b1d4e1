/* Rows of cells, printed with each column as wide as its widest cell. Pure. */
#ifndef CLI_TABLE_H_
#define CLI_TABLE_H_

#include <stddef.h>

#include "base/buf.h"

enum { TABLE_COLUMNS_MAX = 16 };

struct table {
    unsigned columns; /* 1..TABLE_COLUMNS_MAX */
    unsigned gap;     /* spaces between columns */
    /* Private. */
    struct buf cells; /* each cell ends with a NUL */
    size_t n;         /* cells so far */
    size_t width[TABLE_COLUMNS_MAX];
};

void table_init(struct table *t, unsigned columns, unsigned gap);
/* Adds the next cell, from left to right and from top to bottom. Its width is the display width of
 * its UTF-8 text. ASCII control characters become spaces, and other unsafe characters are escaped
 * (base/escape.h). */
void table_add(struct table *t, struct slice cell);
void table_add_str(struct table *t, const char *cell);
void table_printf(struct table *t, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Adds the text in @cell, and frees it. */
void table_take(struct table *t, struct buf *cell);
/* Adds one cell for each string. */
#define table_add_all(t, ...) table_add_list(t, (const char *const[]){__VA_ARGS__, NULL})
void table_add_list(struct table *t, const char *const *cells);
/* Narrows the table to at most @columns, if possible, by wrapping the columns whose bits are set in
 * @wraps. Call it after adding the last cell. A width of 0 is unlimited. */
void table_fit(struct table *t, unsigned columns, unsigned wraps);
/* Appends the rows to @out, and frees the table. A line has no trailing spaces. If a cell could not
 * be stored, @out fails. */
void table_print(struct table *t, struct buf *out);

#endif
