/* ACL objects have no stamps, so T_VERSIONS holds all their changes. The iterator scans the
 * versions of each kind and keeps the newest. Whenever its array is full, it drops the older half.
 * Token creations have a limit of their own, so that they cannot displace other changes. */
#include "registry/history/acl_changelog.h"

#include "base/clock.h"
#include "registry/acl/acl_rows.h"
#include "registry/core/reader_state.h"
#include "registry/history/changelog.h"
#include "registry/storage/mvcc.h"

enum { SCANNED_MAX = 200000 /* versions of each kind; logins can create many tokens */ };

static int compare_acl_versions(const void *a, const void *b)
{
    const struct acl_version *x = a;
    const struct acl_version *y = b;
    return (x->number < y->number) - (x->number > y->number);
}

static void keep_newest(struct reg_acl_changelog *log)
{
    qsort(log->versions, log->count, sizeof *log->versions, compare_acl_versions);
    log->count = MIN(log->count, REG_ACL_CHANGELOG_MAX);
}

static void acl_log_add(struct reg_acl_changelog *log, const struct mvcc_entry *v)
{
    log->versions[log->count++] = (struct acl_version){v->number, v->row.key};
    if (log->count == 2 * REG_ACL_CHANGELOG_MAX) {
        keep_newest(log);
    }
}

static bool read_object(struct tx *tx, struct slice key, uint64_t number, struct reg_acl *out)
{
    struct slice value;
    const uint64_t position = tx_read_index(tx);
    tx_read_at(tx, number);
    const bool exists = tx_get(tx, T_ACL, key, &value);
    tx_read_at(tx, position);
    stored_must(exists ? reg_acl_decode(value, out) : 0, "ACL object");
    return exists;
}

/* Returns true unless the change @v concerns a login token. @v has the value before the change. */
static bool is_listed_token(struct tx *tx, const struct mvcc_entry *v)
{
    struct reg_acl token;
    const bool found = v->value.len > 0 ? reg_acl_decode(v->value, &token) == 0
                                        : read_object(tx, v->row.key, v->number, &token);
    return found && token.method.len == 0;
}

void reg_acl_changelog(struct reg_reader *rd, struct reg_acl_changelog *log)
{
    const uint64_t floor = history_floor(rd->tx).from_index;
    const void *mark = tx_mvcc_mark(rd->tx);
    struct reg_acl_changelog creations = {.count = 0};
    log->rd = rd;
    log->count = log->next = 0;
    for (int kind = REG_ACL_BINDING; floor != 0 && kind >= REG_ACL_TOKEN; kind--) {
        struct key prefix;
        struct mvcc_entry v = {.number = 0};
        acl_kind_key(&prefix, (enum reg_acl_kind)kind);
        const struct mvcc_row rows = {T_ACL, key_slice(&prefix)};
        for (unsigned n = 0; n < SCANNED_MAX && mvcc_next_version(rd->tx, rows, floor, &v); n++) {
            if (v.number <= rd->state.index &&
                (kind != REG_ACL_TOKEN || is_listed_token(rd->tx, &v))) {
                acl_log_add(kind == REG_ACL_TOKEN && v.value.len == 0 ? &creations : log, &v);
            }
            tx_mvcc_release(rd->tx, mark);
        }
    }
    keep_newest(log);
    keep_newest(&creations);
    for (unsigned i = 0; i < creations.count; i++) {
        log->versions[log->count++] = creations.versions[i];
    }
    qsort(log->versions, log->count, sizeof *log->versions, compare_acl_versions);
}

/* Returns true if the deletion @change is the expiry of a token. */
static bool is_expiry(struct tx *tx, const struct reg_acl_change *change)
{
    const struct mvcc_command command = mvcc_read_command(tx, change->index, NULL, NULL);
    /* An entry without an author may have no time of its own. It then precedes the next time. */
    const int64_t latest_ms =
        command.author.len > 0 || command.ms > change->ms ? command.ms : clock_wall_ns() / 1000000;
    return change->before.expires_ns != 0 && change->before.expires_ns / 1000000 <= latest_ms;
}

/* Returns true if the deletion @change collects a binding rule of an auth method that an earlier
 * command has deleted. */
static bool is_collection(struct tx *tx, const struct reg_acl_change *change)
{
    struct key key;
    struct reg_acl method;
    acl_id_key(&key, REG_ACL_METHOD, change->before.method);
    return change->before.kind == REG_ACL_BINDING &&
           (!read_object(tx, key_slice(&key), change->index - 1, &method) ||
            method.create_index > change->before.create_index);
}

/* Expiry and garbage collection run at the end of any log entry, and use the index of its last
 * command. The author of that command has not caused them. */
static void set_cause(struct reg_reader *rd, struct reg_acl_change *change)
{
    change->has_expired = !change->exists && is_expiry(rd->tx, change);
    if (change->has_expired) {
        change->ms = MAX(change->ms, change->before.expires_ns / 1000000);
    }
    const bool is_automatic =
        change->has_expired || (!change->exists && is_collection(rd->tx, change));
    change->by = is_automatic ? (struct reg_author){0} : reg_author_of(rd, change->index);
}

bool reg_acl_changelog_next(struct reg_acl_changelog *log,
                            uint64_t after,
                            struct reg_acl_change *out)
{
    while (log->next < log->count && log->versions[log->next].number > after) {
        const struct acl_version *version = &log->versions[log->next++];
        out->index = version->number;
        out->existed = read_object(log->rd->tx, version->key, out->index - 1, &out->before);
        out->exists = read_object(log->rd->tx, version->key, out->index, &out->after);
        if (out->existed || out->exists) {
            out->ms = reg_time_of(log->rd, out->index);
            set_cause(log->rd, out);
            return true;
        }
    }
    return false;
}
