/* Reads the change log of one service backward, so the cost does not depend on other services, and
 * the latest deregistration of an instance is found first. */
#include "api/explain/deregistered.h"

#include "api/console/health/deregistration.h"
#include "api/console/health/health_request.h"
#include "api/endpoints/common.h"
#include "api/explain/explain.h"
#include "api/history/author_name.h"
#include "base/clock.h"
#include "base/date.h"
#include "base/text/json_emit.h"
#include "registry/kv/kube_heartbeat.h"

enum {
    WINDOW_MS = 3600 * 1000, /* an older deregistration is unlikely to be a mistake */
    CHANGES_MAX = 50000,     /* changes of the service's instances that are read */
    FOUND_MAX = 1000,
    SHOWN_MAX = 5,
    COMMAND_IDS_MAX = 20 /* a command for more IDs selects the instances only by index */
};

struct instance {
    struct slice id, node;
    struct slice author, server; /* @server qualifies an author that is a loopback address */
    uint64_t index;
    int64_t ms;
    enum deregistration_cause cause;
    const char *why;
    bool suggests_undo;
};

/* Returns true if @s is among the first @n of @found, or is registered again. */
static bool deregistered_is_known(struct reg_reader *rd,
                                  const struct instance *found,
                                  unsigned n,
                                  const struct reg_service *s)
{
    struct reg_service current;
    for (unsigned i = 0; i < n; i++) {
        if (slice_eq(found[i].id, s->id) && slice_ieq(found[i].node, s->node)) {
            return true;
        }
    }
    return reg_service_find(rd, s->node, s->id, &current) ||
           deregistration_is_move(rd, s, &current);
}

/* Returns true for an instance of a Kubernetes sync, which would remove it again after an undo. */
static bool deregistered_is_synced(const struct reg_service *s)
{
    return slice_starts(s->node, SLICE_LIT(KUBE_NODE_PREFIX)) &&
           reg_map_value(s->meta, "external-k8s-ns").len > 0;
}

/* The size of the service at the position of the change log, relative to its present size. */
struct size_history {
    int size;
    int peak;
    unsigned n_missing; /* instances that were deregistered since the size last was @peak */
};

/* Records the size between two commands, when @n deregistered instances have been found. Instances
 * that were deregistered before the service last had its largest size have been replaced. */
static void count_missing(struct size_history *h, unsigned n)
{
    if (h->size > h->peak) {
        h->peak = h->size;
        h->n_missing = n;
    }
}

/* Sets @out to the deregistered instances, newest first, and returns their number. The first
 * @n_missing of them have not been replaced. */
static unsigned find_instances(struct api_req *r,
                               struct slice service,
                               int64_t since_ms,
                               const struct instance **out,
                               unsigned *n_missing)
{
    struct buf *list = api_buf(r);
    struct reg_change c;
    struct reg_service other;
    struct size_history sizes = {0};
    uint64_t index = 0;
    unsigned n = 0;
    struct reg_changelog *log = reg_changelog_backward(r->reader, UINT64_MAX);
    reg_changelog_filter_kinds(log, 1U << REG_KIND_SERVICE);
    reg_changelog_filter_service(log, service, false);
    for (unsigned i = 0;
         i < CHANGES_MAX && n < FOUND_MAX && reg_changelog_next(log, &c) && c.ms >= since_ms; i++) {
        const struct reg_service *s = &c.before.service;
        if (c.index != index) {
            count_missing(&sizes, n);
            index = c.index;
        }
        /* A new registration can move an ID to or from another service. */
        sizes.size += (int)(c.existed && slice_ieq(s->name, service)) -
                      (int)(c.exists && slice_ieq(c.after.service.name, service));
        if (c.exists || deregistered_is_known(r->reader, (const void *)list->p, n, s)) {
            continue;
        }
        reg_changelog_read_after(log); /* the author has the name of that time */
        if (deregistration_is_move(r->reader, s, &other)) {
            continue;
        }
        struct instance found = {.id = api_copy(r, s->id),
                                 .node = api_copy(r, s->node),
                                 .author = author_name(r, &c.by),
                                 .index = c.index,
                                 .ms = c.ms};
        if (slice_eq(found.author, c.by.address)) {
            found.server = api_copy(r, author_visible_server(r, &c.by));
        }
        found.cause = deregistration_cause(r->reader, log, &c.by, s);
        found.why = deregistration_cause_texts[found.cause];
        if (found.cause == DEREGISTERED_AFTER_FAILURE) {
            found.why = handler_printf(r, "%s: %.*s", found.why, SLICE_ARGS(c.by.note));
        }
        found.suggests_undo = found.cause == DEREGISTERED_BY_OPERATOR &&
                              !deregistered_is_synced(s) &&
                              !deregistration_is_final(r->reader, log, &c);
        buf_add(list, &found, sizeof found);
        n = (unsigned)(list->len / sizeof found);
    }
    reg_changelog_end(log);
    count_missing(&sizes, n);
    *n_missing = sizes.n_missing;
    *out = (const void *)list->p;
    return n;
}

/* Returns a command that restores the instances that operators deregistered, or "". Without -since,
 * it would also restore these IDs on nodes that lost them earlier. */
static const char *undo_command(struct api_req *r,
                                struct slice service,
                                const struct instance *found,
                                unsigned n)
{
    struct buf *ids = api_buf(r);
    unsigned n_ids = 0;
    uint64_t oldest = 0;
    for (unsigned i = 0; i < n; i++) {
        if (!found[i].suggests_undo) {
            continue;
        }
        oldest = found[i].index;
        unsigned first = 0;
        while (!found[first].suggests_undo || !slice_eq(found[first].id, found[i].id)) {
            first++;
        }
        if (first == i && ++n_ids <= COMMAND_IDS_MAX) {
            buf_printf(ids, " %s", remedy_quote(r, found[i].id));
        }
    }
    if (n_ids == 0 || slice_ieq(service, SLICE_LIT("consul"))) { /* the leader manages "consul" */
        return "";
    }
    ids->len = n_ids <= COMMAND_IDS_MAX ? ids->len : 0;
    return handler_printf(r, "rollcall services undo -since=%llu %s%.*s",
                          (unsigned long long)oldest - 1, remedy_quote(r, service),
                          SLICE_ARGS(*ids));
}

void deregistered_put(struct api_req *r, struct json *j, struct slice service)
{
    const struct instance *found;
    unsigned n_missing;
    const unsigned n =
        find_instances(r, service, request_time_ms(r) - WINDOW_MS, &found, &n_missing);
    json_arr_member(j, "Gone");
    for (unsigned i = 0; i < n && i < SHOWN_MAX; i++) {
        json_emit(j, "{ID:?,Node:?,Since:?", J(found[i].id), J(found[i].node),
                  J_TIME_MS(found[i].ms));
        json_emit(j, "By:?,Server:?,Why:?}", J(found[i].author), J(found[i].server),
                  J(found[i].why));
    }
    json_emit(j, "],GoneTotal:?,GoneTruncated:?", J(n), J_BOOL(n == FOUND_MAX));
    json_emit(j, "GoneReplaced:?,Undo:?", J(n - n_missing),
              J(undo_command(r, service, found, n_missing)));
}

bool deregistered_describe_last(struct api_req *r, struct slice service, struct buf *out)
{
    const struct instance *last;
    unsigned n_missing;
    if (find_instances(r, service, 0, &last, &n_missing) == 0) {
        return false;
    }
    buf_printf(out, " Its last instance, %.*s, was %s", SLICE_ARGS(last->id), last->why);
    if (last->author.len > 0 && last->cause == DEREGISTERED_BY_OPERATOR) {
        buf_printf(out, " by %.*s", SLICE_ARGS(last->author));
    }
    buf_printf(out, "%s%.*s (", last->server.len > 0 ? " at " : "", SLICE_ARGS(last->server));
    date_format(out, last->ms * 1000000);
    while (n_missing > 1 && last[n_missing - 1].ms < last->ms - WINDOW_MS) {
        n_missing--;
    }
    const char *undo = undo_command(r, service, last, n_missing);
    buf_printf(out, "). %s%s",
               *undo != '\0' ? "To restore the instance: "
                             : "The service reappears when an instance registers.",
               undo);
    return true;
}
