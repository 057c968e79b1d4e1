/* No timer deletes an expired report. Readers skip it, and the next write of its kind deletes it.
 */
#include "api/endpoints/job_report.h"

#include <sys/param.h>

#include "base/clock.h"
#include "base/date.h"
#include "base/text/json_reader.h"
#include "registry/core/age.h"

enum { KEYS_PER_REPORT = 3 }; /* limits a scan: the report, its companion and an expired key */

uint64_t job_report_number(struct slice object, const char *member, uint64_t max, uint64_t fallback)
{
    struct rj_value value;
    return rj_member(object, member, &value) ? slice_to_u64_or(value.raw, max, fallback) : fallback;
}

bool job_report_date(struct slice object, const char *member, int64_t *ns)
{
    struct rj_value value;
    return rj_member(object, member, &value) && value.type == RJ_STRING &&
           date_parse(slice_of(value.raw.p + 1, value.raw.len - 2), ns) == 0;
}

static bool job_report_read(struct reg_reader *reader,
                            const struct job_kind *kind,
                            const struct reg_kv *entry,
                            int64_t now_ns,
                            struct job_report *out)
{
    const uint64_t index = entry->modify_index;
    *out = (struct job_report){
        .key = entry->key,
        .name = slice_from(entry->key, strlen(kind->prefix)),
        .value = entry->value,
        .modify_index = index,
        .date_index = job_report_number(entry->value, kind->index_member, index, index)};
    if (!job_report_date(entry->value, kind->date_member, &out->date_ns) || !kind->is_valid(out)) {
        return false;
    }
    if (kind->restarts_at_restore) {
        out->date_index = MAX(out->date_index, reg_restored_index(reader));
    }
    out->age_ms = reg_age(reader, out->date_index, out->date_ns, now_ns).min_ms;
    return true;
}

static bool job_report_is_expired(const struct job_kind *kind, const struct job_report *report)
{
    return kind->retention_ms > 0 && report->age_ms > kind->retention_ms;
}

bool job_report_find(struct reg_reader *reader,
                     const struct job_kind *kind,
                     struct slice name,
                     struct job_report *out)
{
    struct buf key = BUF_INIT;
    struct reg_kv entry;
    buf_printf(&key, "%s%.*s", kind->prefix, SLICE_ARGS(name));
    const bool found = buf_ok(&key) && reg_kv_find(reader, buf_slice(&key), &entry) &&
                       job_report_read(reader, kind, &entry, clock_wall_ns(), out);
    buf_fini(&key);
    return found;
}

/* ---- listing ---- */

void job_reports_begin(struct job_reports *reports,
                       struct reg_reader *reader,
                       const struct job_kind *kind,
                       int64_t now_ns)
{
    *reports = (struct job_reports){.kind = kind, .now_ns = now_ns};
    reg_kvs(reader, &reports->keys, slice_str(kind->prefix), slice_of(NULL, 0));
}

static bool job_reports_next_key(struct job_reports *reports, struct reg_kv *out)
{
    return reports->n_keys++ < KEYS_PER_REPORT * reports->kind->max_reports &&
           reg_kvs_next(&reports->keys, out);
}

bool job_reports_next(struct job_reports *reports, struct job_report *out)
{
    struct reg_kv entry;
    while (job_reports_next_key(reports, &entry)) {
        if (job_report_read(reports->keys.rd, reports->kind, &entry, reports->now_ns, out) &&
            !job_report_is_expired(reports->kind, out)) {
            return true;
        }
    }
    return false;
}

void job_reports_end(struct job_reports *reports)
{
    reg_iter_end(&reports->keys);
}

/* ---- writing ---- */

/* Returns true if @key is the companion of a report that is missing or expired. */
static bool job_key_is_orphan(struct reg_reader *reader,
                              const struct job_kind *kind,
                              struct slice key)
{
    const struct slice suffix = slice_str(kind->companion_suffix);
    const struct slice rest = slice_from(key, strlen(kind->prefix));
    if (suffix.len == 0 || rest.len <= suffix.len) {
        return false;
    }
    const struct slice name = slice_of(rest.p, rest.len - suffix.len);
    struct job_report report;
    return slice_eq(slice_from(rest, name.len), suffix) &&
           (!job_report_find(reader, kind, name, &report) || job_report_is_expired(kind, &report));
}

bool job_report_command(struct api_req *r, const struct job_write *write, struct buf *command)
{
    const struct job_kind *kind = write->kind;
    struct reg_txn_op *ops = api_alloc(r, REG_TXN_OPS_MAX * sizeof *ops);
    unsigned n_ops = 1;
    unsigned n_others = 0;
    bool exists = false;
    struct job_reports scan;
    struct reg_kv entry;
    job_reports_begin(&scan, r->reader, kind, clock_wall_ns());
    while (job_reports_next_key(&scan, &entry)) {
        struct job_report other;
        const bool is_report = job_report_read(r->reader, kind, &entry, scan.now_ns, &other);
        if (is_report && slice_eq(other.name, write->name)) {
            exists = true;
            continue;
        }
        const bool is_expired = is_report ? job_report_is_expired(kind, &other)
                                          : job_key_is_orphan(r->reader, kind, entry.key);
        const bool is_replaced =
            is_report && write->replaces != NULL && write->replaces(write->arg, &other);
        if ((is_expired || is_replaced) && n_ops < REG_TXN_OPS_MAX) {
            ops[n_ops++] =
                (struct reg_txn_op){.kind = REG_TXN_KV,
                                    .kv = {.verb = is_expired ? REG_KV_DELETE_CAS : REG_KV_DELETE,
                                           .key = api_copy(r, entry.key),
                                           .index = is_expired ? entry.modify_index : 0}};
        } else if (is_report && !is_expired) {
            n_others++;
        }
    }
    job_reports_end(&scan);
    if (!exists && n_others >= kind->max_reports) {
        return false;
    }

    struct buf *key = api_buf(r);
    buf_printf(key, "%s%.*s", kind->prefix, SLICE_ARGS(write->name));
    ops[0] = (struct reg_txn_op){.kind = REG_TXN_KV,
                                 .kv = {.verb = write->cas_index != 0 ? REG_KV_CAS : REG_KV_SET,
                                        .key = buf_slice(key),
                                        .value = buf_slice(write->value),
                                        .index = write->cas_index}};
    reg_command_txn(command, &(struct reg_txn){.ops = ops, .n = n_ops});
    command->failed = command->failed || !buf_ok(key) || !buf_ok(write->value);
    return true;
}
