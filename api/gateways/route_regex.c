/* A place is an offset in the expression: what stands there comes next. The places that are reached
 * are two sets of bits, one for this character of the path and one for the next. What is reached
 * without taking a character lies further on in the expression, so one pass over the set finds all.
 *
 *     /v[0-9]+/(users|orders)     behind "/v1" the places "[" and the second "/" are reached */
#include "api/gateways/route_regex.h"

#include <string.h>

#include "registry/routes/route.h"

enum { WORD = 64, WORDS = ROUTE_PATH_MAX / WORD + 1 };

struct run {
    struct slice re;
    uint64_t now[WORDS], then[WORDS];
    uint16_t next[ROUTE_PATH_MAX]; /* from "(" and "|" to the "|" or ")" behind the alternative */
    uint32_t steps;
};

static void reach(uint64_t *set, size_t place)
{
    set[place / WORD] |= UINT64_C(1) << place % WORD;
}

static void link_groups(struct run *x)
{
    size_t open = 0; /* the last "(" or "|" that is not linked yet, which holds the one before */
    for (size_t i = 0; i < x->re.len; i++) {
        const char c = x->re.p[i];
        if (c == '(') {
            x->next[i] = (uint16_t)open;
            open = i;
        } else if (c == '|' || c == ')') {
            const uint16_t before = x->next[open];
            x->next[open] = (uint16_t)i;
            x->next[i] = before;
            open = c == '|' ? i : before;
        }
    }
}

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static bool is_word(char c)
{
    const char l = slice_lower(c);
    return (l >= 'a' && l <= 'z') || is_digit(c) || c == '_';
}

/* Is @c the character or escape at *@p, or in the range there? Moves *@p behind it. */
static bool one_takes(const char **p, bool in_class, char c)
{
    char a = *(*p)++;
    if (a == '\\') {
        a = *(*p)++;
        return a == 'd' ? is_digit(c) : a == 'w' ? is_word(c) : c == a;
    }
    if (in_class && (*p)[0] == '-' && (*p)[1] != ']') {
        *p += 2;
        return c >= a && c <= (*p)[-1];
    }
    return c == a;
}

/* The same for what a quantifier may follow. */
static bool atom_takes(const char **p, char c)
{
    if (**p == '.') {
        (*p)++;
        return c != '\n';
    }
    if (**p != '[') {
        return one_takes(p, false, c);
    }
    const bool negated = *++*p == '^';
    bool found = false;
    for (*p += negated ? 1 : 0; **p != ']';) {
        found = one_takes(p, true, c) || found;
    }
    (*p)++;
    return found != negated;
}

/* Go on from @place: without a character, and over @c. */
static void leave(struct run *x, size_t place, char c)
{
    const char *const from = x->re.p + place;
    const char *p = from;
    if (*p == '(') {
        for (size_t i = place; x->re.p[i] != ')'; i = x->next[i]) {
            reach(x->now, i + 1);
        }
    } else if (*p == '|') {
        reach(x->now, x->next[place]);
    } else if (*p == ')') {
        reach(x->now, place + 1);
    } else {
        const bool takes = atom_takes(&p, c);
        const char times = p < x->re.p + x->re.len ? *p : '\0';
        const bool repeats = times == '*' || times == '+';
        const size_t behind = (size_t)(p - x->re.p) + (repeats || times == '?' ? 1 : 0);
        if (times == '*' || times == '?') {
            reach(x->now, behind);
        }
        if (takes) {
            reach(x->then, behind);
        }
        if (takes && repeats) {
            reach(x->then, place);
        }
    }
    x->steps += (uint32_t)(p - from) + 1;
}

/* Follow all ways over @c. False: none is left. */
static bool advance(struct run *x, char c)
{
    const size_t n = x->re.len / WORD + 1;
    uint64_t any = 0;
    memcpy(x->now, x->then, n * sizeof x->now[0]);
    memset(x->then, 0, n * sizeof x->then[0]);
    for (size_t w = 0; w < n; w++) {
        uint64_t left = 0;
        uint64_t fresh;
        while ((fresh = x->now[w] & ~left) != 0) {
            const unsigned bit = (unsigned)__builtin_ctzll(fresh);
            left |= UINT64_C(1) << bit;
            if (w * WORD + bit < x->re.len) {
                leave(x, w * WORD + bit, c);
            }
        }
    }
    for (size_t w = 0; w < n; w++) {
        any |= x->then[w];
    }
    return any != 0;
}

bool route_regex_takes(struct slice re, struct slice path, uint32_t *steps)
{
    const uint32_t most = *steps < ROUTE_REGEX_STEPS_MAX ? *steps : ROUTE_REGEX_STEPS_MAX;
    struct run x;
    bool going = true;
    x.re = re;
    x.steps = 0;
    memset(x.then, 0, sizeof x.then);
    reach(x.then, 0);
    link_groups(&x);
    for (size_t i = 0; going && i < path.len;) {
        const char c = path.p[i++];
        while (i < path.len && ((unsigned char)path.p[i] & 0xc0) == 0x80) {
            i++; /* the rest of a character of UTF-8 */
        }
        going = advance(&x, c) && x.steps < most;
    }
    (void)advance(&x, '\0'); /* to the end, where that needs no character */
    *steps -= x.steps < *steps ? x.steps : *steps;
    return going && (x.now[re.len / WORD] >> re.len % WORD & 1) != 0;
}
