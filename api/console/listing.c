/* Rows that match are kept with the one cell that they are sorted by. */
#include "api/console/listing.h"

#include <stdlib.h>

#include "api/console/handlers.h"
#include "api/console/search_terms.h"
#include "api/endpoints/common.h"

struct kept_row {
    struct listing_cell by;
    size_t at; /* in `rows` */
};

struct listing {
    const struct listing_kind *kind;
    struct words words;
    int column;   /* to sort by; -1: none */
    bool numbers; /* ... has them */
    bool down;
    struct buf *kept; /* struct kept_row */
    struct buf *rows;
};

struct slice listing_param(const struct api_req *r, const char *name)
{
    struct slice v = {NULL, 0};
    (void)api_param(r, name, &v); /* else it is empty */
    return v;
}

bool listing_is_by(const struct api_req *r, const char *column)
{
    const struct slice sort = listing_param(r, "sort");
    const size_t from = sort.len > 0 && sort.p[0] == '-' ? 1 : 0;
    return slice_is(slice_of(sort.len == 0 ? NULL : sort.p + from, sort.len - from), column);
}

static const struct listing_kind *listing_kind_of(const struct api_req *r)
{
    const struct listing_kind *const *k = listing_kinds;
    while (*k != NULL && !slice_is(r->tail, (*k)->name)) {
        k++;
    }
    return *k;
}

/* ---- what is asked ---- */

/* The column that ?sort= names; -1: none does, or it is not given. */
static int column_of(const struct listing_kind *k, struct slice sort)
{
    const bool down = sort.len > 0 && sort.p[0] == '-';
    const struct slice name = down ? slice_of(sort.p + 1, sort.len - 1) : sort;
    for (int i = 0; name.len > 0 && i < LISTING_CELLS && k->columns[i].name != NULL; i++) {
        if (slice_is(name, k->columns[i].name)) {
            return i;
        }
    }
    return -1;
}

static bool listing_refuse(struct api_resource *res, const struct buf *text, int status)
{
    res->status = status;
    res->error = buf_ok(text) ? text->p : "Bad request";
    return false;
}

static bool sort_is_good(struct api_req *r, struct api_resource *res, const struct listing_kind *k)
{
    const struct slice sort = listing_param(r, "sort");
    if (sort.len == 0 || column_of(k, sort) >= 0) {
        return true;
    }
    struct buf *b = api_buf(r);
    buf_add_str(b, "Invalid value for ?sort: must be one of ");
    const char *comma = "";
    for (int i = 0; i < LISTING_CELLS && k->columns[i].name != NULL; i++) {
        if (k->columns[i].name[0] != '\0') {
            buf_add_str(b, comma);
            buf_add_str(b, k->columns[i].name);
            comma = ", ";
        }
    }
    buf_add_str(b, "; prefix the field with \"-\" for descending order");
    buf_add_char(b, '\0');
    return listing_refuse(res, b, 400);
}

/* ?offset= or ?limit=; false: it is no number up to @max. */
static bool listing_number_of(const struct api_req *r,
                              const char *name,
                              uint64_t max,
                              uint64_t *out)
{
    const struct slice v = listing_param(r, name);
    return v.len == 0 || (handler_uint(v, out) && *out <= max);
}

static bool numbers_are_good(struct api_req *r, struct api_resource *res)
{
    static const struct {
        const char *name;
        unsigned max;
    } numbers[] = {{"limit", LISTING_LIMIT_MAX}, {"offset", INT32_MAX}};
    for (size_t i = 0; i < 2; i++) {
        uint64_t n;
        if (!listing_number_of(r, numbers[i].name, numbers[i].max, &n)) {
            struct buf *b = api_buf(r);
            buf_printf(b, "Invalid value for ?%s: must be a number up to %u", numbers[i].name,
                       numbers[i].max);
            buf_add_char(b, '\0');
            return listing_refuse(res, b, 400);
        }
    }
    return true;
}

static bool no_such_kind(struct api_req *r, struct api_resource *res)
{
    struct buf *b = api_buf(r);
    buf_add_str(b, "Unknown list: must be one of ");
    for (const struct listing_kind *const *k = listing_kinds; *k != NULL; k++) {
        buf_add_str(b, k == listing_kinds ? "" : ", ");
        buf_add_str(b, (*k)->name);
    }
    buf_add_char(b, '\0');
    return listing_refuse(res, b, 404);
}

void listing_find(struct api_req *r, struct api_resource *res)
{
    const struct listing_kind *k = listing_kind_of(r);
    if (k == NULL) {
        (void)no_such_kind(r, res);
    } else if (sort_is_good(r, res, k) && numbers_are_good(r, res)) {
        k->find(r, res);
    }
}

/* ---- rows ---- */

static bool row_matches(const struct listing *l, const struct listing_cell *cells)
{
    struct slice texts[LISTING_CELLS];
    unsigned n = 0;
    for (int i = 0; i < LISTING_CELLS && l->kind->columns[i].name != NULL; i++) {
        texts[n++] = cells[i].text;
    }
    return search_terms_match(&l->words, texts, n);
}

void listing_add(struct listing *l, const struct listing_cell *cells, const void *row)
{
    if (!row_matches(l, cells)) {
        return;
    }
    struct kept_row k = {.at = l->rows->len};
    if (l->column >= 0) {
        k.by = cells[l->column];
    }
    buf_add(l->kept, &k, sizeof k);
    buf_add(l->rows, row, l->kind->row_size);
}

static bool listing_is_digit(struct slice s, size_t i)
{
    return i < s.len && s.p[i] >= '0' && s.p[i] <= '9';
}

/* Where the number that begins at @i ends, which *@i leaves its zeros for. */
static size_t digits(struct slice s, size_t *i)
{
    while (s.p[*i] == '0' && listing_is_digit(s, *i + 1)) {
        (*i)++;
    }
    size_t end = *i;
    while (listing_is_digit(s, end)) {
        end++;
    }
    return end;
}

/* As people count, in any case of letters. */
static int text_order(struct slice a, struct slice b)
{
    size_t i = 0;
    size_t k = 0;
    while (i < a.len && k < b.len) {
        if (listing_is_digit(a, i) && listing_is_digit(b, k)) {
            const size_t i_end = digits(a, &i);
            const size_t k_end = digits(b, &k);
            if (i_end - i != k_end - k) {
                return i_end - i < k_end - k ? -1 : 1;
            }
            const int order = memcmp(a.p + i, b.p + k, i_end - i);
            if (order != 0) {
                return order;
            }
            i = i_end;
            k = k_end;
        } else {
            const unsigned char x = (unsigned char)slice_lower(a.p[i++]);
            const unsigned char y = (unsigned char)slice_lower(b.p[k++]);
            if (x != y) {
                return x < y ? -1 : 1;
            }
        }
    }
    return (i < a.len) - (k < b.len);
}

/* What is equal stays in the order in which it came. */
static int by_cell(const void *a, const void *b, void *arg)
{
    const struct kept_row *x = a;
    const struct kept_row *y = b;
    const struct listing *l = arg;
    const int order = l->numbers ? (x->by.number > y->by.number) - (x->by.number < y->by.number)
                                 : text_order(x->by.text, y->by.text);
    return order == 0 ? (x->at > y->at) - (x->at < y->at) : l->down ? -order : order;
}

void listing_render(struct api_req *r, struct buf *out)
{
    struct slice sort = listing_param(r, "sort");
    struct listing l = {.kind = listing_kind_of(r), .kept = api_buf(r), .rows = api_buf(r)};
    uint64_t limit = LISTING_LIMIT;
    uint64_t at = 0;
    sort = sort.len == 0 ? slice_str(l.kind->sort) : sort;
    l.column = column_of(l.kind, sort);
    l.numbers = l.column >= 0 && l.kind->columns[l.column].numbers;
    l.down = sort.len > 0 && sort.p[0] == '-';
    (void)listing_number_of(r, "limit", LISTING_LIMIT_MAX, &limit); /* find has asked */
    (void)listing_number_of(r, "offset", INT32_MAX, &at);
    search_terms_parse(&l.words, listing_param(r, "q"));
    l.kind->each(r, &l);
    out->failed = out->failed || !buf_ok(l.kept) || !buf_ok(l.rows);

    struct kept_row *kept = (struct kept_row *)(void *)l.kept->p;
    const size_t n = buf_ok(l.kept) ? l.kept->len / sizeof *kept : 0;
    if (l.column >= 0 && n > 1) {
        qsort_r(kept, n, sizeof *kept, by_cell, &l);
    }
    struct json j = json_to(out);
    json_obj(&j);
    json_put_u64(&j, "Total", n);
    json_key(&j, "Rows");
    json_arr(&j);
    for (; at < n && limit > 0; at++, limit--) {
        l.kind->write(r, l.rows->p + kept[at].at, &j);
    }
    json_arr_end(&j);
    json_obj_end(&j);
}
