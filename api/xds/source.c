/* The key of a source is its listener, its view of the ACLs and the four parts of its target, in
 * lower case. All tokens that can see every instance have the view 0.
 *
 * A changed source waits in the queue that the hash of its service selects, and the queues take
 * turns. Thousands of targets of one large service therefore do not delay the other services.
 *
 * A zone without an instance gets the same assignment as no zone. The number of assignments
 * therefore depends on the catalog, and not on the zones that clients name. */
#include "api/xds/source.h"

#include <stdatomic.h>

#include "api/xds/assignment.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "base/log/problems.h"
#include "registry/cache/cache.h"
#include "registry/query/visibility.h"

enum { NO_ZONE = 0, OMISSION_COUNTERS = 4096 };

/* The number of sources with an omission in all threads, by the hash of their service. After a
 * collision, a problem expires instead of being cleared. */
static atomic_uint omission_counters[OMISSION_COUNTERS];

struct xds_source {
    struct hash_node node;
    struct xds_context *context;
    struct acl_who *who; /* a reference; NULL for the view 0 */
    uint64_t view;
    const void *listener;
    struct xds_target target; /* it points into @text */
    struct list watchers;
    struct reg_sub sub;
    struct xds_change_queue *queue;
    struct list in_changed;
    struct xds_fetch fetch;
    bool has_fetched;      /* since the last tick */
    int error;             /* E_CONN, E_DENIED, E_UNSUPPORTED, or another error that may pass */
    unsigned n_localities; /* the most that a priority has had */

    /* The last reading. */
    uint64_t n_readings;
    VECTOR(struct xds_assignment) assignments;
    struct hash_map zones; /* the keys of the instances' zones, if the service is zone-aware */
    struct buf omission;   /* the cause for CONDITION_XDS_OMITTED, if there is one */
    char text[];
};

static uint64_t source_zone_key(const struct xds_context *context, struct slice zone)
{
    return zone.len > 0 ? hash64(context->seed, zone) | 1 : NO_ZONE;
}

/* Keeps @queue in the context's list exactly while it has sources. */
static void source_queue_review(struct xds_context *context, struct xds_change_queue *queue)
{
    if (list_empty(&queue->sources)) {
        list_remove(&queue->link);
    } else if (list_empty(&queue->link)) {
        list_push(&context->changed_queues, &queue->link);
    }
}

static void source_mark_changed(struct xds_source *source)
{
    if (list_empty(&source->in_changed)) {
        list_push(&source->queue->sources, &source->in_changed);
        source_queue_review(source->context, source->queue);
    }
}

static void source_notify(struct xds_source *source)
{
    for (struct list *link = source->watchers.next; link != &source->watchers; link = link->next) {
        struct xds_watcher *watcher = container_of(link, struct xds_watcher, link);
        watcher->changed(watcher);
    }
}

/* ---- assignments ---- */

/* Returns the key of the assignment for @watcher. */
static uint64_t source_key_for(const struct xds_source *source, const struct xds_watcher *watcher)
{
    return hash_map_find(&source->zones, watcher->zone_key) != NULL ? watcher->zone_key : NO_ZONE;
}

static const struct xds_assignment *source_find(const struct xds_source *source, uint64_t zone_key)
{
    for (size_t i = 0; i < source->assignments.len; i++) {
        if (source->assignments.items[i].zone_key == zone_key) {
            return &source->assignments.items[i];
        }
    }
    return NULL;
}

static const struct xds_assignment *source_find_for(const struct xds_source *source,
                                                    const struct xds_watcher *watcher)
{
    const struct xds_assignment *found = source_find(source, source_key_for(source, watcher));
    const bool is_full = source->assignments.len >= XDS_SOURCE_ZONES_MAX;
    return found == NULL && is_full ? source_find(source, NO_ZONE) : found;
}

static void source_clear(struct xds_source *source)
{
    for (size_t i = 0; i < source->assignments.len; i++) {
        struct xds_assignment *assignment = &source->assignments.items[i];
        source->context->assignment_bytes -=
            assignment->shared->body.len + assignment->vacancies.len;
        answer_unref(assignment->shared);
        buf_fini(&assignment->vacancies);
    }
    source->assignments.len = 0;
    hash_map_clear(&source->zones);
}

/* Adds the assignment that @watcher lacks. Returns false if memory is exhausted. */
static bool source_encode(struct xds_source *source,
                          const struct xds_instances *instances,
                          const struct xds_watcher *watcher)
{
    const bool is_full = source->assignments.len >= XDS_SOURCE_ZONES_MAX;
    struct xds_assignment assignment = {
        .shared = answer_new(),
        .is_hidden = instances->is_hidden,
        .is_filtered = instances->is_filtered,
        .zone_key = is_full ? NO_ZONE : source_key_for(source, watcher)};
    if (assignment.shared == NULL) {
        return false;
    }
    struct buf *body = &assignment.shared->body;
    const struct slice zone = assignment.zone_key != NO_ZONE ? watcher->zone : slice_of(NULL, 0);
    struct xds_localities out = {body, &assignment.vacancies, source->n_localities};
    assignment.n_endpoints = xds_instances_encode(instances, zone, &out, &assignment.route);
    source->n_localities = out.n_used;
    buf_shrink(body);
    buf_shrink(&assignment.vacancies);
    assignment.hash = hash64(source->context->seed, buf_slice(body));
    if (!buf_ok(body) || !buf_ok(&assignment.vacancies) ||
        !vector_push(&source->assignments, &assignment)) {
        answer_unref(assignment.shared);
        buf_fini(&assignment.vacancies);
        return false;
    }
    source->context->assignment_bytes += body->len + assignment.vacancies.len;
    return true;
}

/* ---- conditions ---- */

static enum grpc_status source_explain(const struct xds_source *source, struct buf *cause)
{
    const struct slice service = source->target.service;
    if (source->error == E_CONN) {
        struct errmsg why = {""};
        source->context->server->client->explain(source->context->server->client, &why);
        buf_printf(cause, "This agent has not cached the service \"%.*s\", and has no server: %s",
                   SLICE_ARGS(service), why.text);
    } else if (source->error == E_DENIED) {
        buf_printf(cause, "This agent cannot cache the service \"%.*s\": %s", SLICE_ARGS(service),
                   xds_context_denial(source->context, service));
    } else if (source->error == E_UNSUPPORTED) {
        buf_add_str(cause,
                    "The ACL settings of this agent allow more than those of the servers. Remove "
                    "acl.enabled and acl.default_policy from the agent's configuration");
    } else {
        buf_printf(cause, "This agent cannot read the service \"%.*s\" now: %s",
                   SLICE_ARGS(service), err_text(source->error));
    }
    const bool is_lasting = source->error == E_DENIED || source->error == E_UNSUPPORTED;
    return is_lasting ? GRPC_FAILED_PRECONDITION : GRPC_UNAVAILABLE;
}

static void source_report(const struct xds_source *source)
{
    if (source->omission.len > 0) {
        problem_report(FROM_EVENT, CONDITION_XDS_OMITTED, source->target.service, "%.*s",
                       SLICE_ARGS(source->omission));
    }
    struct buf cause = BUF_INIT;
    if (source->error != 0 && source_explain(source, &cause) == GRPC_FAILED_PRECONDITION) {
        problem_report(FROM_EVENT, CONDITION_XDS_UNCACHED, source->target.service, "%.*s",
                       SLICE_ARGS(cause));
    }
    buf_fini(&cause);
}

static atomic_uint *source_omission_counter(const struct xds_source *source)
{
    return &omission_counters[hash64(HASH64_INIT, source->target.service) % OMISSION_COUNTERS];
}

static void source_note_omission(struct xds_source *source, const struct xds_instances *instances)
{
    const bool had_omission = source->omission.len > 0;
    const uint64_t previous_hash = hash64(HASH64_INIT, buf_slice(&source->omission));
    const size_t n_usable = instances->list.len - instances->n_unusable;
    buf_reset(&source->omission);
    if (instances->n_unusable > 0) {
        buf_printf(&source->omission,
                   "gRPC clients do not get %u of %zu healthy instances, such as \"%.*s\", because "
                   "they have no IP address or no port",
                   instances->n_unusable, instances->list.len, SLICE_ARGS(instances->unusable_id));
        xds_instances_explain_split(instances, &source->omission);
    } else if (n_usable > XDS_ENDPOINTS_MAX) {
        buf_printf(&source->omission, "gRPC clients get at most %d of %zu healthy instances",
                   XDS_ENDPOINTS_MAX, n_usable);
    }
    if (source->omission.len == 0) {
        if (had_omission && atomic_fetch_sub(source_omission_counter(source), 1) == 1) {
            problem_clear(CONDITION_XDS_OMITTED, source->target.service);
        }
    } else if (hash64(HASH64_INIT, buf_slice(&source->omission)) != previous_hash) {
        atomic_fetch_add(source_omission_counter(source), had_omission ? 0 : 1);
        source_report(source);
    }
}

static void source_set_error(struct xds_source *source, int error)
{
    const int previous = source->error;
    source->error = error;
    if (previous != error) {
        source_report(source);
    }
}

/* ---- reading ---- */

/* Returns 0 or E_NOMEM. Call it inside a read transaction. */
static int source_read_instances(struct xds_source *source)
{
    struct xds_context *context = source->context;
    struct xds_instances instances;
    (void)reg_read_as(context->reader, source->who != NULL ? source->who->acl : NULL);
    bool has_memory = xds_instances_read(&instances, context->reader, source->target);
    for (size_t i = 0; instances.is_zone_aware && i < instances.list.len; i++) {
        const uint64_t key = source_zone_key(context, instances.list.items[i].member.zone);
        (void)hash_map_put(&source->zones, key, 0); /* a missing zone is only not preferred */
    }
    for (struct list *link = source->watchers.next; has_memory && link != &source->watchers;
         link = link->next) {
        const struct xds_watcher *watcher = container_of(link, struct xds_watcher, link);
        has_memory =
            source_find_for(source, watcher) != NULL || source_encode(source, &instances, watcher);
    }
    source_note_omission(source, &instances);
    xds_instances_fini(&instances);
    return has_memory ? 0 : E_NOMEM;
}

/* Returns 0, E_NOTFOUND if the service must be fetched, E_UNSUPPORTED or E_NOMEM. */
static int source_read_store(struct xds_source *source)
{
    struct xds_context *context = source->context;
    const struct slice service = source->target.service;
    const bool has_cache = context->server->client != NULL && service.len > 0;
    const struct acl_mode mode = xds_context_acl_mode(context);
    int rc;
    reg_read_begin(context->reader);
    if (has_cache && acl_mode_is_laxer(context->reader, mode)) {
        rc = E_UNSUPPORTED;
    } else if (has_cache && !reg_cache_contains(context->reader, REG_CACHE_SERVICE, service)) {
        rc = E_NOTFOUND;
    } else {
        rc = source_read_instances(source);
    }
    reg_read_end(context->reader);
    return rc;
}

static void source_on_fetched(struct xds_fetch *fetch, int status)
{
    struct xds_source *source = container_of(fetch, struct xds_source, fetch);
    if (status == 0) {
        source_mark_changed(source);
    } else if (source->assignments.len == 0) {
        source_set_error(source, status);
        source_notify(source);
    }
}

/* Starts at most one fetch in a second. Returns the error that applies until its reply. */
static int source_fetch(struct xds_source *source)
{
    if (source->has_fetched || source->fetch.request != NULL) {
        return source->error;
    }
    source->has_fetched = true;
    const int rc =
        xds_fetch_start(&source->fetch, source->context, REG_CACHE_SERVICE, source->target.service);
    return rc != 0 ? rc : source->error;
}

bool xds_sources_read_next(struct xds_context *context)
{
    struct list *link = list_pop(&context->changed_queues);
    if (link == NULL) {
        return false;
    }
    struct xds_change_queue *queue = container_of(link, struct xds_change_queue, link);
    struct xds_source *source =
        container_of(list_pop(&queue->sources), struct xds_source, in_changed);
    const bool had_assignments = source->assignments.len > 0;
    source_queue_review(context, queue);
    source_clear(source);
    source->n_readings++;
    const int rc = source_read_store(source);
    if (rc != 0) {
        source_clear(source);
    } else if (!had_assignments && context->server->client != NULL) {
        /* The source that has reported it may have ended with its streams. */
        problem_clear(CONDITION_XDS_UNCACHED, source->target.service);
    }
    source_set_error(source, rc == E_NOTFOUND ? source_fetch(source) : rc);
    source_notify(source);
    return true;
}

/* Neither an eviction nor a change of the ACL mode always touches the service's watch key. */
static bool source_is_still_cached(const struct xds_source *source, struct acl_mode mode)
{
    struct reg_reader *reader = source->context->reader;
    if (source->context->server->client == NULL || source->target.service.len == 0) {
        return true;
    }
    reg_read_begin(reader);
    const bool is_cached = reg_cache_contains(reader, REG_CACHE_SERVICE, source->target.service) &&
                           !acl_mode_is_laxer(reader, mode);
    reg_read_end(reader);
    return is_cached;
}

void xds_sources_tick(struct xds_context *context)
{
    const struct acl_mode mode = xds_context_acl_mode(context);
    struct hash_cursor cursor = {0};
    for (struct hash_node *node; (node = hash_table_next(&context->sources, &cursor)) != NULL;) {
        struct xds_source *source = container_of(node, struct xds_source, node);
        source->has_fetched = false;
        xds_context_keep_cached(context, REG_W_SERVICE, source->target.service);
        if (source->assignments.len == 0 || !source_is_still_cached(source, mode)) {
            source_mark_changed(source);
        }
        if (context->n_ticks % XDS_REPORT_INTERVAL_S == 0) {
            source_report(source);
        }
    }
}

/* ---- watchers ---- */

static void source_on_change(struct reg_sub *sub)
{
    source_mark_changed(container_of(sub, struct xds_source, sub));
}

static uint64_t source_hash_part(uint64_t hash, struct slice part)
{
    for (size_t i = 0; i < part.len; i++) {
        hash = hash64_step(hash, (unsigned char)slice_lower(part.p[i]));
    }
    return hash64_step(hash, 0);
}

/* Copies @part in lower case to *@to, and advances that pointer. */
static struct slice source_copy_part(char **to, struct slice part)
{
    const struct slice copy = slice_of(*to, part.len);
    for (size_t i = 0; i < part.len; i++) {
        *(*to)++ = slice_lower(part.p[i]);
    }
    return copy;
}

static struct xds_source *source_new(struct xds_context *context, struct xds_target target)
{
    struct xds_source *source =
        calloc(1, sizeof *source + target.tag.len + target.service.len + target.port.len);
    if (source == NULL) {
        return NULL;
    }
    char *text = source->text;
    source->context = context;
    source->target.tag = source_copy_part(&text, target.tag);
    source->target.service = source_copy_part(&text, target.service);
    source->target.port = source_copy_part(&text, target.port);
    source->target.cluster = target.cluster;
    source->queue =
        &context->queues[hash64(context->seed, source->target.service) % XDS_CHANGE_QUEUES];
    source->sub.touched = source_on_change;
    source->fetch.done = source_on_fetched;
    list_init(&source->sub.link);
    list_init(&source->watchers);
    list_init(&source->in_changed);
    if (reg_watch_add(reg_reader_watch(context->reader), &source->sub, REG_W_SERVICE,
                      target.service) != 0) {
        free(source);
        return NULL;
    }
    return source;
}

/* Finds or creates the source. Returns 0, E_FULL or E_NOMEM. */
static int source_open(struct xds_source **out,
                       struct xds_context *context,
                       struct xds_target target,
                       struct acl_who *who,
                       const void *listener)
{
    const uint64_t view = who == NULL || reg_instances_are_all_visible(who->acl) ? 0 : who->view;
    uint64_t hash = source_hash_part(hash64_mix(context->seed + view), target.tag);
    hash = hash64_mix(source_hash_part(source_hash_part(hash, target.service), target.port));
    HASH_TABLE_MATCHES(node, &context->sources, hash) {
        *out = container_of(node, struct xds_source, node);
        const struct xds_target *known = &(*out)->target;
        if ((*out)->view == view && (*out)->listener == listener &&
            slice_ieq(known->service, target.service) && slice_ieq(known->tag, target.tag) &&
            slice_ieq(known->port, target.port) && known->cluster == target.cluster) {
            return 0;
        }
    }
    if (context->assignment_bytes > XDS_ASSIGNMENT_BYTES_MAX) {
        return E_FULL;
    }
    *out = source_new(context, target);
    if (*out == NULL) {
        return E_NOMEM;
    }
    (*out)->view = view;
    (*out)->listener = listener;
    (*out)->who = view != 0 ? acl_who_ref(who) : NULL;
    hash_table_insert(&context->sources, &(*out)->node, hash);
    return 0;
}

int xds_watcher_start(struct xds_watcher *watcher,
                      struct xds_context *context,
                      struct xds_target target,
                      struct acl_who *who)
{
    struct xds_source *source;
    const int rc = source_open(&source, context, target, who, watcher->listener);
    if (rc != 0) {
        return rc;
    }
    watcher->source = source;
    watcher->zone_key = source_zone_key(context, watcher->zone);
    list_push(&source->watchers, &watcher->link);
    if (source_find_for(source, watcher) == NULL) {
        source_mark_changed(source);
    }
    watcher->first_reading = source->n_readings + (list_empty(&source->in_changed) ? 0 : 1);
    return 0;
}

void xds_watcher_stop(struct xds_watcher *watcher)
{
    struct xds_source *source = watcher->source;
    if (source == NULL) {
        return;
    }
    watcher->source = NULL;
    list_remove(&watcher->link);
    if (!list_empty(&source->watchers)) {
        return;
    }
    hash_table_remove(&source->context->sources, &source->node);
    reg_watch_remove(reg_reader_watch(source->context->reader), &source->sub);
    list_remove(&source->in_changed);
    source_queue_review(source->context, source->queue);
    xds_fetch_cancel(&source->fetch);
    acl_who_unref(source->who);
    source_clear(source);
    vector_fini(&source->assignments);
    hash_map_fini(&source->zones);
    if (source->omission.len > 0) {
        atomic_fetch_sub(source_omission_counter(source), 1);
    }
    buf_fini(&source->omission);
    free(source);
}

const struct xds_assignment *xds_watcher_assignment(const struct xds_watcher *watcher)
{
    const struct xds_source *source = watcher->source;
    return source != NULL && source->n_readings >= watcher->first_reading
               ? source_find_for(source, watcher)
               : NULL;
}

bool xds_watcher_has_failed(const struct xds_watcher *watcher)
{
    const struct xds_source *source = watcher->source;
    return source->error != 0 && source->n_readings >= watcher->first_reading;
}

enum grpc_status xds_watcher_error(const struct xds_watcher *watcher, struct buf *cause)
{
    return source_explain(watcher->source, cause);
}
