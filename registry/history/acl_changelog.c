/* ACL objects have no stamps, so T_VERSIONS holds all their changes. The iterator scans the
 * versions of each kind and keeps the newest. Whenever its array is full, it drops the older half.
 */
#include "registry/history/acl_changelog.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "registry/acl/acl_rows.h"
#include "registry/history/changelog.h"
#include "registry/history/mvcc.h"
#include "registry/reader.h"

enum { SCANNED_MAX = 200000 /* versions of each kind; logins can create many tokens */ };

struct acl_version {
    uint64_t number;
    struct key key;
};

struct reg_acl_changelog {
    struct reg_reader *rd;
    enum reg_acl_kind kind; /* the kind that is being scanned */
    unsigned scanned;
    unsigned count, next;
    struct acl_version versions[2 * REG_ACL_CHANGELOG_MAX];
};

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

static bool add_acl_version(void *arg, struct slice key, uint64_t number, struct slice before)
{
    struct reg_acl_changelog *log = arg;
    struct reg_acl token;
    const bool wanted =
        log->kind != REG_ACL_TOKEN ||
        (before.len > 0 && reg_acl_decode(before, &token) == 0 && token.method.len == 0);
    if (wanted && number <= log->rd->state.index) {
        struct acl_version *version = &log->versions[log->count++];
        version->number = number;
        version->key.len = key.len;
        memcpy(version->key.p, key.p, key.len);
    }
    if (log->count == 2 * REG_ACL_CHANGELOG_MAX) {
        keep_newest(log);
    }
    return ++log->scanned < SCANNED_MAX;
}

struct reg_acl_changelog *reg_acl_changelog(struct reg_reader *rd)
{
    struct reg_history history;
    struct reg_acl_changelog *log = calloc(1, sizeof *log);
    mvcc_require_memory(log != NULL);
    log->rd = rd;
    reg_history(rd, &history);
    for (int kind = REG_ACL_BINDING; history.from_index != 0 && kind >= REG_ACL_TOKEN; kind--) {
        struct key prefix;
        log->kind = (enum reg_acl_kind)kind;
        log->scanned = 0;
        acl_kind_key(&prefix, log->kind);
        mvcc_versions(rd->tx, T_ACL, key_slice(&prefix), history.from_index, add_acl_version, log);
    }
    keep_newest(log);
    return log;
}

static bool read_object(struct tx *tx, const struct key *key, uint64_t number, struct reg_acl *out)
{
    struct slice value;
    const uint64_t position = tx_read_index(tx);
    tx_read_at(tx, number);
    const bool exists = tx_get(tx, T_ACL, key_slice(key), &value);
    tx_read_at(tx, position);
    stored_must(exists ? reg_acl_decode(value, out) : 0, "ACL object");
    return exists;
}

uint64_t reg_acl_changelog_peek(const struct reg_acl_changelog *log)
{
    return log->next < log->count ? log->versions[log->next].number : 0;
}

bool reg_acl_changelog_next(struct reg_acl_changelog *log, struct reg_acl_change *out)
{
    while (log->next < log->count) {
        const struct acl_version *version = &log->versions[log->next++];
        out->index = version->number;
        out->existed = read_object(log->rd->tx, &version->key, out->index - 1, &out->before);
        out->exists = read_object(log->rd->tx, &version->key, out->index, &out->after);
        if (out->existed || out->exists) {
            out->ms = reg_time_of(log->rd, out->index);
            out->by = reg_author_of(log->rd, out->index);
            return true;
        }
    }
    return false;
}

void reg_acl_changelog_end(struct reg_acl_changelog *log)
{
    free(log);
}
