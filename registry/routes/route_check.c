/* Regular expressions are read atom by atom:
 *
 *     '/' ( char | '.' | \d | \w | \punct | [class] ) [*+?] ...   ( a | b ) without quantifier
 *
 * A quantifier may only follow a single character or class, so repetitions never nest. */
#include "registry/routes/route_check.h"

enum { HOST_MAX = 253, GROUPS_DEEP = 4 };

static bool is_alnum(char c)
{
    char l = slice_lower(c);
    return (l >= 'a' && l <= 'z') || (c >= '0' && c <= '9');
}

static bool is_one_of(char c, const char *set)
{
    return c != '\0' && strchr(set, c) != NULL;
}

static int bad_char(char c, const char *what, struct errmsg *e)
{
    return c > ' ' && c < 0x7f ? err_set(e, E_INVAL, "%s must not contain '%c'", what, c)
                               : err_set(e, E_INVAL, "%s must not contain the byte 0x%02x", what,
                                         (unsigned)(unsigned char)c);
}

int route_check_name(struct slice s, const char *what, size_t max, struct errmsg *e)
{
    if (s.len == 0 || s.len > max) {
        return err_set(e, E_INVAL, s.len == 0 ? "%s is empty" : "%s is longer than %zu bytes", what,
                       max);
    }
    for (size_t i = 0; i < s.len; i++) {
        if (!is_alnum(s.p[i]) && !is_one_of(s.p[i], ROUTE_NAME_CHARS)) {
            return bad_char(s.p[i], what, e);
        }
    }
    return 0;
}

int route_check_part(struct slice path, const char *what, struct errmsg *e)
{
    int rc = route_check_name(path, what, ROUTE_PATH_MAX, e);
    if (rc == 0 && (path.p[0] != '/' || path.p[path.len - 1] == '/')) {
        rc = err_set(e, E_INVAL, "%s must begin with '/' and not end with it", what);
    }
    return rc;
}

int route_check_host(struct slice host, struct errmsg *e)
{
    struct slice name =
        slice_starts(host, SLICE_LIT("*.")) ? slice_of(host.p + 2, host.len - 2) : host;
    char before = '.';
    for (size_t i = 0; i < name.len; i++) {
        char c = name.p[i];
        if (!is_alnum(c) && c != '-' && c != '.') {
            return bad_char(c, "host", e);
        }
        if (c == '.' && before == '.') {
            return err_set(e, E_INVAL, "host has an empty label");
        }
        before = c;
    }
    if (name.len == 0 || host.len > HOST_MAX || before == '.') {
        return err_set(e, E_INVAL, "host is not a host name");
    }
    return 0;
}

/* "{name}" is a whole segment. */
static int check_template(struct slice p, struct errmsg *e)
{
    for (size_t i = 0; i < p.len; i++) {
        if (p.p[i] != '{') {
            if (!is_alnum(p.p[i]) && !is_one_of(p.p[i], ROUTE_NAME_CHARS)) {
                return bad_char(p.p[i], "path", e);
            }
            continue;
        }
        size_t from = i + 1;
        for (i = from; i < p.len && (is_alnum(p.p[i]) || p.p[i] == '_'); i++) {
        }
        if (i == from || i == p.len || p.p[i] != '}' || p.p[from - 2] != '/' ||
            (i + 1 < p.len && p.p[i + 1] != '/')) {
            return err_set(e, E_INVAL, "path: \"{name}\" must be a whole segment");
        }
    }
    return 0;
}

static bool same_kind(char a, char b)
{
    return (a <= '9') == (b <= '9') && (a <= 'Z') == (b <= 'Z') && a <= b;
}

/* One item of a class: a character, an escape, a range; NULL: engines read it differently. */
static const char *skip_item(const char *p, const char *end)
{
    bool escaped = *p == '\\';
    p += escaped ? 1 : 0;
    if (p == end ||
        (escaped ? !is_one_of(*p, "dw-.") : !is_alnum(*p) && !is_one_of(*p, "-_~/+,@"))) {
        return NULL;
    }
    bool range = end - p > 2 && p[1] == '-' && p[2] != ']';
    if (!range) {
        return p + 1;
    }
    if (escaped || !is_alnum(*p) || !is_alnum(p[2]) || !same_kind(*p, p[2])) {
        return NULL;
    }
    p += 3;
    return p < end && *p == '-' ? NULL : p;
}

/* Behind "[": the class up to its end; NULL: it is none. */
static const char *skip_class(const char *p, const char *end)
{
    p += p < end && *p == '^' ? 1 : 0;
    const char *from = p;
    while (p != NULL && p < end && *p != ']') {
        p = skip_item(p, end);
    }
    return p == NULL || p == end || p == from ? NULL : p + 1;
}

/* One atom; NULL: it is none. */
static const char *skip_atom(const char *p, const char *end)
{
    if (*p == '[') {
        return skip_class(p + 1, end);
    }
    if (*p == '\\') {
        return p + 1 < end && is_one_of(p[1], "dw.+-") ? p + 2 : NULL;
    }
    return is_alnum(*p) || is_one_of(*p, "-._~,=:@/") ? p + 1 : NULL;
}

static int check_regex(struct slice s, struct errmsg *e)
{
    const char *p = s.p + 1; /* behind the first "/", which cannot be missing */
    const char *end = s.p + s.len;
    unsigned depth = 0;
    while (p != NULL && p < end) {
        if (*p == '(' && depth < GROUPS_DEEP) {
            depth++;
            p++;
        } else if ((*p == ')' || *p == '|') && depth > 0) {
            depth -= *p == ')' ? 1 : 0;
            p++;
        } else {
            p = skip_atom(p, end);
            if (p != NULL && p < end && is_one_of(*p, "*+?")) {
                p++;
            }
        }
    }
    return p != NULL && depth == 0
               ? 0
               : err_set(e, E_INVAL,
                         "path is not of the regular expressions that all gateways share");
}

int route_check_path(struct slice path, enum route_match match, struct errmsg *e)
{
    if (path.len == 0 || path.p[0] != '/') {
        return err_set(e, E_INVAL, "path must begin with '/'");
    }
    if (path.len > ROUTE_PATH_MAX) {
        return err_set(e, E_INVAL, "path is longer than %d bytes", ROUTE_PATH_MAX);
    }
    switch (match) {
        case ROUTE_EXACT:
        case ROUTE_PREFIX:
            return route_check_name(path, "path", ROUTE_PATH_MAX, e);
        case ROUTE_TEMPLATE:
            return check_template(path, e);
        case ROUTE_REGEX:
            return check_regex(path, e);
    }
    return E_INVAL;
}
