/* Steps back from one relevant change to the next, so unrelated ACL changes cost nothing. */
#include "registry/history/acl_previous.h"

#include "base/vector.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_grant.h"
#include "registry/acl/acl_mode.h"
#include "registry/core/reader_state.h"
#include "registry/history/history.h"
#include "registry/storage/mvcc.h"

enum { PREVIOUS_RULES_MAX = 4096 }; /* no older version is compiled after this many rules */

struct rights_cursor {
    struct reg_reader *reader;
    uint64_t floor; /* the oldest index that can be read */
    uint64_t index; /* of the state that the reader shows */
};

/* Returns the index at which a link of @owner lost its target, or the floor if that is later. */
static uint64_t link_deletion_index(const struct rights_cursor *cursor,
                                    const struct reg_acl *owner,
                                    enum reg_acl_kind kind,
                                    struct slice id)
{
    struct tx *tx = cursor->reader->tx;
    const uint64_t position = tx_read_index(tx);
    uint64_t low = MAX(owner->modify_index, cursor->floor);
    for (uint64_t high = cursor->index; low < high;) {
        struct reg_acl target;
        const uint64_t middle = low + ((high - low) / 2);
        tx_read_at(tx, middle);
        if (reg_acl_find(cursor->reader, kind, id, &target)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    tx_read_at(tx, position);
    return low;
}

/* Returns the index of the last change to the token or role @owner, or to one of its policies. */
static uint64_t owner_change_index(const struct rights_cursor *cursor, const struct reg_acl *owner)
{
    uint64_t last = owner->modify_index;
    struct slice id;
    for (struct rd ids = reg_list_iter(owner->policies); reg_list_next(&ids, &id);) {
        struct reg_acl policy;
        if (acl_builtin_policy(id) != NULL) {
            continue;
        }
        const uint64_t index = reg_acl_find(cursor->reader, REG_ACL_POLICY, id, &policy)
                                   ? policy.modify_index
                                   : link_deletion_index(cursor, owner, REG_ACL_POLICY, id);
        last = MAX(last, index);
    }
    return last;
}

static uint64_t rights_change_index(const struct rights_cursor *cursor, const struct reg_acl *token)
{
    uint64_t last = owner_change_index(cursor, token);
    struct reg_acl object;
    struct slice id;
    for (struct rd ids = reg_list_iter(token->roles); reg_list_next(&ids, &id);) {
        const uint64_t index = reg_acl_find(cursor->reader, REG_ACL_ROLE, id, &object)
                                   ? owner_change_index(cursor, &object)
                                   : link_deletion_index(cursor, token, REG_ACL_ROLE, id);
        last = MAX(last, index);
    }
    if (reg_acl_find(cursor->reader, REG_ACL_SYSTEM, SLICE_LIT("settings"), &object)) {
        last = MAX(last, object.modify_index);
    }
    return MIN(last, cursor->index);
}

/* Returns the new rights of @token or NULL, and adds the number of their rules to @rule_count. */
static struct acl *rights_compile(struct reg_reader *reader,
                                  const struct reg_acl *token,
                                  struct slice datacenter,
                                  unsigned *rule_count)
{
    struct acl_rules rules = ACL_RULES_INIT;
    struct acl_agreed agreed;
    struct errmsg ignored;
    acl_agreed(reader, &agreed);
    struct acl *acl = acl_grant(reader, token, datacenter, &rules, &ignored) == 0
                          ? acl_new(&rules, agreed.told && agreed.allow)
                          : NULL;
    *rule_count += rules.n;
    acl_rules_fini(&rules);
    return acl;
}

void acl_previous_read(struct reg_reader *reader,
                       struct slice accessor,
                       struct slice datacenter,
                       struct acl_previous *out)
{
    struct reg_history history;
    struct reg_acl token;
    *out = (struct acl_previous){.count = 0};
    if (!reg_acl_find(reader, REG_ACL_TOKEN, accessor, &token)) {
        return;
    }
    reg_history(reader, &history);
    const uint64_t position = tx_read_index(reader->tx);
    struct rights_cursor cursor = {reader, history.from_index, reader->state.index};
    cursor.floor = cursor.floor != 0 ? cursor.floor : cursor.index;
    unsigned rule_count = 0;
    for (uint64_t change = rights_change_index(&cursor, &token); change > token.create_index;
         change = rights_change_index(&cursor, &token)) {
        struct acl *acl = NULL;
        if (change > cursor.floor && out->count < ACL_PREVIOUS_MAX &&
            rule_count < PREVIOUS_RULES_MAX) {
            cursor.index = change - 1;
            tx_read_at(reader->tx, cursor.index);
            if (reg_acl_find(reader, REG_ACL_TOKEN, accessor, &token)) {
                acl = rights_compile(reader, &token, datacenter, &rule_count);
            }
        }
        if (acl == NULL) {
            out->unknown_until = change;
            break;
        }
        out->versions[out->count].acl = acl;
        out->versions[out->count++].until = change;
    }
    tx_read_at(reader->tx, position);
}

void acl_previous_fini(struct acl_previous *previous)
{
    for (unsigned i = 0; i < previous->count; i++) {
        acl_free(previous->versions[i].acl);
    }
}
