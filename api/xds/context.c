/* The connection thread owns a fetch request until its reply. The request therefore has its own
 * memory, so that a stream can end earlier. */
#include "api/xds/context.h"

#include <assert.h>
#include <stdlib.h>

struct xds_fetch_request {
    struct reg_fetch_req port_request;
    struct xds_context *context;
    struct xds_fetch *fetch; /* NULL: it was canceled */
    char name[];
};

struct acl_mode xds_context_acl_mode(struct xds_context *context)
{
    return context->book != NULL ? acl_book_mode(context->book) : (struct acl_mode){.on = false};
}

bool xds_context_is_disconnected(const struct xds_context *context)
{
    struct reg_client *client = context->server->client;
    return client != NULL && !client->status(client).connected;
}

void xds_context_keep_cached(const struct xds_context *context,
                             enum reg_watch_kind kind,
                             struct slice name)
{
    const struct reg_client *client = context->server->client;
    if (client != NULL) {
        client->cache->used(client->cache, reg_watch_key(kind, name));
    }
}

const char *xds_context_denial(const struct xds_context *context, struct slice service)
{
    struct reg_cache_port *cache = context->server->client->cache;
    return cache->denial(cache, reg_watch_key(REG_W_SERVICE, service));
}

static void fetch_request_free(struct xds_fetch_request *request)
{
    explicit_bzero(request->name, request->port_request.name.len); /* it can be a secret */
    free(request);
}

static void fetch_on_reply(struct reg_reply *reply)
{
    struct xds_fetch_request *request =
        container_of(reply, struct xds_fetch_request, port_request.reply);
    struct xds_fetch *fetch = request->fetch;
    const int status = request->port_request.status;
    request->context->n_fetches--;
    fetch_request_free(request);
    if (fetch != NULL) {
        fetch->request = NULL;
        fetch->done(fetch, status);
    }
}

int xds_fetch_start(struct xds_fetch *fetch,
                    struct xds_context *context,
                    enum reg_cache_kind kind,
                    struct slice name)
{
    assert(fetch->request == NULL);
    assert(name.len > 0);
    if (xds_context_is_disconnected(context)) {
        return E_CONN;
    }
    struct xds_fetch_request *request = malloc(sizeof *request + name.len);
    if (request == NULL) {
        return E_NOMEM;
    }
    memcpy(request->name, name.p, name.len);
    request->context = context;
    request->fetch = fetch;
    request->port_request =
        (struct reg_fetch_req){.reply = {.to = context->replies, .done = fetch_on_reply},
                               .kind = kind,
                               .name = slice_of(request->name, name.len)};
    list_init(&request->port_request.reply.link);
    struct reg_cache_port *cache = context->server->client->cache;
    const int rc = cache->fetch(cache, &request->port_request);
    if (rc != 0) {
        fetch_request_free(request);
        return rc;
    }
    fetch->request = request;
    context->n_fetches++;
    return 0;
}

void xds_fetch_cancel(struct xds_fetch *fetch)
{
    if (fetch->request != NULL) {
        fetch->request->fetch = NULL;
        fetch->request = NULL;
    }
}
