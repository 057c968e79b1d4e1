/* Each attempt releases its memory, and moves a successful response into one long-lived request. */
#include "cli/wait.h"

#include <inttypes.h>
#include <poll.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/duration.h"

enum {
    BLOCK_MS = 10 * 1000,
    GAP_MS = 100,        /* between the starts of two blocking queries */
    RETRY_MS = 500,      /* after a failure */
    GRACE_MS = 10 * 1000 /* for the response to a request at the deadline */
};

bool cli_wait_parse(struct cli_call *call, const char *flag, const char *text, int64_t *ns)
{
    if (duration_parse(slice_str(text), ns) == 0 && *ns > 0) {
        return true;
    }
    (void)cli_usage_error(call, "%s must be a positive duration such as 30s, not \"%s\"", flag,
                          text);
    return false;
}

static struct cli_wait wait_until(struct cli_call *call, uint64_t deadline_ms)
{
    return (struct cli_wait){
        .block_ms = BLOCK_MS, .deadline_ms = deadline_ms, .kept = cli_get(call, "/")};
}

struct cli_wait cli_wait_begin(struct cli_call *call, int64_t timeout_ns)
{
    return wait_until(call, clock_mono_ms() + (uint64_t)(timeout_ns / 1000000));
}

struct cli_wait cli_wait_beside(const struct cli_wait *other)
{
    return wait_until(other->kept->call, other->deadline_ms);
}

static void wait_keep_response(struct cli_wait *wait, struct cli_request *q)
{
    const struct http_answer previous_response = wait->kept->response;
    json_t *previous_json = wait->kept->json;
    wait->kept->response = q->response;
    wait->kept->json = q->json;
    q->response = previous_response;
    q->json = previous_json;
    wait->result = wait->kept;
    wait->error.text[0] = '\0';
}

static void wait_note_failure(struct cli_wait *wait, const struct cli_request *q)
{
    const int status = q->response.status;
    wait->is_refused = status >= 400 && status < 500 && status != 429;
    if (!wait->is_refused && wait->error.text[0] == '\0') {
        (void)cli_error("Warning: a request has failed, and is repeated: %s", q->error.text);
    }
    wait->error = q->error;
}

/* Sends one request. Returns true if it has a response. */
static bool wait_attempt(struct cli_wait *wait, const struct cli_request *model, bool blocks)
{
    struct cli_call *call = model->call;
    const size_t mark = cli_mark(call);
    struct cli_request *q = cli_request_like(model, "GET");
    wait->sent_ms = clock_mono_ms();
    q->is_auxiliary = true;
    q->client.long_running = true;
    q->client.deadline_ms = MAX(wait->deadline_ms, wait->sent_ms) + GRACE_MS;
    cli_param_if(q, !q->client.stale, "consistent");
    /* After a failure, another server or a restored state can have a lower index. */
    if (blocks && wait->result != NULL && wait->error.text[0] == '\0' &&
        wait->sent_ms < wait->deadline_ms) {
        const uint64_t block_ms = MIN(wait->block_ms, wait->deadline_ms - wait->sent_ms);
        cli_param_wait(q, wait->result->response.index,
                       cli_sprintf(call, "%" PRIu64 "ms", block_ms));
    }
    const bool has_response =
        cli_try(q) || (wait->accepts_404 && q->response.status == 404 && q->response.index != 0);
    if (has_response) {
        wait_keep_response(wait, q);
    } else {
        wait_note_failure(wait, q);
    }
    cli_release(call, mark);
    return has_response;
}

static bool wait_request(struct cli_wait *wait, const struct cli_request *model, bool blocks)
{
    while (!wait_attempt(wait, model, blocks)) {
        if (wait->is_refused || clock_mono_ms() >= wait->deadline_ms) {
            return false;
        }
        (void)poll(NULL, 0, RETRY_MS); /* waking early is harmless */
    }
    return true;
}

bool cli_wait_next(struct cli_wait *wait, const struct cli_request *model)
{
    const uint64_t now_ms = clock_mono_ms();
    if (wait->sent_ms != 0 && now_ms >= wait->deadline_ms) {
        return false;
    }
    if (wait->sent_ms != 0 && now_ms < wait->sent_ms + GAP_MS) {
        (void)poll(NULL, 0, (int)(wait->sent_ms + GAP_MS - now_ms)); /* waking early is harmless */
    }
    return wait_request(wait, model, true);
}

bool cli_wait_read(struct cli_wait *wait, const struct cli_request *model)
{
    return wait_request(wait, model, false);
}
