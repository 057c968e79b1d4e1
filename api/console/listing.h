/* The one contract of all tables: GET x/list/KIND?q=&sort=&offset=&limit= answers {"Total","Rows"}.
 *
 * A kind yields its rows as cells; what is searched, sorted and cut off is done here, and only the
 * rows that are shown are written. `q` is words that must be in a row, in any case of letters; one
 * that begins with "-" must not. `sort` is a field, with "-" before it from the greatest down. */
#ifndef API_CONSOLE_LISTING_H_
#define API_CONSOLE_LISTING_H_

#include "api/http/endpoint.h"
#include "base/text/json.h"

enum { LISTING_CELLS = 16, LISTING_LIMIT = 100, LISTING_LIMIT_MAX = 1000 };

/* What a row is searched for, and sorted by: its number, if the column has numbers, else its text,
 * as people count ("web-9" before "web-10"). Texts live as long as the bracket. */
struct listing_cell {
    struct slice text;
    int64_t number;
};

struct listing_column {
    const char *name; /* the field in the answer; "": it is only searched */
    bool numbers;
};

struct listing;
struct listing_kind {
    const char *name;
    struct listing_column columns[LISTING_CELLS]; /* a name of NULL ends them */
    const char *sort;                             /* without ?sort=; NULL: as each() yields them */
    size_t row_size;                              /* of what listing_add() takes */
    api_find_fn find;
    /* Call listing_add() for each row; equal ones stay in this order. */
    void (*each)(struct api_req *r, struct listing *l);
    void (*write)(struct api_req *r, const void *row, struct json *j);
};

/* All there are: listings.c. To add one, add it there. */
extern const struct listing_kind *const listing_kinds[];

/* One row: a cell for each column, and @row, which is copied, for write(). */
void listing_add(struct listing *l, const struct listing_cell *cells, const void *row);

/* Is the list sorted by @column? What is costly to know need not be in its cell otherwise. */
bool listing_is_by(const struct api_req *r, const char *column);
/* The value of the parameter @name; empty without it. */
struct slice listing_param(const struct api_req *r, const char *name);

#endif
