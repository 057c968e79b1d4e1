/* Words are cut at blanks: methods, unless the first is a path; the path; then keys. How the path
 * is to be read is known when all keys are. */
#include "client/route.h"

#include <stdbool.h>
#include <string.h>

#include "base/slice.h"
#include "client/fail.h"

#define COUNT(a) (sizeof(a) / sizeof(a)[0])

enum { PRIORITY_MAX = 1000000 };

static bool one_of(struct slice s, const char *const *list, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (slice_ieq(s, slice_str(list[i]))) {
            return true;
        }
    }
    return false;
}

/* Cut what stands before the next of @separators, or the end, from *@rest. */
static struct slice cut(struct slice *rest, const char *separators)
{
    size_t n = 0;
    while (n < rest->len && strchr(separators, rest->p[n]) == NULL) {
        n++;
    }
    struct slice out = slice_of(rest->p, n);
    n += n < rest->len ? 1 : 0;
    *rest = slice_of(rest->p + n, rest->len - n);
    return out;
}

/* The next word; empty at the end. */
static struct slice next_word(struct slice *rest)
{
    struct slice word = {rest->p, 0};
    while (word.len == 0 && rest->len > 0) {
        word = cut(rest, " \t\r");
    }
    return word;
}

static bool methods_good(struct slice s)
{
    static const char *const known[] = {"GET",   "HEAD",    "POST",    "PUT",   "DELETE",
                                        "PATCH", "OPTIONS", "CONNECT", "TRACE", "PURGE",
                                        "*",     "any",     "WS"};
    while (s.len > 0) {
        if (!one_of(cut(&s, ","), known, COUNT(known))) {
            return false;
        }
    }
    return true;
}

static bool is_plain(char c)
{
    return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_' ||
           c == '-';
}

/* Characters that mean the same to all gateways; "{name}" as a whole segment; "*" at the end. */
static bool path_good(struct slice s)
{
    while (s.len > 0) {
        struct slice part = cut(&s, "/");
        bool named = part.len > 2 && part.p[0] == '{' && part.p[part.len - 1] == '}';
        part = named ? slice_of(part.p + 1, part.len - 2) : part;
        for (size_t i = 0; i < part.len; i++) {
            char c = part.p[i];
            bool last = s.len == 0 && i == part.len - 1 && c == '*';
            if (!is_plain(c) && (named || (!last && strchr(".~+,=:@", c) == NULL))) {
                return false;
            }
        }
    }
    return true;
}

static bool priority_good(struct slice s)
{
    unsigned long v = 0;
    size_t i = s.len > 1 && s.p[0] == '-' ? 1 : 0;
    for (; i < s.len && s.p[i] >= '0' && s.p[i] <= '9' && v <= PRIORITY_MAX; i++) {
        v = v * 10 + (unsigned long)(s.p[i] - '0');
    }
    return s.len > 0 && i == s.len && v <= PRIORITY_MAX;
}

static bool key_good(struct slice key, struct slice value)
{
    static const char *const auths[] = {"none", "optional", "required", "true", "false"};
    if (slice_is(key, "auth")) {
        return one_of(value, auths, COUNT(auths));
    }
    return key.len > 0 && (!slice_is(key, "prio") || priority_good(value));
}

static int wrong(struct slice word, const char *why, struct rollcall_error *e)
{
    return fail(e, ROLLCALL_EINVAL, "route: \"%.*s\" %s", (int)word.len, word.p, why);
}

/* One route, of which @word is the first. */
static int check_one(struct slice word, struct slice rest, struct rollcall_error *e)
{
    if (word.p[0] != '/' && word.p[0] != '~') {
        if (!methods_good(word)) {
            return wrong(word, "is neither a method nor a path", e);
        }
        struct slice methods = word;
        word = next_word(&rest);
        if (word.len == 0) {
            return wrong(methods, "is not followed by a path", e);
        }
    }
    struct slice path = word;
    bool regex = path.p[0] == '~';
    for (word = next_word(&rest); word.len > 0; word = next_word(&rest)) {
        struct slice value = word;
        struct slice key = cut(&value, "=");
        if (!key_good(key, value)) {
            return wrong(word, "is not a supported key=value option", e);
        }
        regex = regex || (slice_is(key, "match") && slice_ieq(value, SLICE_LIT("regex")));
    }
    if (path.p[regex && path.p[0] == '~' ? 1 : 0] != '/') {
        return wrong(path, "is not a valid path: it must begin with '/'", e);
    }
    return regex || path_good(path)
               ? 0
               : wrong(path,
                       "contains a character that gateways interpret differently, or a {name} that "
                       "is not a complete path segment",
                       e);
}

static bool starts_path(struct slice word)
{
    return word.len > 0 && (word.p[0] == '/' || word.p[0] == '~');
}

bool route_lacks_id(const char *line)
{
    struct slice rest = slice_str(line);
    const struct slice first = next_word(&rest);
    /* Programs use IDs such as "post" and "trace", so a single method must be in upper case. */
    bool may_be_id = false;
    for (size_t i = 0; i < first.len && !may_be_id; i++) {
        may_be_id = first.p[i] >= 'a' && first.p[i] <= 'z';
    }
    may_be_id = may_be_id && memchr(first.p, ',', first.len) == NULL;
    return starts_path(first) ||
           (!may_be_id && methods_good(first) && starts_path(next_word(&rest)));
}

bool route_id_resembles_method(const char *line)
{
    struct slice rest = slice_str(line);
    const struct slice id = next_word(&rest);
    return (methods_good(id) || strspn(id.p, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") == id.len) &&
           starts_path(next_word(&rest));
}

int route_check(const char *line, struct rollcall_error *e)
{
    struct slice rest = slice_str(line);
    bool any = false;
    while (rest.len > 0) {
        struct slice route = cut(&rest, ";\n");
        struct slice word = next_word(&route);
        if (word.len > 0) {
            int rc = check_one(word, route, e);
            if (rc != 0) {
                return rc;
            }
            any = true;
        }
    }
    return any ? 0 : fail(e, ROLLCALL_EINVAL, "route: \"%s\" has no path", line);
}
