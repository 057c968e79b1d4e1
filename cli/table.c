/* The cells are stored as consecutive NUL-terminated strings. */
#include "cli/table.h"

#include <assert.h>
#include <locale.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <wchar.h>

#include "base/escape.h"
#include "base/utf8.h"

enum { TABLE_NARROW = 14 /* the minimum width of a wrapped column */ };

void table_init(struct table *t, unsigned columns, unsigned gap)
{
    assert(columns > 0 && columns <= TABLE_COLUMNS_MAX);
    *t = (struct table){.columns = columns, .gap = gap, .cells = BUF_INIT};
}

/* Returns the number of terminal columns of the UTF-8 character at @text, and stores its length in
 * bytes in *@len. A character without a known width counts as one column, as does every character
 * if the C library has no UTF-8 locale. The locale of the process is not changed. */
static size_t char_width(const char *text, size_t *len)
{
    static locale_t utf8; /* loaded on first use and never freed; commands have one thread */
    *len = 1;
    if ((unsigned char)text[0] < 0x80) {
        return 1;
    }
    while (((unsigned char)text[*len] & 0xc0) == 0x80) {
        ++*len;
    }
    if (utf8 == (locale_t)0) {
        utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
    }
    if (utf8 == (locale_t)0 || utf8_len((const unsigned char *)text, *len) != *len) {
        return 1;
    }
    /* mbrtowc() is avoided, because it can load a conversion module of the host. */
    unsigned code = (unsigned char)text[0] & (0x7fu >> *len);
    for (size_t i = 1; i < *len; i++) {
        code = code << 6 | ((unsigned char)text[i] & 0x3fu);
    }
    const locale_t previous = uselocale(utf8);
    const int width = wcwidth((wchar_t)code);
    (void)uselocale(previous);
    return width < 0 ? 1 : (size_t)width;
}

/* Returns the number of terminal columns of the first @n bytes of @text. */
static size_t width_of(const char *text, size_t n)
{
    size_t columns = 0;
    for (size_t i = 0, len; i < n; i += len) {
        columns += char_width(text + i, &len);
    }
    return columns;
}

void table_add(struct table *t, struct slice cell)
{
    size_t start = t->cells.len;
    char scratch[ESCAPE_SIZE];
    while (cell.len > 0) {
        const unsigned char c = (unsigned char)cell.p[0];
        const struct slice safe = escape_next(&cell, ESCAPE_FIELD, scratch);
        buf_add_slice(&t->cells, c < 0x20 || c == 0x7f ? SLICE_LIT(" ") : safe);
    }
    buf_add_char(&t->cells, '\0');
    if (!buf_ok(&t->cells)) {
        return;
    }
    size_t w = width_of(t->cells.p + start, t->cells.len - 1 - start);
    unsigned column = (unsigned)(t->n % t->columns);
    if (w > t->width[column]) {
        t->width[column] = w;
    }
    t->n++;
}

void table_add_str(struct table *t, const char *cell)
{
    table_add(t, slice_str(cell));
}

void table_printf(struct table *t, const char *format, ...)
{
    char *text;
    va_list arguments;
    va_start(arguments, format);
    const int length = vasprintf(&text, format, arguments);
    va_end(arguments);
    t->cells.failed |= length < 0;
    table_add_str(t, length >= 0 ? text : "");
    free(length >= 0 ? text : NULL);
}

void table_take(struct table *t, struct buf *cell)
{
    t->cells.failed |= !buf_ok(cell);
    table_add(t, buf_slice(cell));
    buf_fini(cell);
}

void table_add_list(struct table *t, const char *const *cells)
{
    for (; *cells != NULL; cells++) {
        table_add_str(t, *cells);
    }
}

void table_fit(struct table *t, unsigned columns, unsigned wraps)
{
    size_t total = (size_t)t->gap * (t->columns - 1);
    for (unsigned i = 0; i < t->columns; i++) {
        total += t->width[i];
    }
    while (columns > 0 && total > columns) {
        unsigned widest = t->columns;
        for (unsigned i = 0; i < t->columns; i++) {
            if ((wraps >> i & 1) != 0 && t->width[i] > TABLE_NARROW &&
                (widest == t->columns || t->width[i] > t->width[widest])) {
                widest = i;
            }
        }
        if (widest == t->columns) {
            break;
        }
        t->width[widest]--;
        total--;
    }
}

/* Returns how many bytes of @cell fit in @width columns. It breaks after a space if it can. */
static size_t table_line(const char *cell, size_t width)
{
    size_t columns = 0;
    size_t blank = 0;
    size_t i = 0;
    for (size_t len; cell[i] != '\0'; i += len) {
        columns += char_width(cell + i, &len);
        blank = cell[i] == ' ' ? i + 1 : blank;
        if (columns > width) {
            return blank > 0 ? blank : i;
        }
    }
    return i;
}

/* Prints one line of a row, and advances @cells. Returns true if the row has more lines. */
static bool table_print_line(const struct table *t, const char *cells[], struct buf *out)
{
    size_t blanks = 0; /* written only before more text */
    bool more = false;
    for (unsigned i = 0; i < t->columns; i++) {
        const size_t n = table_line(cells[i], t->width[i]);
        size_t shown = n;
        while (cells[i][n] != '\0' && shown > 0 && cells[i][shown - 1] == ' ') {
            shown--; /* the line breaks at this space */
        }
        const size_t columns = width_of(cells[i], shown);
        for (; shown > 0 && blanks > 0; blanks--) {
            buf_add_char(out, ' ');
        }
        buf_add(out, cells[i], shown);
        blanks += t->width[i] - columns + t->gap;
        cells[i] += n;
        more = more || *cells[i] != '\0';
    }
    buf_add_char(out, '\n');
    return more;
}

void table_print(struct table *t, struct buf *out)
{
    const char *p = t->cells.p;
    for (size_t row = 0; row + t->columns <= t->n; row += t->columns) {
        const char *cells[TABLE_COLUMNS_MAX];
        for (unsigned i = 0; i < t->columns; i++) {
            cells[i] = p;
            p += strlen(p) + 1;
        }
        while (table_print_line(t, cells, out)) {
        }
    }
    out->failed |= !buf_ok(&t->cells);
    buf_fini(&t->cells);
}
