/* The store is the only list of checks, so a restart needs no other state. */
#include "healthcheck/store_sync.h"

#include "healthcheck/alias.h"
#include "healthcheck/checker.h"
#include "healthcheck/external.h"

/* Returns true if the node of @stored runs that check. */
static bool sync_is_runnable(const struct reg_check *stored)
{
    const uint8_t kind = stored->probe.kind;
    return reg_origin_is_agent(stored->origin) &&
           (hc_probe_runs(kind) || kind == REG_PROBE_TTL || kind == REG_PROBE_ALIAS);
}

static void sync_own_checks(struct hc *hc)
{
    struct reg_iter it;
    struct reg_check stored;
    hc_checks_begin_reading(hc, HC_SCOPE_OWN);
    reg_read_begin(hc->reader);
    reg_node_checks(hc->reader, &it, hc->node);
    while (reg_checks_next(&it, &stored)) {
        if (sync_is_runnable(&stored)) {
            (void)hc_checks_merge(hc, &stored); /* the next reading tries again */
        }
    }
    reg_iter_end(&it);
    reg_read_end(hc->reader);
    hc_checks_end_reading(hc, HC_SCOPE_OWN);
}

static void sync_aliases(struct hc *hc)
{
    struct hash_cursor cursor = {0};
    for (struct hc_check *check; (check = hc_checks_next(&hc->checks, &cursor)) != NULL;) {
        if (check->kind == REG_PROBE_ALIAS) {
            hc_alias_eval(check);
        }
    }
}

void hc_sync_all(struct hc *hc)
{
    reg_reader_sync(hc->reader); /* marks the topics */
    if (!hc_changes_has_any(&hc->changes)) {
        return;
    }
    const uint64_t started_ns = hc_loop_now();
    if (hc_changes_take(&hc->changes, HC_TOPIC_CHECKS)) {
        sync_own_checks(hc);
    }
    if (hc_changes_take(&hc->changes, HC_TOPIC_SESSIONS)) {
        hc_sessions_read(&hc->sessions);
    }
    if (hc_changes_take(&hc->changes, HC_TOPIC_EXTERNAL)) {
        hc_external_read(hc);
    }
    /* Every reading evaluates the aliases, because it may have added one. */
    (void)hc_changes_take(&hc->changes, HC_TOPIC_ALIASES);
    if (hc->checks.n_aliases > 0) {
        sync_aliases(hc);
    }
    hc_changes_were_read(&hc->changes, started_ns);
    hc_publisher_flush(hc);
}

int hc_sync_check(struct hc *hc, struct slice id, struct hc_check **out)
{
    reg_reader_sync(hc->reader); /* marks the topics */
    struct hc_check *known = hc_checks_find(hc, hc->node, id);
    if (known != NULL && !hc_changes_has(&hc->changes, HC_TOPIC_CHECKS)) {
        *out = known;
        return 0;
    }
    struct reg_check stored;
    reg_read_begin(hc->reader);
    const bool exists =
        reg_check_find(hc->reader, hc->node, id, &stored) && reg_origin_is_agent(stored.origin);
    const bool is_runnable = exists && sync_is_runnable(&stored);
    *out = is_runnable ? hc_checks_merge(hc, &stored) : NULL;
    reg_read_end(hc->reader);
    if (is_runnable) {
        return *out == NULL ? E_NOMEM : 0;
    }
    if (known != NULL) {
        hc_checks_remove(known, E_NOTFOUND);
    }
    return exists ? E_INVAL : E_NOTFOUND;
}

void hc_sync_registrations(struct hc *hc)
{
    struct buf names;
    if (!reg_check_listener_take(hc->options.store, &hc->registrations, &names)) {
        struct hash_cursor cursor = {0}; /* the list is incomplete, so any check may be missing */
        for (struct hc_check *check; (check = hc_checks_next(&hc->checks, &cursor)) != NULL;) {
            hc_check_registered(check, false);
        }
        buf_reset(&names);
    }
    for (struct rd in = rd_of(buf_slice(&names)); rd_left(&in) > 0;) {
        const struct slice node = rd_bytes(&in);
        struct hc_check *check = hc_checks_find(hc, node, rd_bytes(&in));
        const bool is_released = rd_u8(&in) != 0;
        if (check != NULL && is_released && check->state.definition.type == CHECK_TYPE_PROBE) {
            hc_check_released(check);
        } else if (check != NULL) { /* otherwise it starts when its row is read */
            hc_check_registered(check, true);
        }
    }
    buf_fini(&names);
}
