/* Where the checker's state begins and ends, and what one turn of the loop does with all that has
 * arrived. Starts no thread: hc_uv.c does that, and the simulation (test_healthcheck_sim.c) runs
 * without one. */
#include "healthcheck/state.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/rand.h"
#include "healthcheck/alias_access.h"
#include "healthcheck/external.h"
#include "healthcheck/probing.h"
#include "healthcheck/remote.h"
#include "healthcheck/requests.h"
#include "healthcheck/store_sync.h"

enum {
    HC_REQUESTS_MAX = 65536, /* requests from api/ that wait */
    HC_OUTPUT_DEFAULT = 4096,
    HC_OUTPUTS_DEFAULT = 256 * 1024 * 1024
};

static void options_fill_defaults(struct hc_options *options)
{
    struct hc_settings *settings = &options->settings;
    settings->update_interval_ns =
        settings->update_interval_ns < 0 ? 300000000000 : settings->update_interval_ns;
    options->outputs_max = options->outputs_max == 0 ? HC_OUTPUTS_DEFAULT : options->outputs_max;
    settings->output_max = settings->output_max <= 0 ? HC_OUTPUT_DEFAULT : settings->output_max;
    options->interval_min_ns =
        options->interval_min_ns <= 0 ? 1000000000 : options->interval_min_ns;
    settings->deregister_min_ns =
        settings->deregister_min_ns <= 0 ? 60000000000 : settings->deregister_min_ns;
    if (options->reap_interval_ns <= 0) {
        options->reap_interval_ns =
            settings->deregister_min_ns < 30000000000 ? settings->deregister_min_ns : 30000000000;
    }
    if (options->seed == 0) {
        rand_bytes(&options->seed, sizeof options->seed);
    }
}

static void on_changes_due(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    hc_sync_all(container_of(timer, struct hc, changes.timer));
}

static void on_proposal_capacity(struct hc_proposals *proposals)
{
    hc_publisher_flush(container_of(proposals, struct hc, proposals));
}

int hc_state_init(struct hc *hc, const struct hc_options *options, void (*wake)(void *hc))
{
    char *node = strdup(options->node);
    if (node == NULL) {
        return E_NOMEM;
    }
    hc->options = *options;
    hc->options.node = node;
    hc->node_text = node;
    hc->node = slice_str(node);
    options_fill_defaults(&hc->options);
    hc_probing_init(hc);
    hc_proposals_init(&hc->proposals, options->proposer, &hc->replies, &hc->loop.schedule,
                      on_proposal_capacity);
    hc_publisher_init(&hc->publisher);
    hc_confirmer_init(&hc->confirmer, hc_deregistration_confirmed);
    hc_host_tests_init(&hc->host_tests);
    hc_checks_init(hc);
    list_init(&hc->external_nodes);
    list_init(&hc->remote_jobs);
    queue_init(&hc->remote_requests, HC_POOL_MAX, wake, hc);
    queue_init(&hc->requests, HC_REQUESTS_MAX, wake, hc);
    queue_init(&hc->replies, HC_PROPOSALS_MAX, wake, hc);
    return 0;
}

void hc_state_fini(struct hc *hc)
{
    queue_fini(&hc->requests);
    queue_fini(&hc->remote_requests);
    queue_fini(&hc->replies);
    free(hc->node_text);
}

int hc_state_open(struct hc *hc, void (*wake)(void *hc), struct errmsg *e)
{
    int rc = reg_reader_open(hc->options.store, wake, hc, &hc->reader);
    if (rc != 0) {
        return err_set(e, rc, "reader: %s", err_text(rc));
    }
    const struct hc_changes_options changes = {
        .reader = hc->reader,
        .schedule = &hc->loop.schedule,
        .node = hc->node,
        .is_client_agent = hc_is_client_agent(hc),
        .probes_external_nodes = hc->options.settings.external,
        .read = on_changes_due};
    rc = hc_alias_access_open(hc);
    rc = rc != 0 ? rc : hc_changes_open(&hc->changes, &changes);
    if (rc != 0) {
        hc_alias_access_close(hc);
        reg_reader_close(hc->reader);
        return err_set(e, rc, "watch: %s", err_text(rc));
    }
    hc->registrations = (struct reg_check_listener){.node = hc->node, .wake = wake, .wake_arg = hc};
    reg_check_listener_start(hc->options.store, &hc->registrations);
    hc_sessions_init(&hc->sessions, hc->reader, hc->options.proposer, &hc->proposals,
                     &hc->loop.schedule);
    hc->spread = rng_next(&hc->loop.rng);
    hc_countdowns_start(hc, hc_deregistration_review);
    hc_ttl_saver_start(hc);
    return 0;
}

void hc_state_close(struct hc *hc)
{
    assert(owner_is_here(&hc->loop.owner));
    assert(hc_is_quiet(hc));
    hc_pool_fini(&hc->pool);
    hc_external_unwatch(hc);
    reg_check_listener_stop(hc->options.store, &hc->registrations);
    hc_changes_close(&hc->changes);
    hc_alias_access_close(hc);
    reg_reader_close(hc->reader);
    hc_checks_fini(hc);
    buf_fini(&hc->scratch);
    buf_fini(&hc->text);
}

void hc_state_stop(struct hc *hc)
{
    assert(owner_is_here(&hc->loop.owner));
    assert(!hc->stopping);
    hc->stopping = true;
    queue_close(&hc->requests);
    hc_requests_run(hc);
    hc_schedule_clear(&hc->loop.schedule, &hc->turn);
    hc_changes_stop(&hc->changes);
    hc_proposals_stop(&hc->proposals);
    hc_countdowns_stop(hc);
    hc_ttl_saver_stop(hc);
    hc_checks_stop(hc);
    hc_alias_access_stop(hc);
    hc_remote_stop(hc);
    hc_sessions_fini(&hc->sessions);
}

bool hc_is_quiet(const struct hc *hc)
{
    return hc->proposals.n_pending == 0 && hc->pool.n_running == 0 && hc->n_rounds == 0 &&
           hc->n_alias_fetches == 0;
}

void hc_state_turn(struct hc *hc)
{
    assert(owner_is_here(&hc->loop.owner));
    (void)reg_replies_run(&hc->replies); /* bounded by proposals and rounds */
    if (hc->stopping) {
        return;
    }
    hc_ttl_saver_turn(hc);
    reg_reader_sync(hc->reader);
    hc_sync_registrations(hc);
    hc_sessions_lead(&hc->sessions, atomic_load(&hc->leading));
    hc_requests_run(hc);
    hc_remote_run(hc);
    hc_confirm_next(hc);
    hc_host_tests_next(hc);
    hc_publisher_flush(hc);
}
