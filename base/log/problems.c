/* Each condition has an array of its problems, which is allocated on first use and never freed.
 *
 * The encoding is a sequence of records: u8 flags, then the condition's name, node, subject and
 * cause as buf_put_bytes(), then u64 since_ms. */
#include "base/log/problems.h"

#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/metrics.h"

enum {
    EVENT_LIFETIME_MS = 60000,       /* longer than the delay between an agent's retries */
    SLOW_EVENT_LIFETIME_MS = 180000, /* a refused gRPC client pauses for up to 144 s */
    REMOTE_LIFETIME_MS = 5000,       /* such problems are reported every 2 s */
    REPEAT_CRITICAL_MS = 3600 * 1000,
    REPEAT_OTHER_MS = 24 * 3600 * 1000,
    RECORD_SIZE_MAX = 2 * PROBLEM_NAME_SIZE + PROBLEM_CAUSE_SIZE + 64,
    CUT_RECORDS_SIZE = 64 * CONDITION_COUNT /* bytes that an encoding reserves for RECORD_CUT */
};

enum record_flag {
    RECORD_OF_AGENT = 1,
    RECORD_CUT = 2 /* the record is no problem, but marks its condition as cut */
};

struct slot {
    struct problem problem;
    uint64_t reported_ms, log_due_ms; /* clock_mono_ms() */
    bool in_round;                    /* reported since the last problems_end_round() */
    bool logged;
};

struct condition_state {
    struct slot *slots;
    unsigned count;
    /* When a problem was last dropped for lack of a slot. The second one is for other servers'
     * problems, and is not sent on. */
    uint64_t cut_until_ms, remote_cut_until_ms;
    unsigned metric, agents_metric;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct condition_state states[CONDITION_COUNT];
static _Atomic uint64_t version;

void problem_copy_text(char *to, size_t size, struct slice text)
{
    size_t length = text.len < size ? text.len : size - 1;
    while (length > 0 && length < text.len && (text.p[length] & 0xc0) == 0x80) {
        length--;
    }
    if (length > 0) {
        memcpy(to, text.p, length);
    }
    to[length] = '\0';
}

/* ---- the log ---- */

/* Replaces the characters with which users' text could end a value or begin another pair. */
static void problem_make_log_value(char *text)
{
    for (char *c = text; *c != '\0'; c++) {
        if (*c == '"') {
            *c = '\'';
        } else if (*c == '=' && c > text && (c[-1] == '_' || (c[-1] >= 'a' && c[-1] <= 'z'))) {
            *c = ':';
        }
    }
}

static void problem_log(const struct problem *problem, bool has_ended)
{
    static const enum log_level levels[] = {LOG_LEVEL_ERROR, LOG_LEVEL_WARN, LOG_LEVEL_INFO};
    const struct condition_row *row = &conditions[problem->condition];
    struct problem safe = *problem;
    problem_make_log_value(safe.node);
    problem_make_log_value(safe.subject);
    problem_make_log_value(safe.cause);
    char names[2 * PROBLEM_NAME_SIZE + 96];
    (void)snprintf(names, sizeof names, "condition=%s%s%s%s%s", row->name,
                   safe.node[0] != '\0' ? " node=" : "", safe.node,
                   safe.subject[0] != '\0' ? " subject=" : "", safe.subject); /* it fits */
    if (has_ended) {
        log_info("status", "Problem resolved: %s", names);
    } else {
        LOG_IF(levels[row->severity], "status", "Problem found: %s cause=\"%s\" hint=\"%s\"", names,
               safe.cause, problem_next_step(problem));
    }
}

/* Each server logs its own problems and those of its client agents. An event is logged only if it
 * still occurs after the delay. */
static void slot_log_if_due(struct slot *slot, uint64_t now_ms)
{
    const struct problem *problem = &slot->problem;
    const struct condition_row *row = &conditions[problem->condition];
    const bool is_logged_elsewhere =
        problem->source == FROM_SERVER ||
        ((row->flags & SOURCE_LOGS) != 0 && problem->source != FROM_AGENT);
    const uint64_t seen_ms = problem->source == FROM_EVENT ? slot->reported_ms : now_ms;
    if (!is_logged_elsewhere && seen_ms >= slot->log_due_ms) {
        slot->logged = true;
        slot->log_due_ms =
            now_ms + (row->severity == SEVERITY_CRITICAL ? REPEAT_CRITICAL_MS : REPEAT_OTHER_MS);
        problem_log(problem, false);
    }
}

/* ---- adding and removing ---- */

static struct slot *slot_find(const struct problem *key)
{
    const struct condition_state *state = &states[key->condition];
    for (unsigned i = 0; i < state->count; i++) {
        const struct problem *known = &state->slots[i].problem;
        if (strcmp(known->node, key->node) == 0 && strcmp(known->subject, key->subject) == 0) {
            return &state->slots[i];
        }
    }
    return NULL;
}

static void slot_remove(struct slot *slot)
{
    struct condition_state *state = &states[slot->problem.condition];
    if (slot->logged) {
        problem_log(&slot->problem, true);
    }
    state->count--;
    memmove(slot, slot + 1, (size_t)(state->slots + state->count - slot) * sizeof *slot);
    version++;
    if (state->count < PROBLEMS_PER_CONDITION / 2) {
        state->cut_until_ms = 0; /* the next reports have room */
    }
}

static uint64_t condition_event_lifetime_ms(enum condition condition)
{
    return (conditions[condition].flags & SLOW_RETRIES) != 0 ? SLOW_EVENT_LIFETIME_MS
                                                             : EVENT_LIFETIME_MS;
}

static void condition_mark_cut(enum condition condition, enum problem_source source)
{
    struct condition_state *state = &states[condition];
    /* These sources can take long to report again. */
    const bool is_slow = source == FROM_EVENT || source == FROM_STORE;
    const uint64_t until_ms =
        clock_mono_ms() + (is_slow ? condition_event_lifetime_ms(condition) : REMOTE_LIFETIME_MS);
    uint64_t *cut_ms = source == FROM_SERVER ? &state->remote_cut_until_ms : &state->cut_until_ms;
    *cut_ms = until_ms > *cut_ms ? until_ms : *cut_ms;
}

/* Returns a free slot, or NULL. The problems of other servers yield to those of client agents, and
 * both to those of this process, because other agents log and count them too. */
static struct slot *slot_new(const struct problem *problem)
{
    struct condition_state *state = &states[problem->condition];
    if (state->slots == NULL) {
        state->slots = calloc(PROBLEMS_PER_CONDITION, sizeof *state->slots);
    }
    if (state->slots == NULL) {
        return NULL;
    }
    for (unsigned i = state->count;
         state->count == PROBLEMS_PER_CONDITION && problem->source != FROM_SERVER && i-- > 0;) {
        const enum problem_source other = state->slots[i].problem.source;
        if (other >= FROM_AGENT && other > problem->source) {
            slot_remove(&state->slots[i]);
        }
    }
    return state->count < PROBLEMS_PER_CONDITION ? &state->slots[state->count++] : NULL;
}

static void problem_store(const struct problem *problem)
{
    const uint64_t now_ms = clock_mono_ms();
    struct slot *slot = slot_find(problem);
    if (slot != NULL && problem->source == FROM_SERVER && slot->problem.source != FROM_SERVER) {
        return; /* the agent has moved to this server */
    }
    if (slot == NULL) {
        slot = slot_new(problem);
        if (slot == NULL) {
            condition_mark_cut(problem->condition, problem->source);
            return;
        }
        *slot = (struct slot){
            .problem.since_ms = clock_wall_ns() / 1000000,
            .log_due_ms = now_ms + conditions[problem->condition].log_after_s * UINT64_C(1000)};
    }
    const int64_t since_ms = problem->since_ms != 0 ? problem->since_ms : slot->problem.since_ms;
    version += strcmp(slot->problem.cause, problem->cause) != 0;
    slot->problem = *problem;
    slot->problem.since_ms = since_ms;
    slot->reported_ms = now_ms;
    slot->in_round = true;
    slot_log_if_due(slot, now_ms);
}

void problem_add(const struct problem *problem)
{
    pthread_mutex_lock(&lock);
    problem_store(problem);
    pthread_mutex_unlock(&lock);
}

void problem_report(enum problem_source source,
                    enum condition condition,
                    struct slice subject,
                    const char *format,
                    ...)
{
    struct problem problem = {.condition = condition, .source = source};
    char cause[PROBLEM_CAUSE_SIZE + 1]; /* the extra byte shows where a character is cut */
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(cause, sizeof cause, format, arguments); /* a long text is truncated */
    va_end(arguments);
    problem_copy_text(problem.subject, sizeof problem.subject, subject);
    problem_copy_text(problem.cause, sizeof problem.cause, slice_str(cause));
    problem_add(&problem);
}

void problem_clear(enum condition condition, struct slice subject)
{
    struct problem key = {.condition = condition};
    problem_copy_text(key.subject, sizeof key.subject, subject);
    pthread_mutex_lock(&lock);
    struct slot *slot = slot_find(&key);
    if (slot != NULL) {
        slot_remove(slot);
    }
    pthread_mutex_unlock(&lock);
}

void problems_end_round(enum problem_source source)
{
    pthread_mutex_lock(&lock);
    for (struct condition_state *state = states; state < states + CONDITION_COUNT; state++) {
        for (unsigned i = state->count; i-- > 0;) {
            struct slot *slot = &state->slots[i];
            if (slot->problem.source == source && !slot->in_round) {
                slot_remove(slot);
            } else if (slot->problem.source == source) {
                slot->in_round = false;
            }
        }
    }
    pthread_mutex_unlock(&lock);
}

/* ---- expiry and metrics ---- */

static bool slot_has_expired(const struct slot *slot, uint64_t now_ms)
{
    const enum problem_source source = slot->problem.source;
    const uint64_t lifetime_ms = source == FROM_EVENT
                                     ? condition_event_lifetime_ms(slot->problem.condition)
                                     : REMOTE_LIFETIME_MS;
    return source >= FROM_EVENT && now_ms > slot->reported_ms + lifetime_ms;
}

static void condition_set_metric(unsigned *metric,
                                 struct metric_spec spec,
                                 const struct condition_row *row,
                                 unsigned value)
{
    if (*metric == 0) {
        spec.kind = METRIC_GAUGE;
        spec.labels[0] = (struct metric_label){"condition", row->name};
        spec.labels[1] = (struct metric_label){"severity", severity_names[row->severity]};
        *metric = metrics_declare(&spec);
    }
    metrics_gauge_set(*metric, value);
}

void problems_update(bool is_server)
{
    static const struct metric_spec own = {
        .name = "rollcall.condition",
        .help = "Problems of each condition that this agent has found, up to 100."};
    static const struct metric_spec of_agents = {
        .name = "rollcall.agents.condition",
        .help = "Problems of each condition on this server's client agents, up to 100."};
    pthread_mutex_lock(&lock);
    const uint64_t now_ms = clock_mono_ms();
    for (int condition = 0; condition < CONDITION_COUNT; condition++) {
        const struct condition_row *row = &conditions[condition];
        struct condition_state *state = &states[condition];
        unsigned n_own = 0;
        unsigned n_of_agents = 0;
        for (unsigned i = state->count; i-- > 0;) {
            struct slot *slot = &state->slots[i];
            if (slot_has_expired(slot, now_ms)) {
                slot_remove(slot);
                continue;
            }
            slot_log_if_due(slot, now_ms);
            n_own += slot->problem.source < FROM_AGENT;
            n_of_agents += slot->problem.source == FROM_AGENT;
        }
        condition_set_metric(&state->metric, own, row, n_own);
        if (is_server && (row->flags & ON_AGENTS) != 0) {
            condition_set_metric(&state->agents_metric, of_agents, row, n_of_agents);
        }
    }
    pthread_mutex_unlock(&lock);
}

/* ---- reading ---- */

void problems_each(void (*each)(void *arg, const struct problem *problem),
                   void *arg,
                   bool is_cut[CONDITION_COUNT])
{
    pthread_mutex_lock(&lock);
    const uint64_t now_ms = clock_mono_ms();
    for (int condition = 0; condition < CONDITION_COUNT; condition++) {
        const struct condition_state *state = &states[condition];
        for (unsigned i = 0; i < state->count; i++) {
            each(arg, &state->slots[i].problem);
        }
        is_cut[condition] = state->count > 0 &&
                            (now_ms < state->cut_until_ms || now_ms < state->remote_cut_until_ms);
    }
    pthread_mutex_unlock(&lock);
}

uint64_t problems_version(void)
{
    return version;
}

/* ---- the exchange between agents ---- */

static void problem_encode(struct buf *out, const struct problem *problem, uint8_t flags)
{
    buf_put_u8(out, flags);
    buf_put_bytes(out, slice_str(conditions[problem->condition].name));
    buf_put_bytes(out, slice_str(problem->node));
    buf_put_bytes(out, slice_str(problem->subject));
    buf_put_bytes(out, slice_str(problem->cause));
    buf_put_u64(out, (uint64_t)problem->since_ms);
}

void problems_encode(struct buf *out, unsigned count_max, size_t size_max)
{
    const size_t end = out->len + size_max;
    pthread_mutex_lock(&lock);
    for (int condition = 0; condition < CONDITION_COUNT; condition++) {
        const struct condition_state *state = &states[condition];
        bool is_cut = false;
        unsigned count = 0;
        for (unsigned i = 0; i < state->count && !is_cut; i++) {
            const struct problem *problem = &state->slots[i].problem;
            if (problem->source >= FROM_HOST && problem->source != FROM_SERVER) {
                is_cut =
                    count++ == count_max || out->len + RECORD_SIZE_MAX + CUT_RECORDS_SIZE > end;
                if (!is_cut) {
                    problem_encode(out, problem, problem->is_of_agent ? RECORD_OF_AGENT : 0);
                }
            }
        }
        if (is_cut || clock_mono_ms() < state->cut_until_ms) {
            problem_encode(out, &(struct problem){.condition = (enum condition)condition},
                           RECORD_CUT);
        }
    }
    pthread_mutex_unlock(&lock);
}

void problems_import(struct slice encoded,
                     enum problem_source source,
                     struct slice node,
                     void (*adjust)(struct problem *problem))
{
    for (struct rd in = rd_of(encoded); rd_left(&in) > 0;) {
        struct problem problem = {.source = source};
        const uint8_t flags = rd_u8(&in);
        const bool is_known = condition_find(rd_bytes(&in), &problem.condition);
        const struct slice of_node = rd_bytes(&in);
        /* A client agent can report only its own problems. */
        problem.is_of_agent = source == FROM_AGENT || (flags & RECORD_OF_AGENT) != 0;
        problem_copy_text(problem.node, sizeof problem.node,
                          source == FROM_SERVER && of_node.len > 0 ? of_node : node);
        problem_copy_text(problem.subject, sizeof problem.subject, rd_bytes(&in));
        problem_copy_text(problem.cause, sizeof problem.cause, rd_bytes(&in));
        problem.since_ms = (int64_t)(rd_u64(&in) % UINT64_C(9000000000000)); /* fits as ns */
        if (!rd_ok(&in)) {
            return;
        }
        if (!is_known || problem.node[0] == '\0' ||
            (source == FROM_AGENT && (conditions[problem.condition].flags & ON_AGENTS) == 0)) {
            continue;
        }
        if (adjust != NULL) {
            adjust(&problem);
        }
        pthread_mutex_lock(&lock);
        if ((flags & RECORD_CUT) != 0) {
            condition_mark_cut(problem.condition, source);
        } else {
            problem_store(&problem);
        }
        pthread_mutex_unlock(&lock);
    }
}
