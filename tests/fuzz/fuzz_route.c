/* What services publish as routes, against arbitrary bytes: reading ends, keeps to its bounds, and
 * what passes holds nothing that could leave its place in a gateway's configuration. */
#include <assert.h>
#include <stdlib.h>

#include "api/gateways/route_regex.h"
#include "api/gateways/rules/spelling.h"
#include "base/text/regex.h"
#include "registry/command.h"
#include "registry/routes/route_import.h"
#include "registry/routes/route_publish.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void harmless(struct slice s, const char *more)
{
    for (size_t i = 0; i < s.len; i++) {
        char l = slice_lower(s.p[i]);
        assert((l >= 'a' && l <= 'z') || (l >= '0' && l <= '9') ||
               (l != '\0' && strchr(more, l) != NULL));
    }
}

static void harmless_list(struct reg_list l)
{
    struct rd it = reg_list_iter(l);
    struct slice s;
    while (reg_list_next(&it, &s)) {
        harmless(s, "-._~+,=:@/*");
    }
}

static void *alloc(void *arg, size_t n)
{
    void **last = arg;
    void **p = calloc(1, n + sizeof(max_align_t));
    assert(p != NULL);
    *p = *last;
    *last = p;
    return (char *)p + sizeof(max_align_t);
}

/* Whatever passes as an expression must be one for PCRE2, and match what it matches there: here the
 * expression itself, read as a path. */
static void compiles(struct slice pattern)
{
    void *last = NULL;
    struct regex_memory m = {alloc, &last};
    struct errmsg e;
    uint32_t steps = REGEX_STEPS_MAX;
    uint32_t ours = ROUTE_REGEX_STEPS_MAX;
    struct buf whole = BUF_INIT;
    buf_printf(&whole, "^(?:%.*s)$", (int)pattern.len, pattern.p);
    const struct regex *re = regex_new(&m, buf_slice(&whole), &e);
    assert(re != NULL);
    const bool match = regex_search_within(re, pattern, &steps);
    assert(route_regex_takes(pattern, pattern, &ours) == match || steps == 0 || ours == 0);
    buf_fini(&whole);
    while (last != NULL) {
        void *next = *(void **)last;
        free(last);
        last = next;
    }
}

static void on_route(void *arg, const struct reg_route *r)
{
    struct buf b = BUF_INIT;
    struct reg_route again;
    (void)arg;
    harmless(r->id, "-._~+,=:@/");
    harmless(r->path, r->match == ROUTE_TEMPLATE ? "-._~+,=:@/{}"
                      : r->match == ROUTE_REGEX  ? "-._~+,=:@/()[]|*?^\\"
                                                 : "-._~+,=:@/");
    harmless(r->strip, "-._~+,=:@/");
    harmless(r->rewrite, "-._~+,=:@/");
    harmless(r->subset, "-._~+,=:@/");
    harmless(r->tls_name, "-.");
    harmless_list(r->hosts);
    harmless_list(r->scopes);
    harmless_list(r->labels);
    if (r->match == ROUTE_REGEX) {
        compiles(r->path);
    }
    struct reg_route wider = *r;
    route_add_spellings(&wider, r->path.len / 3, &b);
    harmless(wider.path, "-._~+,=:@/()[]|*?^\\;");
    compiles(wider.path);
    assert(wider.path.len <= ROUTE_PATH_MAX);
    assert(r->match != ROUTE_EXACT ||
           route_regex_takes(wider.path, r->path, &(uint32_t){UINT32_MAX}) || r->path.len > 100);
    buf_reset(&b);
    reg_route_encode(&b, r);
    assert(reg_route_decode(buf_slice(&b), &again) == 0);
    (void)reg_route_rank(&again);
    buf_fini(&b);
}

static void on_error(void *arg, const char *where, const char *text)
{
    (void)arg;
    assert(*where != '\0' && *text != '\0');
}

/* Each line is a tag, behind what they have in common. */
static void traefik(struct slice text, const struct route_about *about, const struct route_sink *to)
{
    struct buf list = BUF_INIT;
    struct buf tag = BUF_INIT;
    struct reg_list_builder lb;
    struct reg_service s = {.id = SLICE_LIT("web-1"), .name = SLICE_LIT("web")};
    reg_list_begin(&lb, &list);
    for (size_t i = 0; i <= text.len; i++) {
        if (i < text.len && text.p[i] != '\n') {
            buf_add_char(&tag, text.p[i]);
            continue;
        }
        struct buf whole = BUF_INIT;
        buf_add_str(&whole, "traefik.http.");
        buf_add_slice(&whole, buf_slice(&tag));
        reg_list_add(&lb, buf_slice(&whole));
        buf_fini(&whole);
        buf_reset(&tag);
    }
    s.tags = reg_list_end(&lb);
    if (buf_ok(&list)) {
        route_traefik(&s, about, to);
    }
    buf_fini(&tag);
    buf_fini(&list);
}

/* Use @text as the value of each imported metadata key in turn. */
static void metadata(struct slice text, const struct route_sink *to)
{
    static const char *const keys[] = {"routes", "api_path", "auth_required", "rate_limit"};
    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++) {
        struct buf list = BUF_INIT;
        struct reg_list_builder lb;
        reg_list_begin(&lb, &list);
        reg_list_add(&lb, slice_str(keys[i]));
        reg_list_add(&lb, text);
        reg_list_add(&lb, i == 0 ? SLICE_LIT("version") : SLICE_LIT("base_path"));
        reg_list_add(&lb, SLICE_LIT("/base"));
        const struct reg_service s = {.meta = reg_list_end(&lb)};
        if (buf_ok(&list)) {
            route_publish(&s, to);
        }
        buf_fini(&list);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct route_sink sink = {on_route, on_error, NULL};
    struct slice text = slice_of((const char *)data, size);
    struct route_about about = {.where = "x", .source = ROUTE_KV, .closes = true};
    (void)route_text(text, &about, &sink); /* how many does not matter */
    route_fabio(text, &about, &sink);
    traefik(text, &about, &sink);
    metadata(text, &sink);
    return 0;
}
