/* Both forms end in the same calls of route_draft_set(), so that they cannot disagree. Values are
 * borrowed from the input; what must be changed (escapes, letters' case) is copied to a buffer that
 * is large enough from the start, so that earlier slices stay valid. */
#include "registry/routes/route_text.h"

#include <stdio.h>

#include "base/duration.h"
#include "base/hash.h"
#include "base/text/json_reader.h"
#include "registry/core/state.h"
#include "registry/routes/route_check.h"
#include "registry/routes/route_closure.h"

enum { NAME_MAX = 64 };

static const struct slice none = {NULL, 0};

/* ---- drafts ---- */

void route_draft_begin(struct route_draft *d, size_t input_len, const struct route_about *about)
{
    *d = (struct route_draft){.text = d->text, .lists = d->lists};
    d->where = about->where;
    d->r.id = about->id;
    d->r.source = about->source;
    d->r.auth = about->auth;
    d->r.revision = about->revision;
    d->closes = about->closes;
    buf_reset(&d->text);
    /* Once for the text of JSON, once for hosts in lower case, twice for a path with braces, once
     * for one with "//". */
    stored_must(buf_reserve(&d->text, 5 * input_len + 64) != NULL ? 0 : E_NOMEM, "route");
}

void route_draft_fini(struct route_draft *d)
{
    buf_fini(&d->text);
    buf_fini(&d->lists);
}

static struct slice lowered(struct route_draft *d, struct slice s)
{
    struct slice out = slice_of(d->text.p + d->text.len, s.len);
    for (size_t i = 0; i < s.len; i++) {
        buf_add_char(&d->text, slice_lower(s.p[i]));
    }
    return out;
}

/* Is @name the field @field, in any case and with or without "_"? */
static bool is_field(struct slice name, const char *field)
{
    size_t i = 0;
    for (; i < name.len; i++) {
        if (name.p[i] == '_') {
            continue;
        }
        if (*field == '\0' || slice_lower(name.p[i]) != *field) {
            return false;
        }
        field++;
    }
    return *field == '\0';
}

/* Cut the next of what commas separate from *@rest. */
static bool next_of(struct slice *rest, struct slice *item)
{
    if (rest->len == 0) {
        return false;
    }
    const char *comma = memchr(rest->p, ',', rest->len);
    size_t n = comma == NULL ? rest->len : (size_t)(comma - rest->p);
    *item = slice_of(rest->p, n);
    n += comma == NULL ? 0 : 1;
    *rest = slice_of(rest->p + n, rest->len - n);
    return true;
}

static int add_method(struct route_draft *d, struct slice name, struct errmsg *e)
{
    for (unsigned i = 0; i < ROUTE_VERBS; i++) {
        if (slice_ieq(name, slice_str(route_verbs[i]))) {
            d->r.methods |= (uint16_t)(1U << i);
            return 0;
        }
    }
    if (slice_is(name, "*") || slice_ieq(name, SLICE_LIT("any"))) {
        d->r.methods = (1U << ROUTE_VERBS) - 1;
        return 0;
    }
    if (slice_ieq(name, SLICE_LIT("ws"))) {
        d->r.methods |= reg_route_method(SLICE_LIT("GET"));
        d->r.websocket = true;
        return 0;
    }
    return err_set(e, E_INVAL, "\"%.*s\" is no method", name.len > 32 ? 32 : (int)name.len, name.p);
}

/* APISIX refuses lists that name something twice. */
static bool is_again(const struct slice *items, unsigned n, struct slice item)
{
    for (unsigned i = 0; i < n; i++) {
        if (slice_eq(items[i], item)) {
            return true;
        }
    }
    return false;
}

static int add_host(struct route_draft *d, struct slice host, struct errmsg *e)
{
    const struct slice lower = lowered(d, host);
    if (is_again(d->hosts, d->n_hosts, lower)) {
        return 0;
    }
    if (d->n_hosts == ROUTE_HOSTS_MAX) {
        return err_set(e, E_INVAL, "more than %d hosts", ROUTE_HOSTS_MAX);
    }
    d->hosts[d->n_hosts++] = lower;
    return route_check_host(host, e);
}

static int add_scope(struct route_draft *d, struct slice scope, struct errmsg *e)
{
    if (is_again(d->scopes, d->n_scopes, scope)) {
        return 0;
    }
    if (d->n_scopes == sizeof d->scopes / sizeof d->scopes[0]) {
        return err_set(e, E_INVAL, "too many scopes");
    }
    d->scopes[d->n_scopes++] = scope;
    return route_check_name(scope, "scope", ROUTE_ID_MAX, e);
}

/* Kept in order of names, so that equal routes are equal bytes. */
static int add_label(struct route_draft *d, struct slice name, struct slice value, struct errmsg *e)
{
    if (d->n_labels == sizeof d->labels / sizeof d->labels[0]) {
        return err_set(e, E_INVAL, "too many labels");
    }
    unsigned at = d->n_labels;
    while (at > 0 && slice_cmp(d->labels[at - 2], name) > 0) {
        at -= 2;
    }
    if (at > 0 && slice_eq(d->labels[at - 2], name)) {
        return err_set(e, E_INVAL, "a label is there twice");
    }
    memmove(&d->labels[at + 2], &d->labels[at], (d->n_labels - at) * sizeof d->labels[0]);
    d->labels[at] = name;
    d->labels[at + 1] = value;
    d->n_labels += 2;
    int rc = route_check_name(name, "label", NAME_MAX, e);
    return rc != 0 ? rc : route_check_name(value, "label", ROUTE_ID_MAX, e);
}

static int each_of(struct route_draft *d,
                   struct slice value,
                   int (*add)(struct route_draft *d, struct slice item, struct errmsg *e),
                   struct errmsg *e)
{
    struct slice item;
    int rc = 0;
    while (rc == 0 && next_of(&value, &item)) {
        rc = add(d, item, e);
    }
    return rc;
}

/* One of @n words. */
static int set_word(uint8_t *to,
                    struct slice value,
                    const char *const *words,
                    unsigned n,
                    const char *what,
                    struct errmsg *e)
{
    for (uint8_t i = 0; i < n; i++) {
        if (slice_ieq(value, slice_str(words[i]))) {
            *to = i;
            return 0;
        }
    }
    return err_set(e, E_INVAL, "%s is none of %s, %s, %s%s%s", what, words[0], words[1], words[2],
                   n > 3 ? ", " : "", n > 3 ? words[3] : "");
}

static int set_bool(bool *to, struct slice value, const char *what, struct errmsg *e)
{
    *to = value.len == 0 || slice_is(value, "true");
    return *to || slice_is(value, "false")
               ? 0
               : err_set(e, E_INVAL, "%s is neither true nor false", what);
}

/* A decimal number of at most @max. */
static int set_u64(uint64_t *to,
                   struct slice value,
                   uint64_t max,
                   const char *what,
                   struct errmsg *e)
{
    uint64_t v = 0;
    bool good = value.len > 0 && value.len <= 19;
    for (size_t i = 0; good && i < value.len; i++) {
        good = value.p[i] >= '0' && value.p[i] <= '9';
        v = v * 10 + (uint64_t)(value.p[i] - '0');
    }
    if (!good || v > max) {
        return err_set(e, E_INVAL, "%s is not a number from 0 to %llu", what,
                       (unsigned long long)max);
    }
    *to = v;
    return 0;
}

/* ---- fields: each takes one text, lists several times ---- */

static int set_path(struct route_draft *d, struct slice value, struct errmsg *e)
{
    (void)e; /* looked at in the end, when it is known how it matches */
    d->r.path = value;
    return 0;
}

static int set_methods(struct route_draft *d, struct slice value, struct errmsg *e)
{
    return each_of(d, value, add_method, e);
}

static int set_hosts(struct route_draft *d, struct slice value, struct errmsg *e)
{
    return each_of(d, value, add_host, e);
}

static int set_scopes(struct route_draft *d, struct slice value, struct errmsg *e)
{
    return each_of(d, value, add_scope, e);
}

static int set_match(struct route_draft *d, struct slice value, struct errmsg *e)
{
    d->has_match = true;
    return set_word(&d->r.match, value, route_match_names, 4, "match", e);
}

static int set_auth(struct route_draft *d, struct slice value, struct errmsg *e)
{
    if (slice_is(value, "true") || slice_is(value, "false")) {
        d->r.auth = slice_is(value, "true") ? ROUTE_AUTH_REQUIRED : ROUTE_AUTH_NONE;
        d->has_auth = true;
        return 0;
    }
    const int rc = set_word(&d->r.auth, value, route_auth_names, 3, "auth", e);
    d->has_auth = rc == 0;
    return rc;
}

static int set_priority(struct route_draft *d, struct slice value, struct errmsg *e)
{
    bool negative = value.len > 0 && value.p[0] == '-';
    uint64_t v;
    int rc = set_u64(&v, negative ? slice_of(value.p + 1, value.len - 1) : value,
                     ROUTE_PRIORITY_MAX, "priority", e);
    if (rc == 0) {
        d->r.priority = negative ? -(int32_t)v : (int32_t)v;
    }
    return rc;
}

static int set_strip(struct route_draft *d, struct slice value, struct errmsg *e)
{
    d->r.strip = value;
    return value.len == 0 ? 0 : route_check_part(value, "strip", e);
}

static int set_rewrite(struct route_draft *d, struct slice value, struct errmsg *e)
{
    d->r.rewrite = value;
    return value.len == 0 ? 0 : route_check_part(value, "rewrite", e);
}

static int set_timeout(struct route_draft *d, struct slice value, struct errmsg *e)
{
    int64_t ns;
    uint64_t ms;
    if (set_u64(&ms, value, UINT32_MAX, "timeout", e) == 0) {
        d->r.timeout_ms = (uint32_t)ms;
        return 0;
    }
    if (duration_parse(value, &ns) != 0 || ns < 0 || ns / 1000000 > INT32_MAX) {
        return err_set(e, E_INVAL, "timeout is no duration such as 30s");
    }
    d->r.timeout_ms = (uint32_t)(ns / 1000000);
    return 0;
}

static int set_websocket(struct route_draft *d, struct slice value, struct errmsg *e)
{
    return set_bool(&d->r.websocket, value, "websocket", e);
}

static int set_scheme(struct route_draft *d, struct slice value, struct errmsg *e)
{
    return set_word(&d->r.scheme, value, route_scheme_names, 3, "scheme", e);
}

static int set_subset(struct route_draft *d, struct slice value, struct errmsg *e)
{
    d->r.subset = value;
    return value.len == 0 ? 0 : route_check_name(value, "subset", ROUTE_ID_MAX, e);
}

static int set_port(struct route_draft *d, struct slice value, struct errmsg *e)
{
    d->r.port = value;
    return value.len == 0 ? 0 : route_check_name(value, "port", ROUTE_ID_MAX, e);
}

/* No address: server names have none (RFC 6066, 3). */
static int set_tls_name(struct route_draft *d, struct slice value, struct errmsg *e)
{
    bool letter = value.len == 0;
    for (size_t i = 0; i < value.len; i++) {
        const char c = slice_lower(value.p[i]);
        letter = letter || (c >= 'a' && c <= 'z');
    }
    if (!letter || slice_starts(value, SLICE_LIT("*"))) {
        return err_set(e, E_INVAL, "tls_name is not a host name");
    }
    d->r.tls_name = lowered(d, value);
    return value.len == 0 ? 0 : route_check_host(value, e);
}

static int set_verify(struct route_draft *d, struct slice value, struct errmsg *e)
{
    bool verify = false;
    const int rc = slice_is(value, "none") ? 0 : set_bool(&verify, value, "verify", e);
    d->r.verify_none = !verify;
    return rc == 0 ? 0 : err_set(e, E_INVAL, "verify is neither none nor true or false");
}

static int set_enabled(struct route_draft *d, struct slice value, struct errmsg *e)
{
    bool enabled = true;
    int rc = set_bool(&enabled, value, "enabled", e);
    d->r.disabled = !enabled;
    return rc;
}

static int set_revision(struct route_draft *d, struct slice value, struct errmsg *e)
{
    return set_u64(&d->r.revision, value, INT64_MAX, "revision", e);
}

static int set_id(struct route_draft *d, struct slice value, struct errmsg *e)
{
    (void)e; /* looked at in the end, as one that comes from elsewhere */
    d->r.id = d->r.source == ROUTE_KV ? d->r.id : value; /* the key says it */
    return 0;
}

static int set_closed(struct route_draft *d, struct slice value, struct errmsg *e)
{
    return set_word(&d->r.closure, value, route_closure_names, 3, "closed", e);
}

static int set_pool(struct route_draft *d, struct slice value, struct errmsg *e)
{
    const int rc = route_check_name(value, "pool", NAME_MAX, e);
    d->r.pool = rc == 0 ? value : none;
    return rc;
}

static int set_partial(struct route_draft *d, struct slice value, struct errmsg *e)
{
    return set_bool(&d->r.is_partial, value, "partial", e);
}

static int set_import_priority(struct route_draft *d, struct slice value, struct errmsg *e)
{
    uint64_t priority = 0;
    const int rc = set_u64(&priority, value, UINT32_MAX, "import_priority", e);
    d->r.import_priority = (uint32_t)priority;
    return rc;
}

/* What is only shown, and so is there when somebody writes back what was read. */
static int pass_over(struct route_draft *d, struct slice value, struct errmsg *e)
{
    (void)d;
    (void)value;
    (void)e;
    return 0;
}

static const struct route_field {
    const char *name;
    int (*set)(struct route_draft *d, struct slice value, struct errmsg *e);
} route_fields[] = {
    {"path", set_path},
    {"uri", set_path},
    {"methods", set_methods},
    {"method", set_methods},
    {"hosts", set_hosts},
    {"host", set_hosts},
    {"match", set_match},
    {"auth", set_auth},
    {"scopes", set_scopes},
    {"scope", set_scopes},
    {"priority", set_priority},
    {"prio", set_priority},
    {"strip", set_strip},
    {"rewrite", set_rewrite},
    {"timeout", set_timeout},
    {"timeoutms", set_timeout},
    {"websocket", set_websocket},
    {"ws", set_websocket},
    {"scheme", set_scheme},
    {"subset", set_subset},
    {"port", set_port},
    {"tlsname", set_tls_name},
    {"verify", set_verify},
    {"enabled", set_enabled},
    {"revision", set_revision},
    {"rev", set_revision},
    {"id", set_id},
    {"service", pass_over},
    {"source", pass_over},
    {"instances", pass_over},
    {"pinned", pass_over},
    {"createindex", pass_over},
    {"modifyindex", pass_over},
    {"conflicts", pass_over},
};

/* Fields of the route tables that applications keep. */
static const struct route_field table_fields[] = {
    {"authrequired", set_auth},
    {"description", pass_over},
};

/* The servers derive these fields. Only a route that is read from the API and written back as a
 * pinned route can have them. */
static const struct route_field derived_fields[] = {
    {"closed", set_closed},
    {"pool", set_pool},
    {"partial", set_partial},
    {"importpriority", set_import_priority},
};

/* NULL: there is none of that name. */
static const struct route_field *field_of(const struct route_draft *d, struct slice name)
{
    for (size_t i = 0; i < sizeof route_fields / sizeof route_fields[0]; i++) {
        if (is_field(name, route_fields[i].name)) {
            return &route_fields[i];
        }
    }
    for (size_t i = 0; i < sizeof table_fields / sizeof table_fields[0]; i++) {
        if (is_field(name, table_fields[i].name)) {
            return &table_fields[i];
        }
    }
    for (size_t i = 0; i < sizeof derived_fields / sizeof derived_fields[0]; i++) {
        if (d->r.source == ROUTE_KV && is_field(name, derived_fields[i].name)) {
            return &derived_fields[i];
        }
    }
    return NULL;
}

static int set_field(struct route_draft *d, struct slice name, struct slice value, struct errmsg *e)
{
    if (slice_starts(name, SLICE_LIT("label."))) {
        return add_label(d, slice_of(name.p + 6, name.len - 6), value, e);
    }
    const struct route_field *f = field_of(d, name);
    return f != NULL ? f->set(d, value, e)
                     : err_set(e, E_INVAL, "unknown field \"%.*s\"",
                               name.len > NAME_MAX ? NAME_MAX : (int)name.len, name.p);
}

int route_draft_set(struct route_draft *d, struct slice name, struct slice value, struct errmsg *e)
{
    const int rc = set_field(d, name, value, e);
    d->doubts |= rc != 0 ? route_option_doubts(name, value) : 0;
    return rc;
}

/* ":id" of a segment becomes "{id}", as many frameworks write it. */
static struct slice braced(struct route_draft *d, struct slice path)
{
    const char *found = path.len == 0 ? NULL : memmem(path.p, path.len, "/:", 2);
    if (found == NULL) {
        return path;
    }
    struct slice out = slice_of(d->text.p + d->text.len, 0);
    bool open = false;
    for (size_t i = 0; i < path.len; i++) {
        if (open && path.p[i] == '/') {
            buf_add_char(&d->text, '}');
            open = false;
        }
        bool opens = path.p[i] == ':' && i > 0 && path.p[i - 1] == '/';
        buf_add_char(&d->text, opens ? '{' : path.p[i]);
        open = open || opens;
    }
    if (open) {
        buf_add_char(&d->text, '}');
    }
    out.len = (size_t)(d->text.p + d->text.len - out.p);
    return out;
}

/* How a path wants to be matched, unless it was said: "~" a regular expression, "*" at its end a
 * prefix, "{" a template. */
static void infer_match(struct route_draft *d)
{
    struct reg_route *r = &d->r;
    bool tilde = r->path.len > 0 && r->path.p[0] == '~';
    if (tilde) {
        r->path = slice_of(r->path.p + 1, r->path.len - 1);
    }
    if (d->has_match ? r->match == ROUTE_REGEX : tilde) {
        r->match = ROUTE_REGEX;
        return;
    }
    bool star = r->path.len > 0 && r->path.p[r->path.len - 1] == '*';
    if (star && (!d->has_match || r->match == ROUTE_PREFIX)) {
        r->path.len--;
        r->match = ROUTE_PREFIX;
    } else if (!d->has_match) {
        r->path = braced(d, r->path);
        bool brace = r->path.len > 0 && memchr(r->path.p, '{', r->path.len) != NULL;
        r->match = brace ? ROUTE_TEMPLATE : ROUTE_EXACT;
    }
}

/* Else it would look as if something were verified. */
static int check_tls(const struct reg_route *r, struct errmsg *e)
{
    const bool said = r->tls_name.len > 0 || r->verify_none;
    return r->scheme == ROUTE_HTTPS || !said
               ? 0
               : err_set(e, E_INVAL, "tls_name and verify need scheme=https");
}

/* Reject a comma-separated list of paths, which would otherwise be one valid path. */
static int check_single_path(const struct route_draft *d, struct errmsg *e)
{
    const struct slice path = d->r.path;
    if (d->r.match == ROUTE_REGEX || memmem(path.p, path.len, ",/", 2) == NULL) {
        return 0;
    }
    return err_set(e, E_INVAL, "path contains \",/\": separate routes with ';'");
}

static int check_strip(const struct reg_route *r, struct errmsg *e)
{
    if (r->strip.len == 0) {
        return 0;
    }
    bool front = slice_starts(r->path, r->strip) &&
                 (r->path.len == r->strip.len || r->path.p[r->strip.len] == '/');
    return front ? 0 : err_set(e, E_INVAL, "path does not begin with what strip takes away");
}

static struct reg_list list_of(struct buf *b, const struct slice *items, unsigned n)
{
    struct reg_list_builder lb;
    if (n == 0) {
        return (struct reg_list){none};
    }
    reg_list_begin(&lb, b);
    for (unsigned i = 0; i < n; i++) {
        reg_list_add(&lb, items[i]);
    }
    return reg_list_end(&lb);
}

static size_t room_for(const struct slice *items, unsigned n)
{
    size_t room = 2;
    for (unsigned i = 0; i < n; i++) {
        room += 4 + items[i].len;
    }
    return room;
}

void route_draft_fill_lists(struct route_draft *d)
{
    buf_reset(&d->lists);
    size_t room = room_for(d->hosts, d->n_hosts) + room_for(d->scopes, d->n_scopes) +
                  room_for(d->labels, d->n_labels);
    stored_must(buf_reserve(&d->lists, room) != NULL ? 0 : E_NOMEM, "route");
    d->r.hosts = list_of(&d->lists, d->hosts, d->n_hosts);
    d->r.scopes = list_of(&d->lists, d->scopes, d->n_scopes);
    d->r.labels = list_of(&d->lists, d->labels, d->n_labels);
}

/* The id of a route that has none: a hash of what requests it takes. */
static void name_it(struct route_draft *d)
{
    struct reg_route *r = &d->r;
    char name[17];
    const char kind[] = {(char)r->match, (char)(r->methods & 0xff), (char)(r->methods >> 8)};
    uint64_t h = hash64(hash64(0, r->path), slice_of(kind, sizeof kind));
    h = hash64(h, r->hosts.raw);
    (void)snprintf(name, sizeof name, "%016llx", (unsigned long long)h);
    r->id = slice_of(d->text.p + d->text.len, 16);
    buf_add(&d->text, name, 16);
}

/* Requests are looked for in normal form, where "//" is "/": so a route that says "//" means that,
 * or it would protect nothing. */
static void join_slashes(struct route_draft *d)
{
    const struct slice path = d->r.path;
    if (d->r.match == ROUTE_REGEX || path.len == 0 || memmem(path.p, path.len, "//", 2) == NULL) {
        return;
    }
    struct slice out = slice_of(d->text.p + d->text.len, 0);
    for (size_t i = 0; i < path.len; i++) {
        if (i == 0 || path.p[i] != '/' || path.p[i - 1] != '/') {
            buf_add_char(&d->text, path.p[i]);
            out.len++;
        }
    }
    d->r.path = out;
}

void route_draft_end(struct route_draft *d, const struct errmsg *bad, const struct route_sink *to)
{
    struct errmsg e;
    int rc = bad != NULL ? E_INVAL : 0;
    infer_match(d);
    join_slashes(d);
    d->r.methods = d->r.methods == (1U << ROUTE_VERBS) - 1 ? 0 : d->r.methods;
    if (rc == 0 && (rc = route_check_path(d->r.path, (enum route_match)d->r.match, &e)) == 0) {
        rc = check_strip(&d->r, &e);
    }
    if (rc == 0) {
        rc = check_single_path(d, &e);
    }
    if (rc == 0) {
        rc = check_tls(&d->r, &e);
    }
    if (rc == 0 && d->r.id.len > 0) {
        rc = route_check_name(d->r.id, "id", ROUTE_ID_MAX, &e);
    }
    if (rc != 0) {
        to->error(to->arg, d->where, bad != NULL ? bad->text : e.text);
        if (d->closes) {
            route_close(d, to);
        }
        return;
    }
    if (d->n_scopes > 0 || d->r.closure != ROUTE_NOT_CLOSED) {
        d->r.auth = ROUTE_AUTH_REQUIRED;
    }
    d->r.disabled = d->r.disabled || d->r.closure == ROUTE_CLOSES_OWN;
    route_draft_fill_lists(d);
    if (d->r.id.len == 0) {
        name_it(d);
    }
    stored_must(buf_ok(&d->text) && buf_ok(&d->lists) ? 0 : E_NOMEM, "route");
    to->route(to->arg, &d->r);
}

/* ---- texts with several routes ---- */

struct reading {
    struct route_draft draft;
    const struct route_about *about;
    const struct route_sink *to;
    char id[ROUTE_ID_MAX + 16];
    unsigned n;
    struct buf line; /* of a text within JSON */
};

/* The next route begins; false: there are too many. */
static bool begin(struct reading *rd, size_t input_len)
{
    struct route_about about = *rd->about;
    if (rd->n == ROUTES_PER_SERVICE_MAX) {
        rd->to->error(rd->to->arg, rd->about->where, "more than 1000 routes");
        return false;
    }
    if (rd->n++ > 0 && about.id.len > 0 && about.id.len <= ROUTE_ID_MAX) {
        int len = snprintf(rd->id, sizeof rd->id, "%.*s.%u", (int)about.id.len, about.id.p, rd->n);
        about.id = slice_of(rd->id, (size_t)len);
    }
    route_draft_begin(&rd->draft, input_len, &about);
    return true;
}

/* Cut the next of what blanks separate from *@rest. */
static bool next_word(struct slice *rest, struct slice *word)
{
    size_t i = 0;
    while (i < rest->len && (rest->p[i] == ' ' || rest->p[i] == '\t' || rest->p[i] == '\r')) {
        i++;
    }
    size_t from = i;
    while (i < rest->len && rest->p[i] != ' ' && rest->p[i] != '\t' && rest->p[i] != '\r') {
        i++;
    }
    *word = slice_of(rest->p + from, i - from);
    *rest = slice_of(rest->p + i, rest->len - i);
    return word->len > 0;
}

/* [METHODS] PATH [name=value | name] ...
 * It returns the first error, but reads all options for route_close(). */
static int read_line(struct route_draft *d, struct slice line, struct errmsg *e)
{
    struct slice word;
    (void)next_word(&line, &word); /* the caller saw one */
    int rc = 0;
    if (word.p[0] != '/' && word.p[0] != '~') {
        rc = each_of(d, word, add_method, e);
        d->doubts |= rc != 0 ? DOUBT_METHODS : 0;
        const bool is_path = rc != 0 && memchr(word.p, '/', word.len) != NULL;
        if (!is_path && !next_word(&line, &word) && rc == 0) {
            rc = err_set(e, E_INVAL, "path is missing");
        }
    }
    d->r.path = word;
    while (next_word(&line, &word)) {
        const char *equals = memchr(word.p, '=', word.len);
        size_t n = equals == NULL ? word.len : (size_t)(equals - word.p);
        struct slice value = equals == NULL ? none : slice_of(equals + 1, word.len - n - 1);
        const int option_rc = route_draft_set(d, slice_of(word.p, n), value, rc == 0 ? e : NULL);
        rc = rc != 0 ? rc : option_rc;
    }
    return rc;
}

static void read_lines(struct reading *rd, struct slice text)
{
    const char *end = text.len == 0 ? text.p : text.p + text.len;
    const char *last_with_path = text.p;
    for (const char *p = text.p; p < end; p++) {
        const char *from = p;
        while (p < end && *p != ';' && *p != '\n') {
            p++;
        }
        struct slice line = slice_of(from, (size_t)(p - from));
        struct slice rest = line;
        struct slice word;
        if (!next_word(&rest, &word)) {
            continue;
        }
        if (!begin(rd, line.len)) {
            return;
        }
        /* Options after a misplaced separator belong to the previous path. */
        if (memchr(line.p, '/', line.len) != NULL || from - last_with_path > 2 * ROUTE_PATH_MAX) {
            last_with_path = from;
        }
        rd->draft.source = slice_of(last_with_path, (size_t)(p - last_with_path));
        struct errmsg e;
        int rc = read_line(&rd->draft, line, &e);
        if (rc == 0 && (memmem(line.p, line.len, ",auth=", 6) != NULL ||
                        memmem(line.p, line.len, ",scopes=", 8) != NULL)) {
            rc = err_set(&e, E_INVAL, "separate options with spaces, not with commas");
            rd->draft.doubts |= DOUBT_RESTRICTION | DOUBT_PATH;
        }
        route_draft_end(&rd->draft, rc == 0 ? NULL : &e, rd->to);
    }
}

static struct slice text_of(struct route_draft *d, const struct rj_value *v)
{
    size_t from = d->text.len;
    rj_text(v, &d->text);
    return slice_of(d->text.p + from, d->text.len - from);
}

/* Fields that are objects. */
static int read_object_field(struct route_draft *d,
                             struct slice name,
                             const struct rj_value *v,
                             struct errmsg *e)
{
    struct rj_iter it = rj_iter(v);
    struct rj_value item;
    struct slice key;
    int rc = 0;
    if (is_field(name, "plugins")) {
        if (d->r.source != ROUTE_KV) {
            return err_set(e, E_INVAL, "plugins are for operators, by KV or the API");
        }
        for (size_t i = 0; i < v->raw.len; i++) {
            if ((unsigned char)v->raw.p[i] >= 0x7f) {
                return err_set(e, E_INVAL, "plugins: what is not ASCII must be escaped");
            }
        }
        d->r.plugins = v->raw;
        return 0;
    }
    if (!is_field(name, "labels")) {
        return err_set(e, E_INVAL, "field \"%.*s\" is no object",
                       name.len > NAME_MAX ? NAME_MAX : (int)name.len, name.p);
    }
    while (rc == 0 && rj_next(&it, &key, &item)) {
        rc = item.type == RJ_OBJECT || item.type == RJ_ARRAY
                 ? err_set(e, E_INVAL, "a label must be a text")
                 : add_label(d, key, text_of(d, &item), e);
    }
    return rc;
}

static int read_field(struct route_draft *d,
                      struct slice name,
                      const struct rj_value *v,
                      struct errmsg *e)
{
    struct rj_value item;
    struct slice ignored;
    const struct route_field *f = field_of(d, name);
    if (v->type == RJ_NULL || (f != NULL && f->set == pass_over)) {
        return 0;
    }
    if (v->type == RJ_OBJECT) {
        return read_object_field(d, name, v, e);
    }
    if (v->type != RJ_ARRAY) {
        return route_draft_set(d, name, text_of(d, v), e);
    }
    struct rj_iter it = rj_iter(v);
    int rc = 0;
    while (rc == 0 && rj_next(&it, &ignored, &item)) {
        rc = item.type == RJ_STRING ? route_draft_set(d, name, text_of(d, &item), e)
                                    : err_set(e, E_INVAL, "a list must be of texts");
    }
    return rc;
}

static void read_json(struct reading *rd, const struct rj_value *v);

/* A route, or, one level up, an object with "routes" in it. */
static void read_json_object(struct reading *rd, const struct rj_value *v)
{
    struct rj_iter it = rj_iter(v);
    struct rj_value member;
    struct slice key;
    struct errmsg e;
    int rc = 0;
    while (rj_next(&it, &key, &member)) {
        if (is_field(key, "routes") && member.type == RJ_ARRAY) {
            read_json(rd, &member);
            return;
        }
    }
    if (!begin(rd, v->raw.len)) {
        return;
    }
    it = rj_iter(v);
    rd->draft.source = v->raw;
    while (rj_next(&it, &key, &member)) { /* all fields are read for route_close() */
        const int field_rc = read_field(&rd->draft, key, &member, rc == 0 ? &e : NULL);
        rd->draft.doubts |= field_rc != 0 ? route_option_doubts(key, none) : 0;
        rc = rc != 0 ? rc : field_rc;
    }
    route_draft_end(&rd->draft, rc == 0 ? NULL : &e, rd->to);
}

/* Nests as deep as the text does: ROUTE_JSON_DEPTH. */
static void read_json(struct reading *rd, const struct rj_value *v)
{
    struct rj_iter it = rj_iter(v);
    struct rj_value item;
    struct slice ignored;
    if (v->type == RJ_OBJECT) {
        read_json_object(rd, v);
        return;
    }
    while (rd->n <= ROUTES_PER_SERVICE_MAX && rj_next(&it, &ignored, &item)) {
        if (item.type == RJ_OBJECT) {
            read_json_object(rd, &item);
        } else if (item.type == RJ_STRING) {
            buf_reset(&rd->line);
            rj_text(&item, &rd->line);
            stored_must(buf_ok(&rd->line) ? 0 : E_NOMEM, "route");
            read_lines(rd, buf_slice(&rd->line));
        } else {
            const struct errmsg invalid = {"a route must be an object or a line"};
            rd->n++;
            route_draft_begin(&rd->draft, 0, rd->about);
            rd->draft.source = item.raw;
            route_draft_end(&rd->draft, &invalid, rd->to);
        }
    }
}

unsigned route_text(struct slice text, const struct route_about *about, const struct route_sink *to)
{
    struct reading rd = {.about = about, .to = to};
    struct rj_value v;
    /* An editor on Windows can save the text with a byte order mark. */
    const bool has_bom = slice_starts(text, SLICE_LIT("\xef\xbb\xbf"));
    text = slice_trim(slice_from(text, has_bom ? 3 : 0), " \t\r\n");
    if (text.len == 0 || (*text.p != '{' && *text.p != '[')) {
        read_lines(&rd, text);
    } else if (rj_parse(text, &v)) {
        read_json(&rd, &v);
    } else {
        const struct errmsg malformed = {"malformed JSON"};
        rd.n = 1;
        route_draft_begin(&rd.draft, 0, about);
        rd.draft.source = text;
        route_draft_end(&rd.draft, &malformed, to);
    }
    route_draft_fini(&rd.draft);
    buf_fini(&rd.line);
    return rd.n;
}
