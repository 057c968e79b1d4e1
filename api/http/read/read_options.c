/* How: the texts and their order are Consul's (agent/http.go, parseConsistency and parseWait). */
#include "api/http/read/read_options.h"

#include <string.h>

#include "api/http/read/read_past.h"
#include "base/duration.h"
#include "base/encoding.h"

/* "max-age" and "stale-if-error" must be whole seconds; everything else passes. */
static bool cache_control_good(struct slice raw)
{
    size_t at = 0;
    while (at < raw.len) {
        const char *comma = memchr(raw.p + at, ',', raw.len - at);
        size_t end = comma == NULL ? raw.len : (size_t)(comma - raw.p);
        while (at < end && raw.p[at] == ' ') {
            at++;
        }
        struct slice part = slice_of(raw.p + at, end - at);
        static const char *const names[] = {"max-age=", "stale-if-error="};
        for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
            struct slice name = slice_str(names[i]);
            uint64_t seconds;
            if (slice_istarts(part, name) &&
                !slice_to_u64(slice_from(part, name.len), UINT64_MAX, &seconds)) {
                return false;
            }
        }
        at = end + 1;
    }
    return true;
}

bool read_options_is_default_discovery(const struct request *r)
{
    const struct slice pattern = slice_str(r->pub.endpoint->pattern);
    return (slice_starts(pattern, SLICE_LIT("/v1/catalog")) ||
            slice_starts(pattern, SLICE_LIT("/v1/health"))) &&
           !api_flag(&r->pub, "stale") && !api_flag(&r->pub, "consistent") &&
           !api_flag(&r->pub, "leader") && !api_flag(&r->pub, "cached");
}

/* discovery_max_stale makes reads of catalog and health that ask for no level stale ones. */
static void default_level(const struct request *r, struct read_options *o)
{
    const int64_t max_ns = r->loop->server->settings.discovery_max_stale_ns;
    if (max_ns > 0 && !o->stale && read_options_is_default_discovery(r)) {
        o->stale = true;
        o->max_stale_ns = max_ns;
    }
}

const char *read_options_level(struct request *r, struct read_options *o)
{
    struct slice max_stale = {NULL, 0};
    int64_t ns = 0;
    o->stale = api_flag(&r->pub, "stale");
    o->consistent = api_flag(&r->pub, "consistent");
    o->leader = api_flag(&r->pub, "leader");
    if (api_param(&r->pub, "max_stale", &max_stale) && max_stale.len > 0) {
        if (duration_parse(max_stale, &ns) != 0) {
            struct buf *text = api_buf(&r->pub);
            buf_add_str(text, "Invalid max_stale value \"");
            buf_add_slice(text, max_stale);
            buf_add_str(text, "\"");
            buf_add_char(text, '\0');
            return text->p;
        }
        o->stale = o->stale || ns > 0;
        o->max_stale_ns = ns > 0 ? ns : 0;
    }
    if (o->stale && o->consistent) {
        return "Cannot specify ?stale with ?consistent, conflicting semantics.";
    }
    if (o->consistent && api_flag(&r->pub, "cached")) {
        return "Cannot specify ?cached with ?consistent, conflicting semantics.";
    }
    default_level(r, o);
    return cache_control_good(api_header(&r->pub, "Cache-Control"))
               ? NULL
               : "Invalid Cache-Control header.";
}

/* ?hash=: up to 16 lower-case hexadecimal digits, as they were given out. 0, which does not wait,
 * for any other text: no content has it. */
static uint64_t parse_hash(struct slice s)
{
    uint64_t v = 0;
    for (size_t i = 0; i < s.len; i++) {
        const int digit = hex_value_lower(s.p[i]);
        if (digit < 0) {
            return 0;
        }
        v = v << 4 | (uint64_t)digit;
    }
    return s.len <= 16 ? v : 0;
}

const char *read_options_wait(struct request *r, struct read_options *o)
{
    struct slice s = {NULL, 0};
    if (api_param(&r->pub, "wait", &s) && s.len > 0 && duration_parse(s, &o->wait_ns) != 0) {
        return "Invalid wait time";
    }
    s = slice_of(NULL, 0);
    if ((r->pub.endpoint->flags & API_HASH) != 0) {
        o->index = api_param(&r->pub, "hash", &s) ? parse_hash(s) : 0;
        return NULL;
    }
    if (api_param(&r->pub, "index", &s) &&
        !slice_to_u64(s.len > 0 ? s : SLICE_LIT("0"), UINT64_MAX, &o->index)) {
        return "Invalid index";
    }
    return NULL;
}

const char *read_options_parse(struct request *r, struct read_options *o)
{
    *o = (struct read_options){.index = 0};
    if ((r->pub.endpoint->flags & (API_META | API_UNORDERED | API_HASH)) == 0) {
        return NULL;
    }
    const char *error = (r->pub.endpoint->flags & API_META) == 0 ? NULL : read_options_level(r, o);
    if ((r->pub.endpoint->flags & API_UNORDERED) != 0) {
        o->consistent = api_flag(&r->pub, "consistent");
    }
    error = error != NULL ? error : read_options_wait(r, o);
    o->index = read_past_asked(r) ? 0 : o->index; /* it does not change */
    return error;
}
