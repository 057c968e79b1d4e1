/* Most members are returned as they are stored, so a record keeps them as JSON text. */
#include "api/gateways/reports/gateway_record.h"

#include <sys/param.h>

#include "base/text/json_emit.h"
#include "registry/core/age.h"
#include "registry/history/history.h"
#include "registry/routes/due_instances.h"
#include "registry/routes/route_split.h"
#include "registry/snapshot/snapshot.h"

static const int64_t s_ms = 1000;

const char *const report_members[REPORT_MEMBERS] = {"Format",  "Index",   "Since",    "Seen",
                                                    "Refused", "Waiting", "Released", "Applied"};
static const enum rj_type report_types[REPORT_MEMBERS] = {
    RJ_STRING, RJ_NUMBER, RJ_STRING, RJ_STRING, RJ_OBJECT, RJ_OBJECT, RJ_NUMBER, RJ_OBJECT};

struct slice gateway_record_member(struct slice o, enum report_member m)
{
    struct rj_value v;
    const bool found = rj_member(o, report_members[m], &v) && v.type == report_types[m];
    return found ? v.raw : slice_of(NULL, 0);
}

static bool gateway_record_is_valid(const struct job_report *report)
{
    return report->name.len > 0 && gateway_record_member(report->value, REPORT_FORMAT).len > 0 &&
           gateway_record_member(report->value, REPORT_INDEX).len > 0 &&
           gateway_record_member(report->value, REPORT_SINCE).len > 0;
}

const struct job_kind gateway_jobs = {.prefix = GATEWAY_PREFIX,
                                      .max_reports = GATEWAYS_MAX,
                                      .date_member = "Seen",
                                      .index_member = REPORT_SEEN_INDEX,
                                      .retention_ms = GATEWAY_RETENTION_S * INT64_C(1000),
                                      .companion_suffix = GATEWAY_RELEASE_SUFFIX,
                                      .is_valid = gateway_record_is_valid};

static void gateway_record_decode(const struct job_report *stored, struct gateway_record *out)
{
    const struct slice value = stored->value;
    const uint64_t index = stored->modify_index;
    *out = (struct gateway_record){.name = stored->name,
                                   .seen_ns = stored->date_ns,
                                   .seen_index = stored->date_index,
                                   .age_ms = stored->age_ms};
    for (int i = 0; i < REPORT_MEMBERS; i++) {
        out->raw[i] = gateway_record_member(value, (enum report_member)i);
    }
    out->waiting_index = job_report_number(value, REPORT_WAITING_INDEX, index, index);
    out->hold_index = job_report_number(value, REPORT_HOLD_INDEX, index, out->waiting_index);
    struct rj_value flag;
    out->reports_each_index = rj_member(value, REPORT_EACH_INDEX, &flag);
    out->lists_instances = rj_member(value, REPORT_INSTANCES, &flag);
    struct rj_value routes;
    struct rj_value clusters;
    out->is_polled = rj_member(value, REPORT_ROUTES_INDEX, &routes) &&
                     rj_member(value, REPORT_CLUSTERS_INDEX, &clusters);
    if (out->is_polled) {
        out->polled = (struct polled_indexes){slice_to_u64_or(routes.raw, UINT64_MAX, 0),
                                              slice_to_u64_or(clusters.raw, UINT64_MAX, 0)};
    }
}

bool gateway_record_find(struct reg_reader *rd, struct slice name, struct gateway_record *out)
{
    struct job_report stored;
    if (!job_report_find(rd, &gateway_jobs, name, &stored)) {
        *out = (struct gateway_record){.is_polled = false};
        return false;
    }
    gateway_record_decode(&stored, out);
    return true;
}

bool gateway_record_next(struct job_reports *reports, struct gateway_record *out)
{
    struct job_report stored;
    if (!job_reports_next(reports, &stored)) {
        return false;
    }
    gateway_record_decode(&stored, out);
    return true;
}

int64_t gateway_record_waiting_ms(struct reg_reader *rd,
                                  const struct gateway_record *p,
                                  int64_t now_ns)
{
    int64_t since_ns;
    return job_report_date(p->raw[REPORT_WAITING], "Since", &since_ns)
               ? reg_age(rd, p->waiting_index, since_ns, now_ns).min_ms
               : 0;
}

uint64_t gateway_record_index(const struct gateway_record *p)
{
    return slice_to_u64_or(slice_digits(p->raw[REPORT_INDEX]), UINT64_MAX, 0);
}

uint64_t gateway_record_held_index(const struct gateway_record *p)
{
    return job_report_number(p->raw[REPORT_WAITING], "Index", UINT64_MAX, 0);
}

struct last_route_change {
    struct reg_reader *reader;
    uint64_t limit, index;
};

static void last_route_change_note_split(void *arg, struct slice service, const struct reg_kv *key)
{
    struct last_route_change *last = arg;
    (void)service;
    last->index = MAX(last->index, key->modify_index <= last->limit ? key->modify_index : 0);
}

static void last_route_change_note_routes(struct last_route_change *last)
{
    struct reg_iter it;
    struct reg_route route;
    struct reg_route_gone gone;
    reg_routes(last->reader, &it, slice_of(NULL, 0));
    while (reg_routes_next(&it, &route)) {
        last->index = MAX(last->index, route.modify_index <= last->limit ? route.modify_index : 0);
    }
    reg_iter_end(&it);
    reg_routes_gone(last->reader, &it);
    while (reg_routes_gone_next(&it, &gone)) {
        last->index = gone.index <= last->limit ? MAX(last->index, gone.index) : last->index;
    }
    reg_iter_end(&it);
}

static void last_route_change_find(void *arg)
{
    struct last_route_change *last = arg;
    last_route_change_note_routes(last);
    route_splits_each(last->reader, last_route_change_note_split, last);
}

uint64_t gateway_last_route_change(struct reg_reader *rd)
{
    const uint64_t newest = reg_index(rd, REG_W_ROUTES, slice_of(NULL, 0));
    struct last_route_change last = {rd, UINT64_MAX, MAX(reg_restored_index(rd), 1)};
    const struct acl *as = reg_read_as(rd, NULL);
    last_route_change_note_routes(&last);
    (void)reg_read_as(rd, as);
    return reg_read_cut(rd) ? newest : MIN(last.index, newest);
}

uint64_t gateway_due_index(struct reg_reader *rd, int age_s, int64_t now_ns)
{
    struct reg_history history;
    reg_history(rd, &history);
    const uint64_t newest = reg_index(rd, REG_W_ROUTES, slice_of(NULL, 0)); /* 1 without routes */
    const uint64_t then = reg_index_before(rd, age_s * s_ms, now_ns);
    /* If history starts after that time, as after a restore, only changes before its start are due.
     */
    struct last_route_change last = {rd, .limit = then != 0 ? then : history.from_index - 1};
    if (history.from_index == 0 || newest <= last.limit) {
        return newest > 1 ? newest : 0;
    }
    reg_read_earlier(rd, MAX(then, history.from_index), last_route_change_find, &last);
    return last.index;
}

struct gateway_due gateway_due_of(struct reg_reader *rd, int64_t now_ns)
{
    return (struct gateway_due){gateway_due_index(rd, GATEWAY_OUTDATED_S, now_ns),
                                due_instances_index()};
}

/* Other programs report an index without an effect on them only with their periodic report. A
 * recent report of Envoy shows no progress, because it can be about the other type of resource. */
static bool is_outdated(const struct gateway_record *p, uint64_t index, struct gateway_due due)
{
    const uint64_t due_index = MAX(due.routes, p->lists_instances ? due.instances : 0);
    const int64_t allowed_s = GATEWAY_OUTDATED_S + (p->reports_each_index ? 0 : GATEWAY_PERIOD_S);
    return index < due_index && (p->is_polled || p->age_ms > allowed_s * s_ms);
}

enum gateway_state gateway_record_state(const struct gateway_record *p, struct gateway_due due)
{
    if (p->age_ms > GATEWAY_SILENT_S * s_ms) {
        return GATEWAY_SILENT;
    }
    if (p->raw[REPORT_REFUSED].len > 0) {
        return GATEWAY_REFUSED;
    }
    if (p->raw[REPORT_WAITING].len == 0) {
        return is_outdated(p, gateway_record_index(p), due) ? GATEWAY_OUTDATED : GATEWAY_CURRENT;
    }
    /* A hold keeps the index. The member Applied shows whether the gateway gets other changes. */
    const struct slice applied = gateway_record_member(p->raw[REPORT_APPLIED], REPORT_INDEX);
    const uint64_t index = slice_to_u64_or(applied, UINT64_MAX, UINT64_MAX);
    return is_outdated(p, index, due) ? GATEWAY_OUTDATED : GATEWAY_WAITING;
}

void gateway_record_explain(struct buf *out,
                            const struct gateway_record *p,
                            enum gateway_state state)
{
    struct rj_value error;
    if (state == GATEWAY_WAITING) {
        buf_add_str(out, "is delaying the new configuration until other gateways have run it");
    } else if (state == GATEWAY_OUTDATED) {
        buf_add_str(out, p->lists_instances ? "has not applied the latest routes or instances"
                                            : "has not applied the latest routes");
    } else if (state == GATEWAY_SILENT) {
        buf_add_str(out, "has not reported for 15 minutes");
    } else if (state == GATEWAY_REFUSED) {
        buf_add_str(out, "rejected the new configuration: ");
        if (rj_member(p->raw[REPORT_REFUSED], "Error", &error) && error.type == RJ_STRING) {
            rj_text(&error, out);
        }
    }
}

void gateway_record_members(struct json *j, const struct gateway_record *p)
{
    for (size_t i = 0; i < REPORT_MEMBERS; i++) {
        json_key(j, report_members[i]);
        if (p->raw[i].len > 0) {
            json_raw(j, p->raw[i]);
        } else {
            json_nil(j);
        }
    }
}

void gateway_record_flags(struct json *j, bool reports_each_index, bool lists_instances)
{
    if (reports_each_index) {
        json_emit(j, "?:?", J(REPORT_EACH_INDEX), J_BOOL(true));
    }
    if (lists_instances) {
        json_emit(j, "?:?", J(REPORT_INSTANCES), J_BOOL(true));
    }
}
