/* Each tag by itself, as all servers read it before FEATURE_ROUTE_OPTIONS, and some still do while
 * a cluster is updated:
 *
 *     urlprefix-HOST/PATH strip=/x proto=https prio=..       Fabio: a prefix, whatever the method
 *     traefik.http.routers.NAME.rule=Host(`h`) && PathPrefix(`/p`) && Method(`GET`)
 *
 * A rule with anything else in it is an error; other fields of a router are passed over. */
#include "registry/routes/route_import.h"

/* Fabio: what is before the first "/" is the host; ":port" alone is for TCP and not ours. */
void route_fabio_before(struct slice tag,
                        const struct route_about *about,
                        const struct route_sink *to)
{
    struct route_draft d = {.n_hosts = 0};
    struct errmsg e;
    const char *blank = tag.len == 0 ? NULL : memchr(tag.p, ' ', tag.len);
    struct slice target = slice_of(tag.p, blank == NULL ? tag.len : (size_t)(blank - tag.p));
    const char *slash = target.len == 0 ? NULL : memchr(target.p, '/', target.len);
    if (slash == NULL) {
        return;
    }
    size_t host_len = (size_t)(slash - target.p);
    route_draft_begin(&d, tag.len, about);
    int rc = host_len == 0
                 ? 0
                 : route_draft_set(&d, SLICE_LIT("host"), slice_of(target.p, host_len), &e);
    d.r.path = slice_of(slash, target.len - host_len);
    d.r.match = ROUTE_PREFIX;
    d.has_match = true;
    const char *end = tag.p + tag.len;
    for (const char *p = target.p + target.len; rc == 0 && p < end; p++) {
        const char *from = p;
        while (p < end && *p != ' ') {
            p++;
        }
        struct slice option = slice_of(from, (size_t)(p - from));
        if (slice_starts(option, SLICE_LIT("strip="))) {
            rc =
                route_draft_set(&d, SLICE_LIT("strip"), slice_of(option.p + 6, option.len - 6), &e);
        } else if (slice_is(option, "proto=https") || slice_is(option, "proto=grpc")) {
            rc = route_draft_set(&d, SLICE_LIT("scheme"), slice_of(option.p + 6, option.len - 6),
                                 &e);
        }
    }
    route_draft_end(&d, rc == 0 ? NULL : &e, to);
    route_draft_fini(&d);
}

/* "NAME(`value`)" at *@rest; false: it is something else. */
static bool matcher(struct slice *rest, struct slice *name, struct slice *value)
{
    const char *end = rest->p + rest->len;
    const char *open = rest->len == 0 ? NULL : memchr(rest->p, '(', rest->len);
    if (open == NULL || end - open < 4 || open[1] != '`') {
        return false;
    }
    const char *close = memchr(open + 2, '`', (size_t)(end - open - 2));
    if (close == NULL || end - close < 2 || close[1] != ')') {
        return false;
    }
    *name = slice_of(rest->p, (size_t)(open - rest->p));
    *value = slice_of(open + 2, (size_t)(close - open - 2));
    const char *next = close + 2;
    while (next < end && (*next == ' ' || *next == '&')) {
        next++;
    }
    *rest = slice_of(next, (size_t)(end - next));
    return true;
}

static int add_matcher(struct route_draft *d,
                       struct slice name,
                       struct slice value,
                       struct errmsg *e)
{
    if (slice_is(name, "Host")) {
        return route_draft_set(d, SLICE_LIT("host"), value, e);
    }
    if (slice_is(name, "Method")) {
        return route_draft_set(d, SLICE_LIT("method"), value, e);
    }
    if ((slice_is(name, "Path") || slice_is(name, "PathPrefix")) && d->r.path.len == 0) {
        d->r.path = value;
        d->r.match = slice_is(name, "Path") ? ROUTE_EXACT : ROUTE_PREFIX;
        d->has_match = true;
        return 0;
    }
    return err_set(e, E_INVAL, "a rule of Traefik that cannot be imported");
}

void route_traefik_before(struct slice tag,
                          const struct route_about *about,
                          const struct route_sink *to)
{
    static const struct slice field = {".rule=", 6};
    const char *at = tag.len == 0 ? NULL : memmem(tag.p, tag.len, field.p, field.len);
    if (at == NULL) {
        return;
    }
    struct route_draft d = {.n_hosts = 0};
    struct route_about own = *about;
    struct errmsg e;
    struct slice name;
    struct slice value;
    own.id = slice_of(tag.p, (size_t)(at - tag.p));
    struct slice rule = slice_of(at + field.len, tag.len - own.id.len - field.len);
    route_draft_begin(&d, tag.len, &own);
    int rc = 0;
    while (rc == 0 && rule.len > 0) {
        rc = matcher(&rule, &name, &value)
                 ? add_matcher(&d, name, value, &e)
                 : err_set(&e, E_INVAL, "a rule of Traefik that cannot be imported");
    }
    if (rc == 0 && d.r.path.len == 0) {
        d.r.path = SLICE_LIT("/");
        d.r.match = ROUTE_PREFIX;
        d.has_match = true;
    }
    route_draft_end(&d, rc == 0 ? NULL : &e, to);
    route_draft_fini(&d);
}
