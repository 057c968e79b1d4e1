/* A release is {"Index": N, "HoldIndex": M}. It applies to a report with a hold in two cases:
 *
 * - All reports since the release have had a hold, so that the report has the same HoldIndex.
 * - The report holds back a change of routes up to N. It is from a copy that has yet to read the
 *   release, although another copy has applied the change.
 *
 * The second case excludes a hold of removals, whose report has the index 0. A later one can have
 * the same N, and a late copy finds that the released removals are done. */
#include "api/gateways/reports/gateway_release.h"

#include <sys/param.h>

#include "base/text/json_emit.h"
#include "registry/feature.h"

static void gateway_release_key(struct buf *out, struct slice name)
{
    buf_printf(out, GATEWAY_PREFIX "%.*s" GATEWAY_RELEASE_SUFFIX, SLICE_ARGS(name));
}

static uint64_t gateway_released_index(const struct gateway_record *report)
{
    return slice_to_u64_or(report->raw[REPORT_RELEASED], UINT64_MAX, 0);
}

static bool gateway_release_applies(const struct reg_kv *release,
                                    const struct gateway_record *report)
{
    /* A key that was copied from another cluster can name an index that this one has not reached.
     * It must not release the changes up to that index. */
    const uint64_t index = job_report_number(release->value, "Index", release->modify_index, 0);
    return job_report_number(release->value, REPORT_HOLD_INDEX, UINT64_MAX, 0) ==
               report->hold_index ||
           (index > 0 && gateway_record_index(report) > 0 &&
            gateway_record_held_index(report) <= index);
}

void gateway_release_read(struct api_req *r, struct gateway_record *report)
{
    if (report->raw[REPORT_WAITING].len == 0) {
        return;
    }
    struct buf key = BUF_INIT;
    struct reg_kv release;
    gateway_release_key(&key, report->name);
    if (buf_ok(&key) && reg_kv_find(r->reader, buf_slice(&key), &release) &&
        gateway_release_applies(&release, report) &&
        job_report_number(release.value, "Index", UINT64_MAX, 0) >=
            gateway_released_index(report)) {
        report->raw[REPORT_RELEASED] = gateway_record_member(release.value, REPORT_INDEX);
    }
    buf_fini(&key);
}

static void gateway_release_in_report(struct api_req *r,
                                      struct gateway_record held,
                                      struct buf *command)
{
    struct buf *value = api_buf(r);
    struct json j = json_to(value);
    held.raw[REPORT_RELEASED] = gateway_record_member(held.raw[REPORT_WAITING], REPORT_INDEX);
    json_obj(&j);
    gateway_record_members(&j, &held);
    gateway_record_flags(&j, held.reports_each_index, held.lists_instances);
    json_emit(&j, "?:?,?:?}", J(REPORT_SEEN_INDEX), J(held.seen_index), J(REPORT_WAITING_INDEX),
              J(held.waiting_index));
    const struct job_write write = {&gateway_jobs, held.name, .value = value};
    (void)job_report_command(r, &write, command); /* the name is not new */
}

void gateway_release_command(struct api_req *r, struct gateway_record held, struct buf *command)
{
    if (reg_reader_feature_version(r->reader) < FEATURE_RELEASE_KEYS) {
        gateway_release_in_report(r, held, command);
        return;
    }
    /* The report can be from a copy that holds a lower index than one that is already released. */
    gateway_release_read(r, &held);
    const uint64_t index = MAX(gateway_record_held_index(&held), gateway_released_index(&held));
    struct buf *key = api_buf(r);
    struct buf *value = api_buf(r);
    struct json j = json_to(value);
    gateway_release_key(key, held.name);
    json_emit(&j, "{Index:?,?:?}", J(index), J(REPORT_HOLD_INDEX), J(held.hold_index));
    const struct reg_txn_op set = {
        .kind = REG_TXN_KV,
        .kv = {.verb = REG_KV_SET, .key = buf_slice(key), .value = buf_slice(value)}};
    reg_command_txn(command, &(struct reg_txn){.ops = &set, .n = 1});
    command->failed = command->failed || !buf_ok(key) || !buf_ok(value);
}
