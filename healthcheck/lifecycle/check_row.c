/* row_output_kind() classifies the fixed outputs, whose headers describe who writes them. An alias
 * also recognizes an imported check among its sources (alias.c). */
#include "healthcheck/lifecycle/check_row.h"

#include <string.h>
#include <sys/param.h>

#include "base/hash.h"
#include "registry/cache/rebooted_check.h"
#include "registry/catalog/imported_check.h"
#include "registry/catalog/restore_pending.h"
#include "registry/catalog/restored_check.h"

static enum check_output_kind row_output_kind(struct slice output)
{
    if (output.len == 0) {
        return CHECK_OUTPUT_EMPTY;
    }
    if (slice_is(output, REG_PENDING_OUTPUT)) {
        return CHECK_OUTPUT_PENDING;
    }
    if (slice_is(output, REG_RESTORED_OUTPUT) || slice_is(output, REG_IMPORTED_OUTPUT) ||
        slice_is(output, REG_REBOOTED_OUTPUT)) {
        return CHECK_OUTPUT_PLACEHOLDER;
    }
    return CHECK_OUTPUT_RESULT;
}

struct check_report check_report_of(enum reg_status status, struct slice output)
{
    return (struct check_report){
        .status = status,
        .output_kind = row_output_kind(output),
        .output_hash = hash64(0, output),
        .failure = status == REG_PASSING ? FAILURE_UNMARKED : check_failure_of_output(output)};
}

struct check_write_event check_row_write_event(const struct check_row *row)
{
    /* A status that a client writes to the catalog applies until the next result. A disabled check
     * has no next result. The row of an external check may be the late result of another server. */
    const bool is_foreign = row->change == CHECK_ROW_UPDATED && !row->is_disabled &&
                            row->stored->origin != REG_ORIGIN_CATALOG;
    return (struct check_write_event){
        .kind = is_foreign ? WRITE_FOREIGN_ROW : WRITE_ROW,
        .report = check_report_of(reg_status_of(row->stored->status), row->stored->output),
    };
}

/* Returns the target of @probe without the query of a URL. */
static struct slice row_endpoint(const struct reg_probe *probe)
{
    const struct slice target = probe->target;
    const char *query = target.len == 0 ? NULL : memchr(target.p, '?', target.len);
    return query == NULL ? target : slice_of(target.p, (size_t)(query - target.p));
}

/* Returns true if a probe of @before tests the same endpoint as one of @after, and ends no later.
 */
static bool row_probe_applies(const struct reg_probe *before, const struct reg_probe *after)
{
    const bool ends_in_time = before->timeout_ns == after->timeout_ns ||
                              (before->timeout_ns > 0 && before->timeout_ns < after->timeout_ns);
    return ends_in_time && before->use_tls == after->use_tls &&
           slice_eq(row_endpoint(before), row_endpoint(after)) &&
           slice_eq(before->args.raw, after->args.raw);
}

enum check_probe_fate check_row_probe_fate(const struct check_state *state,
                                           const struct reg_probe *before,
                                           const struct reg_probe *after,
                                           bool is_confirming)
{
    const bool is_probing = state->phase == CHECK_PROBING;
    if ((!is_probing && state->phase != CHECK_WAITING) || before->kind != after->kind) {
        return CHECK_PROBE_RESET;
    }
    if (row_probe_applies(before, after)) {
        return CHECK_PROBE_KEPT;
    }
    const bool awaits_result = (is_probing && state->probe.extra.running == EXTRA_NONE) ||
                               (is_confirming && state->status != REG_CRITICAL);
    if (!awaits_result) {
        return CHECK_PROBE_RESET;
    }
    /* Only one result in a row is dropped. Otherwise frequent changes would prevent every result.
     */
    return state->probe.was_dropped ? CHECK_PROBE_KEPT : CHECK_PROBE_DROPPED;
}

static enum check_event_kind row_event_kind(const struct check_row *row)
{
    switch (row->change) {
        case CHECK_ROW_AT_START:
            return CHECK_RESUMED;
        case CHECK_ROW_ADDED: /* the row of a new check has never been changed */
            return row->stored->create_index < row->stored->modify_index ? CHECK_MOVED
                                                                         : CHECK_CREATED;
        case CHECK_ROW_REDEFINED:
            return CHECK_REDEFINED;
        case CHECK_ROW_UPDATED:
            break;
    }
    return CHECK_OVERWRITTEN;
}

static struct check_definition row_definition(const struct check_row *row)
{
    const struct reg_probe *probe = &row->stored->probe;
    struct check_definition definition = {
        .type = probe->kind == REG_PROBE_ALIAS ? CHECK_TYPE_ALIAS : CHECK_TYPE_PROBE,
        .is_disabled = row->is_disabled,
        .has_early_probes = row->has_early_probes,
        .starts_watched = row->is_watched,
        .period_ns = MAX((uint64_t)MAX(probe->interval_ns, 0), row->interval_min_ns),
    };
    if (probe->kind == REG_PROBE_TTL) {
        definition.type = CHECK_TYPE_TTL;
        definition.period_ns = (uint64_t)MAX(probe->ttl_ns, 0);
    }
    if (probe->deregister_after_ns > 0 && row->stored->service_id.len > 0) {
        definition.deregister_after_ns =
            MAX((uint64_t)probe->deregister_after_ns, row->deregister_min_ns);
    }
    return definition;
}

static enum check_basis row_basis(const struct check_report *newest)
{
    if (newest->output_kind == CHECK_OUTPUT_PLACEHOLDER) {
        return CHECK_BASIS_PLACEHOLDER;
    }
    return newest->status == REG_CRITICAL && newest->output_kind == CHECK_OUTPUT_EMPTY
               ? CHECK_BASIS_INITIAL
               : CHECK_BASIS_RESULT;
}

static bool row_failed_since_registration(const struct check_row *row)
{
    const uint64_t changed_index = reg_since_of(row->stored).index;
    const bool has_failed =
        row->stored->output.len > 0 || changed_index > row->stored->create_index;
    return has_failed && row->registered_index != 0 && row->registered_index <= changed_index;
}

bool check_row_event(const struct check_row *row,
                     const struct check_write *write,
                     struct check_event *out)
{
    *out = (struct check_event){.kind = row_event_kind(row), .status = write->newest.status};
    if (out->kind == CHECK_OVERWRITTEN) {
        return !write->has_result;
    }
    out->start = (struct check_start){
        .definition = row_definition(row),
        .basis = row_basis(&write->newest),
        .fate = row->fate,
        .saved_ttl_ns = row->saved_ttl_ns,
        /* The store does not know when a failure with error responses became another one. */
        .inherits_countdown =
            row->records_registrations && write->newest.failure != FAILURE_RESPONSE,
        .failed_since_registration = row_failed_since_registration(row),
    };
    hc_threshold_init(&out->start.threshold, &row->stored->probe);
    return true;
}
