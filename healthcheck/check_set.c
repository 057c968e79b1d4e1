/* A check keeps its definition encoded, in about 200 bytes. A row with an unchanged ModifyIndex is
 * skipped. For any other row, the encoded definitions are compared. */
#include "healthcheck/check_set.h"

#include <assert.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/log/log.h"
#include "healthcheck/alias.h"
#include "healthcheck/checker.h"
#include "healthcheck/probing.h"
#include "registry/cache/cache.h"

/* Node names are case-insensitive. */
static uint64_t checks_hash(struct slice node, struct slice id)
{
    uint64_t hash = HASH64_INIT;
    for (size_t i = 0; i < node.len; i++) {
        hash = hash64_step(hash, (unsigned char)slice_lower(node.p[i]));
    }
    return hash64_mix(hash64(hash, id));
}

struct hc_check *hc_checks_find(struct hc *hc, struct slice node, struct slice id)
{
    const uint64_t hash = checks_hash(node, id);
    HASH_TABLE_MATCHES(match, &hc->checks.by_id, hash) {
        struct hc_check *check = container_of(match, struct hc_check, by_id);
        if (slice_eq(check->id, id) && slice_ieq(check->node, node)) {
            return check;
        }
    }
    return NULL;
}

static enum hc_scope checks_scope_of(const struct hc_check *check)
{
    return check->external ? HC_SCOPE_EXTERNAL : HC_SCOPE_OWN;
}

/* The timer has no effect, but the schedule records a stall when it fires late. */
static void checks_start_watchdog(struct hc *hc)
{
    struct hc_check_set *set = &hc->checks;
    if (hc_is_client_agent(hc) && set->n_ttls > 0 && !heap_is_set(&set->watchdog.node)) {
        hc_schedule_set(&hc->loop.schedule, &set->watchdog, hc_loop_now() + HC_FROZEN_NS);
    }
}

static void on_watchdog(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    checks_start_watchdog(container_of(timer, struct hc, checks.watchdog));
}

/* Moves the definition in hc->scratch to @check, which has none. */
static void checks_define(struct hc_check *check)
{
    struct hc *hc = check->hc;
    struct reg_check decoded;
    check->def = hc->scratch;
    hc->scratch = (struct buf)BUF_INIT;
    buf_shrink(&check->def);
    const int rc = reg_check_decode(buf_slice(&check->def), &decoded);
    assert(rc == 0); /* this process has encoded it */
    (void)rc;
    const int32_t own_max = decoded.probe.output_max;
    const bool is_lower = own_max > 0 && own_max < hc->options.settings.output_max;
    check->output_max = (size_t)(is_lower ? own_max : hc->options.settings.output_max);
    check->node = decoded.node;
    check->id = decoded.check_id;
    check->service_id = decoded.service_id;
    check->kind = decoded.probe.kind;
    hc->checks.n_aliases += check->kind == REG_PROBE_ALIAS;
    hc->checks.n_ttls += check->kind == REG_PROBE_TTL;
    checks_start_watchdog(hc);
}

/* Stops all work that the definition of @check has started, and frees the definition. */
static void checks_undefine(struct hc_check *check)
{
    hc_check_stop(check);
    hc_probing_cancel(check);
    hc_alias_unwatch(check);
    check->hc->checks.n_aliases -= check->kind == REG_PROBE_ALIAS;
    check->hc->checks.n_ttls -= check->kind == REG_PROBE_TTL;
    buf_fini(&check->def);
    buf_fini(&check->probed_def);
}

/* Replaces the definition of @check with that of @stored, which is in hc->scratch. */
static enum check_probe_fate checks_redefine(struct hc_check *check, const struct reg_check *stored)
{
    struct reg_check before;
    enum check_probe_fate fate = CHECK_PROBE_RESET;
    if (!hc_check_is_disabled(check->hc, stored) &&
        reg_check_decode(buf_slice(&check->def), &before) == 0) {
        fate = check_row_probe_fate(&check->state, &before.probe, &stored->probe,
                                    check->confirmation != NULL);
    }
    if (fate != CHECK_PROBE_KEPT) {
        checks_undefine(check);
    } else if (check->state.phase == CHECK_PROBING && check->probed_def.len == 0) {
        check->probed_def = check->def;
    } else {
        buf_fini(&check->def);
    }
    checks_define(check);
    return fate;
}

/* Adds the check of @stored, whose definition is in hc->scratch. Returns NULL without memory. */
static struct hc_check *checks_add(struct hc *hc, const struct reg_check *stored)
{
    struct hc_check *check = calloc(1, sizeof *check);
    if (check == NULL) {
        return NULL;
    }
    check->hc = hc;
    check->create_index = stored->create_index;
    check->external = stored->origin == REG_ORIGIN_CATALOG;
    checks_define(check);
    hc_check_init(check);
    hc_publisher_add(check);
    hc_pool_entry_init(&hc->pool, &check->pool_entry);
    hc_alias_init(check);
    hash_table_insert(&hc->checks.by_id, &check->by_id, checks_hash(check->node, check->id));
    check->reading = hc->checks.readings[checks_scope_of(check)];
    hc_check_take_row(check, stored, check->reading <= 1 ? CHECK_ROW_AT_START : CHECK_ROW_ADDED,
                      CHECK_PROBE_RESET);
    hc_ttl_saver_adopt(check, stored);
    return check;
}

void hc_checks_remove(struct hc_check *check, int code)
{
    struct hc *hc = check->hc;
    if (!hc->stopping) {
        log_debug("agent", "Check released: node=%.*s check=%.*s", SLICE_ARGS(check->node),
                  SLICE_ARGS(check->id));
    }
    hash_table_remove(&hc->checks.by_id, &check->by_id);
    hc_publisher_remove(check, code);
    checks_undefine(check);
    free(check);
}

/* Applies the new or changed row @stored. @check may be NULL. Returns NULL without memory. */
static struct hc_check *checks_update(struct hc *hc,
                                      struct hc_check *check,
                                      const struct reg_check *stored)
{
    buf_reset(&hc->scratch);
    hc_definition_encode(&hc->scratch, stored);
    if (!buf_ok(&hc->scratch)) {
        return NULL;
    }
    if (check == NULL) {
        return checks_add(hc, stored);
    }
    const bool is_redefined =
        !slice_eq(buf_slice(&hc->scratch), buf_slice(&check->def)) ||
        hc_check_is_disabled(hc, stored) != check->state.definition.is_disabled;
    if (is_redefined) {
        hc_check_take_row(check, stored, CHECK_ROW_REDEFINED, checks_redefine(check, stored));
    } else {
        hc_check_take_row(check, stored, CHECK_ROW_UPDATED, CHECK_PROBE_RESET);
    }
    return check;
}

struct hc_check *hc_checks_merge(struct hc *hc, const struct reg_check *stored)
{
    /* On a client agent, the stored indexes are the servers', and change with each sync. */
    struct reg_check row = *stored;
    reg_cache_use_local_indexes(&row);
    struct hc_check *check = hc_checks_find(hc, row.node, row.check_id);
    if (check != NULL && (check->create_index != row.create_index ||
                          check->external != (row.origin == REG_ORIGIN_CATALOG))) {
        hc_checks_remove(check, E_NOTFOUND); /* the row is another check with the same ID */
        check = NULL;
    }
    if (check != NULL) { /* it keeps running if its update fails */
        check->reading = hc->checks.readings[checks_scope_of(check)];
    }
    if (check == NULL || check->publication.modify_index != row.modify_index) {
        check = checks_update(hc, check, &row);
    }
    if (check == NULL) {
        log_error("agent", "Out of memory for a check: check=%.*s", SLICE_ARGS(row.check_id));
    }
    return check;
}

void hc_checks_begin_reading(struct hc *hc, enum hc_scope scope)
{
    hc->checks.readings[scope]++;
}

void hc_checks_end_reading(struct hc *hc, enum hc_scope scope)
{
    struct hash_cursor cursor = {0};
    for (struct hc_check *check; (check = hc_checks_next(&hc->checks, &cursor)) != NULL;) {
        if (checks_scope_of(check) == scope && check->reading != hc->checks.readings[scope]) {
            hc_checks_remove(check, E_NOTFOUND);
        }
    }
}

void hc_checks_init(struct hc *hc)
{
    hc_timer_init(&hc->checks.watchdog, on_watchdog);
}

void hc_checks_stop(struct hc *hc)
{
    struct hash_cursor cursor = {0};
    for (struct hc_check *check; (check = hc_checks_next(&hc->checks, &cursor)) != NULL;) {
        hc_checks_remove(check, E_CANCELED);
    }
    hc_schedule_clear(&hc->loop.schedule, &hc->checks.watchdog);
}

void hc_checks_fini(struct hc *hc)
{
    hash_table_fini(&hc->checks.by_id);
}
