/* The set of checks follows the store, which is its only source. A record whose ModifyIndex has not
 * moved since the last reading is skipped. Of any other the definition is encoded and compared with
 * the kept one, byte by byte: only a changed definition starts the check anew. */
#include "healthcheck/core.h"

#include "base/log/log.h"
#include "registry/cache/cache.h"

static bool check_is_probed(const struct reg_check *rec)
{
    return reg_origin_is_agent(rec->origin) &&
           (hc_probe_runs(rec->probe.kind) || rec->probe.kind == REG_PROBE_TTL ||
            rec->probe.kind == REG_PROBE_ALIAS);
}

/* Is @rec a script that this server may not run? The server that took the registration may have
 * permitted more: instances move to other servers, and configurations change. */
static bool check_is_denied(const struct hc *hc, const struct reg_check *rec)
{
    bool may =
        rec->origin == REG_ORIGIN_FILE ? hc->options.scripts_local : hc->options.scripts_remote;
    return rec->probe.kind == REG_PROBE_SCRIPT && !may;
}

static struct hc_check *follow_add_check(struct hc *hc, const struct reg_check *rec)
{
    struct hc_check *check = hc_check_new(hc, rec);
    if (check == NULL) {
        log_error("agent", "Out of memory for a check: check=%.*s", (int)rec->check_id.len,
                  rec->check_id.p);
        return NULL;
    }
    /* The record of a new check has never been changed. An older one came from another server,
     * unless this is the first reading: that finds the checks which ran here before a restart. */
    uint64_t generation = check->external ? hc->external_generation : hc->generation;
    check->moved = generation > 1 && rec->create_index < rec->modify_index;
    log_debug("agent", "Check adopted: node=%.*s check=%.*s moved=%s", (int)check->node.len,
              check->node.p, (int)check->id.len, check->id.p, check->moved ? "true" : "false");
    check->denied = check_is_denied(hc, rec);
    hc_stored(check, reg_status_of(rec->status), rec->output);
    hc_reap_inherit(check, rec, generation <= 1);
    hc_check_start(check);
    return check;
}

/* Somebody wrote the status of @check into the catalog, over the one that it has here. That holds
 * until the next result, which a TTL check that has expired owes again within its TTL. */
static void follow_take_written(struct hc_check *check, const struct reg_check *rec)
{
    enum reg_status status = reg_status_of(rec->status);
    bool ours_is_stored =
        check->proposal == NULL && !check->stored_unknown && check->status == check->stored_status;
    if (!check->has_result || !ours_is_stored || status == check->status || check->denied ||
        check->external) {
        return;
    }
    log_debug("agent", "Check status changed by another writer: check=%.*s from=%s to=%s",
              (int)check->id.len, check->id.p, hc_status_text(check->status),
              hc_status_text(status));
    hc_output_drop(check);
    check->has_result = false;
    hc_reap_reset(check);
    if (check->kind == REG_PROBE_TTL && !heap_is_set(&check->timer.node)) {
        hc_check_start(check);
    }
}

/* Starts @check again with @definition, which is that of @rec and passes to the check. */
static void follow_redefine(struct hc_check *check,
                            struct buf *definition,
                            const struct reg_check *rec)
{
    const struct hc_threshold previous = check->threshold;
    const bool had_probes = hc_probe_runs(check->kind);
    hc_check_redefine(check, definition, rec);
    check->denied = check_is_denied(check->hc, rec);
    hc_stored(check, reg_status_of(rec->status), rec->output);
    hc_check_start(check);
    if (had_probes) {
        hc_threshold_continue(&check->threshold, &previous, check->status);
    }
}

static struct hc_check *follow_merge(struct hc *hc, const struct reg_check *rec)
{
    struct hc_check *check = hc_check_find(hc, rec->node, rec->check_id);
    bool external = rec->origin == REG_ORIGIN_CATALOG;
    if (check != NULL &&
        (check->create_index != rec->create_index || check->external != external)) {
        /* It was deregistered and registered anew, or changed between agent and catalog. */
        hc_check_free(check, E_NOTFOUND);
        check = NULL;
    }
    if (check == NULL) {
        check = follow_add_check(hc, rec);
    } else if (check->modify_index != rec->modify_index) {
        buf_reset(&hc->scratch);
        hc_definition_encode(&hc->scratch, rec);
        if (!buf_ok(&hc->scratch)) {
            return NULL;
        }
        if (slice_eq(buf_slice(&hc->scratch), buf_slice(&check->def))) {
            follow_take_written(check, rec);
            hc_stored(check, reg_status_of(rec->status), rec->output);
        } else {
            follow_redefine(check, &hc->scratch, rec);
        }
    }
    if (check != NULL) {
        check->modify_index = rec->modify_index;
        check->generation = check->external ? hc->external_generation : hc->generation;
    }
    return check;
}

struct hc_check *hc_check_merge(struct hc *hc, const struct reg_check *rec)
{
    /* On a client agent the stored indexes are the servers', which change when a record is synced. */
    struct reg_check local = *rec;
    reg_cache_use_local_indexes(&local);
    return follow_merge(hc, &local);
}

static void follow_drop_unseen(struct hc_check *check)
{
    if (!check->external && check->generation != check->hc->generation) {
        hc_check_free(check, E_NOTFOUND);
    }
}

static void follow_eval_alias(struct hc_check *check)
{
    if (check->kind == REG_PROBE_ALIAS) {
        hc_alias_eval(check);
    }
}

/* Bring all checks of this node in line with the store. One for which there is no memory is logged,
 * and tried again at the next change. */
static void follow_read_node(struct hc *hc)
{
    hc->generation++;
    struct reg_iter it;
    struct reg_check rec;
    reg_read_begin(hc->reader);
    reg_node_checks(hc->reader, &it, hc->node);
    while (reg_checks_next(&it, &rec)) {
        if (check_is_probed(&rec)) {
            (void)hc_check_merge(hc, &rec); /* it has logged a failure */
        }
    }
    reg_iter_end(&it);
    reg_read_end(hc->reader);
    hc_checks_each(hc, follow_drop_unseen);
}

void hc_follow(struct hc *hc)
{
    reg_reader_sync(hc->reader); /* may touch */
    if (!hc->touched && !hc->aliases_touched && !hc->sessions_touched && !hc->external_touched) {
        return;
    }
    uint64_t begin = hc_loop_now();
    if (hc->touched) {
        hc->touched = false;
        follow_read_node(hc);
    }
    if (hc->sessions_touched) {
        hc->sessions_touched = false;
        hc_sessions_read(hc);
    }
    if (hc->external_touched) {
        hc->external_touched = false;
        hc_external_read(hc);
    }
    hc->aliases_touched = false;
    if (hc->n_aliases > 0) {
        hc_checks_each(hc, follow_eval_alias);
    }
    uint64_t end = hc_loop_now();
    uint64_t pause = (end - begin) * 10; /* see HC_FOLLOW_NS */
    hc->follow_after_ns = end + (pause > HC_FOLLOW_NS ? pause : HC_FOLLOW_NS);
    hc_runs_next(hc);
    hc_proposals_next(hc);
}

void hc_follow_registrations(struct hc *hc)
{
    struct buf checks;
    if (!reg_check_listener_take(hc->options.store, &hc->registrations, &checks)) {
        hc_checks_each(hc, hc_check_restart_timers);
        buf_reset(&checks);
    }
    for (struct rd in = rd_of(buf_slice(&checks)); rd_left(&in) > 0;) {
        const struct slice node = rd_bytes(&in);
        struct hc_check *check = hc_check_find(hc, node, rd_bytes(&in));
        if (check != NULL) { /* otherwise its timers start when it is read from the store */
            hc_check_restart_timers(check);
        }
    }
    buf_fini(&checks);
}

int hc_follow_one(struct hc *hc, struct slice id, struct hc_check **out)
{
    reg_reader_sync(hc->reader); /* may touch */
    *out = hc_check_find(hc, hc->node, id);
    if (*out != NULL && !hc->touched) {
        return 0;
    }
    struct reg_check rec;
    reg_read_begin(hc->reader);
    bool found = reg_check_find(hc->reader, hc->node, id, &rec) && reg_origin_is_agent(rec.origin);
    bool probed = found && check_is_probed(&rec);
    struct hc_check *check = probed ? hc_check_merge(hc, &rec) : NULL;
    reg_read_end(hc->reader);
    if (!probed && *out != NULL) {
        hc_check_free(*out, E_NOTFOUND);
    }
    *out = check;
    return !found ? E_NOTFOUND : !probed ? E_INVAL : check == NULL ? E_NOMEM : 0;
}

void hc_on_follow(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    hc_follow(container_of(timer, struct hc, follow));
}

/* Have hc_follow() called when it is time. */
static void follow_soon(struct hc *hc)
{
    if (!heap_is_set(&hc->follow.node) && !hc->stopping) {
        hc_schedule_set(&hc->loop.schedule, &hc->follow, hc->follow_after_ns);
    }
}

void hc_touched(struct hc *hc)
{
    hc->touched = true;
    follow_soon(hc);
}

void hc_status_applied(struct hc *hc, uint64_t index)
{
    if (list_empty(&hc->sub_statuses.link)) {
        return;
    }
    reg_reader_sync(hc->reader); /* delivers the changes that precede the proposal */
    if (reg_reader_seen(hc->reader) >= index) {
        reg_watch_remove(reg_reader_watch(hc->reader), &hc->sub_statuses);
    }
}

void hc_alias_touched(struct hc *hc)
{
    hc->aliases_touched = true;
    follow_soon(hc);
}

void hc_sessions_touched(struct hc *hc)
{
    hc->sessions_touched = true;
    follow_soon(hc);
}

void hc_external_touched(struct hc *hc)
{
    hc->external_touched = true;
    follow_soon(hc);
}
