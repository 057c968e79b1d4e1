#include "cli/notice.h"

#include <stdlib.h>
#include <string.h>

enum { CONTACT_MAX_MS = 5000 }; /* a healthy follower hears from the leader far more often */

/* Returns true if @response is stale. */
static bool notice_stale(struct cli_call *call, const struct http_answer *response, bool is_allowed)
{
    const unsigned long long contact_ms = strtoull(response->last_contact, NULL, 10);
    /* Some responses have the headers without values: "false" and 0. */
    const bool lacks_leader =
        strcmp(response->known_leader, "false") == 0 && (contact_ms > 0 || is_allowed);
    if (!lacks_leader && contact_ms <= CONTACT_MAX_MS) {
        return false;
    }
    if ((call->notices & NOTICE_STALE_PRINTED) == 0) {
        const size_t mark = cli_mark(call);
        call->notices |= NOTICE_STALE_PRINTED;
        (void)cli_error("Warning: the result may be outdated, because the agent %s. %s",
                        lacks_leader ? "has no contact with a leader"
                                     : cli_sprintf(call, "last heard from the leader %llus ago",
                                                   contact_ms / 1000),
                        is_allowed ? "Omit -stale, or select another server with -http-addr."
                                   : "Select a server with -http-addr for the current state.");
        cli_release(call, mark);
    }
    return true;
}

void notice_response(const struct cli_request *q)
{
    const struct http_answer *response = &q->response;
    if (q->is_auxiliary || q->call->command == NULL || q->call->command->long_running ||
        strcmp(q->method, "GET") != 0 || q->rc != 0 ||
        (response->status != 200 && response->status != 404)) {
        return;
    }
    (void)notice_stale(q->call, response, q->client.stale); /* it has printed the warning */
    if (strcmp(response->rights.filtered, "true") == 0 || response->rights.missing[0] != '\0') {
        q->call->notices |= NOTICE_FILTERED;
    }
}

void notice_update(struct cli_call *call, const struct http_answer *response)
{
    if (!notice_stale(call, response, call->client.stale)) {
        call->notices &= ~(unsigned)NOTICE_STALE_PRINTED;
    }
    if (strcmp(response->rights.filtered, "true") == 0) {
        call->notices |= NOTICE_FILTERED;
        notice_finish(call);
        call->notices |= NOTICE_FILTERED_PRINTED;
    }
}

void notice_finish(struct cli_call *call)
{
    if ((call->notices & (NOTICE_FILTERED | NOTICE_FILTERED_PRINTED)) == NOTICE_FILTERED) {
        (void)cli_error(
            "Warning: some results are hidden because the token is not allowed to read "
            "them. " NOTICE_TOKEN_HINT);
    }
}
