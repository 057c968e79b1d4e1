/* Fetches, updates and the life cycle of the subscriptions.
 *
 * Updates have no subscription ID. After an eviction, updates of the old subscription can still
 * arrive for a new entry of the same name. Changes are therefore ignored until the entry is cached.
 * A complete update is correct whichever subscription it belongs to. */
#include "cluster/client/subscriptions.h"

#include <assert.h>
#include <stdlib.h>

#include "base/log/log.h"
#include "base/log/metrics.h"
#include "cluster/client/subscriptions_private.h"
#include "registry/acl/acl_book.h"

enum {
    REQUESTS_MAX = 65536,
    FETCH_TIMEOUT_MS = 3000,
    DEADLINE_CHECK_MS = 1000,
    MAINTENANCE_MS = 60 * 1000,
    WARNING_INTERVAL_MS = 10 * 60 * 1000
};

static_assert((int)AGENT_CLUSTER_ID == (int)REG_CACHE_CLUSTER_ID, "one cluster ID");

static bool subscriptions_is_local_node(const struct subscriptions *subscriptions,
                                        enum reg_cache_kind kind,
                                        struct slice name)
{
    return kind == REG_CACHE_NODE && slice_ieq(name, slice_str(subscriptions->options.node));
}

static bool subscriptions_is_permanent(const struct subscriptions *subscriptions,
                                       enum reg_cache_kind kind,
                                       struct slice name)
{
    return kind == REG_CACHE_SYSTEM || subscriptions_is_local_node(subscriptions, kind, name) ||
           (kind == REG_CACHE_SERVICE && slice_ieq(name, SLICE_LIT("consul")));
}

static struct cache_entry *subscriptions_add(struct subscriptions *subscriptions,
                                             enum reg_cache_kind kind,
                                             struct slice name)
{
    return cache_entry_new(subscriptions, kind, name,
                           subscriptions_is_permanent(subscriptions, kind, name));
}

/* ---- denials ---- */

/* Returns the key under which a denial is cached. A token has none. */
static uint64_t subscriptions_denial_key(enum reg_cache_kind kind, struct slice name)
{
    if (kind != REG_CACHE_SERVICE && kind != REG_CACHE_NODE) {
        return 0;
    }
    return reg_watch_key(kind == REG_CACHE_SERVICE ? REG_W_SERVICE : REG_W_NODE, name);
}

static void subscriptions_forget_denials(struct subscriptions *subscriptions)
{
    for (size_t i = 0; i < DENIAL_SLOTS; i++) {
        atomic_store(&subscriptions->denials[i], 0);
    }
}

static void subscriptions_note_cause(struct subscriptions *subscriptions,
                                     enum reg_cache_kind kind,
                                     struct slice name,
                                     const char *cause)
{
    atomic_store(&subscriptions->causes[subscriptions_denial_key(kind, name) % DENIAL_SLOTS],
                 cause);
}

static const char *subscriptions_denial(struct reg_cache_port *port, uint64_t key)
{
    const char *cause =
        atomic_load(&container_of(port, struct subscriptions, port)->causes[key % DENIAL_SLOTS]);
    return cause != NULL ? cause : "the name is invalid, or was evicted from the full cache";
}

/* Drops @entry, and makes fetches of its name fail until the next maintenance. */
static void subscriptions_reject(struct subscriptions *subscriptions, struct cache_entry *entry)
{
    const uint64_t key = subscriptions_denial_key(entry->kind, entry->name);
    if (key != 0) {
        atomic_store(&subscriptions->denials[key % DENIAL_SLOTS], key);
    }
    cache_entry_drop(subscriptions, entry);
}

/* Records and logs why a name cannot be cached. @reason is static. */
static void subscriptions_warn(struct subscriptions *subscriptions,
                               enum reg_cache_kind kind,
                               struct slice name,
                               const char *reason)
{
    const uint64_t now_ms = uv_now(subscriptions->options.loop);
    subscriptions_note_cause(subscriptions, kind, name, reason);
    if (now_ms < subscriptions->next_warning_ms) {
        return;
    }
    subscriptions->next_warning_ms = now_ms + WARNING_INTERVAL_MS;
    const struct slice shown = kind == REG_CACHE_TOKEN ? SLICE_LIT("(a token)") : name;
    log_warn("agent.cache",
             "Cannot cache a name, so its requests are forwarded and need a server: "
             "name=\"%.*s\" reason=\"%s\"",
             SLICE_ARGS(shown), reason);
}

static void subscriptions_log_denial(struct subscriptions *subscriptions,
                                     const struct reg_update *update)
{
    if (update->denial != REG_DENIAL_PERMISSION) {
        subscriptions_warn(subscriptions, update->kind, update->name,
                           update->denial == REG_DENIAL_SIZE
                               ? "it has too many records, or they are too large"
                               : "the server has too many subscriptions");
        return;
    }
    subscriptions_note_cause(
        subscriptions, update->kind, update->name,
        "its acl.tokens.agent needs service:read for it, and node:read for all nodes");
    if (!subscriptions->logged_permission) {
        subscriptions->logged_permission = true;
        log_warn("agent.cache",
                 "The agent's tokens cannot fill the cache, so lookups are forwarded and need a "
                 "server. Replace acl.tokens.agent if it was deleted, has expired or was lost in a "
                 "restore. Otherwise give it the rules node_prefix \"\" { policy = \"read\" } "
                 "and service_prefix \"\" { policy = \"read\" }: name=\"%.*s\"",
                 SLICE_ARGS(update->name));
    }
}

/* ---- fetches ---- */

static void subscriptions_on_deadline(uv_timer_t *timer)
{
    struct subscriptions *subscriptions = timer->data;
    const uint64_t now_ms = uv_now(subscriptions->options.loop);
    bool waiting = false;
    for (struct list *link = subscriptions->entries.next; link != &subscriptions->entries;
         link = link->next) {
        struct cache_entry *entry = container_of(link, struct cache_entry, link);
        struct list *waiter;
        /* The subscription goes on, and serves later requests. */
        while (now_ms >= entry->deadline_ms && (waiter = list_pop(&entry->waiters)) != NULL) {
            subscriptions_note_cause(subscriptions, entry->kind, entry->name,
                                     "the server has not sent it yet");
            subscriptions_reply(container_of(waiter, struct reg_fetch_req, reply.link), E_DENIED);
        }
        waiting = waiting || !list_empty(&entry->waiters);
    }
    if (!waiting) {
        (void)uv_timer_stop(timer);
    }
}

static void subscriptions_wait(struct subscriptions *subscriptions,
                               struct cache_entry *entry,
                               struct reg_fetch_req *req)
{
    if (list_empty(&entry->waiters)) {
        entry->deadline_ms = uv_now(subscriptions->options.loop) + FETCH_TIMEOUT_MS;
    }
    list_push(&entry->waiters, &req->reply.link);
    if (!uv_is_active((uv_handle_t *)&subscriptions->deadline)) {
        (void)uv_timer_start(&subscriptions->deadline, subscriptions_on_deadline, DEADLINE_CHECK_MS,
                             DEADLINE_CHECK_MS);
    }
}

/* Subscribes to a name that has no entry. Returns NULL if it cannot be cached. */
static struct cache_entry *subscriptions_start(struct subscriptions *subscriptions,
                                               enum reg_cache_kind kind,
                                               struct slice name)
{
    if (!reg_cache_name_valid(kind, name)) {
        return NULL;
    }
    if (!subscriptions_is_permanent(subscriptions, kind, name) &&
        !subscriptions_make_room(subscriptions, kind)) {
        subscriptions_warn(subscriptions, kind, name, "the cache has too many names");
        return NULL;
    }
    struct cache_entry *entry = subscriptions_add(subscriptions, kind, name);
    if (entry != NULL) {
        cache_entry_subscribe(subscriptions, entry, 0);
    }
    return entry;
}

/* Returns the hash of the secret in @req. It skips each salt, except the last, for which the server
 * has reported that no token has the hash. */
static struct slice subscriptions_token_name(struct subscriptions *subscriptions,
                                             struct reg_fetch_req *req,
                                             unsigned char hash[REG_ACL_HASH])
{
    const struct acl_salts *salts = &subscriptions->salts;
    const struct slice name = slice_of((const char *)hash, REG_ACL_HASH);
    for (;; req->salt_position++) {
        acl_secret_hash(acl_salts_get(salts, req->salt_position), req->name, hash);
        const struct cache_entry *entry = cache_entry_find(subscriptions, REG_CACHE_TOKEN, name);
        if (entry == NULL || !entry->cached || !entry->empty ||
            req->salt_position + 1 >= salts->count) {
            return name;
        }
    }
}

static void subscriptions_serve(struct subscriptions *subscriptions, struct reg_fetch_req *req)
{
    unsigned char hash[REG_ACL_HASH];
    const struct slice name = req->kind == REG_CACHE_TOKEN
                                  ? subscriptions_token_name(subscriptions, req, hash)
                                  : req->name;
    struct cache_entry *entry = cache_entry_find(subscriptions, req->kind, name);
    if (!subscriptions->connected && (entry == NULL || !entry->cached)) {
        subscriptions_reply(req, E_CONN);
        return;
    }
    if (entry == NULL) {
        entry = subscriptions_start(subscriptions, req->kind, name);
    }
    if (entry == NULL) {
        subscriptions_reply(req, E_DENIED);
        return;
    }
    entry->used_ms = uv_now(subscriptions->options.loop);
    if (entry->cached) {
        subscriptions_reply(req, 0);
    } else {
        subscriptions_wait(subscriptions, entry, req);
    }
}

static void subscriptions_on_wakeup(uv_async_t *handle)
{
    struct subscriptions *subscriptions = handle->data;
    struct list requests;
    struct list *link;
    list_init(&requests);
    (void)queue_take(&subscriptions->requests, &requests);
    while ((link = list_pop(&requests)) != NULL) {
        subscriptions_serve(subscriptions, container_of(link, struct reg_fetch_req, reply.link));
    }
}

static int subscriptions_fetch(struct reg_cache_port *port, struct reg_fetch_req *req)
{
    struct subscriptions *subscriptions = container_of(port, struct subscriptions, port);
    const uint64_t key = subscriptions_denial_key(req->kind, req->name);
    if (key != 0 && atomic_load(&subscriptions->denials[key % DENIAL_SLOTS]) == key) {
        return E_DENIED;
    }
    req->salt_position = 0;
    return queue_push(&subscriptions->requests, &req->reply.link);
}

static void subscriptions_used(struct reg_cache_port *port, uint64_t key)
{
    atomic_bool *slot = &container_of(port, struct subscriptions, port)->used[key % USAGE_SLOTS];
    if (!atomic_load_explicit(slot, memory_order_relaxed)) {
        atomic_store_explicit(slot, true, memory_order_relaxed);
    }
}

struct reg_cache_port *subscriptions_port(struct subscriptions *subscriptions)
{
    return &subscriptions->port;
}

/* ---- the agent's own tokens ---- */

static void subscriptions_pin_token(struct subscriptions *subscriptions,
                                    struct slice salt,
                                    struct slice secret)
{
    unsigned char hash[REG_ACL_HASH];
    acl_secret_hash(salt, secret, hash);
    const struct slice name = slice_of((const char *)hash, sizeof hash);
    struct cache_entry *entry = cache_entry_find(subscriptions, REG_CACHE_TOKEN, name);
    if (entry == NULL) {
        entry = subscriptions_start(subscriptions, REG_CACHE_TOKEN, name);
    }
    if (entry == NULL) {
        return; /* the next maintenance tries again */
    }
    cache_entry_set_permanent(subscriptions, entry, true);
    if (subscriptions->n_blocking > 0 && entry->awaited && !entry->blocks_ready) {
        entry->blocks_ready = true;
        subscriptions->n_blocking++;
    }
}

/* Makes exactly the agent's own tokens permanent, so that their first use needs no server. */
static void subscriptions_pin_own_tokens(struct subscriptions *subscriptions)
{
    static const enum acl_own_token kinds[] = {ACL_OWN_DEFAULT, ACL_OWN_DNS, ACL_OWN_AGENT,
                                               ACL_OWN_REGISTRATION};
    char room[ACL_SECRET_MAX + 1];
    if (!subscriptions->connected || subscriptions->options.acl == NULL ||
        subscriptions->salts.count == 0) {
        return;
    }
    for (struct list *link = subscriptions->entries.next; link != &subscriptions->entries;
         link = link->next) {
        struct cache_entry *entry = container_of(link, struct cache_entry, link);
        if (entry->kind == REG_CACHE_TOKEN) {
            cache_entry_set_permanent(subscriptions, entry, false);
        }
    }
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        const struct slice secret = acl_own_get(subscriptions->options.acl, kinds[i], room);
        for (unsigned k = 0; secret.len > 0 && k < subscriptions->salts.count; k++) {
            subscriptions_pin_token(subscriptions, acl_salts_get(&subscriptions->salts, k), secret);
        }
    }
    explicit_bzero(room, sizeof room);
}

/* ---- updates ---- */

/* Reads the salts of the token hashes. Returns true if they have changed. */
static bool subscriptions_load_salt(struct subscriptions *subscriptions)
{
    struct acl_salts salts;
    reg_read_begin(subscriptions->reader);
    acl_salts_read(subscriptions->reader, &salts);
    reg_read_end(subscriptions->reader);
    const bool changed = memcmp(&salts, &subscriptions->salts, sizeof salts) != 0;
    subscriptions->salts = salts;
    return changed;
}

static void subscriptions_drop_tokens(struct subscriptions *subscriptions)
{
    struct list *next;
    for (struct list *link = subscriptions->entries.next; link != &subscriptions->entries;
         link = next) {
        next = link->next;
        struct cache_entry *entry = container_of(link, struct cache_entry, link);
        if (entry->kind == REG_CACHE_TOKEN) {
            cache_entry_drop(subscriptions, entry);
        }
    }
}

/* Applies an update of a name without which the agent cannot work. */
static int subscriptions_apply_essential(struct subscriptions *subscriptions,
                                         struct cache_entry *entry,
                                         struct slice payload)
{
    struct reg_update update;
    int rc = reg_update_decode(payload, &update);
    if (rc == 0 && update.status == REG_UPDATE_DENIED) {
        rc = E_TOOBIG;
    }
    if (rc == 0) {
        rc = subscriptions_store_update(subscriptions, &update);
    }
    if (rc == E_NOSPACE) { /* the registrations must still reach the catalog */
        subscriptions_warn(subscriptions, entry->kind, entry->name, "the disk is full");
    } else if (rc != 0) {
        log_error("agent.cache",
                  "Cannot apply the servers' records of this node or of the ACL system. Upgrade "
                  "this agent, or reduce the node's registrations: error=\"%s\"",
                  err_text(rc));
        return E_PROTO;
    }
    (void)cache_entry_load(subscriptions, entry); /* the hash is not needed */
    if (entry->kind == REG_CACHE_SYSTEM && subscriptions_load_salt(subscriptions)) {
        if (subscriptions->salts.count < 2) { /* otherwise the cached hashes can still be valid */
            subscriptions_drop_tokens(subscriptions);
        }
        subscriptions_pin_own_tokens(subscriptions);
    }
    cache_entry_settle(subscriptions, entry, 0);
    if (entry->kind == REG_CACHE_NODE) {
        subscriptions->options.on_local_node(subscriptions->options.arg, &update);
    } else if (update.status != REG_UPDATE_UNCHANGED) {
        subscriptions_forget_denials(subscriptions); /* the anonymous token may read more */
    }
    return 0;
}

/* Settles @entry, whose hash no token has. Its waiters continue with the next salt. */
static void subscriptions_try_next_salt(struct subscriptions *subscriptions,
                                        struct cache_entry *entry)
{
    struct list waiters;
    struct list *link;
    list_init(&waiters);
    while ((link = list_pop(&entry->waiters)) != NULL) {
        list_push(&waiters, link);
    }
    cache_entry_settle(subscriptions, entry, 0);
    while ((link = list_pop(&waiters)) != NULL) {
        subscriptions_serve(subscriptions, container_of(link, struct reg_fetch_req, reply.link));
    }
}

static void subscriptions_apply(struct subscriptions *subscriptions,
                                struct cache_entry *entry,
                                struct slice payload)
{
    struct reg_update update;
    int rc = reg_update_decode(payload, &update);
    if (rc == 0) {
        rc = subscriptions_store_update(subscriptions, &update);
    }
    if (rc == 0 && update.items.len > 0 && !subscriptions_fit_size(subscriptions, entry)) {
        rc = E_FULL;
    }
    if (rc != 0) {
        subscriptions_warn(subscriptions, entry->kind, entry->name,
                           rc == E_FULL ? "the cache has reached 64 MiB" : err_text(rc));
        subscriptions_reject(subscriptions, entry);
        return;
    }
    (void)cache_entry_load(subscriptions, entry); /* the hash is not needed */
    if (entry->kind == REG_CACHE_TOKEN && entry->permanent && !entry->empty &&
        !entry->blocks_ready && update.status != REG_UPDATE_UNCHANGED) {
        subscriptions_forget_denials(subscriptions);
        subscriptions->options.on_own_token(subscriptions->options.arg);
    }
    if (entry->kind == REG_CACHE_TOKEN && entry->empty) {
        subscriptions_try_next_salt(subscriptions, entry);
    } else {
        cache_entry_settle(subscriptions, entry, 0);
    }
}

static int subscriptions_receive(struct subscriptions *subscriptions, struct slice payload)
{
    struct reg_update update;
    if (reg_update_decode_header(payload, &update) != 0 ||
        update.store_index < subscriptions->store_index) {
        return E_PROTO;
    }
    subscriptions->store_index = update.store_index;
    struct cache_entry *entry = cache_entry_find(subscriptions, update.kind, update.name);
    if (entry == NULL) {
        return 0;
    }
    const bool is_local = subscriptions_is_local_node(subscriptions, update.kind, update.name);
    if (is_local && entry->blocks_ready && update.status != REG_UPDATE_COMPLETE &&
        update.status != REG_UPDATE_DENIED) {
        return E_PROTO;
    }
    if (is_local || update.kind == REG_CACHE_SYSTEM) {
        return subscriptions_apply_essential(subscriptions, entry, payload);
    }
    if (update.status == REG_UPDATE_DENIED) {
        subscriptions_log_denial(subscriptions, &update);
        subscriptions_reject(subscriptions, entry);
    } else if (entry->cached || update.status == REG_UPDATE_COMPLETE) {
        subscriptions_apply(subscriptions, entry, payload);
    }
    return 0;
}

int subscriptions_on_part(struct subscriptions *subscriptions, struct slice payload)
{
    subscriptions->parts.max = REG_UPDATE_SIZE_MAX;
    buf_add_slice(&subscriptions->parts, payload);
    return buf_ok(&subscriptions->parts) ? 0 : E_PROTO;
}

int subscriptions_on_update(struct subscriptions *subscriptions, struct slice payload)
{
    if (subscriptions->parts.len == 0) {
        return subscriptions_receive(subscriptions, payload);
    }
    int rc = subscriptions_on_part(subscriptions, payload);
    struct buf whole = subscriptions->parts;
    subscriptions->parts = (struct buf)BUF_INIT;
    rc = rc == 0 ? subscriptions_receive(subscriptions, buf_slice(&whole)) : rc;
    buf_fini(&whole);
    return rc;
}

/* ---- the connection ---- */

/* Subscribes to the service `consul`, which SOA and NS responses need, unless it has an entry. */
static void subscriptions_request_servers(struct subscriptions *subscriptions)
{
    const struct slice name = SLICE_LIT("consul");
    if (subscriptions->connected &&
        cache_entry_find(subscriptions, REG_CACHE_SERVICE, name) == NULL) {
        (void)subscriptions_start(subscriptions, REG_CACHE_SERVICE, name); /* or later */
    }
}

void subscriptions_connect(struct subscriptions *subscriptions, const struct agent_welcome *welcome)
{
    reg_cache_set_cluster(subscriptions->options.store, welcome->cluster);
    reg_commit(subscriptions->options.store);
    subscriptions->connected = true;
    subscriptions->store_index = 0;
    subscriptions_forget_denials(subscriptions);
    /* REG_CACHE_SYSTEM and the local node are the first entries. */
    for (struct list *link = subscriptions->entries.next; link != &subscriptions->entries;
         link = link->next) {
        struct cache_entry *entry = container_of(link, struct cache_entry, link);
        const uint64_t hash = cache_entry_load(subscriptions, entry);
        const bool is_local = subscriptions_is_local_node(subscriptions, entry->kind, entry->name);
        cache_entry_subscribe(subscriptions, entry, is_local ? 0 : hash);
    }
    subscriptions_request_servers(subscriptions);
    subscriptions_pin_own_tokens(subscriptions);
    for (struct list *link = subscriptions->entries.next; link != &subscriptions->entries;
         link = link->next) {
        container_of(link, struct cache_entry, link)->blocks_ready = true;
    }
    subscriptions->n_blocking = subscriptions->n_entries;
}

bool subscriptions_ready(const struct subscriptions *subscriptions)
{
    return subscriptions->connected && subscriptions->n_blocking == 0;
}

void subscriptions_disconnect(struct subscriptions *subscriptions)
{
    subscriptions->connected = false;
    buf_fini(&subscriptions->parts);
    subscriptions_forget_denials(subscriptions);
    struct list *next;
    for (struct list *link = subscriptions->entries.next; link != &subscriptions->entries;
         link = next) {
        next = link->next;
        struct cache_entry *entry = container_of(link, struct cache_entry, link);
        if (entry->cached || entry->permanent) {
            cache_entry_settle(subscriptions, entry, E_CONN);
        } else {
            cache_entry_free(subscriptions, entry, E_CONN);
        }
    }
}

void subscriptions_tokens_changed(struct subscriptions *subscriptions)
{
    subscriptions_forget_denials(subscriptions);
    subscriptions_request_servers(subscriptions);
    subscriptions_pin_own_tokens(subscriptions);
}

/* ---- life cycle ---- */

static void subscriptions_on_maintenance(uv_timer_t *timer)
{
    struct subscriptions *subscriptions = timer->data;
    subscriptions_evict_unused(subscriptions);
    subscriptions_tokens_changed(subscriptions); /* a limit may no longer apply */
}

struct restoration {
    struct subscriptions *subscriptions;
    bool failed;
};

static void subscriptions_restore_name(void *arg, enum reg_cache_kind kind, struct slice name)
{
    struct restoration *restoration = arg;
    if (cache_entry_find(restoration->subscriptions, kind, name) == NULL &&
        subscriptions_add(restoration->subscriptions, kind, name) == NULL) {
        restoration->failed = true;
    }
}

/* Creates the entries of the essential names, and of the names that the last run has cached. */
static bool subscriptions_restore(struct subscriptions *subscriptions)
{
    struct restoration restoration = {.subscriptions = subscriptions};
    subscriptions_restore_name(&restoration, REG_CACHE_SYSTEM, slice_of(NULL, 0));
    subscriptions_restore_name(&restoration, REG_CACHE_NODE,
                               slice_str(subscriptions->options.node));
    reg_read_begin(subscriptions->reader);
    reg_cache_each_name(subscriptions->reader, subscriptions_restore_name, &restoration);
    reg_read_end(subscriptions->reader);
    for (struct list *link = subscriptions->entries.next; link != &subscriptions->entries;
         link = link->next) {
        (void)cache_entry_load(subscriptions, container_of(link, struct cache_entry, link));
    }
    (void)subscriptions_load_salt(subscriptions); /* the cached tokens have this salt */
    return !restoration.failed;
}

static void subscriptions_release_entries(struct subscriptions *subscriptions)
{
    struct list *link;
    while ((link = list_pop(&subscriptions->entries)) != NULL) {
        cache_entry_free(subscriptions, container_of(link, struct cache_entry, link), E_CANCELED);
    }
    buf_fini(&subscriptions->parts);
    reg_reader_close(subscriptions->reader);
}

int subscriptions_new(struct subscriptions **out,
                      const struct subscriptions_options *options,
                      struct errmsg *e)
{
    struct subscriptions *subscriptions = calloc(1, sizeof *subscriptions);
    if (subscriptions == NULL) {
        return err_set(e, E_NOMEM, "out of memory");
    }
    subscriptions->port =
        (struct reg_cache_port){subscriptions_fetch, subscriptions_used, subscriptions_denial};
    subscriptions->options = *options;
    subscriptions->names_metric = metrics_declare(
        &(struct metric_spec){.kind = METRIC_GAUGE,
                              .name = "rollcall.client.cache_names",
                              .help = "Services, nodes and tokens in the cache of a client agent"});
    list_init(&subscriptions->entries);
    int rc = reg_reader_open(options->store, NULL, NULL, &subscriptions->reader);
    if (rc == 0 && !subscriptions_restore(subscriptions)) {
        rc = E_NOMEM;
    }
    if (rc != 0) {
        subscriptions_release_entries(subscriptions);
        free(subscriptions);
        return err_set(e, rc, "cannot load the cached names: %s", err_text(rc));
    }
    mailbox_open(&subscriptions->mailbox, options->loop, subscriptions_on_wakeup);
    queue_init(&subscriptions->requests, REQUESTS_MAX, mailbox_wake, &subscriptions->mailbox);
    (void)uv_timer_init(options->loop, &subscriptions->maintenance); /* these cannot fail */
    (void)uv_timer_init(options->loop, &subscriptions->deadline);
    (void)uv_timer_start(&subscriptions->maintenance, subscriptions_on_maintenance, MAINTENANCE_MS,
                         MAINTENANCE_MS);
    subscriptions->mailbox.handle.data = subscriptions;
    subscriptions->maintenance.data = subscriptions;
    subscriptions->deadline.data = subscriptions;
    subscriptions->open_handles = 3;
    *out = subscriptions;
    return 0;
}

static void subscriptions_on_closed(uv_handle_t *handle)
{
    struct subscriptions *subscriptions = handle->data;
    if (--subscriptions->open_handles == 0) {
        queue_fini(&subscriptions->requests);
        free(subscriptions);
    }
}

void subscriptions_close(struct subscriptions *subscriptions)
{
    struct list requests;
    struct list *link;
    list_init(&requests);
    queue_close(&subscriptions->requests);
    (void)queue_take(&subscriptions->requests, &requests);
    while ((link = list_pop(&requests)) != NULL) {
        subscriptions_reply(container_of(link, struct reg_fetch_req, reply.link), E_CANCELED);
    }
    subscriptions_release_entries(subscriptions);
    mailbox_close(&subscriptions->mailbox, subscriptions_on_closed);
    uv_close((uv_handle_t *)&subscriptions->maintenance, subscriptions_on_closed);
    uv_close((uv_handle_t *)&subscriptions->deadline, subscriptions_on_closed);
}
