/* Read from left to right, each part once; no part needs another one. */
#include "registry/routes/route_traefik.h"

enum { RULE_PARTS_MAX = 64 }; /* of one kind */

struct rule {
    const char *p;
    const char *end;
    unsigned seen; /* of enum part, a bit for each */
};

enum part { PART_HOST, PART_METHOD, PART_PATH, PART_UNKNOWN };

static void rule_skip_blanks(struct rule *r)
{
    while (r->p < r->end && *r->p == ' ') {
        r->p++;
    }
}

static bool rule_takes(struct rule *r, const char *text)
{
    rule_skip_blanks(r);
    const size_t n = strlen(text);
    if ((size_t)(r->end - r->p) < n || memcmp(r->p, text, n) != 0) {
        return false;
    }
    r->p += n;
    return true;
}

/* "`value`", or "value" without escapes. */
static bool rule_take_text(struct rule *r, struct slice *value)
{
    rule_skip_blanks(r);
    if (r->p == r->end || (*r->p != '`' && *r->p != '"')) {
        return false;
    }
    const char quote = *r->p++;
    const char *close = memchr(r->p, quote, (size_t)(r->end - r->p));
    if (close == NULL) {
        return false;
    }
    *value = slice_of(r->p, (size_t)(close - r->p));
    r->p = close + 1;
    return true;
}

static enum part rule_part_of(struct slice name, uint8_t *match)
{
    if (slice_ieq(name, SLICE_LIT("Host"))) {
        return PART_HOST;
    }
    if (slice_ieq(name, SLICE_LIT("Method"))) {
        return PART_METHOD;
    }
    *match = slice_ieq(name, SLICE_LIT("Path")) ? ROUTE_EXACT : ROUTE_PREFIX;
    return *match == ROUTE_EXACT || slice_ieq(name, SLICE_LIT("PathPrefix")) ? PART_PATH
                                                                             : PART_UNKNOWN;
}

static int rule_add_value(struct route_draft *d,
                          enum part part,
                          struct slice value,
                          struct errmsg *e)
{
    if (part == PART_HOST) {
        return slice_is(value, "*") ? 0 : route_draft_set(d, SLICE_LIT("host"), value, e);
    }
    if (part == PART_METHOD) {
        return route_draft_set(d, SLICE_LIT("method"), value, e);
    }
    const bool again = d->r.path.len > 0;
    d->r.path = value;
    return again ? E_INVAL : 0;
}

/* NAME(`value`, ...) of the kind *@part, which is set by the first. */
static int rule_take_condition(struct route_draft *d,
                               struct rule *r,
                               enum part *part,
                               struct errmsg *e)
{
    rule_skip_blanks(r);
    const char *from = r->p;
    while (r->p < r->end && *r->p != '(') {
        r->p++;
    }
    uint8_t match = ROUTE_PREFIX;
    struct slice value;
    const enum part found = rule_part_of(slice_of(from, (size_t)(r->p - from)), &match);
    if (found == PART_UNKNOWN || (*part != PART_UNKNOWN && *part != found) || !rule_takes(r, "(")) {
        return E_INVAL;
    }
    *part = found;
    do {
        if (!rule_take_text(r, &value) || value.len == 0 ||
            rule_add_value(d, found, value, e) != 0) {
            return E_INVAL;
        }
    } while (rule_takes(r, ","));
    if (found == PART_PATH) {
        d->r.match = match;
    }
    return rule_takes(r, ")") ? 0 : E_INVAL;
}

/* A condition, or several of a kind in parentheses, or without if nothing else is there. */
static int rule_take_part(struct route_draft *d, struct rule *r, bool *last, struct errmsg *e)
{
    enum part part = PART_UNKNOWN;
    const bool group = rule_takes(r, "(");
    const bool first = r->seen == 0;
    bool several = false;
    int rc = rule_take_condition(d, r, &part, e);
    for (unsigned n = 0; rc == 0 && n < RULE_PARTS_MAX && rule_takes(r, "||"); n++) {
        several = true;
        rc = rule_take_condition(d, r, &part, e);
    }
    if (rc != 0 || (group && !rule_takes(r, ")")) || (r->seen & 1U << part) != 0) {
        return E_INVAL;
    }
    r->seen |= 1U << part;
    *last = !rule_takes(r, "&&");
    return several && !group && !(first && *last) ? E_INVAL : 0;
}

int route_traefik_rule(struct route_draft *d, struct slice rule, struct errmsg *e)
{
    struct rule r = {.p = rule.p, .end = rule.p + rule.len};
    bool last = false;
    while (!last) {
        if (rule_take_part(d, &r, &last, e) != 0) {
            return err_set(e, E_INVAL, "a rule of Traefik that cannot be imported");
        }
    }
    rule_skip_blanks(&r);
    if (r.p != r.end) {
        return err_set(e, E_INVAL, "a rule of Traefik that cannot be imported");
    }
    if (d->r.path.len == 0) {
        d->r.path = SLICE_LIT("/");
        d->r.match = ROUTE_PREFIX;
    }
    d->has_match = true;
    return 0;
}
