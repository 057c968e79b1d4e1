/* The parser continues after an error, so a rejected draft has all of its valid options. Each
 * invalid option adds doubts, which widen the closed route. If the path itself is invalid, the text
 * of the route is searched for paths, and each closes its literal prefix. */
#include "registry/routes/route_closure.h"

#include <stdio.h>

#include "base/hash.h"
#include "registry/core/state.h"
#include "registry/routes/route_check.h"
#include "registry/routes/route_text.h"

enum {
    PATHS_MAX = 64, /* in one text; "/" stands for further ones */
    VAGUE_MATCH = DOUBT_HOSTS | DOUBT_METHODS | DOUBT_PRIORITY | DOUBT_REQUESTS | DOUBT_PATH
};

/* ---- options ---- */

bool route_word_resembles(struct slice typed, const char *known)
{
    struct slice a = typed;
    struct slice b = slice_str(known);
    while (a.len > 0 && b.len > 0 && slice_lower(a.p[0]) == b.p[0]) {
        a = slice_from(a, 1);
        b = slice_from(b, 1);
    }
    while (a.len > 0 && b.len > 0 && slice_lower(a.p[a.len - 1]) == b.p[b.len - 1]) {
        a.len--;
        b.len--;
    }
    const bool is_swap =
        a.len == 2 && b.len == 2 && slice_lower(a.p[0]) == b.p[1] && slice_lower(a.p[1]) == b.p[0];
    return is_swap || (a.len <= 1 && b.len <= 1);
}

static bool closure_mentions(struct slice text, const char *word)
{
    for (size_t i = 0; i < text.len; i++) {
        if (slice_istarts(slice_from(text, i), slice_str(word))) {
            return true;
        }
    }
    return false;
}

static unsigned closure_name_doubts(struct slice name)
{
    if (closure_mentions(name, "scope") || closure_mentions(name, "plugin")) {
        return DOUBT_RESTRICTION;
    }
    return closure_mentions(name, "auth") || closure_mentions(name, "required") ? DOUBT_AUTH : 0;
}

static bool closure_is_one_of(char c, const char *set)
{
    return c != '\0' && strchr(set, c) != NULL;
}

static bool closure_is_letter(char c)
{
    return (slice_lower(c) >= 'a' && slice_lower(c) <= 'z') || c == '_';
}

/* Includes escaped and typographic quotes. */
static bool closure_is_quote(char c)
{
    return closure_is_one_of(c, "\"'\\") || (unsigned char)c >= 0x80;
}

static bool closure_is_filler(char c)
{
    return c == ' ' || closure_is_quote(c);
}

/* Returns true if a quoted name ends at @at, and its value follows without a colon. */
static bool closure_lacks_colon(struct slice text, size_t at)
{
    if (at == 0 || !closure_is_letter(text.p[at - 1]) || !closure_is_quote(text.p[at])) {
        return false;
    }
    while (at < text.len && closure_is_filler(text.p[at])) {
        at++;
    }
    return at < text.len && (closure_is_letter(text.p[at]) || text.p[at] == '[');
}

/* Returns the doubts about the option whose "=" or ":" is at the position @at of @text. */
static unsigned closure_option_doubts_at(struct slice text, size_t at)
{
    size_t end = at;
    while (end > 0 && closure_is_filler(text.p[end - 1])) {
        end--;
    }
    size_t start = end;
    while (start > 0 && closure_is_letter(text.p[start - 1])) {
        start--;
    }
    struct slice value = slice_from(text, at + 1);
    while (value.len > 0 && closure_is_filler(value.p[0])) {
        value = slice_from(value, 1);
    }
    static const char *const unrestricted[] = {"none", "false", "optional", "null", "[]"};
    for (size_t i = 0; i < sizeof unrestricted / sizeof unrestricted[0]; i++) {
        if (slice_istarts(value, slice_str(unrestricted[i]))) {
            return 0;
        }
    }
    const struct slice name = slice_of(text.p + start, end - start);
    if (start > 0 && text.p[start - 1] == '/' && text.p[at] == ':') {
        return 0; /* a path such as /v1/auth:login */
    }
    const bool is_auth =
        route_word_resembles(name, "auth") || slice_istarts(value, SLICE_LIT("required"));
    return closure_name_doubts(name) | (is_auth ? DOUBT_AUTH : 0);
}

/* Looks for restrictions in a text that cannot be parsed. Only NAME=VALUE and NAME: VALUE count, so
 * that "/authors" or "auth-team" is none. */
static unsigned closure_text_doubts(struct slice text)
{
    unsigned doubts = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (text.p[i] == '=' || text.p[i] == ':' || closure_lacks_colon(text, i)) {
            doubts |= closure_option_doubts_at(text, i);
        }
    }
    return doubts;
}

unsigned route_option_doubts(struct slice name, struct slice value)
{
    static const struct {
        const char *name;
        unsigned doubts;
    } options[] = {
        {"auth", DOUBT_AUTH},
        {"scopes", DOUBT_RESTRICTION},
        {"scope", DOUBT_RESTRICTION},
        {"host", DOUBT_HOSTS},
        {"hosts", DOUBT_HOSTS},
        {"method", DOUBT_METHODS},
        {"methods", DOUBT_METHODS},
        {"prio", DOUBT_PRIORITY},
        {"priority", DOUBT_PRIORITY},
        {"match", DOUBT_PATH},
        {"path", DOUBT_PATH},
        {"labels", DOUBT_REQUESTS},
        {"enabled", DOUBT_REQUESTS},
        {"strip", 0},
        {"rewrite", 0},
        {"timeout", 0},
        {"timeoutms", 0},
        {"websocket", 0},
        {"ws", 0},
        {"scheme", 0},
        {"subset", 0},
        {"port", 0},
        {"tls_name", 0},
        {"verify", 0},
        {"rev", 0},
        {"revision", 0},
        {"description", 0},
    };
    if (name.len > 0 && (name.p[0] == '/' || name.p[0] == '~')) {
        return DOUBT_PATH;
    }
    const char *dot = name.len > 0 ? memchr(name.p, '.', name.len) : NULL;
    if (dot != NULL && route_word_resembles(slice_of(name.p, (size_t)(dot - name.p)), "label")) {
        return DOUBT_REQUESTS; /* a label can assign the route to a gateway */
    }
    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++) {
        if (route_word_resembles(name, options[i].name)) {
            /* A missing space joins two options, as in "timeout=3s,auth=required". */
            return options[i].doubts | closure_text_doubts(value);
        }
    }
    const unsigned doubts = closure_name_doubts(name);
    return doubts != 0 ? doubts : DOUBT_UNKNOWN;
}

/* ---- closed routes ---- */

struct closing {
    const struct route_draft *draft;
    const struct route_sink *to;
    struct reg_route route;
    unsigned count;
};

/* The ID is that of the rejected route, or else a hash of the match, and ".closed". */
static void closure_emit(struct closing *c)
{
    char id[ROUTE_ID_MAX + 1];
    const struct slice base = c->draft->r.id;
    struct reg_route *route = &c->route;
    int length;
    if (route_check_name(base, "id", ROUTE_ID_MAX - sizeof ".closed-00", NULL) == 0) {
        length = c->count == 0
                     ? snprintf(id, sizeof id, "%.*s.closed", SLICE_ARGS(base))
                     : snprintf(id, sizeof id, "%.*s.closed-%u", SLICE_ARGS(base), c->count + 1);
    } else {
        uint64_t hash = hash64(hash64(0, route->path), route->hosts.raw);
        hash = hash64_mix(hash + route->methods) + route->match * 4U + route->closure;
        length = snprintf(id, sizeof id, "%016llx.closed", (unsigned long long)hash);
    }
    route->id = slice_of(id, (size_t)length);
    route->disabled = route->closure == ROUTE_CLOSES_OWN;
    c->count++;
    c->to->route(c->to->arg, route);
    route->id = slice_of(NULL, 0);
}

static bool closure_is_literal(char c, bool is_regex)
{
    const char lower = slice_lower(c);
    return (lower >= 'a' && lower <= 'z') || (c >= '0' && c <= '9') ||
           closure_is_one_of(c, is_regex ? "-_/@" : "-_/@.");
}

/* Closes the literal prefix of @text, which starts with "/". */
static void closure_emit_prefix(struct closing *c, struct slice text, bool is_regex)
{
    size_t n = 1;
    while (n < text.len && n < ROUTE_PATH_MAX && closure_is_literal(text.p[n], is_regex) &&
           !(text.p[n] == '/' && text.p[n - 1] == '/')) {
        n++;
    }
    const bool is_repeated = n < text.len && closure_is_one_of(text.p[n], is_regex ? "*?{" : "?");
    const bool is_wildcard = text.p[n - 1] == '.'; /* as in "/admin/.*" without "~" */
    c->route.path = slice_of(text.p, n > 1 && (is_repeated || is_wildcard) ? n - 1 : n);
    c->route.match = ROUTE_PREFIX;
    c->route.closure = ROUTE_CLOSES_OWN;
    closure_emit(c);
}

/* Returns true if @before, the text before a path, ends with the option `strip` or `rewrite`. */
static bool closure_follows_rewrite(struct slice before)
{
    while (before.len > 0 && closure_is_one_of(before.p[before.len - 1], "=:\" ")) {
        before.len--;
    }
    const size_t longest = strlen("rewrite");
    const struct slice word = slice_from(before, before.len > longest ? before.len - longest : 0);
    return closure_mentions(word, "strip") || closure_mentions(word, "rewrite");
}

static void closure_emit_paths_in(struct closing *c, struct slice text)
{
    const bool has_regex = closure_mentions(text, "regex");
    for (size_t i = 0; i < text.len && c->count < PATHS_MAX; i++) {
        const char before = (char)(i > 0 ? text.p[i - 1] : ' ');
        if (text.p[i] == '/' &&
            (closure_is_one_of(before, " \t\n\"'~^,;=|(") || (unsigned char)before >= 0x80) &&
            !closure_follows_rewrite(slice_of(text.p, i))) {
            closure_emit_prefix(c, slice_from(text, i),
                                has_regex || closure_is_one_of(before, "~^|("));
        }
    }
}

/* Closes a path without its first slash, unless it seems to start with a host or a scheme. */
static void closure_emit_relative(struct closing *c, struct slice path)
{
    char absolute[ROUTE_PATH_MAX + 1];
    const char *slash = path.len > 0 ? memchr(path.p, '/', path.len) : NULL;
    const size_t first_len = slash != NULL ? (size_t)(slash - path.p) : 0;
    if (first_len > 0 && reg_route_method(slice_of(path.p, first_len)) != 0) {
        closure_emit_prefix(c, slice_from(path, first_len), false); /* as in "GET/admin" */
    } else if (first_len > 0 && path.len < ROUTE_PATH_MAX &&
               memchr(path.p, '.', first_len) == NULL && memchr(path.p, ':', first_len) == NULL) {
        absolute[0] = '/';
        memcpy(absolute + 1, path.p, path.len);
        closure_emit_prefix(c, slice_of(absolute, path.len + 1), false);
    }
}

static bool closure_has_valid_path(const struct reg_route *route)
{
    return route_check_path(route->path, (enum route_match)route->match, NULL) == 0 &&
           (route->match == ROUTE_REGEX || memmem(route->path.p, route->path.len, ",/", 2) == NULL);
}

static void closure_emit_invalid_path(struct closing *c)
{
    const struct reg_route *rejected = &c->draft->r;
    if (c->draft->source.len > 0) {
        closure_emit_paths_in(c, c->draft->source);
    } else if (slice_starts(rejected->path, SLICE_LIT("/"))) {
        closure_emit_prefix(c, rejected->path, rejected->match == ROUTE_REGEX);
    }
    if (c->count == 0) {
        closure_emit_relative(c, rejected->path);
    }
    if (c->count == 0 || c->count == PATHS_MAX) {
        closure_emit_prefix(c, SLICE_LIT("/"), false);
    }
}

static bool closure_are_names(const struct slice *names, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        if (route_check_name(names[i], "name", ROUTE_ID_MAX, NULL) != 0) {
            return false;
        }
    }
    return true;
}

/* Returns the doubts of @draft, without DOUBT_UNKNOWN. Text without a valid path is often not meant
 * as a route, so its unknown words are a restriction only if they name one. */
static unsigned closure_doubts(const struct route_draft *draft)
{
    unsigned doubts = draft->doubts;
    for (unsigned i = 0; i < draft->n_hosts; i++) {
        doubts |= route_check_host(draft->hosts[i], NULL) != 0 ? DOUBT_HOSTS : 0;
    }
    if (!closure_has_valid_path(&draft->r)) {
        /* Text without any path or option is a note, and not a route. */
        const bool is_note = draft->source.len > 0 && !closure_mentions(draft->source, "/") &&
                             closure_text_doubts(draft->source) == 0;
        doubts = DOUBT_PATH | (is_note ? 0 : doubts) |
                 (draft->has_auth ? 0 : closure_text_doubts(draft->source));
        if (draft->r.priority == 0 && closure_mentions(draft->source, "prio")) {
            doubts |= DOUBT_PRIORITY; /* it is in a part that was not parsed */
        }
    } else if ((doubts & DOUBT_UNKNOWN) != 0 && draft->r.source != ROUTE_PATH_LIST &&
               (!draft->has_auth || draft->r.auth == ROUTE_AUTH_REQUIRED)) {
        doubts |= DOUBT_RESTRICTION;
    }
    return doubts & ~(unsigned)DOUBT_UNKNOWN;
}

struct slice route_rejected_id(const struct reg_route *closed)
{
    const char *dot = memrchr(closed->id.p, '.', closed->id.len);
    const size_t length = dot != NULL ? (size_t)(dot - closed->id.p) : closed->id.len;
    return slice_starts(slice_from(closed->id, length), SLICE_LIT(".closed"))
               ? slice_of(closed->id.p, length)
               : closed->id;
}

void route_close_path(struct reg_route *route, struct buf *storage)
{
    struct reg_list_builder scopes;
    buf_reset(storage);
    reg_list_begin(&scopes, storage);
    reg_list_add(&scopes, SLICE_LIT(ROUTE_SCOPE_CLOSED));
    route->scopes = reg_list_end(&scopes);
    route->closure = ROUTE_CLOSES_PATH;
    route->auth = ROUTE_AUTH_REQUIRED;
}

void route_draft_close(struct route_draft *draft)
{
    draft->r.closure = ROUTE_CLOSES_PATH;
    draft->scopes[0] = SLICE_LIT(ROUTE_SCOPE_CLOSED);
    draft->n_scopes = 1;
}

void route_close(struct route_draft *draft, const struct route_sink *to)
{
    const struct reg_route *rejected = &draft->r;
    const unsigned doubts = closure_doubts(draft);
    const bool is_protected = rejected->auth == ROUTE_AUTH_REQUIRED || draft->n_scopes > 0 ||
                              rejected->plugins.len > 0 ||
                              (doubts & (DOUBT_AUTH | DOUBT_RESTRICTION)) != 0;
    const bool is_prose = rejected->source == ROUTE_PATH_LIST && (doubts & DOUBT_PATH) != 0 &&
                          rejected->auth != ROUTE_AUTH_REQUIRED;
    if (!is_protected || is_prose || (rejected->disabled && (doubts & DOUBT_REQUESTS) == 0)) {
        return;
    }
    if ((doubts & DOUBT_RESTRICTION) != 0 || rejected->plugins.len > 0 ||
        !closure_are_names(draft->scopes, draft->n_scopes)) {
        route_draft_close(draft);
    }
    if ((doubts & VAGUE_MATCH) != 0 || !closure_are_names(draft->labels, draft->n_labels)) {
        draft->n_labels = 0;
    }
    draft->n_hosts = (doubts & DOUBT_HOSTS) != 0 ? 0 : draft->n_hosts;
    route_draft_fill_lists(draft);

    struct closing c = {.draft = draft, .to = to};
    c.route = (struct reg_route){
        .methods = (doubts & (DOUBT_METHODS | DOUBT_PATH)) != 0 ? 0 : rejected->methods,
        .match = rejected->match,
        .auth = ROUTE_AUTH_REQUIRED,
        .closure = (doubts & VAGUE_MATCH) != 0 ? ROUTE_CLOSES_OWN : ROUTE_CLOSES_PATH,
        .priority = (doubts & DOUBT_PRIORITY) != 0 ? ROUTE_PRIORITY_MAX : rejected->priority,
        .path = rejected->path,
        .hosts = rejected->hosts,
        .scopes = rejected->scopes,
        .labels = rejected->labels,
        .pool = rejected->pool,
        .import_priority = rejected->import_priority,
        .source = rejected->source,
        .revision = rejected->revision};
    if ((doubts & DOUBT_PATH) != 0) {
        closure_emit_invalid_path(&c);
    } else {
        closure_emit(&c);
    }
}
