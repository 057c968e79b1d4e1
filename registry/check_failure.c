#include "registry/check_failure.h"

#include <string.h>
#include <sys/param.h>

/* Returns the part of @text after the first @word, or a slice with a NULL pointer. */
static struct slice failure_text_after(struct slice text, const char *word)
{
    const size_t len = strlen(word);
    const char *found = text.len > 0 ? memmem(text.p, text.len, word, len) : NULL;
    return found != NULL ? slice_from(text, (size_t)(found - text.p) + len) : slice_of(NULL, 0);
}

enum check_failure check_failure_of_output(struct slice output)
{
    static const char *const silences[] = {"i/o timeout", "context deadline exceeded",
                                           "(check_host_timeout)", "no route to host",
                                           "network is unreachable"};
    /* These three end with text that the target has chosen. */
    if (slice_starts(output, SLICE_LIT("HTTP "))) {
        return slice_starts(failure_text_after(output, ": "), SLICE_LIT("5")) ? FAILURE_RESPONSE
                                                                              : FAILURE_OTHER;
    }
    if (slice_starts(output, SLICE_LIT("gRPC "))) {
        return slice_is(failure_text_after(output, " serving status: "), "NOT_SERVING")
                   ? FAILURE_RESPONSE
                   : FAILURE_OTHER;
    }
    if (slice_starts(output, SLICE_LIT("TTL expired"))) {
        return FAILURE_SILENCE;
    }
    if (failure_text_after(output, "connect: connection refused").p != NULL) {
        return FAILURE_REFUSAL;
    }
    for (size_t i = 0; i < sizeof silences / sizeof silences[0]; i++) {
        if (failure_text_after(output, silences[i]).p != NULL) {
            return FAILURE_SILENCE;
        }
    }
    return FAILURE_OTHER;
}

/* Returns true for the check that replaces serfHealth until a returning agent has sent its results.
 * It is critical from its creation, and continues the agent's silence. */
static bool failure_is_agent_sync(const struct reg_check *check)
{
    return check->service_id.len == 0 && slice_is(check->check_id, "_agent_sync");
}

/* The output of a script or a heartbeat is the program's own report. A node's check applies to
 * several services, and says nothing about their programs. */
static enum check_failure failure_of_check(const struct reg_check *check)
{
    const struct slice type = check->type;
    if (check->service_id.len == 0) {
        return slice_is(check->check_id, "serfHealth") ? FAILURE_SILENCE : FAILURE_OTHER;
    }
    const bool is_probed = slice_is(type, "http") || slice_is(type, "grpc") ||
                           slice_is(type, "tcp") || slice_is(type, "h2ping");
    const bool is_expired =
        slice_is(type, "ttl") && slice_starts(check->output, SLICE_LIT("TTL expired"));
    return is_probed || is_expired ? check_failure_of_output(check->output) : FAILURE_OTHER;
}

bool check_warns_of_refusal(const struct reg_check *check)
{
    return reg_status_of(check->status) == REG_WARNING &&
           failure_of_check(check) == FAILURE_REFUSAL;
}

enum check_failure check_failure_after(const struct reg_check *before,
                                       const struct reg_check *after)
{
    if (reg_status_of(after->status) != REG_CRITICAL) {
        return FAILURE_UNMARKED;
    }
    if (failure_is_agent_sync(after)) {
        return FAILURE_SILENCE;
    }
    if (before == NULL || check_warns_of_refusal(before) ||
        !slice_eq(before->probe.target, after->probe.target)) {
        return FAILURE_UNMARKED;
    }
    enum check_failure worst = failure_of_check(after);
    if (reg_status_of(before->status) == REG_CRITICAL) {
        const enum check_failure stored = reg_since_of(before).failure;
        worst = stored == FAILURE_UNMARKED ? FAILURE_OTHER : MAX(worst, stored);
    }
    return worst <= FAILURE_SILENCE ? worst : FAILURE_UNMARKED;
}
