/* The result is a regular expression in the subset of route_check.h, which has no flags. Each
 * letter becomes a class such as [aA], and the final slash becomes optional.
 *
 * Servlet containers remove ";NAME=VALUE" from each segment, so a segment can end with that. Only
 * these expressions have a ";". */
#include "api/gateways/rules/spelling.h"

#include "registry/routes/route_strictness.h"

#define ANY_REST "(|/.*)"
#define SEGMENT_PARAMETERS "(|;[^/]*)"
/* Unlike "[^/]+", this can have an encoded slash (formats/route_encoded.h). */
#define ANY_SEGMENT "[^/][^/]*"

static bool spelling_is_letter(char c)
{
    return slice_lower(c) >= 'a' && slice_lower(c) <= 'z';
}

static char spelling_other_case(char c)
{
    return (char)(spelling_is_letter(c) ? c ^ ('a' - 'A') : c);
}

/* Appends the character class at the start of @text in both cases. Returns its length in @text. */
static size_t spelling_add_class(struct buf *out, struct slice text)
{
    const size_t end = (size_t)((const char *)memchr(text.p, ']', text.len) - text.p);
    if (text.p[1] == '^') { /* it already matches the other case of a letter, or excludes both */
        buf_add(out, text.p, end + 1);
        return end + 1;
    }
    buf_add_char(out, '[');
    size_t i = 1;
    while (i < end && !(i + 1 == end && text.p[i] == '-')) {
        const bool is_range = text.p[i] != '\\' && i + 2 < end && text.p[i + 1] == '-';
        const size_t length = is_range ? 3 : text.p[i] == '\\' ? 2 : 1;
        for (size_t k = 0; spelling_is_letter(text.p[i]) && k < length; k++) {
            buf_add_char(out, spelling_other_case(text.p[i + k]));
        }
        buf_add(out, text.p + i, length);
        i += length;
    }
    buf_add(out, text.p + i, end + 1 - i);
    return end + 1;
}

/* Appends the element at the start of @text. Returns its length in @text. */
static size_t spelling_add_element(struct buf *out, struct slice text, bool is_regex, bool folds)
{
    const char c = text.p[0];
    if (c == '[') {
        return spelling_add_class(out, text);
    }
    if (c == '{') {
        buf_add_str(out, ANY_SEGMENT);
        return (size_t)((const char *)memchr(text.p, '}', text.len) - text.p) + 1;
    }
    if (c == '\\') {
        buf_add(out, text.p, 2);
        return 2;
    }
    if (folds && spelling_is_letter(c)) {
        buf_add(out, (char[]){'[', c, spelling_other_case(c), ']'}, 4);
    } else {
        buf_add_str(out, !is_regex && (c == '.' || c == '+') ? "\\" : "");
        buf_add_char(out, c);
    }
    return 1;
}

static bool spelling_cut_suffix(struct slice *path, const char *suffix)
{
    const size_t length = strlen(suffix);
    const bool found =
        path->len > length && slice_is(slice_from(*path, path->len - length), suffix);
    path->len -= found ? length : 0;
    return found;
}

/* Removes the final slash from @path, and returns the expression that replaces it. */
static const char *spelling_cut_end(const struct reg_route *route, struct slice *path)
{
    if (route->match == ROUTE_PREFIX) {
        return spelling_cut_suffix(path, "/") ? ANY_REST : ".*";
    }
    if (route->match == ROUTE_REGEX && spelling_cut_suffix(path, "/.*")) {
        return ANY_REST;
    }
    if (route->match == ROUTE_REGEX && spelling_cut_suffix(path, "/?")) {
        return "/?";
    }
    (void)spelling_cut_suffix(path, "/");
    return path->len > 1 ? "/?" : "";
}

void route_add_spellings(struct reg_route *route, size_t exact, struct buf *storage)
{
    const bool is_regex = route->match == ROUTE_REGEX;
    struct slice path = route->path;
    const char *end = spelling_cut_end(route, &path);
    buf_reset(storage);
    for (size_t i = 0; i < path.len;) {
        i += spelling_add_element(storage, slice_from(path, i), is_regex, i >= exact);
        const bool ends_segment = i < path.len ? path.p[i] == '/' : end[0] != '.';
        if (i >= exact && i > 1 && ends_segment && strchr("}/(|*", path.p[i - 1]) == NULL) {
            buf_add_str(storage, SEGMENT_PARAMETERS);
        }
    }
    buf_add_str(storage, end);
    if (storage->len > ROUTE_PATH_MAX) { /* the start of such a long path is specific enough */
        const struct slice prefix = route_literal_prefix(route);
        buf_reset(storage);
        for (size_t i = 0; i < prefix.len && storage->len < ROUTE_PATH_MAX - sizeof "[aA].*"; i++) {
            (void)spelling_add_element(storage, slice_from(prefix, i), false, i >= exact);
        }
        buf_add_str(storage, ".*");
    }
    route->match = ROUTE_REGEX;
    route->path = buf_slice(storage);
    route->methods = route_methods_with_head(route);
}

bool route_add_encoded_slashes(struct reg_route *route, size_t exact, struct buf *storage)
{
    enum { PARAMETERS_MAX = 2 }; /* more could make a gateway backtrack for too long */
    if (route->match != ROUTE_TEMPLATE || memchr(route->path.p, '{', route->path.len) == NULL) {
        return false;
    }
    unsigned n_parameters = 0;
    size_t i = 0;
    buf_reset(storage);
    while (i < route->path.len && n_parameters < PARAMETERS_MAX &&
           storage->len < ROUTE_PATH_MAX - sizeof "[aA].*") {
        const struct slice rest = slice_from(route->path, i);
        if (rest.p[0] == '{') {
            i += (size_t)((const char *)memchr(rest.p, '}', rest.len) - rest.p) + 1;
            buf_add_str(storage, ++n_parameters < PARAMETERS_MAX ? ".*" : "");
        } else {
            i += spelling_add_element(storage, rest, false, i >= exact);
        }
    }
    const bool is_complete = i == route->path.len && n_parameters < PARAMETERS_MAX;
    buf_add_str(storage, !is_complete ? ".*" : strchr("}/", route->path.p[i - 1]) ? "" : "/?");
    route->match = ROUTE_REGEX;
    route->path = buf_slice(storage);
    return true;
}
