/* Options are those of Fabio 1.7; what it does not know it passes over, and so does this. */
#include "registry/routes/route_import.h"

struct fabio {
    struct route_draft d;
    const struct route_about *about;
    const struct route_sink *to;
    bool elsewhere; /* requests do not go to the service, or are none of HTTP */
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
    if (!slice_starts(value, SLICE_LIT("tcp"))) { /* those are not ours at all */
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

static int fabio_set_option(struct fabio *f, struct slice option, struct errmsg *e)
{
    const char *equals = option.len == 0 ? NULL : memchr(option.p, '=', option.len);
    if (equals == NULL) {
        return 0;
    }
    const struct slice name = slice_of(option.p, (size_t)(equals - option.p));
    const struct slice value = slice_of(equals + 1, option.len - name.len - 1);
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
    } else if ((slice_is(name, "allow") || slice_is(name, "deny")) && value.len > 0) {
        f->d.r.auth = ROUTE_AUTH_REQUIRED;
        fabio_tell(f, option, "routes know no addresses of clients, so this one has auth=required");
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
    for (; rc == 0 && p < end; p++) {
        const char *from = p;
        while (p < end && *p != ' ') {
            p++;
        }
        rc = fabio_set_option(f, slice_of(from, (size_t)(p - from)), e);
    }
    if (rc == 0 && f->d.r.scheme == ROUTE_HTTPS) {
        f->d.r.verify_none = f->unverified;
        rc = f->host.len > 0 && !slice_is(f->host, "dst")
                 ? route_draft_set(&f->d, SLICE_LIT("tls_name"), f->host, e)
                 : 0;
    }
    return rc;
}

void route_fabio(struct slice tag, const struct route_about *about, const struct route_sink *to)
{
    struct fabio f = {.about = about, .to = to};
    struct errmsg e;
    const char *blank = tag.len == 0 ? NULL : memchr(tag.p, ' ', tag.len);
    const struct slice target = slice_of(tag.p, blank == NULL ? tag.len : (size_t)(blank - tag.p));
    const char *slash = target.len == 0 ? NULL : memchr(target.p, '/', target.len);
    if (slash == NULL) { /* a port, for TCP */
        return;
    }
    const struct slice host = slice_of(target.p, (size_t)(slash - target.p));
    route_draft_begin(&f.d, tag.len, about);
    int rc = host.len == 0 ? 0 : route_draft_set(&f.d, SLICE_LIT("host"), host, &e);
    f.d.r.path = slice_of(slash, target.len - host.len);
    f.d.r.match = ROUTE_PREFIX;
    f.d.has_match = true;
    if (rc == 0) {
        rc = fabio_set_options(&f, target.p + target.len, tag.p + tag.len, &e);
    }
    if (!f.elsewhere) {
        route_draft_end(&f.d, rc == 0 ? NULL : &e, to);
    }
    route_draft_fini(&f.d);
}
