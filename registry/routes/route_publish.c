/* The first test of each registration is route_published(): a few comparisons for each Meta key and
 * tag. */
#include "registry/routes/route_publish.h"

#include <stdio.h>

#include "base/hash.h"
#include "registry/core/state.h"
#include "registry/routes/route_import.h"
#include "registry/routes/route_metadata.h"

static const struct slice tag_prefix = {"route:", 6};
static const struct slice fabio_prefix = {"urlprefix-", 10};
static const struct slice traefik_prefix = {"traefik.http.routers.", 21};
static const struct slice key_prefix = {"routes/", 7};

static bool is_meta_key(struct slice key)
{
    return key.len >= 6 && memcmp(key.p, "route", 5) == 0 &&
           (key.p[5] == '-' || (key.p[5] == 's' && (key.len == 6 || key.p[6] == '-')));
}

static bool is_tag(struct slice tag)
{
    return slice_starts(tag, tag_prefix) || slice_starts(tag, fabio_prefix) ||
           slice_starts(tag, traefik_prefix);
}

/* What other tags say of the routers of Traefik that are there. */
static uint64_t hash_options(const struct reg_service *s, uint64_t h)
{
    struct rd it = reg_list_iter(s->tags);
    struct slice tag;
    while (reg_list_next(&it, &tag)) {
        if (slice_starts(tag, SLICE_LIT("traefik."))) {
            h = hash64(h, tag);
        }
    }
    return h;
}

uint64_t route_published(const struct reg_service *s)
{
    bool routers = false;
    uint64_t h = s->routes.len > 0 ? hash64(0, s->routes) : 0;
    struct rd it = reg_list_iter(s->meta);
    struct slice key;
    struct slice value;
    while (reg_list_next(&it, &key) && reg_list_next(&it, &value)) {
        if (is_meta_key(key)) {
            h = hash64(hash64(h, key), value);
        }
    }
    it = reg_list_iter(s->tags);
    while (reg_list_next(&it, &value)) {
        if (is_tag(value)) {
            h = hash64(h, value);
            routers = routers || slice_starts(value, traefik_prefix);
        }
    }
    h = route_metadata_hash(s->meta, h);
    return routers ? hash_options(s, h) : h;
}

/* Is @key another key of @meta with a number from 2 on behind it? */
static bool is_continuation(struct reg_list meta, struct slice key)
{
    char name[ROUTE_ID_MAX + 16];
    struct slice ignored;
    size_t n = key.len;
    unsigned number = 0;
    while (n > 0 && key.p[n - 1] >= '0' && key.p[n - 1] <= '9') {
        n--;
    }
    for (size_t i = n; i < key.len && number < 1000; i++) {
        number = number * 10 + (unsigned)(key.p[i] - '0');
    }
    if (number < 2 || n < 2 || key.p[n - 1] != '-' || key.p[n] == '0' || key.len >= sizeof name) {
        return false;
    }
    if (number == 2) {
        (void)snprintf(name, sizeof name, "%.*s", (int)(n - 1), key.p);
    } else {
        (void)snprintf(name, sizeof name, "%.*s%u", (int)n, key.p, number - 1);
    }
    return reg_map_get(meta, name, &ignored);
}

/* The value of @key with its continuations. */
static struct slice joined(struct reg_list meta,
                           struct slice key,
                           struct slice value,
                           struct buf *b)
{
    char name[ROUTE_ID_MAX + 16];
    struct slice more;
    buf_reset(b);
    for (unsigned n = 2; key.len <= ROUTE_ID_MAX; n++) {
        (void)snprintf(name, sizeof name, "%.*s-%u", (int)key.len, key.p, n);
        if (!reg_map_get(meta, name, &more)) {
            break;
        }
        if (n == 2) {
            buf_add_slice(b, value);
        }
        buf_add_slice(b, more);
    }
    stored_must(buf_ok(b) ? 0 : E_NOMEM, "route");
    return b->len > 0 ? buf_slice(b) : value;
}

static uint64_t revision_of(const struct reg_service *s, const struct route_sink *to)
{
    struct slice v;
    uint64_t revision = 0;
    if (!reg_map_get(s->meta, "routes-rev", &v)) {
        return 0;
    }
    for (size_t i = 0; i < v.len; i++) {
        if (v.p[i] < '0' || v.p[i] > '9' || i == 18) {
            to->error(to->arg, "Meta routes-rev", "revision is not a number");
            return 0;
        }
        revision = revision * 10 + (uint64_t)(v.p[i] - '0');
    }
    return revision;
}

/* Returns true if the metadata has a key in Rollcall's own syntax. */
static bool publish_meta(const struct reg_service *s,
                         struct route_about *about,
                         const struct route_sink *to)
{
    bool native = false;
    char where[ROUTE_ID_MAX + 16];
    struct buf join = BUF_INIT;
    struct rd it = reg_list_iter(s->meta);
    struct slice key;
    struct slice value;
    about->where = where;
    while (reg_list_next(&it, &key) && reg_list_next(&it, &value)) {
        if (!is_meta_key(key) || slice_is(key, "routes-rev") || is_continuation(s->meta, key)) {
            continue;
        }
        (void)snprintf(where, sizeof where, "Meta %.*s", (int)key.len, key.p); /* cut if it must */
        about->id = key.p[5] == '-' ? slice_of(key.p + 6, key.len - 6) : slice_of(NULL, 0);
        const struct slice text = joined(s->meta, key, value, &join);
        if (key.p[5] == 's') {
            native = route_metadata_list(s->meta, text, about, to) || native;
        } else {
            native = route_text(text, about, to) > 0 || native;
        }
    }
    buf_fini(&join);
    return native;
}

static struct slice behind(struct slice tag, struct slice prefix)
{
    return slice_of(tag.p + prefix.len, tag.len - prefix.len);
}

static void publish_tag(struct slice tag, struct route_about *about, const struct route_sink *to)
{
    about->where = "a tag";
    if (slice_starts(tag, tag_prefix)) {
        about->source = ROUTE_TAG;
        (void)route_text(behind(tag, tag_prefix), about, to);
    } else if (slice_starts(tag, fabio_prefix)) {
        about->source = ROUTE_FABIO;
        about->where = ROUTE_WHERE_FABIO;
        route_fabio(behind(tag, fabio_prefix), about, to);
    }
}

static void publish_tags(const struct reg_service *s,
                         struct route_about *about,
                         const struct route_sink *to)
{
    struct rd it = reg_list_iter(s->tags);
    struct slice tag;
    about->id = slice_of(NULL, 0);
    while (reg_list_next(&it, &tag)) {
        publish_tag(tag, about, to);
    }
    about->source = ROUTE_TRAEFIK;
    about->where = ROUTE_WHERE_TRAEFIK;
    route_traefik(s, about, to);
}

bool route_where_is_import(struct slice where)
{
    static const char *const ends[] = {ROUTE_WHERE_FABIO, ROUTE_WHERE_TRAEFIK,
                                       ROUTE_WHERE_METADATA};
    for (size_t i = 0; i < sizeof ends / sizeof ends[0]; i++) {
        const struct slice end = slice_str(ends[i]);
        if (where.len >= end.len &&
            slice_eq(slice_of(where.p + where.len - end.len, end.len), end)) {
            return true;
        }
    }
    return false;
}

static bool has_route_tag(const struct reg_service *s)
{
    struct rd it = reg_list_iter(s->tags);
    struct slice tag;
    while (reg_list_next(&it, &tag)) {
        if (is_tag(tag)) {
            return true;
        }
    }
    return false;
}

void route_publish(const struct reg_service *s, const struct route_sink *to)
{
    struct route_about about = {
        .source = ROUTE_META, .revision = revision_of(s, to), .closes = true};
    const bool native = publish_meta(s, &about, to);
    publish_tags(s, &about, to);
    if (s->routes.len > 0) {
        about.where = "Routes";
        about.source = ROUTE_BODY;
        (void)route_text(s->routes, &about, to);
    }
    /* A base path would expose paths that the instance's own routes omit or protect. */
    if (!native && s->routes.len == 0 && !has_route_tag(s)) {
        route_metadata_base_path(s->meta, &about, to);
    }
}

struct path_list_search {
    struct route_about about;
    struct buf *where;
};

static void on_searched_route(void *arg, const struct reg_route *route)
{
    const struct path_list_search *search = arg;
    if (route->source == ROUTE_PATH_LIST && search->where->len == 0) {
        buf_add_str(search->where, search->about.where);
    }
}

static void on_searched_error(void *arg, const char *where, const char *text)
{
    (void)arg;
    (void)where;
    (void)text;
}

void route_publish_each(const struct reg_service *s,
                        void (*visit)(void *arg, const struct reg_route *route),
                        void *arg)
{
    route_publish(s, &(struct route_sink){visit, on_searched_error, arg});
}

void route_locate_path_list(const struct reg_service *s, struct buf *where)
{
    struct path_list_search search = {{.source = ROUTE_META, .closes = true}, where};
    const struct route_sink sink = {on_searched_route, on_searched_error, &search};
    (void)publish_meta(s, &search.about, &sink); /* the sink has the result */
}

bool route_key_split(struct slice key, struct slice *service, struct slice *id)
{
    if (!slice_starts(key, key_prefix) || key.len == key_prefix.len) {
        return false;
    }
    struct slice rest = slice_of(key.p + key_prefix.len, key.len - key_prefix.len);
    const char *slash = memchr(rest.p, '/', rest.len);
    size_t n = slash == NULL ? rest.len : (size_t)(slash - rest.p);
    *service = slice_of(rest.p, n);
    *id = slash == NULL ? slice_of(NULL, 0) : slice_of(slash + 1, rest.len - n - 1);
    for (size_t i = 0; i < n; i++) {
        if (slice_lower(rest.p[i]) != rest.p[i]) {
            id->len = 0;
        }
    }
    return true;
}
