/* The machine compares three reports: the newest, the stored and the proposed one. Outputs are
 * compared by their hashes, so an idle check keeps no text. */
#include "healthcheck/lifecycle/check_write.h"

/* One call of check_write_step(). */
struct write_step {
    struct check_write *write;
    struct check_write_actions actions;
};

static bool reports_equal(const struct check_report *a, const struct check_report *b)
{
    return a->status == b->status && a->output_hash == b->output_hash;
}

static bool write_is_stored(const struct check_write *write)
{
    return !write->is_store_unknown && reports_equal(&write->newest, &write->stored);
}

static bool write_has_new_output(const struct check_write *write)
{
    return write->has_result && write->newest.output_hash != write->stored.output_hash;
}

/* Returns true if the check fails, and the stored output is empty or a fixed text. */
static bool write_lacks_reason(const struct check_write *write)
{
    return write->newest.status != REG_PASSING && write->stored.output_kind != CHECK_OUTPUT_RESULT;
}

bool check_write_is_due(const struct check_write *write)
{
    if (!write->has_result) {
        return false;
    }
    if (write->is_store_unknown || write->newest.status != write->stored.status) {
        return true;
    }
    /* The last resort depends on the worst failure, and gateways must learn of a refusal. */
    return write_has_new_output(write) &&
           (write->is_output_due || write->writes_every_output || write_lacks_reason(write) ||
            write->newest.failure > write->stored.failure);
}

bool check_write_is_outdated(const struct check_write *write)
{
    return write->phase == WRITE_PROPOSED && write->proposed.status != write->newest.status;
}

enum check_write_wait check_write_wait_for(const struct check_write *write)
{
    if (write->phase != WRITE_PROPOSED) {
        return check_write_is_due(write) ? WRITE_WAIT_NEXT : WRITE_WAIT_NONE;
    }
    const bool suffices = write->writes_every_output
                              ? reports_equal(&write->proposed, &write->newest)
                              : !check_write_is_outdated(write);
    return suffices ? WRITE_WAIT_CURRENT : WRITE_WAIT_NEXT;
}

static void write_drop_text(struct write_step *step)
{
    step->write->has_text = false;
    step->actions.drop_text = true;
}

/* Keeps the output of the event, unless the store has it and no proposal can replace it there. */
static void write_replace_text(struct write_step *step)
{
    write_drop_text(step);
    step->actions.keep_text = !write_is_stored(step->write) || step->write->phase == WRITE_PROPOSED;
    step->write->has_text = step->actions.keep_text;
}

static void write_enqueue_if_due(struct write_step *step)
{
    if (step->write->phase == WRITE_CLEAN && check_write_is_due(step->write)) {
        step->write->phase = WRITE_DUE;
        step->actions.enqueue = true;
    }
}

/* Enqueues a write that is due, or else starts the flush timer for a changed output. */
static void write_schedule(struct write_step *step)
{
    struct check_write *write = step->write;
    write_enqueue_if_due(step);
    if (write->phase != WRITE_PROPOSED && !check_write_is_due(write) &&
        write_has_new_output(write) && !write->has_flush_timer) {
        write->has_flush_timer = true;
        step->actions.start_flush_timer = true;
    }
}

static void write_take_result(struct write_step *step, const struct check_report *result)
{
    struct check_write *write = step->write;
    if (write->has_result && reports_equal(&write->newest, result)) {
        return;
    }
    write->has_result = true;
    write->newest = *result;
    write_replace_text(step);
    write_schedule(step);
}

/* Discards the result of this node if it was written, and another writer has changed the status. */
static void write_yield(struct write_step *step, const struct check_report *row)
{
    struct check_write *write = step->write;
    const bool was_written = write->has_result && write->phase != WRITE_PROPOSED &&
                             !write->is_store_unknown &&
                             write->newest.status == write->stored.status;
    if (was_written && row->status != write->newest.status) {
        write->has_result = false;
        write_drop_text(step);
    }
}

static void write_take_row(struct write_step *step, const struct check_report *row)
{
    struct check_write *write = step->write;
    write->stored = *row;
    if (!write->has_result) {
        write->newest.status = row->status;
    }
    if (!write->has_text) { /* the store had the only copy of the newest output */
        write->newest.output_kind = row->output_kind;
        write->newest.output_hash = row->output_hash;
        write->newest.failure = row->failure;
    }
    if (!write->has_text || write_is_stored(write)) {
        write_replace_text(step);
    }
    write_enqueue_if_due(step);
}

static void write_flush(struct write_step *step)
{
    struct check_write *write = step->write;
    write->has_flush_timer = false;
    write->is_output_due = write_has_new_output(write) || check_write_is_due(write);
    write_enqueue_if_due(step);
}

static void write_leave_queue(struct write_step *step, bool is_submitted)
{
    struct check_write *write = step->write;
    if (!is_submitted) {
        write->phase = WRITE_CLEAN;
        step->actions.release_waiters = true;
        return;
    }
    write->phase = WRITE_PROPOSED;
    write->proposed = write->newest;
    write->is_output_due = false;
    write->has_flush_timer = false;
    step->actions.stop_flush_timer = true;
}

static void write_take_reply(struct write_step *step, enum check_write_event_kind reply)
{
    struct check_write *write = step->write;
    write->phase = WRITE_CLEAN;
    if (reply != WRITE_FAILED) { /* the log applies the proposals of one node in their order */
        write->is_store_unknown = reply == WRITE_UNKNOWN;
    }
    /* After a refusal, the same proposal must not be repeated before the row is read again. */
    if (reply == WRITE_APPLIED || reply == WRITE_REFUSED) {
        write->stored = write->proposed;
    }
    if (reply == WRITE_APPLIED && write_is_stored(write)) {
        write_drop_text(step);
    }
    write_schedule(step);
    step->actions.release_waiters = write->phase == WRITE_CLEAN;
}

struct check_write_actions check_write_step(struct check_write *write,
                                            const struct check_write_event *event)
{
    struct write_step step = {.write = write};
    switch (event->kind) {
        case WRITE_RESULT:
            write_take_result(&step, &event->report);
            break;
        case WRITE_FOREIGN_ROW:
            write_yield(&step, &event->report);
            write_take_row(&step, &event->report);
            break;
        case WRITE_ROW:
            write_take_row(&step, &event->report);
            break;
        case WRITE_EXPEDITE:
            write->is_output_due = true;
            break;
        case WRITE_REQUIRE:
            write->is_store_unknown = write->is_store_unknown || !write->has_result;
            break;
        case WRITE_FLUSH:
            if (write->has_flush_timer) {
                write_flush(&step);
            }
            break;
        case WRITE_SUBMITTED:
        case WRITE_SKIPPED:
            if (write->phase == WRITE_DUE) {
                write_leave_queue(&step, event->kind == WRITE_SUBMITTED);
            }
            break;
        case WRITE_APPLIED:
        case WRITE_OVERTAKEN:
        case WRITE_REFUSED:
        case WRITE_FAILED:
        case WRITE_UNKNOWN:
            if (write->phase == WRITE_PROPOSED) {
                write_take_reply(&step, event->kind);
            }
            break;
    }
    return step.actions;
}
