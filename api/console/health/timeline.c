/* Merges an instance's intervals into steps, and reads each step's reason from the change log. */
#include "api/console/health/timeline.h"

#include "api/console/health/intervals.h"
#include "api/history/author_name.h"
#include "registry/history/changelog.h"

enum { MOVES_MAX = 40 }; /* that one timeline follows */

struct step {
    struct interval interval; /* the oldest of adjacent intervals that have the same state */
    struct slice node;
};

/* Collect the steps, newest first. Returns their number. */
static unsigned collect_steps(struct reg_reader *rd,
                              const struct transitions *all,
                              const struct reg_service *s,
                              struct step steps[TIMELINE_STEPS_MAX])
{
    struct interval_source source = {s->node, s->id, s->origin == REG_ORIGIN_CLUSTER, false};
    struct intervals it;
    struct interval interval;
    uint64_t before = UINT64_MAX; /* the instance was on source.node only before this index */
    unsigned n = 0;
    intervals_begin(&it, all, rd, &source);
    for (unsigned moves = 0; intervals_next(&it, &interval);) {
        if (interval.index >= before) {
            continue;
        }
        if (n > 0 && steps[n - 1].interval.state == interval.state) {
            n--;
        } else if (n == TIMELINE_STEPS_MAX) {
            break;
        }
        steps[n++] = (struct step){interval, source.node};
        if (interval.registration != NULL) {
            const struct transition *from = transitions_moved_from(all, interval.registration);
            if (from == NULL || ++moves > MOVES_MAX) {
                break;
            }
            before = from->index;
            source.node = transition_node(from);
            intervals_begin(&it, all, rd, &source);
        }
    }
    return n;
}

static void put_element(struct json *j,
                        int64_t ms,
                        enum reg_state state,
                        struct slice reason,
                        struct slice author)
{
    json_arr(j);
    json_i64(j, ms);
    json_u64(j, state);
    json_str(j, reason);
    json_str(j, author);
    json_arr_end(j);
}

static void put_step(struct api_req *r,
                     struct json *j,
                     const struct step *step,
                     struct slice id,
                     bool is_registration)
{
    struct slice reason = {NULL, 0};
    struct slice author = {NULL, 0};
    struct reg_change c;
    struct reg_service s;
    struct reg_condition condition;
    struct reg_changelog *log = reg_changelog_forward(r->reader, step->interval.index - 1);
    if (reg_changelog_next(log, &c) && c.index == step->interval.index) {
        author = author_name(r, &c.by);
        reg_changelog_read_after(log);
        if (is_registration && step->interval.state == REG_IS_PASSING) {
            reason = SLICE_LIT("registered");
        } else if (reg_service_find(r->reader, step->node, id, &s)) {
            reg_condition(r->reader, &s, &condition);
            /* After a check was removed, an unrelated passing check decides. */
            const bool applies = condition.state != REG_IS_PASSING ||
                                 (condition.checked && condition.by.modify_index == c.index);
            reason = applies ? reg_check_line(&condition.by) : reason;
        }
    }
    put_element(j, step->interval.from_ms, step->interval.state, reason, author);
    reg_changelog_end(log);
}

void timeline_write(struct api_req *r,
                    const struct transitions *all,
                    const struct reg_service *s,
                    const struct reg_condition *now,
                    struct json *j)
{
    const struct slice none = {NULL, 0};
    struct step steps[TIMELINE_STEPS_MAX];
    const unsigned n = all != NULL ? collect_steps(r->reader, all, s, steps) : 0;
    json_arr(j);
    if (n == 0 || steps[0].interval.index == 0) {
        put_element(j, reg_condition_since(r->reader, now), now->state, now->why, none);
    } else {
        for (unsigned i = n; i-- > 0;) {
            const struct interval *interval = &steps[i].interval;
            if (interval->index == 0) {
                put_element(j, interval->from_ms, interval->state, none, none);
            } else {
                put_step(r, j, &steps[i], s->id, i == n - 1 && interval->registration != NULL);
            }
        }
    }
    json_arr_end(j);
}
