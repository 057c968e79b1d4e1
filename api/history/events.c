/* GET /v1/x/events: recent events, newest first.
 *
 * The change log is the main source, and its index serves the service, node and key filters. ACL
 * changes are interleaved by index. Cluster events are interleaved by time, because a restored
 * history has the indexes of another cluster. */
#include "api/endpoints/common.h"
#include "api/endpoints/undo_note.h"
#include "api/history/author_name.h"
#include "api/history/event_list.h"
#include "api/history/event_of.h"
#include "api/history/handlers.h"
#include "base/date.h"
#include "base/text/moment.h"
#include "registry/catalog/shared_id.h"

enum {
    LIMIT_DEFAULT = 40,
    LIMIT_MAX = 500,
    SCAN_MAX = 50000,           /* changes that one scan examines, and that one command adds */
    TIME_FILTER_KEEP_MS = 1000, /* a time such as -2h moves, so the cached response expires */
    CATALOG_KINDS = 1U << REG_KIND_SERVICE | 1U << REG_KIND_CHECK,
    KEY_KINDS = 1U << REG_KIND_KV,
};

/* Empty texts and times of 0 match everything. */
struct event_query {
    uint64_t limit;
    struct slice service;
    struct slice instance;
    struct slice node;
    struct slice key;
    struct slice by;
    unsigned types; /* see event_parse_types() */
    int64_t from_ms;
    int64_t to_ms;
};

struct event_scan {
    struct api_req *r;
    struct event_query query;
    struct event_list *list;
    struct reg_acl_changelog *acl_log; /* empty if ACL changes are not listed */
    uint64_t cluster_position;
    struct reg_cluster_event cluster_event; /* the next one, if @has_cluster_event */
    bool has_cluster_event;
    uint64_t author_index; /* the change whose author is @author */
    struct slice author;
    struct buf *reason; /* of the current event, with its note */
    unsigned examined;
    unsigned examined_keys;
    uint64_t resume_index; /* the first change that the scan limit excluded; 0 if there is none */
    int64_t resume_ms;
};

/* Returns an error message, or NULL. */
static const char *events_parse_query(struct api_req *r, struct event_query *query)
{
    struct slice value;
    *query = (struct event_query){.service = api_value(r, "service"),
                                  .instance = api_value(r, "instance"),
                                  .node = api_value(r, "node"),
                                  .key = api_value(r, "key"),
                                  .by = api_value(r, "by")};
    if ((api_param(r, "from", &value) && !api_time_ms(r, value, &query->from_ms)) ||
        (api_param(r, "to", &value) && !api_time_ms(r, value, &query->to_ms))) {
        return "Invalid value for ?from or ?to: must be " MOMENT_FORMS ", or an index";
    }
    if (!event_parse_types(api_value(r, "type"), &query->types)) {
        return "Invalid value for ?type: must be a comma-separated list of event types, such as "
               "key,acl";
    }
    return handler_limit(r, LIMIT_DEFAULT, LIMIT_MAX, &query->limit);
}

void events_find(struct api_req *r, struct api_resource *res)
{
    static const enum reg_watch_kind sources[] = {
        REG_W_INSTANCES,    REG_W_CHECKS,    REG_W_KVS,         REG_W_ACL_TOKENS,
        REG_W_ACL_POLICIES, REG_W_ACL_ROLES, REG_W_ACL_METHODS, REG_W_ACL_BINDINGS};
    struct event_query query;
    struct reg_cluster_event newest;
    uint64_t position = UINT64_MAX;
    if (!handler_params_ok(res, events_parse_query(r, &query))) {
        return;
    }
    res->index = reg_cluster_event_next(r->reader, &position, &newest) ? newest.index : 0;
    for (size_t i = 0; i < sizeof sources / sizeof sources[0]; i++) {
        const uint64_t index = reg_index(r->reader, sources[i], SLICE_LIT(""));
        res->index = index > res->index ? index : res->index;
    }
    /* Cluster events and the expiry of history touch no watch key. */
    handler_watch(res, REG_W_ANY, SLICE_LIT(""));
    res->keep_ms = query.from_ms != 0 || query.to_ms != 0 ? TIME_FILTER_KEEP_MS : 0;
    res->is_long = true;
}

/* Returns true if @wanted is the ID @stored, with or without its address suffix. */
static bool events_id_matches(struct slice wanted, struct slice stored)
{
    return slice_eq(wanted, stored) ||
           slice_eq(wanted, shared_id_plain(stored, shared_id_parse(stored).address));
}

/* Sets the author and the note of @e, and adds it to the list if it matches the query. */
static void add_event(struct event_scan *scan, struct event *e, const struct reg_author *by)
{
    const struct event_query *query = &scan->query;
    struct slice note = by->note;
    const bool has_author = by->accessor.len + by->address.len + by->server.len > 0;
    if (has_author && scan->author_index != e->index) {
        scan->author_index = e->index;
        scan->author = author_name(scan->r, by);
    }
    e->author = has_author ? scan->author : slice_of(NULL, 0); /* an expiry shares its index */
    if (slice_eq(e->author, by->address) ||
        slice_starts(e->author, SLICE_LIT(DEMAND_UNKNOWN_VIA))) {
        e->server = author_visible_server(scan->r, by);
    }
    e->is_undo = undo_note_strip(&note);
    if (e->type >= EVENT_KEY && note.len > 0) {
        e->reason = note;
    } else if (e->type >= EVENT_REGISTERED && e->type <= EVENT_DEREGISTERED && note.len > 0 &&
               by->address.len > 0) { /* the reason describes the change */
        buf_reset(scan->reason);
        buf_printf(scan->reason, "%.*s%s%.*s", SLICE_ARGS(e->reason), e->reason.len > 0 ? ": " : "",
                   SLICE_ARGS(note));
        e->reason = buf_slice(scan->reason);
    }
    /* The ID of an instance can pass from one service to another. */
    if ((query->service.len == 0 || slice_ieq(query->service, e->service)) &&
        (query->instance.len == 0 || events_id_matches(query->instance, e->instance)) &&
        (query->types & 1U << e->type) != 0 && e->ms >= query->from_ms &&
        (query->to_ms == 0 || e->ms <= query->to_ms) &&
        (author_matches(e->author, query->by) || author_matches(by->accessor, query->by))) {
        event_list_add(scan->list, e);
    }
}

/* A restore needs operator:read. For the other events, read access to all their nodes is enough. */
static bool cluster_event_is_visible(const struct acl *acl, const struct reg_cluster_event *c)
{
    const struct reg_election *election = &c->election;
    struct rd missing = reg_list_iter(election->missing);
    struct slice name;
    bool reads_nodes =
        c->kind != REG_EVENT_RESTORE && acl_may(acl, ACL_NODE, election->leader, ACL_READ) &&
        (election->previous.len == 0 || acl_may(acl, ACL_NODE, election->previous, ACL_READ));
    while (reads_nodes && reg_list_next(&missing, &name)) {
        reads_nodes = acl_may(acl, ACL_NODE, name, ACL_READ);
    }
    return reads_nodes || acl_may(acl, ACL_OPERATOR, SLICE_LIT(""), ACL_READ);
}

/* Adds the cluster events that are newer than the change at @index and @ms. */
static void add_cluster_events(struct event_scan *scan, uint64_t index, int64_t ms)
{
    struct reg_cluster_event *c = &scan->cluster_event;
    const struct slice node = scan->query.node;
    while (scan->has_cluster_event && (c->ms > ms || (c->ms == ms && c->index >= index))) {
        struct event e = event_of_cluster(c);
        if (!cluster_event_is_visible(scan->r->acl, c)) {
            reg_read_hide(scan->r->reader);
        } else if (node.len == 0 || slice_ieq(node, e.node) || slice_ieq(node, e.previous_node) ||
                   reg_list_has(e.missing, node, true)) {
            add_event(scan, &e, &c->by);
        }
        scan->has_cluster_event =
            reg_cluster_event_next(scan->r->reader, &scan->cluster_position, c);
    }
}

/* Adds the ACL changes and cluster events that are newer than the change at @index and @ms. */
static void add_other_sources(struct event_scan *scan, uint64_t index, int64_t ms)
{
    struct reg_acl_change c;
    while (reg_acl_changelog_next(scan->acl_log, index, &c)) {
        struct event e = event_of_acl(scan->r, &c);
        add_cluster_events(scan, c.index, c.ms);
        add_event(scan, &e, &c.by);
    }
    add_cluster_events(scan, index, ms);
}

static struct reg_changelog *events_filter_log(struct reg_changelog *log,
                                               const struct event_query *query,
                                               unsigned kinds)
{
    reg_changelog_filter_kinds(log, kinds);
    if (query->service.len > 0) {
        reg_changelog_filter_service(log, query->service, true);
    }
    if (query->node.len > 0) {
        reg_changelog_filter_node(log, query->node);
    } else if (query->key.len > 0) {
        reg_changelog_filter_prefix(log, query->key);
    }
    return log;
}

/* Adds the first key of the command @index without counting it. Keys are sorted, so the event's
 * common prefix then covers the keys that were skipped. */
static void add_skipped_keys(struct event_scan *scan, uint64_t index)
{
    struct reg_change c;
    struct event e;
    struct reg_changelog *log = events_filter_log(reg_changelog_forward(scan->r->reader, index - 1),
                                                  &scan->query, KEY_KINDS);
    const struct event_source source = {.r = scan->r, .log = log};
    if (reg_changelog_next(log, &c) && c.index == index && event_of_change(&source, &c, &e)) {
        e.count = 0;
        e.is_approximate = true;
        add_event(scan, &e, &c.by);
    }
    reg_changelog_end(log);
}

/* Adds the events from the change @start back. The limit applies only between two timestamps, so
 * that ?to= can continue exactly there. Returns true if it reached the start of the history. */
static bool scan_changes(struct event_scan *scan, uint64_t start, unsigned kinds)
{
    const struct event_source source = {
        .r = scan->r,
        .log =
            events_filter_log(reg_changelog_backward(scan->r->reader, start), &scan->query, kinds),
        .service = scan->query.service,
        .reports_departures = scan->query.node.len > 0,
        .text = api_buf(scan->r)};
    struct reg_change c;
    struct reg_change previous = {.index = 0};
    unsigned command_keys = 0;
    bool more;
    scan->examined = 0;
    while ((more = reg_changelog_next(source.log, &c)) && c.ms >= scan->query.from_ms &&
           event_list_accepts(scan->list, c.ms)) {
        if (scan->examined++ >= SCAN_MAX && c.ms != previous.ms) {
            scan->resume_index = c.index;
            scan->resume_ms = c.ms;
            break;
        }
        command_keys = (c.index == previous.index ? command_keys : 0) + (c.kind == REG_KIND_KV);
        scan->examined_keys += c.kind == REG_KIND_KV;
        previous.index = c.index;
        previous.ms = c.ms;
        if (command_keys > SCAN_MAX) {
            add_skipped_keys(scan, c.index);
            reg_changelog_skip(source.log);
            continue;
        }
        struct event e;
        add_other_sources(scan, c.index, c.ms);
        if (event_of_change(&source, &c, &e)) {
            reg_changelog_read_after(source.log); /* the author's name at that time */
            add_event(scan, &e, &c.by);
        }
    }
    reg_changelog_end(source.log);
    add_other_sources(scan, more ? c.index : 0, more ? c.ms + 1 : 0);
    return !more;
}

static void scan_events(struct event_scan *scan)
{
    struct api_req *r = scan->r;
    const struct event_query *query = &scan->query;
    const bool wants_keys = query->service.len + query->instance.len + query->node.len == 0 &&
                            (query->types & 1U << EVENT_KEY) != 0;
    const unsigned kinds = (query->key.len == 0 ? CATALOG_KINDS : 0) | (wants_keys ? KEY_KINDS : 0);
    const uint64_t start = query->to_ms != 0 ? reg_index_at(r->reader, query->to_ms) : UINT64_MAX;
    if (kinds != 0 && scan_changes(scan, start, kinds)) {
        api_set_history_start(r);
    }
    if (scan->resume_index == 0) {
        return;
    }
    struct buf *time = api_buf(r);
    date_format(time, scan->resume_ms * 1000000);
    api_set_header(r, "X-Rollcall-Cut", buf_slice(time));
    /* Frequent KV writes must not hide an earlier incident, or a change with a note. */
    if (kinds != KEY_KINDS && scan->examined_keys > SCAN_MAX / 2) {
        (void)scan_changes(scan, scan->resume_index, CATALOG_KINDS | REG_CHANGELOG_NOTED);
    }
}

void events_render(struct api_req *r, struct buf *out)
{
    struct reg_acl_changelog acl_log = {.count = 0};
    struct event_scan scan = {
        .r = r, .reason = api_buf(r), .acl_log = &acl_log, .cluster_position = UINT64_MAX};
    const struct event_query *query = &scan.query;
    (void)events_parse_query(r, &scan.query); /* events_find() has validated it */
    scan.list = event_list_new((unsigned)query->limit, query->key.len + query->by.len > 0);
    if (scan.list == NULL) {
        out->failed = true;
        return;
    }
    if (query->service.len + query->instance.len + query->key.len == 0) {
        scan.has_cluster_event =
            reg_cluster_event_next(r->reader, &scan.cluster_position, &scan.cluster_event);
        if (query->node.len == 0 && r->acl != NULL && author_tokens_are_visible(r)) {
            reg_acl_changelog(r->reader, &acl_log);
        }
    }
    scan_events(&scan);
    event_list_write(scan.list, out);
    event_list_free(scan.list);
}
