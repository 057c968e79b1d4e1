/* The state of an instance is the highest state of its checks (registry/catalog/condition.h), so
 * the number of checks in each state is all that the iterator tracks. */
#include "api/console/health/intervals.h"

static void count_check_states(struct intervals *it,
                               struct reg_reader *rd,
                               struct slice node,
                               struct slice id)
{
    struct reg_iter checks;
    struct reg_check c;
    reg_instance_checks(rd, &checks, node, id);
    while (reg_checks_next(&checks, &c)) {
        it->checks[check_scope_of(&c)][reg_state_of_check(&c)]++;
    }
    reg_iter_end(&checks);
}

/* Examine the transitions from @t on. Unless the newest change of the registration removed it,
 * the instance exists. */
static void find_registration(struct intervals *it, const struct transition *t)
{
    while (t != NULL && t->kind < TRANSITION_REGISTERED) {
        t = transition_older(t);
    }
    it->registered = t == NULL;
    for (const uint64_t index = t != NULL ? t->index : 0; t != NULL && t->index == index;
         t = transition_older(t)) {
        it->registered = it->registered || t->kind == TRANSITION_REGISTERED;
    }
}

void intervals_begin(struct intervals *it,
                     const struct transitions *all,
                     struct reg_reader *rd,
                     const struct interval_source *source)
{
    *it = (struct intervals){
        .own = transitions_newest(all, health_instance_hash(source->node, source->id)),
        .node = transitions_newest(all, health_name_hash(source->node)),
        .cluster_owned = source->cluster_owned,
        .start_ms = all->start_ms,
        .to_ms = INT64_MAX};
    find_registration(it, it->own);
    if (!source->passing) {
        count_check_states(it, rd, source->node, slice_of(NULL, 0));
    }
    if (!source->passing && it->registered) {
        count_check_states(it, rd, source->node, source->id);
    }
}

static enum reg_state current_state(const struct intervals *it)
{
    enum reg_state state = REG_STATES - 1;
    while (state != REG_IS_PASSING && it->checks[SCOPE_INSTANCE][state] <= 0 &&
           it->checks[SCOPE_LIVENESS][state] <= 0 &&
           (it->cluster_owned || it->checks[SCOPE_NODE][state] <= 0)) {
        state--;
    }
    return state;
}

/* Revert the transitions from @t on that started @interval. Returns the next older transition. */
static const struct transition *revert(struct intervals *it,
                                       const struct transition *t,
                                       struct interval *interval)
{
    bool deregistered = false; /* a renamed instance is deregistered and registered at once */
    for (; t != NULL && t->index == interval->index; t = transition_older(t)) {
        interval->from_ms = t->ms;
        if (t->kind == TRANSITION_REGISTERED) {
            interval->registration = t;
            it->registered = deregistered;
        } else if (t->kind == TRANSITION_DEREGISTERED) {
            it->registered = deregistered = true;
            it->cluster_owned = t->cluster_owned;
        } else {
            it->checks[t->scope][t->to]--;
            it->checks[t->scope][t->from]++;
        }
    }
    return t;
}

bool intervals_next(struct intervals *it, struct interval *out)
{
    while (!it->done && (it->registered || it->own != NULL)) {
        const bool registered = it->registered;
        *out = (struct interval){.state = current_state(it),
                                 .index = MAX(it->own != NULL ? it->own->index : 0,
                                              it->node != NULL ? it->node->index : 0),
                                 .from_ms = it->start_ms,
                                 .to_ms = it->to_ms};
        it->own = revert(it, it->own, out);
        it->node = revert(it, it->node, out);
        it->to_ms = out->from_ms;
        it->done = out->index == 0;
        if (registered) {
            return true;
        }
    }
    return false;
}

/* Count the status changes from @t back to the registration, across moves. */
static struct flapping count_changes(const struct transitions *window, const struct transition *t)
{
    struct flapping f = {.service = t->service, .instance = t->subject};
    while (t != NULL) {
        if (t->kind == TRANSITION_STATUS && t->service == f.service &&
            ++f.changes == FLAPPING_CHANGES) {
            f.until_ms = t->ms + FLAPPING_WINDOW_MS;
        }
        t = t->kind == TRANSITION_REGISTERED ? transitions_moved_from(window, t)
                                             : transition_older(t);
    }
    return f;
}

void flapping_find(const struct transitions *window, struct buf *out)
{
    for (size_t i = 0; i < window->list.len; i++) {
        const struct transition *t = &window->list.items[i];
        if (t->id_len > 0 && transitions_newest(window, t->subject) == t) {
            const struct flapping f = count_changes(window, t);
            if (f.changes >= FLAPPING_CHANGES) {
                buf_add(out, &f, sizeof f);
            }
        }
    }
}
