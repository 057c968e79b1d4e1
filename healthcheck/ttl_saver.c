/* One timer serves all checks. After the start, it waits until the server accepts heartbeats,
 * because the store may lack committed entries before that.
 *
 * The next restart or move repeats the time since the last saving. The pause between savings starts
 * short and doubles, so a server that restarts often still makes progress. */
#include "healthcheck/ttl_saver.h"

#include <sys/param.h>

#include "healthcheck/checker.h"
#include "healthcheck/store_sync.h"
#include "registry/catalog/continuity/saved_ttl.h"

#define MS_NS ((uint64_t)1000000)
#define CONTACT_POLL_NS (100 * MS_NS)
/* The pause grows to a tenth of the shortest TTL, within these limits. */
#define STEP_MIN_NS (1000 * MS_NS)
#define STEP_MAX_NS (60000 * MS_NS)
enum { STEPS_PER_TTL = 10 };

/* The checks of one command. */
struct saver_batch {
    struct hc *hc;
    uint64_t term;
    struct buf entries;
    unsigned n;
};

/* Call it in a read transaction. */
static void saver_resume(struct hc_check *check)
{
    struct hc *hc = check->hc;
    struct hc_timer *timer = &hc->ttl_saver.timer;
    const uint64_t saved_ms = reg_saved_ttl_ms(hc->reader, check->id, check->create_index);
    hc_check_interrupted(check, saved_ms * MS_NS);
    if (!check_ttl_is_interrupted(&check->state)) {
        return;
    }
    const uint64_t soon_ns = hc_loop_now() + STEP_MIN_NS;
    hc->ttl_saver.step_ns = STEP_MIN_NS;
    if (!heap_is_set(&timer->node) || timer->node.due > soon_ns) {
        hc_schedule_set(&hc->loop.schedule, timer, soon_ns);
    }
}

static void saver_resume_all(struct hc *hc)
{
    struct hash_cursor cursor = {0};
    hc_sync_all(hc);
    hc_sync_registrations(hc); /* those that the log has replayed must not restart a TTL later */
    hc->ttl_saver.has_resumed = true;
    reg_read_begin(hc->reader);
    for (struct hc_check *check; (check = hc_checks_next(&hc->checks, &cursor)) != NULL;) {
        if (check->kind == REG_PROBE_TTL && check->create_index <= hc->ttl_saver.contact_index) {
            saver_resume(check);
        }
    }
    reg_read_end(hc->reader);
}

static void saver_propose(struct saver_batch *batch)
{
    struct hc *hc = batch->hc;
    if (batch->n > 0 && buf_ok(&batch->entries)) {
        const struct reg_save_ttls command = {hc->node, buf_slice(&batch->entries)};
        struct hc_decision decision = {.term = batch->term};
        reg_command_save_ttls(&decision.command, &command);
        (void)hc_proposals_decide(&hc->proposals, &decision); /* the next saving repeats it */
    }
    buf_fini(&batch->entries);
    *batch = (struct saver_batch){.hc = hc, .term = batch->term, .entries = BUF_INIT};
}

/* Saves all interrupted TTLs. Returns the length of the shortest one, or UINT64_MAX. */
static uint64_t saver_save_all(struct hc *hc, uint64_t term)
{
    const struct check_context context = hc_check_expiry_context(hc);
    struct saver_batch batch = {.hc = hc, .term = term, .entries = BUF_INIT};
    struct hash_cursor cursor = {0};
    uint64_t shortest_ns = UINT64_MAX;
    for (struct hc_check *check; (check = hc_checks_next(&hc->checks, &cursor)) != NULL;) {
        if (!check_ttl_is_interrupted(&check->state)) {
            continue;
        }
        const uint64_t remaining_ms = check_ttl_remaining_ns(&check->state, &context) / MS_NS + 1;
        reg_save_ttls_add(&batch.entries, check->id, check->create_index, remaining_ms);
        check->has_saved_ttl = true;
        shortest_ns = MIN(shortest_ns, check->state.definition.period_ns);
        if (++batch.n == REG_SAVED_TTLS_MAX) {
            saver_propose(&batch);
        }
    }
    saver_propose(&batch);
    return shortest_ns;
}

static void on_saver_timer(struct hc_timer *timer, uint64_t now_ns)
{
    struct hc *hc = container_of(timer, struct hc, ttl_saver.timer);
    struct hc_ttl_saver *saver = &hc->ttl_saver;
    const struct reg_proposer_status status = reg_proposer_status(hc->options.proposer);
    if (status.contact.state != REG_CONTACT_OK) {
        hc_schedule_set(&hc->loop.schedule, timer, now_ns + CONTACT_POLL_NS);
        return;
    }
    if (!saver->has_resumed) {
        const uint64_t index = reg_published_index(hc->options.store);
        saver->contact_index = MIN(saver->contact_index, index);
        saver_resume_all(hc);
        return;
    }
    const uint64_t shortest_ns = saver_save_all(hc, status.term);
    if (shortest_ns != UINT64_MAX) {
        const uint64_t limit_ns = MIN(MAX(shortest_ns / STEPS_PER_TTL, STEP_MIN_NS), STEP_MAX_NS);
        hc_schedule_set(&hc->loop.schedule, timer, now_ns + MIN(saver->step_ns, limit_ns));
        saver->step_ns = MIN(2 * saver->step_ns, limit_ns);
    }
}

void hc_ttl_saver_adopt(struct hc_check *check, const struct reg_check *stored)
{
    struct hc *hc = check->hc;
    struct reg_service service;
    if (hc->ttl_saver.has_resumed && check->kind == REG_PROBE_TTL &&
        stored->create_index < stored->modify_index && check->service_id.len > 0 &&
        reg_service_find(hc->reader, check->node, check->service_id, &service) &&
        reg_registered_index(hc->reader, &service) < stored->modify_index) {
        saver_resume(check);
    }
}

void hc_ttl_saver_expect_heartbeat(struct hc_check *check)
{
    struct hc *hc = check->hc;
    if (hc_is_client_agent(hc) || check->publication.write.has_result) {
        return;
    }
    reg_read_begin(hc->reader);
    const bool is_stored = reg_saved_ttl_ms(hc->reader, check->id, check->create_index) > 0;
    reg_read_end(hc->reader);
    if (is_stored || check->has_saved_ttl) {
        hc_publisher_require(check);
    }
}

void hc_ttl_saver_turn(struct hc *hc)
{
    struct hc_ttl_saver *saver = &hc->ttl_saver;
    if (saver->contact_index == UINT64_MAX &&
        reg_proposer_status(hc->options.proposer).contact.state == REG_CONTACT_OK) {
        saver->contact_index = reg_published_index(hc->options.store);
    }
}

void hc_ttl_saver_start(struct hc *hc)
{
    hc->ttl_saver = (struct hc_ttl_saver){.contact_index = UINT64_MAX};
    hc_ttl_saver_turn(hc);
    hc_timer_init(&hc->ttl_saver.timer, on_saver_timer);
    if (!hc_is_client_agent(hc)) {
        hc_schedule_set(&hc->loop.schedule, &hc->ttl_saver.timer, hc_loop_now());
    }
}

void hc_ttl_saver_stop(struct hc *hc)
{
    hc_schedule_clear(&hc->loop.schedule, &hc->ttl_saver.timer);
}
