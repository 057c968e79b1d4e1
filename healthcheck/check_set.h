/* The checks that this node runs, by node name and check ID.
 *
 * The set follows the store, which is its only source. A reading passes every row of one scope to
 * hc_checks_merge(), and then removes the other checks of that scope. Probe thread only. */
#ifndef HEALTHCHECK_CHECK_SET_H_
#define HEALTHCHECK_CHECK_SET_H_

#include "healthcheck/check.h"

enum hc_scope { HC_SCOPE_OWN, HC_SCOPE_EXTERNAL, HC_SCOPES };

struct hc_check_set {
    struct hash_table by_id;
    uint64_t readings[HC_SCOPES]; /* the number of readings since the start */
    size_t n_aliases;
    size_t n_ttls;
    struct hc_timer watchdog; /* lets a client agent with TTL checks measure its stalls */
};

/* Returns the next check, or NULL. @cursor starts zeroed. The caller may remove that check. */
static inline struct hc_check *hc_checks_next(struct hc_check_set *set, struct hash_cursor *cursor)
{
    struct hash_node *node = hash_table_next(&set->by_id, cursor);
    return node == NULL ? NULL : container_of(node, struct hc_check, by_id);
}

void hc_checks_init(struct hc *hc);
/* Removes all checks. Their waiting heartbeats get E_CANCELED. */
void hc_checks_stop(struct hc *hc);
void hc_checks_fini(struct hc *hc);

/* Returns NULL if the set has no such check. */
struct hc_check *hc_checks_find(struct hc *hc, struct slice node, struct slice id);
/* Frees @check. Its waiting heartbeats get @code. */
void hc_checks_remove(struct hc_check *check, int code);

void hc_checks_begin_reading(struct hc *hc, enum hc_scope scope);
/* Adds or updates the check of @stored, in a read transaction. Returns NULL without memory. */
struct hc_check *hc_checks_merge(struct hc *hc, const struct reg_check *stored);
/* Removes the checks of @scope that were not merged since hc_checks_begin_reading(). */
void hc_checks_end_reading(struct hc *hc, enum hc_scope scope);

#endif
