/* Only the agent that checks the token for an endpoint knows its name, so that agent makes the
 * report. Rejected registrations have their own condition. */
#include "api/http/request/token_refusal.h"

#include <stdio.h>

#include "base/log/problems.h"

enum { REPORTS_PER_SECOND = 100 }; /* of each loop, because a report takes a global lock */

static bool refusal_is_of_lookup(const struct api_req *r)
{
    static const char *const prefixes[] = {"/v1/health/", "/v1/catalog/", "/v1/routes", "/v1/kv/",
                                           "/v1/query/"};
    for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes; i++) {
        if (slice_starts(slice_str(r->endpoint->pattern), slice_str(prefixes[i]))) {
            return r->method == API_GET;
        }
    }
    return false;
}

/* Returns true if the other end of a client agent's tunnel reports the refusal. */
static bool refusal_is_reported_elsewhere(const struct api_req *r)
{
    return r->endpoint->on_client == ON_CLIENT_FORWARDED ? r->server->client != NULL
                                                         : r->agent_node.len > 0;
}

static bool refusal_is_within_limit(int64_t now_s)
{
    static _Thread_local int64_t second;
    static _Thread_local unsigned count;
    count = second == now_s ? count + 1 : 1;
    second = now_s;
    return count <= REPORTS_PER_SECOND;
}

void token_refusal_report(struct request *r, struct slice denial)
{
    struct api_req *pub = &r->pub;
    const int64_t now_s = loop_moment(r->loop)->wall_s;
    if (!slice_is(denial, "ACL not found") || pub->endpoint == NULL ||
        refusal_is_reported_elsewhere(pub) || !refusal_is_of_lookup(pub) ||
        !refusal_is_within_limit(now_s)) {
        return;
    }
    char address[ACCESS_TEXT];
    access_text(api_caller(pub, CALLER_VERIFIED).address, address);
    char client[PROBLEM_NAME_SIZE - UUID_LEN - 1];
    (void)snprintf(client, sizeof client, "%s%s%.*s", address,
                   pub->agent_node.len > 0 ? " via " : "",
                   SLICE_ARGS(pub->agent_node)); /* a long name is truncated */
    unsigned char hash[REG_ACL_HASH];
    struct acl_known token;
    if (r->loop->book == NULL || !acl_book_hash(r->loop->book, pub->token, hash) ||
        !acl_known_find(pub->server->acl->used, hash, &token)) {
        problem_report(FROM_EVENT, CONDITION_TOKEN_UNKNOWN, slice_str(client),
                       "The client at %s cannot read %s, because its token is unknown. It may have "
                       "expired or have been deleted",
                       client, pub->endpoint->pattern);
        return;
    }
    const bool has_expired = token.expires_ns != 0 && token.expires_ns / 1000000000 <= now_s;
    struct buf *subject = api_buf(pub);
    buf_printf(subject, "%s %s", client, token.accessor);
    problem_report(
        FROM_EVENT, CONDITION_TOKEN_REFUSED, buf_slice(subject),
        "The client at %s cannot read %s, because its token %s %s%s%s", client,
        pub->endpoint->pattern, token.accessor, has_expired ? "has expired" : "was deleted",
        token.description[0] != '\0' ? PROBLEM_TOKEN_DESCRIPTION : "", token.description);
}
