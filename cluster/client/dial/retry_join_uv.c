/* The last result of each address is stored, so that a new result replaces it in the server list. A
 * failed lookup keeps the last result. */
#include "cluster/client/dial/retry_join.h"

#include "base/log/log.h"
#include "transport/discovery/discovery.h"

enum { RESOLVE_MS = 2000, RESOLVE_LOG_MS = 60000 };

struct join_name {
    struct retry_join *join;
    const char *text;
    struct discovery *discovery; /* NULL: @text is an address or a host name */
    struct join_lookup *lookup;  /* NULL: none is in progress */
    struct buf resolved;         /* the addresses of the last result, each followed by a NUL */
    uint64_t next_log_ms;
};

struct retry_join {
    struct retry_join_options options;
    uv_timer_t timer;
    bool enabled;
    struct join_name names[];
};

/* Returns the address after @previous in the last result of @name, or NULL. */
static const char *retry_join_next(const struct join_name *name, const char *previous)
{
    const size_t at =
        previous == NULL ? 0 : (size_t)(previous - name->resolved.p) + strlen(previous) + 1;
    return at < name->resolved.len ? name->resolved.p + at : NULL;
}

static bool retry_join_has(const struct retry_join *join, const char *address)
{
    for (size_t i = 0; i < join->options.count; i++) {
        for (const char *one = NULL; (one = retry_join_next(&join->names[i], one)) != NULL;) {
            if (strcmp(one, address) == 0) {
                return true;
            }
        }
    }
    return false;
}

static void retry_join_on_result(void *arg, const struct join_result *result)
{
    struct join_name *name = arg;
    struct server_list *servers = name->join->options.servers;
    const uint64_t now_ms = uv_now(name->join->options.loop);
    name->lookup = NULL;
    if (result->status != 0) {
        if (now_ms >= name->next_log_ms) {
            name->next_log_ms = now_ms + RESOLVE_LOG_MS;
            log_warn("agent.client", "Failed to resolve a join address: address=%s error=\"%s\"",
                     name->text, result->why.text);
        }
        return;
    }
    struct join_name before = *name;
    name->resolved = (struct buf)BUF_INIT;
    for (unsigned i = 0; i < result->count; i++) {
        buf_add(&name->resolved, result->addresses[i], strlen(result->addresses[i]) + 1);
        /* An address that does not fit into the list is left out. */
        (void)server_list_add(servers, slice_str(result->addresses[i]), SERVER_FROM_CONFIG);
    }
    for (const char *one = NULL; (one = retry_join_next(&before, one)) != NULL;) {
        if (!retry_join_has(name->join, one)) {
            server_list_remove(servers, one, SERVER_FROM_CONFIG);
        }
    }
    buf_fini(&before.resolved);
}

static void retry_join_on_discovered(void *arg, const struct discovery_result *found)
{
    const struct join_name *name = arg;
    struct join_result result;
    join_result_from_discovery(&result, found, name->join->options.ports);
    if (result.status == 0) { /* a failure has been logged */
        retry_join_on_result(arg, &result);
    }
}

static void retry_join_resolve(uv_timer_t *timer)
{
    struct retry_join *join = container_of(timer, struct retry_join, timer);
    for (size_t i = 0; i < join->options.count; i++) {
        struct join_name *name = &join->names[i];
        struct join_result now;
        if (name->discovery != NULL) {
            discovery_start(name->discovery);
            continue;
        }
        if (name->lookup != NULL) {
            continue;
        }
        name->lookup = join_lookup_start(join->options.loop, name->text, join->options.ports, &now,
                                         retry_join_on_result, name);
        if (name->lookup == NULL) {
            retry_join_on_result(name, &now);
        }
    }
}

struct retry_join *retry_join_new(const struct retry_join_options *options)
{
    struct retry_join *join = calloc(1, sizeof *join + options->count * sizeof join->names[0]);
    if (join == NULL) {
        return NULL;
    }
    join->options = *options;
    (void)uv_timer_init(options->loop, &join->timer); /* cannot fail */
    for (size_t i = 0; i < options->count; i++) {
        struct join_name *name = &join->names[i];
        *name = (struct join_name){.join = join, .text = options->addresses[i]};
        if (discovery_kind_of(name->text) == DISCOVERY_NONE) {
            continue;
        }
        name->discovery =
            discovery_new(options->loop, name->text, AF_UNSPEC, retry_join_on_discovered, name);
        if (name->discovery == NULL) {
            retry_join_close(join);
            return NULL;
        }
    }
    return join;
}

void retry_join_enable(struct retry_join *join, bool enable)
{
    if (enable == join->enabled || join->options.count == 0) {
        return;
    }
    join->enabled = enable;
    if (!enable) {
        (void)uv_timer_stop(&join->timer); /* cannot fail */
        return;
    }
    retry_join_resolve(&join->timer);
    (void)uv_timer_start(&join->timer, retry_join_resolve, RESOLVE_MS, RESOLVE_MS); /* likewise */
}

bool retry_join_is_resolving(const struct retry_join *join)
{
    for (size_t i = 0; i < join->options.count; i++) {
        if (join->names[i].lookup != NULL || discovery_is_pending(join->names[i].discovery)) {
            return true;
        }
    }
    return false;
}

static void retry_join_on_closed(uv_handle_t *timer)
{
    free(container_of(timer, struct retry_join, timer));
}

void retry_join_close(struct retry_join *join)
{
    if (join == NULL) {
        return;
    }
    for (size_t i = 0; i < join->options.count; i++) {
        join_lookup_cancel(join->names[i].lookup);
        discovery_close(join->names[i].discovery);
        buf_fini(&join->names[i].resolved);
    }
    uv_close((uv_handle_t *)&join->timer, retry_join_on_closed);
}
