/* For each character it is counted how many repeats in a row can take it. What must be there and is
 * another character ends the row: in "/[^/]+/[^/]+" the slash does.
 *
 * An alternative begins with the rows of before its group, and the group ends with the longest of
 * its alternatives. Where two of them can take the same character that is one more doubt. */
#include "api/gateways/route_doubt.h"

#include <string.h>

enum { CHARS = 128 }; /* all beyond ASCII are as the last one */

struct chars {
    uint8_t has[CHARS]; /* 1 or 0 */
};

struct doubt {
    const char *p; /* the next of the expression, which has passed route_check_path() */
    const char *end;
    uint8_t n[CHARS];
    uint8_t most;
};

static void add_kind(struct chars *set, char kind)
{
    for (int c = 0; c < CHARS; c++) {
        const char l = slice_lower((char)c);
        const bool digit = c >= '0' && c <= '9';
        set->has[c] |= digit || (kind == 'w' && ((l >= 'a' && l <= 'z') || c == '_')) ? 1 : 0;
    }
}

/* One character, escape or range. */
static void take_item(struct doubt *d, struct chars *set, bool in_class)
{
    const char c = *d->p++;
    if (c == '\\') {
        const char escaped = *d->p++;
        if (escaped == 'd' || escaped == 'w') {
            add_kind(set, escaped);
        } else {
            set->has[escaped & (CHARS - 1)] = 1;
        }
        return;
    }
    char last = c;
    if (in_class && d->p[0] == '-' && d->p[1] != ']') {
        last = d->p[1];
        d->p += 2;
    }
    for (int i = c; i <= last; i++) {
        set->has[i & (CHARS - 1)] = 1;
    }
}

static void take_atom(struct doubt *d, struct chars *set)
{
    const bool any = *d->p == '.';
    if (*d->p != '[' && !any) {
        take_item(d, set, false);
        return;
    }
    d->p++;
    const bool negated = !any && *d->p == '^';
    d->p += negated ? 1 : 0;
    while (!any && *d->p != ']') {
        take_item(d, set, true);
    }
    d->p += any ? 0 : 1;
    for (int c = 0; (any || negated) && c < CHARS; c++) {
        set->has[c] ^= 1;
    }
}

/* One more repeat for the characters of @set, if it is one; the end of the row for the others, if
 * it must be there. */
static void count_atom(struct doubt *d, const struct chars *set, bool repeats, bool needed)
{
    for (int c = 0; c < CHARS; c++) {
        const uint8_t n = (uint8_t)(d->n[c] + (repeats ? set->has[c] : 0));
        d->n[c] = needed && set->has[c] == 0 ? 0 : n;
        d->most = d->n[c] > d->most ? d->n[c] : d->most;
    }
}

static void take_group(struct doubt *d, struct chars *all);

/* Up to the end, or to the "|" or ")" behind an alternative. Adds what it can take to @all. */
static void take_sequence(struct doubt *d, struct chars *all)
{
    while (d->p < d->end && *d->p != '|' && *d->p != ')' && d->most <= ROUTE_DOUBT_MAX) {
        if (*d->p == '(') {
            take_group(d, all);
            continue;
        }
        struct chars set = {{0}};
        take_atom(d, &set);
        const char times = d->p < d->end ? *d->p : '\0';
        const bool repeats = times == '*' || times == '+' || times == '?';
        d->p += repeats ? 1 : 0;
        count_atom(d, &set, repeats, times != '*' && times != '?');
        for (int c = 0; c < CHARS; c++) {
            all->has[c] |= set.has[c];
        }
    }
}

/* No deeper than route_check_path() lets groups be. */
static void take_group(struct doubt *d, struct chars *all)
{
    uint8_t before[CHARS];
    uint8_t longest[CHARS] = {0};
    struct chars seen = {{0}};
    struct chars twice = {{0}};
    memcpy(before, d->n, sizeof before);
    do {
        struct chars mine = {{0}};
        d->p++; /* behind "(" or "|" */
        memcpy(d->n, before, sizeof before);
        take_sequence(d, &mine);
        for (int c = 0; c < CHARS; c++) {
            longest[c] = d->n[c] > longest[c] ? d->n[c] : longest[c];
            twice.has[c] |= seen.has[c] & mine.has[c];
            seen.has[c] |= mine.has[c];
        }
    } while (d->most <= ROUTE_DOUBT_MAX && *d->p == '|');
    d->p++;
    memcpy(d->n, longest, sizeof longest);
    count_atom(d, &twice, true, false);
    for (int c = 0; c < CHARS; c++) {
        all->has[c] |= seen.has[c];
    }
}

const char *route_doubt_refuses(const struct reg_route *route)
{
    struct doubt d = {.p = route->path.p, .end = route->path.p + route->path.len};
    struct chars all = {{0}};
    if (route->match == ROUTE_REGEX) {
        take_sequence(&d, &all);
    }
    return d.most > ROUTE_DOUBT_MAX
               ? "the regular expression could backtrack excessively in this gateway: more than 4 "
                 "repetitions or alternatives can match the same run of characters"
               : NULL;
}
