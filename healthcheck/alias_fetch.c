/* One timer retries a failed fetch. While the node is cached, the same timer marks it as used, so
 * that a node without changes is not evicted.
 *
 * A reply of E_DENIED can also mean a timeout or a full cache. The cache retains only a refusal
 * by the servers, and then fails the next fetch immediately. The retry therefore tells them apart.
 */
#include "healthcheck/alias_fetch.h"

#include <stdlib.h>
#include <string.h>

#include "registry/cache/cache.h"
#include "registry/client_agent.h"

enum { FAILURES_MAX = 5 }; /* consecutive replies of E_DENIED before HC_ALIAS_FAILED */

#define ALIAS_RETRY_NS ((uint64_t)1000000000)
#define ALIAS_RETRY_DENIED_NS ((uint64_t)5000000000)
#define ALIAS_MARK_USED_NS ((uint64_t)300000000000)

struct hc_alias_fetch {
    struct reg_fetch_req request;
    struct hc *hc;
    struct hc_check *check; /* NULL: the check is gone, and the reply frees this structure */
    struct hc_timer timer;
    enum hc_alias_source source;
    bool in_flight;
    unsigned failures;
    char name[]; /* of a node, or the secret of a token */
};

static void alias_fetch_free(struct hc_alias_fetch *fetch)
{
    explicit_bzero(fetch->name, fetch->request.name.len);
    free(fetch);
}

static void alias_fetch_wait(struct hc_alias_fetch *fetch, uint64_t delay_ns)
{
    hc_schedule_set(&fetch->hc->loop.schedule, &fetch->timer, hc_loop_now() + delay_ns);
}

static void alias_fetch_on_timer(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc *hc = container_of(timer, struct hc_alias_fetch, timer)->hc;
    hc_changes_mark(&hc->changes, HC_TOPIC_ALIASES);
}

static void alias_fetch_on_reply(struct reg_reply *reply)
{
    struct hc_alias_fetch *fetch = container_of(reply, struct hc_alias_fetch, request.reply);
    fetch->hc->n_alias_fetches--;
    fetch->in_flight = false;
    if (fetch->check == NULL) {
        alias_fetch_free(fetch);
        return;
    }
    fetch->failures = fetch->request.status == E_DENIED ? fetch->failures + 1 : 0;
    if (fetch->failures >= FAILURES_MAX) {
        fetch->source = HC_ALIAS_FAILED;
    }
    if (fetch->source != HC_ALIAS_CACHED) {
        alias_fetch_wait(fetch, ALIAS_RETRY_NS);
    }
    hc_changes_mark(&fetch->hc->changes, HC_TOPIC_ALIASES);
}

static struct hc_alias_fetch *alias_fetch_new(struct hc_check *check,
                                              enum reg_cache_kind kind,
                                              struct slice name)
{
    struct hc_alias_fetch *fetch = calloc(1, sizeof *fetch + name.len);
    if (fetch == NULL) {
        return NULL;
    }
    memcpy(fetch->name, name.p, name.len);
    fetch->request =
        (struct reg_fetch_req){.reply = {.to = &check->hc->replies, .done = alias_fetch_on_reply},
                               .kind = kind,
                               .name = slice_of(fetch->name, name.len)};
    fetch->hc = check->hc;
    fetch->check = check;
    fetch->source = HC_ALIAS_PENDING;
    hc_timer_init(&fetch->timer, alias_fetch_on_timer);
    return fetch;
}

static void alias_fetch_submit(struct hc_alias_fetch *fetch)
{
    struct reg_cache_port *cache = fetch->hc->options.cache;
    if (fetch->in_flight || heap_is_set(&fetch->timer.node)) {
        return;
    }
    const int rc = cache->fetch(cache, &fetch->request);
    if (rc == 0) {
        fetch->in_flight = true;
        fetch->hc->n_alias_fetches++;
    } else if (rc == E_DENIED) {
        fetch->source = HC_ALIAS_DENIED;
        fetch->failures = 0;
        alias_fetch_wait(fetch, ALIAS_RETRY_DENIED_NS);
    } else {
        alias_fetch_wait(fetch, ALIAS_RETRY_NS);
    }
}

enum hc_alias_source hc_alias_fetch(struct hc_check *check, struct slice node)
{
    struct hc *hc = check->hc;
    if (check->alias_fetch == NULL) {
        check->alias_fetch = alias_fetch_new(check, REG_CACHE_NODE, node);
    }
    struct hc_alias_fetch *fetch = check->alias_fetch;
    if (fetch == NULL) {
        return HC_ALIAS_FAILED;
    }
    if (reg_cache_contains(hc->reader, REG_CACHE_NODE, node)) {
        fetch->source = HC_ALIAS_CACHED;
        fetch->failures = 0;
        hc->options.cache->used(hc->options.cache, reg_watch_key(REG_W_NODE, node));
        alias_fetch_wait(fetch, ALIAS_MARK_USED_NS);
        return HC_ALIAS_CACHED;
    }
    if (fetch->source == HC_ALIAS_CACHED) { /* it was evicted */
        fetch->source = HC_ALIAS_PENDING;
        hc_schedule_clear(&hc->loop.schedule, &fetch->timer);
    }
    alias_fetch_submit(fetch);
    return fetch->source;
}

static void alias_fetch_cancel(struct hc_alias_fetch **slot)
{
    struct hc_alias_fetch *fetch = *slot;
    if (fetch == NULL) {
        return;
    }
    *slot = NULL;
    fetch->check = NULL;
    hc_schedule_clear(&fetch->hc->loop.schedule, &fetch->timer);
    if (!fetch->in_flight) {
        alias_fetch_free(fetch);
    }
}

void hc_alias_fetch_token(struct hc_check *check, struct slice secret)
{
    if (check->token_fetch != NULL && !slice_eq(check->token_fetch->request.name, secret)) {
        alias_fetch_cancel(&check->token_fetch);
    }
    if (check->token_fetch == NULL) {
        check->token_fetch = alias_fetch_new(check, REG_CACHE_TOKEN, secret);
    }
    if (check->token_fetch != NULL) {
        alias_fetch_submit(check->token_fetch);
    }
}

void hc_alias_release(struct hc_check *check)
{
    alias_fetch_cancel(&check->alias_fetch);
    alias_fetch_cancel(&check->token_fetch);
}
