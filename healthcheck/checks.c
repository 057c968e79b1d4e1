/* The checks are in a hash table. A definition is kept encoded, in about 200 bytes, and decoded for
 * each run. Equal definitions have equal bytes. */
#include "base/hash.h"
#include "base/log/log.h"
#include "healthcheck/core.h"

#include <assert.h>
#include <stdlib.h>

/* Names of nodes are compared without regard to case. */
static uint64_t checks_hash(struct slice node, struct slice id)
{
    uint64_t h = HASH64_INIT;
    for (size_t i = 0; i < node.len; i++) {
        h = hash64_step(h, (unsigned char)slice_lower(node.p[i]));
    }
    return hash64_mix(hash64(h, id));
}

struct hc_check *hc_check_find(struct hc *hc, struct slice node, struct slice id)
{
    const uint64_t hash = checks_hash(node, id);
    HASH_TABLE_MATCHES(match, &hc->checks, hash) {
        struct hc_check *check = container_of(match, struct hc_check, by_id);
        if (slice_eq(check->id, id) && slice_ieq(check->node, node)) {
            return check;
        }
    }
    return NULL;
}

void hc_definition_encode(struct buf *b, const struct reg_check *rec)
{
    const struct reg_check only = {
        .node = rec->node,
        .check_id = rec->check_id,
        .service_id = rec->service_id,
        .probe = rec->probe,
    };
    reg_check_encode(b, &only);
}

/* Set the fields of @check that follow from its definition; slices point into it. */
static void check_read_definition(struct hc_check *check)
{
    struct reg_check v;
    buf_shrink(&check->def);
    int rc = reg_check_decode(buf_slice(&check->def), &v);
    assert(rc == 0); /* we encoded it */
    (void)rc;
    check->node = v.node;
    check->id = v.check_id;
    check->service_id = v.service_id;
    check->kind = v.probe.kind;
    check->deregister_after_ns = v.probe.deregister_after_ns;
    check->output_max = check->hc->options.output_max;
    if (v.probe.output_max > 0 && v.probe.output_max < check->output_max) {
        check->output_max = v.probe.output_max;
    }
    check->interval_ns = v.probe.interval_ns;
    if (check->interval_ns < check->hc->options.interval_min_ns) {
        check->interval_ns = check->hc->options.interval_min_ns;
    }
    hc_threshold_init(&check->threshold, &v.probe);
}

struct hc_check *hc_check_new(struct hc *hc, const struct reg_check *rec)
{
    struct hc_check *check = calloc(1, sizeof *check);
    if (check == NULL) {
        return NULL;
    }
    check->hc = hc;
    hc_definition_encode(&check->def, rec);
    if (!buf_ok(&check->def)) {
        buf_fini(&check->def);
        free(check);
        return NULL;
    }
    check_read_definition(check);
    list_init(&check->ready);
    list_init(&check->want);
    list_init(&check->waiters);
    list_init(&check->alias_checks.link);
    list_init(&check->alias_node.link);
    check->create_index = rec->create_index;
    check->external = rec->origin == REG_ORIGIN_CATALOG;
    hash_table_insert(&hc->checks, &check->by_id, checks_hash(check->node, check->id));
    hc->n_aliases += check->kind == REG_PROBE_ALIAS;
    hc->n_ttls += check->kind == REG_PROBE_TTL;
    return check;
}

/* Part @check from its run, if it has one. The probe still reads the definition, so that goes over
 * to the run. */
static void check_leave_run(struct hc_check *check)
{
    struct hc_run *run = check->run;
    hc_socket_close(check->resting);
    check->resting = NULL;
    if (run != NULL) {
        run->check = NULL;
        run->def = check->def;
        check->def = (struct buf)BUF_INIT;
        check->run = NULL;
        hc_probe_cancel(&run->probe);
    }
}

void hc_check_free(struct hc_check *check, int code)
{
    struct hc *hc = check->hc;
    hash_table_remove(&hc->checks, &check->by_id);
    hc->n_aliases -= check->kind == REG_PROBE_ALIAS;
    hc->n_ttls -= check->kind == REG_PROBE_TTL;
    hc_check_stop(check);
    hc_schedule_clear(&hc->loop.schedule, &check->flush);
    list_remove(&check->want);
    hc_waiters_answer(&check->waiters, code);
    if (check->proposal != NULL) {
        check->proposal->check = NULL; /* its waiters are answered when it comes back */
    }
    if (!hc->stopping) {
        log_debug("agent", "Check released: node=%.*s check=%.*s", (int)check->node.len,
                  check->node.p, (int)check->id.len, check->id.p);
    }
    check_leave_run(check);
    buf_fini(&check->def);
    hc_output_drop(check);
    free(check);
}

void hc_check_redefine(struct hc_check *check, struct buf *def, const struct reg_check *view)
{
    assert(slice_eq(check->id, view->check_id));
    hc_check_stop(check);
    check_leave_run(check);
    check->hc->n_aliases -= check->kind == REG_PROBE_ALIAS;
    check->hc->n_ttls -= check->kind == REG_PROBE_TTL;
    buf_fini(&check->def);
    check->def = *def;
    *def = (struct buf)BUF_INIT;
    check_read_definition(check);
    check->hc->n_aliases += check->kind == REG_PROBE_ALIAS;
    check->hc->n_ttls += check->kind == REG_PROBE_TTL;
    check->was_probed = false;
    hc_reap_reset(check); /* as in Consul, the time in critical begins anew */
}

void hc_checks_each(struct hc *hc, void (*each)(struct hc_check *check))
{
    struct hash_cursor cursor = {0};
    for (struct hash_node *node; (node = hash_table_next(&hc->checks, &cursor)) != NULL;) {
        each(container_of(node, struct hc_check, by_id));
    }
}
