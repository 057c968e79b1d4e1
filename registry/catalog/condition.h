/* How an instance is, and why: one answer for all who ask.
 *
 * It follows from the checks that count for the instance: its own, and those of its node
 * (reg_host_checks()). What a later stage says matters only while the ones before it pass: a
 * machine that is gone, then maintenance, then the worst check. So an instance that is in
 * maintenance on a dead machine is away.
 *
 * Between reg_read_begin() and reg_read_end(), now or in the past; what is in it dies then. */
#ifndef REGISTRY_CONDITION_H_
#define REGISTRY_CONDITION_H_

#include "registry/query/query.h"

/* Their numbers are told to clients. */
enum reg_state {
    REG_IS_PASSING,
    REG_IS_WARNING,
    REG_IS_CRITICAL,
    REG_IS_MAINTAINED,
    REG_IS_AWAY, /* its node, or its host, does not live */
    REG_STATES
};

struct reg_condition {
    enum reg_state state;
    struct slice why;    /* a line of text: what the check says, or the reason of the maintenance;
                            empty while it passes */
    bool checked;        /* is there a check at all? */
    struct reg_check by; /* the one that decides: of several that say the same, the one that has
                            changed first; while all pass, last */
    uint64_t index;      /* of the change by which it says so, but not before the registration */
    int64_t since_ms;    /* when that was, in Unix time; 0: only reg_condition_since() may tell */
};

void reg_condition(struct reg_reader *rd, const struct reg_service *s, struct reg_condition *out);
/* How the node @name itself is, by its own checks: `why`, `by` and `index` as above. */
void reg_node_condition(struct reg_reader *rd, struct slice node, struct reg_condition *out);
/* Since when it is so, in Unix ms; 0: that is not remembered. It may cost a look at the past. */
int64_t reg_condition_since(struct reg_reader *rd, const struct reg_condition *c);

/* "passing", "warning", "critical", "maintenance", "away". */
const char *reg_state_name(enum reg_state s);
/* Return true if an instance in this state counts as healthy. By default, clients still receive an
 * instance that has a warning. */
static inline bool reg_state_is_healthy(enum reg_state s)
{
    return s == REG_IS_PASSING || s == REG_IS_WARNING;
}
/* Return true if @c waits for its first result: it has been critical without output since its
 * registration. A first result that is critical and has no output looks the same. */
bool reg_check_has_not_run(const struct reg_check *c);
/* What one check says of an instance. */
enum reg_state reg_state_of_check(const struct reg_check *c);
/* The first line of what @c says that has anything in it, without spaces around it, and no more of
 * it than a screen has room for. */
struct slice reg_check_line(const struct reg_check *c);

#endif
