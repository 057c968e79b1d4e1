/* A deregistration carries the index up to which the review knew the registrations. The registry
 * ignores it after a later registration or a recovery. */
#include "healthcheck/deregistration.h"

#include "base/log/log.h"
#include "healthcheck/checker.h"
#include "healthcheck/store_sync.h"

static bool deregistration_is_due(const struct hc_check *check)
{
    return hc_countdown_has_expired(check) && !hc_countdown_awaits_maintenance(check);
}

/* The status of a check without a result comes from a store that may have been behind the log at
 * that time, so it is read again. */
static bool deregistration_is_still_critical(const struct hc_check *check)
{
    struct reg_reader *reader = check->hc->reader;
    struct reg_check stored;
    if (check->publication.write.has_result) {
        return true;
    }
    reg_read_begin(reader);
    const bool is_critical = reg_check_find(reader, check->node, check->id, &stored) &&
                             reg_status_of(stored.status) == REG_CRITICAL;
    reg_read_end(reader);
    return is_critical;
}

/* Logs the outcome. After an error, such as a change of the leader, the command may still have been
 * applied. */
static void on_deregistration_outcome(struct slice subject, int code, bool has_effect)
{
    if (has_effect) {
        log_info("agent",
                 "Check for service has been critical for too long; deregistering service: %.*s",
                 SLICE_ARGS(subject));
    } else if (code != 0) {
        log_warn("agent", "Automatic deregistration was not confirmed: %.*s error=%s",
                 SLICE_ARGS(subject), err_text(code));
    }
}

static void deregistration_propose(const struct hc_check *check, uint64_t term)
{
    struct hc *hc = check->hc;
    const struct reg_deregister command = {.node = check->node,
                                           .service_id = check->service_id,
                                           .check_id = check->id,
                                           .decided_index = hc->deregistration.index};
    struct hc_decision decision = {.term = term, .on_outcome = on_deregistration_outcome};
    reg_command_deregister(&decision.command, &command);
    buf_printf(&decision.subject, "service=%.*s check=%.*s", SLICE_ARGS(check->service_id),
               SLICE_ARGS(check->id));
    (void)hc_proposals_decide(&hc->proposals, &decision); /* the next review repeats it */
}

void hc_deregistration_confirmed(struct hc_check *check)
{
    const struct reg_proposer_status status = reg_proposer_status(check->hc->options.proposer);
    hc_sync_registrations(check->hc);
    if (!status.lags && deregistration_is_due(check)) {
        deregistration_propose(check, status.term);
    }
}

bool hc_deregistration_review(struct hc *hc)
{
    const struct reg_proposer_status status = reg_proposer_status(hc->options.proposer);
    const uint64_t stalled_ns = hc_stalled_ns(hc, &status);
    const bool was_stalled = stalled_ns != hc->deregistration.stalled_ns;
    hc->deregistration.stalled_ns = stalled_ns;
    /* After a stall the results may be outdated, and a store that lags may lack a registration. */
    if (was_stalled || status.lags || status.term == 0) {
        return false;
    }
    hc->deregistration.index = reg_published_index(hc->options.store);
    hc_sync_all(hc);
    hc_sync_registrations(hc);
    struct hash_cursor cursor = {0};
    for (struct hc_check *check; (check = hc_checks_next(&hc->checks, &cursor)) != NULL;) {
        /* Other servers cannot confirm the absence of an owner, because their probes succeed. */
        if (deregistration_is_due(check) && deregistration_is_still_critical(check) &&
            (check->state.owner.is_awaited || !hc_confirm_reap(check))) {
            deregistration_propose(check, status.term);
        }
    }
    hc_confirm_next(hc);
    return true;
}
