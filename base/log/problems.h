/* The present problems of this process, and those that it has received from other agents.
 *
 * A *problem* is one occurrence of a condition (conditions.h). Its condition, node and subject
 * identify it. This module logs when a problem begins and ends, and exports the counts as metrics.
 * Any thread may call these functions. They take one lock, so do not call them for every request.
 */
#ifndef BASE_LOG_PROBLEMS_H_
#define BASE_LOG_PROBLEMS_H_

#include "base/buf.h"
#include "base/log/conditions.h"

enum {
    PROBLEMS_PER_CONDITION = 100, /* further ones only mark their condition as cut */
    PROBLEM_NAME_SIZE = 160,      /* longer texts are truncated */
    PROBLEM_CAUSE_SIZE = 512,
    PROBLEM_STEP_SIZE = 256
};

/* Begins the cause of a client agent's CONDITION_REGISTRATION_REJECTED, with the name of the
 * service. /v1/x/explain finds the problems of a service by it. */
#define PROBLEM_REJECTED_SERVICE "The servers reject a registration of the service \"%.*s\""

/* Ends the cause of CONDITION_TOKEN_REFUSED and CONDITION_TOKEN_EXPIRING, and precedes the token's
 * description. /v1/x/status shows the description only with acl:read. */
#define PROBLEM_TOKEN_DESCRIPTION ". Its description is: "

/* The source of a problem decides when it ends, and whether other agents receive it. */
enum problem_source {
    /* These end with the first problems_end_round() without a report. Every server finds those of
     * the first two sources itself, so they are not sent. */
    FROM_CLUSTER_VIEW,
    FROM_STORE,
    FROM_HOST,
    FROM_LINKS, /* the connections between servers */
    /* This one ends with problem_clear(). */
    FROM_COMPONENT,
    /* These also end without a further report: after a minute (three with SLOW_RETRIES), and after
     * a few seconds. */
    FROM_EVENT,
    FROM_AGENT,
    FROM_SERVER,
    PROBLEM_SOURCES
};

struct problem {
    enum condition condition;
    enum problem_source source;
    bool is_of_agent;             /* @node is a client agent */
    char node[PROBLEM_NAME_SIZE]; /* the agent that has found it; "": this process */
    char subject[PROBLEM_NAME_SIZE];
    char cause[PROBLEM_CAUSE_SIZE]; /* it can contain any text of users */
    int64_t since_ms;               /* Unix time; 0 in a report: now */
    /* Replaces the next step of the condition, unless it is "". It is not sent to other agents. */
    char next_step[PROBLEM_STEP_SIZE];
};

/* Returns the next step for the operator. */
static inline const char *problem_next_step(const struct problem *problem)
{
    return problem->next_step[0] != '\0' ? problem->next_step
                                         : conditions[problem->condition].next_step;
}

/* Returns true if @problem, which a server has found or received, makes a restart unsafe. */
static inline bool problem_is_unsafe(const struct problem *problem)
{
    const unsigned unsafe = UNSAFE_RESTART | (problem->is_of_agent ? 0 : UNSAFE_ON_SERVER);
    return (conditions[problem->condition].flags & unsafe) != 0;
}

/* Copies @text into a field of a problem, and truncates it between two UTF-8 characters. */
void problem_copy_text(char *to, size_t size, struct slice text);

/* Adds the problem of this process with @subject, or updates its cause. */
void problem_report(enum problem_source source,
                    enum condition condition,
                    struct slice subject,
                    const char *format,
                    ...) __attribute__((format(printf, 4, 5)));
/* Likewise for any node. */
void problem_add(const struct problem *problem);
/* Ends the problem of this process with @subject, if there is one. */
void problem_clear(enum condition condition, struct slice subject);
/* Ends the problems of @source that were not reported since its previous round. */
void problems_end_round(enum problem_source source);
/* Ends the expired problems, writes the log lines that are due and sets the metrics. A server
 * also exports the problems of its client agents. Call it at least once a second. */
void problems_update(bool is_server);

/* Calls @each for every problem, in the order of the conditions. @each runs under the lock, and
 * must not call this module. Sets is_cut[c] if condition c has further problems. */
void problems_each(void (*each)(void *arg, const struct problem *problem),
                   void *arg,
                   bool is_cut[CONDITION_COUNT]);
/* Returns a number that changes whenever a problem is added, changed or ended. */
uint64_t problems_version(void);

/* Appends the problems that other agents cannot find themselves, up to @count_max of each
 * condition and @size_max bytes. */
void problems_encode(struct buf *out, unsigned count_max, size_t size_max);
/* Adds the problems that the agent @node has encoded. @source is FROM_AGENT or FROM_SERVER. If
 * @adjust is not NULL, it may change each problem first. Unknown conditions are skipped, and
 * decoding ends at malformed input. */
void problems_import(struct slice encoded,
                     enum problem_source source,
                     struct slice node,
                     void (*adjust)(struct problem *problem));

#endif
