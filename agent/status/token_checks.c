/* Finds the tokens that clients use at this agent, and that expire soon. A client that has logged
 * in renews its token itself, so such tokens are not reported. */
#include "agent/status/checks.h"

#include <sys/param.h>

#include "base/clock.h"
#include "registry/acl/acl_config.h"

enum {
    IN_USE_S = 11 * 60, /* longer than the longest blocking query */
    WARNING_MAX_S = 7 * 86400,
    WARNING_LIFETIME_DIVISOR = 4 /* a short-lived token is reported in its last quarter */
};

static bool token_is_stored(struct reg_reader *reader, const char *accessor)
{
    struct reg_acl token;
    reg_reader_sync(reader);
    reg_read_begin(reader);
    const bool is_stored = reg_acl_find(reader, REG_ACL_TOKEN, slice_str(accessor), &token);
    reg_read_end(reader);
    return is_stored;
}

void status_check_tokens(const struct stats *stats, struct reg_reader *reader)
{
    struct acl_used *used = stats->acl != NULL ? stats->acl->used : NULL;
    const int64_t now_s = clock_wall_ns() / 1000000000;
    struct acl_known token;
    for (unsigned position = 0; acl_known_next_expiring(used, &position, &token);) {
        const int64_t left_s = token.expires_ns / 1000000000 - now_s;
        const int64_t lifetime_s = (token.expires_ns - token.created_ns) / 1000000000;
        if (token.is_from_login || left_s <= 0 ||
            left_s > MIN(lifetime_s / WARNING_LIFETIME_DIVISOR, WARNING_MAX_S) ||
            now_s - acl_used_last(used, slice_str(token.accessor)) > IN_USE_S ||
            (reader != NULL && !token_is_stored(reader, token.accessor))) {
            continue;
        }
        problem_report(FROM_HOST, CONDITION_TOKEN_EXPIRING, slice_str(token.accessor),
                       "The token %s is in use, and expires in %s%s%s", token.accessor,
                       status_duration((uint64_t)left_s).text,
                       token.description[0] != '\0' ? PROBLEM_TOKEN_DESCRIPTION : "",
                       token.description);
    }
}
