/* The response cache cannot serve several gateways, because each has its own name, token and loop.
 * The process therefore keeps the last large configurations. Only the threads for long reads use
 * them, and one that needs a configuration waits while another renders it. */
#include "api/gateways/route_render.h"

#include <pthread.h>

#include "api/gateways/backend_cache.h"
#include "api/gateways/route_query.h"
#include "api/gateways/route_zone.h"
#include "base/hash.h"
#include "registry/query/visibility.h"

enum {
    SHARED_INSTANCES_MIN = 4096,
    SHARED_TEXTS_MAX = 4,
    SHARED_SIZE_MAX = 32 * 1024 * 1024 /* of one text */
};

static pthread_mutex_t shared_lock = PTHREAD_MUTEX_INITIALIZER;
static struct shared_text {
    uint64_t request, state; /* hashes */
    struct buf text, lossy;
} shared_texts[SHARED_TEXTS_MAX];
static unsigned shared_next; /* the text that another request replaces */

/* Returns the value of X-Route-Lossy, in the request's memory. */
static struct slice render_plan(struct api_req *r,
                                const struct route_format *format,
                                const struct route_table *table,
                                struct buf *out)
{
    struct render_options options;
    struct gateway_plan plan;
    (void)render_options_parse(r, format, &options); /* they are valid */
    const int rc = gateway_plan_build(&plan, r, table, format, &options);
    if (rc == 0) {
        format->render(&plan, out);
    }
    if (rc != 0 || !buf_ok(plan.scratch) || !buf_ok(&plan.lossy.text)) {
        out->failed = true;
    }
    const struct slice lossy = api_copy(r, buf_slice(&plan.lossy.text));
    gateway_plan_fini(&plan);
    return lossy;
}

static void render_set_lossy(struct api_req *r, const struct buf *out, struct slice lossy)
{
    if (buf_ok(out) && lossy.len > 0) {
        api_set_header(r, "X-Route-Lossy", lossy);
    }
}

void route_render(struct api_req *r,
                  const struct route_format *format,
                  const struct route_table *table,
                  struct buf *out)
{
    render_set_lossy(r, out, render_plan(r, format, table, out));
}

/* Returns a hash that is equal for requests that get the same configuration from @table. */
static uint64_t shared_request_hash(struct api_req *r,
                                    const struct route_format *format,
                                    const struct route_table *table)
{
    static const char *const ignored[] = {"gateway", "known_hash", "index",
                                          "wait",    "node",       "version"};
    uint64_t hash = hash64(HASH64_INIT, r->path);
    for (unsigned i = 0; i < r->n_params; i++) {
        bool matters = true;
        for (size_t k = 0; k < sizeof ignored / sizeof ignored[0]; k++) {
            matters = matters && !slice_is(r->params[i].name, ignored[k]);
        }
        hash =
            matters ? hash64_mix(hash + hash64_pair(r->params[i].name, r->params[i].value)) : hash;
    }
    struct route_query query;
    route_query_get(r, &query);
    if (format->policy_section != NULL) { /* a rule of the policy can name the gateway */
        hash = hash64_mix(hash64(hash, query.gateway));
    }
    for (unsigned i = 0; i < table->n; i++) {
        hash = route_query_assigns(&query, &table->routes[i]) ? hash : hash64_mix(hash + i + 1);
    }
    return route_zone_is_possible(r) ? hash64(hash, api_caller_zone(r)) : hash;
}

static struct shared_text *shared_find(uint64_t request)
{
    for (unsigned i = 0; i < SHARED_TEXTS_MAX; i++) {
        if (shared_texts[i].request == request) {
            return &shared_texts[i];
        }
    }
    return &shared_texts[shared_next++ % SHARED_TEXTS_MAX];
}

void route_render_shared(struct api_req *r, const struct route_format *format, struct buf *out)
{
    const struct route_table *table = route_table(r);
    const struct backend_summary cached = backend_cache_summary(r);
    struct render_options options;
    (void)render_options_parse(r, format, &options); /* they are valid */
    if (table == NULL || !cached.is_current || cached.n_instances < SHARED_INSTANCES_MIN ||
        !options.is_inline || api_flag(r, "filter") || !reg_instances_are_all_visible(r->acl)) {
        route_render(r, format, table, out);
        return;
    }
    if (!api_is_long_read(r)) {
        out->failed = true; /* the read restarts on a thread */
        return;
    }
    const uint64_t request = shared_request_hash(r, format, table) + (uint64_t)cached.origin_ns;
    pthread_mutex_lock(&shared_lock);
    struct shared_text *shared = shared_find(request);
    if (shared->request != request || shared->state != cached.hash) {
        buf_reset(&shared->text);
        shared->text.max = out->max;
        buf_reset(&shared->lossy);
        buf_add_slice(&shared->lossy, render_plan(r, format, table, &shared->text));
    }
    buf_add_slice(out, buf_slice(&shared->text));
    out->failed = out->failed || !buf_ok(&shared->text) || !buf_ok(&shared->lossy);
    render_set_lossy(r, out, buf_slice(&shared->lossy));
    shared->request = request;
    shared->state = cached.hash;
    if (!buf_ok(out) || shared->text.len > SHARED_SIZE_MAX) {
        buf_fini(&shared->text);
        shared->request = 0;
    }
    pthread_mutex_unlock(&shared_lock);
}
