#include "cli/notice.h"

#include <stdlib.h>
#include <string.h>

enum { CONTACT_MAX_MS = 5000 }; /* a healthy follower hears from the leader far more often */

static void notice_stale(const struct cli_request *q)
{
    const unsigned long long contact_ms = strtoull(q->response.last_contact, NULL, 10);
    /* Some responses have the headers without values: "false" and 0. */
    const bool lacks_leader =
        strcmp(q->response.known_leader, "false") == 0 && (contact_ms > 0 || q->client.stale);
    if ((q->call->notices & NOTICE_STALE_PRINTED) != 0 ||
        (!lacks_leader && contact_ms <= CONTACT_MAX_MS)) {
        return;
    }
    q->call->notices |= NOTICE_STALE_PRINTED;
    (void)cli_error("Warning: the result may be outdated, because the agent %s. %s",
                    lacks_leader ? "has no contact with a leader"
                                 : cli_sprintf(q->call, "last heard from the leader %llus ago",
                                               contact_ms / 1000),
                    q->client.stale ? "Omit -stale, or select another server with -http-addr."
                                    : "Select a server with -http-addr for the current state.");
}

void notice_response(const struct cli_request *q)
{
    const struct http_answer *response = &q->response;
    if (q->is_auxiliary || q->call->command == NULL || q->call->command->long_running ||
        strcmp(q->method, "GET") != 0 || q->rc != 0 ||
        (response->status != 200 && response->status != 404)) {
        return;
    }
    notice_stale(q);
    if (strcmp(response->rights.filtered, "true") == 0 || response->rights.missing[0] != '\0') {
        q->call->notices |= NOTICE_FILTERED;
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
