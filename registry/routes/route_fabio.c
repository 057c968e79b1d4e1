/* Options are those of Fabio 1.7; what it does not know it passes over, and so does this. */
#include "registry/routes/route_closure.h"
#include "registry/routes/route_import.h"
#include "registry/routes/route_pool.h"

struct fabio {
    struct route_draft d;
    const struct route_about *about;
    const struct route_sink *to;
    bool elsewhere; /* requests do not go to the service, or are none of HTTP */
    bool is_tcp;
    bool unverified;
    struct slice host;
};

static void fabio_tell(const struct fabio *f, struct slice option, const char *what)
{
    struct errmsg e;
    const size_t n = option.len > 64 ? 64 : option.len;
    (void)err_set(&e, E_INVAL, "%.*s: %s", (int)n, option.p, what);
    f->to->error(f->to->arg, f->about->where, e.text);
}

static int fabio_set_proto(struct fabio *f,
                           struct slice option,
                           struct slice value,
                           struct errmsg *e)
{
    if (slice_is(value, "https") || slice_is(value, "grpc")) {
        return route_draft_set(&f->d, SLICE_LIT("scheme"), value, e);
    }
    if (slice_is(value, "http")) {
        return 0;
    }
    f->elsewhere = true;
    f->is_tcp = slice_starts(value, SLICE_LIT("tcp"));
    if (!f->is_tcp) { /* those are not ours at all */
        fabio_tell(f, option, "no route can say this, so there is none");
    }
    return 0;
}

/* Fabio puts the slash back that it may take away. */
static int fabio_set_strip(struct fabio *f, struct slice value, struct errmsg *e)
{
    value.len -= value.len > 0 && value.p[value.len - 1] == '/' ? 1 : 0;
    return route_draft_set(&f->d, SLICE_LIT("strip"), value, e);
}

/* Returns true if the option restricts access in a way that a route cannot express. That includes
 * a misspelled restriction, which Fabio ignores. */
static bool fabio_must_close(struct slice name, struct slice value)
{
    return value.len > 0 && !slice_is(name, "auth") &&
           (route_word_resembles(name, "auth") || route_word_resembles(name, "allow") ||
            route_word_resembles(name, "deny"));
}

static int fabio_set_option(struct fabio *f, struct slice option, struct errmsg *e)
{
    const char *equals = option.len == 0 ? NULL : memchr(option.p, '=', option.len);
    if (equals == NULL) {
        return 0;
    }
    const struct slice name = slice_of(option.p, (size_t)(equals - option.p));
    const struct slice value = slice_of(equals + 1, option.len - name.len - 1);
    if (fabio_must_close(name, value)) {
        route_draft_close(&f->d);
        fabio_tell(f, option, ROUTE_ERROR_CLOSED);
        return 0;
    }
    if (slice_is(name, "proto")) {
        return fabio_set_proto(f, option, value, e);
    }
    if (slice_is(name, "strip")) {
        return fabio_set_strip(f, value, e);
    }
    if (slice_is(name, "prepend")) {
        return route_draft_set(&f->d, SLICE_LIT("rewrite"), value, e);
    }
    if (slice_is(name, "auth") && value.len > 0) {
        f->d.r.auth = ROUTE_AUTH_REQUIRED;
    } else if (slice_is(name, "redirect")) {
        f->elsewhere = true;
        fabio_tell(f, option, "no route can say this, so there is none");
    } else if (slice_is(name, "tlsskipverify")) {
        f->unverified = slice_is(value, "true");
    } else if (slice_is(name, "host") && value.len > 0) {
        f->host = value;
        fabio_tell(f, option, "the service sees the host that the client asked for");
    } else if (slice_is(name, "weight")) {
        fabio_tell(f, option, "instances have weights, routes have none");
    }
    return 0;
}

static int fabio_set_options(struct fabio *f, const char *p, const char *end, struct errmsg *e)
{
    int rc = 0;
    for (; (rc == 0 || f->about->closes) && p < end; p++) {
        const char *from = p;
        while (p < end && *p != ' ') {
            p++;
        }
        const int option_rc =
            fabio_set_option(f, slice_of(from, (size_t)(p - from)), rc == 0 ? e : NULL);
        rc = rc != 0 ? rc : option_rc;
    }
    if (rc == 0 && f->d.r.scheme == ROUTE_HTTPS) {
        f->d.r.verify_none = f->unverified;
        rc = f->host.len > 0 && !slice_is(f->host, "dst")
                 ? route_draft_set(&f->d, SLICE_LIT("tls_name"), f->host, e)
                 : 0;
    }
    return rc;
}

/* Fabio tries an exact host, then longer wildcards, then no host, and for each the longest path. */
static uint32_t fabio_priority(struct slice host, struct slice path)
{
    const size_t exact = 256;
    const size_t host_rank = host.len > 0 && host.p[0] != '*' ? exact : host.len;
    return (uint32_t)(host_rank * 2 * ROUTE_PATH_MAX + path.len);
}

void route_fabio(struct slice tag, const struct route_about *about, const struct route_sink *to)
{
    struct fabio f = {.about = about, .to = to};
    struct errmsg e;
    const char *blank = tag.len == 0 ? NULL : memchr(tag.p, ' ', tag.len);
    const struct slice target = slice_of(tag.p, blank == NULL ? tag.len : (size_t)(blank - tag.p));
    const char *slash = target.len == 0 ? NULL : memchr(target.p, '/', target.len);
    const bool is_host = target.len > 0 && memchr(target.p, ':', target.len) == NULL;
    if (slash == NULL && !is_host) { /* a port, for TCP */
        return;
    }
    const struct slice host =
        slash == NULL ? target : slice_of(target.p, (size_t)(slash - target.p));
    route_draft_begin(&f.d, tag.len, about);
    int rc = host.len == 0 ? 0 : route_draft_set(&f.d, SLICE_LIT("host"), host, &e);
    f.d.r.path = slash == NULL ? SLICE_LIT("/") : slice_of(slash, target.len - host.len);
    f.d.r.match = ROUTE_PREFIX;
    f.d.has_match = true;
    const struct route_pool_name pool = route_pool_of_fabio(target);
    f.d.r.pool = slice_str(pool.text);
    f.d.r.import_priority = fabio_priority(host, f.d.r.path);
    if (rc == 0 || about->closes) {
        const int options_rc =
            fabio_set_options(&f, target.p + target.len, tag.p + tag.len, rc == 0 ? &e : NULL);
        rc = rc != 0 ? rc : options_rc;
    }
    if (!f.elsewhere) {
        route_draft_end(&f.d, rc == 0 ? NULL : &e, to);
    } else if (about->closes && !f.is_tcp) {
        route_close(&f.d, to);
    }
    route_draft_fini(&f.d);
}
