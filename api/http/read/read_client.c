/* On a client agent, loop_moment() reports a known leader exactly while the agent is connected. */
#include "api/http/read/read_client.h"

#include "api/http/read/blocking.h"
#include "registry/cache/cache.h"

static bool read_client_uses_cache(const struct request *r)
{
    return r->pub.server->client != NULL && r->pub.endpoint->on_client == ON_CLIENT_CACHED;
}

bool read_client_downgrade(const struct api_loop *a, struct read_options *o)
{
    const bool allowed = a->server->client != NULL && !a->server->settings.never_stale &&
                         !o->consistent && !o->leader && o->max_stale_ns == 0;
    o->stale = o->stale || allowed;
    return allowed;
}

static bool read_client_denies_when_down(const struct request *r)
{
    return r->pub.server->settings.acl_down_deny && r->pub.acl != NULL;
}

bool read_client_needs_servers(const struct request *r)
{
    struct read_options options = r->read;
    return read_client_uses_cache(r) &&
           (read_client_denies_when_down(r) ||
            (!options.stale && !read_client_downgrade(r->loop, &options)));
}

static bool read_client_keeps_waiting(void *arg, struct waiter *w)
{
    (void)arg;
    return !waiter_exchange(w)->wait_needs_servers;
}

void read_client_wake_strict(struct api_loop *a)
{
    blocking_hurry(a->blocking, read_client_keeps_waiting, NULL);
}

const char *read_client_explain_denial(struct request *r)
{
    return request_describe_outage(
        r, "Permission denied: acl.down_policy is \"deny\", and the servers are unavailable");
}

static bool read_client_refuse(struct api_resource *res, int status, const char *error)
{
    *res = (struct api_resource){.status = status, .error = error};
    return false;
}

bool read_client_admits(struct request *r, struct api_resource *res)
{
    if (!read_client_uses_cache(r)) {
        return true;
    }
    bool connected;
    uint64_t age_ms;
    api_contact(&r->pub, &connected, &age_ms);
    if (!connected && read_client_denies_when_down(r)) {
        return read_client_refuse(res, 403, read_client_explain_denial(r));
    }
    if (!connected && !r->read.stale) {
        return read_client_refuse(res, 500, request_explain_outage(r));
    }
    if (!reg_cache_contains(r->pub.reader, REG_CACHE_SERVICE, r->pub.tail) ||
        reg_cache_is_abridged(r->pub.reader, r->pub.tail)) {
        *res = (struct api_resource){
            .status = 500,
            .error = "The service was removed from this agent's cache; repeat the request",
            .evicted = true};
        return false;
    }
    return true;
}

bool read_client_forward(struct request *r, const struct api_resource *res)
{
    if (!res->evicted || r->on_evicted == NULL || r->exchange == NULL) {
        return false;
    }
    r->on_evicted(r);
    return true;
}

bool read_client_admits_cached(struct request *r)
{
    if (!read_client_uses_cache(r)) {
        return true;
    }
    struct api_resource unused;
    reg_read_begin(r->pub.reader);
    const bool admits = read_client_admits(r, &unused);
    reg_read_end(r->pub.reader);
    return admits;
}
