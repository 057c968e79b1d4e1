/* Versions are looked at kind by kind, tokens last, as logins may have made many of them. The
 * newest are kept: twice as many as are told, of which the older half goes whenever there are too
 * many. */
#include "registry/history/acl_changelog.h"

#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "registry/acl/acl_rows.h"
#include "registry/history/changelog.h"
#include "registry/history/history.h"
#include "registry/history/mvcc.h"
#include "registry/reader.h"
#include "registry/storage/keys.h"

enum { VERSIONS_MAX = 200000 /* of a kind, that are looked at */ };

struct acl_change {
    uint64_t number;
    struct key key;
};

struct reg_acl_changelog {
    struct reg_reader *rd;
    uint64_t last;          /* no change behind it */
    enum reg_acl_kind kind; /* that is looked at */
    unsigned looked;
    unsigned n, told;
    struct acl_change changes[2 * REG_ACL_CHANGELOG_MAX];
};

static int acl_newest_first(const void *a, const void *b)
{
    const struct acl_change *x = a;
    const struct acl_change *y = b;
    return (x->number < y->number) - (x->number > y->number);
}

static void acl_story_sort(struct reg_acl_changelog *s)
{
    qsort(s->changes, s->n, sizeof *s->changes, acl_newest_first);
    s->n = s->n < REG_ACL_CHANGELOG_MAX ? s->n : REG_ACL_CHANGELOG_MAX;
}

/* Tokens that were made do not count, nor do those of logins. */
static bool acl_story_wants(enum reg_acl_kind kind, struct slice was)
{
    struct reg_acl a;
    return kind != REG_ACL_TOKEN ||
           (was.len > 0 && reg_acl_decode(was, &a) == 0 && a.method.len == 0);
}

static bool acl_story_add(void *arg, struct slice key, uint64_t number, struct slice was)
{
    struct reg_acl_changelog *s = arg;
    struct acl_change *c = &s->changes[s->n];
    if (number <= s->last && key.len <= sizeof c->key.p && acl_story_wants(s->kind, was)) {
        c->number = number;
        key_reset(&c->key);
        memcpy(c->key.p, key.p, key.len);
        c->key.len = key.len;
        s->n++;
    }
    if (s->n == 2 * REG_ACL_CHANGELOG_MAX) {
        acl_story_sort(s);
    }
    return ++s->looked < VERSIONS_MAX;
}

struct reg_acl_changelog *reg_acl_changelog(struct reg_reader *rd)
{
    struct reg_history h;
    struct reg_acl_changelog *s = calloc(1, sizeof *s);
    if (s == NULL) {
        log_fatal("registry", "Out of memory for the ACL change log");
    }
    s->rd = rd;
    s->last = rd->state.index;
    reg_history(rd, &h);
    for (int kind = REG_ACL_BINDING; h.from_index != 0 && kind >= REG_ACL_TOKEN; kind--) {
        struct key prefix;
        s->kind = (enum reg_acl_kind)kind;
        s->looked = 0;
        acl_kind_key(&prefix, s->kind);
        mvcc_versions(rd->tx, T_ACL, key_slice(&prefix), acl_story_add, s);
    }
    acl_story_sort(s);
    while (s->n > 0 && s->changes[s->n - 1].number <= h.from_index) {
        s->n--; /* forgotten, but not gone yet */
    }
    return s;
}

static bool acl_story_row(struct reg_acl_changelog *s,
                          const struct acl_change *c,
                          uint64_t number,
                          struct reg_acl *out)
{
    struct slice v;
    const uint64_t at = tx_read_index(s->rd->tx);
    tx_read_at(s->rd->tx, number);
    const bool exists = tx_get(s->rd->tx, T_ACL, key_slice(&c->key), &v);
    tx_read_at(s->rd->tx, at);
    stored_must(exists ? reg_acl_decode(v, out) : 0, "ACL object");
    return exists;
}

uint64_t reg_acl_changelog_peek(const struct reg_acl_changelog *s)
{
    return s->told < s->n ? s->changes[s->told].number : 0;
}

bool reg_acl_changelog_next(struct reg_acl_changelog *s, struct reg_acl_change *out)
{
    while (s->told < s->n) {
        const struct acl_change *c = &s->changes[s->told++];
        out->index = c->number;
        out->existed = acl_story_row(s, c, c->number - 1, &out->before);
        out->exists = acl_story_row(s, c, c->number, &out->after);
        if (out->existed || out->exists) {
            out->ms = reg_time_of(s->rd, c->number);
            out->by = reg_author_of(s->rd, c->number);
            return true;
        }
    }
    return false;
}

void reg_acl_changelog_end(struct reg_acl_changelog *s)
{
    free(s);
}
