/* Reports stored tokens with which the agent could not register its entries again.
 *
 * The servers authorize an entry only when it is sent, which can next happen months after its token
 * was deleted. The agent therefore asks its server about each entry once in a *round*. The server
 * responds from its own state, without a read barrier or a log entry. It can therefore deny a
 * new token that has not been replicated yet, so only a repeated denial is reported. */
#include "cluster/client/local_parts.h"

#include "base/log/problems.h"
#include "registry/machine/commands.h"

enum {
    ROUND_INTERVAL_MS = 60000, /* from the end of a round to the next one */
    REPEAT_INTERVAL_MS = 5000, /* the same, after a round with a first denial */
    CALL_INTERVAL_MS = 1000    /* within a round */
};

void local_tokens_forget(struct local_entry *entry)
{
    if (entry->token_reported) {
        problem_clear(CONDITION_REGISTRATION_TOKEN, entry->key.id);
    }
    entry->token_reported = false;
    entry->token_denied = false;
    entry->token_position = 0;
}

/* The check of a service is restored with the token of that service. The exchange reports the
 * entries that the servers have not accepted. */
static bool tokens_applies_to(const struct local_entry *entry)
{
    return entry->record.len > 0 && entry->service == NULL && entry->remote.len > 0 &&
           !entry->pending && !entry->logged;
}

static struct slice tokens_service_name(const struct local_entry *entry)
{
    return entry->key.kind == LOCAL_SERVICE ? local_service_of(entry->record).name
                                            : slice_of(NULL, 0);
}

static void tokens_on_result(struct local_tokens *tokens,
                             struct local_entry *entry,
                             const struct agent_result *result)
{
    if (result->rejection == 0) {
        local_tokens_forget(entry);
        return;
    }
    if (!entry->token_denied) {
        entry->token_denied = true;
        tokens->has_first_denial = true;
        return;
    }
    entry->token_reported = true;
    problem_report(FROM_COMPONENT, CONDITION_REGISTRATION_TOKEN, entry->key.id,
                   "The agent cannot restore the %s %.*s after an outage, because the servers no "
                   "longer accept its token: %.*s",
                   local_entry_noun(entry), SLICE_ARGS(entry->key.id), SLICE_ARGS(result->text));
}

/* Starts the next round early if the round has ended with a first denial. */
static void tokens_schedule_repeat(struct local_node *node)
{
    struct local_tokens *tokens = &node->tokens;
    if (tokens->has_first_denial && !tokens->has_more) {
        tokens->has_first_denial = false;
        tokens->due_ms = MIN(tokens->due_ms, node->now_ms + REPEAT_INTERVAL_MS);
    }
}

/* An entry without a result keeps its state until the next round. */
static void tokens_on_response(void *arg, int status, struct slice body)
{
    struct local_node *node = arg;
    struct agent_result results[AGENT_COMMANDS_MAX];
    unsigned count = 0;
    struct rd in = rd_of(body);
    while (status == 0 && count < AGENT_COMMANDS_MAX && rd_left(&in) > 0 &&
           agent_result_decode(&in, &results[count]) == 0) {
        count++;
    }
    for (struct list *at = node->table.entries.next; at != &node->table.entries; at = at->next) {
        struct local_entry *entry = container_of(at, struct local_entry, link);
        const unsigned position = entry->token_position;
        entry->token_position = 0;
        if (position > 0 && position <= count && results[position - 1].status == 0) {
            tokens_on_result(&node->tokens, entry, &results[position - 1]);
        }
    }
    node->tokens.in_call = false;
    node->options.wake(node->options.arg);
}

/* Appends the next entries of the round to @body. Returns true if further ones remain. */
static bool tokens_fill_call(struct local_node *node, struct buf *body)
{
    uint8_t count = 0;
    for (struct list *at = node->table.entries.next; at != &node->table.entries; at = at->next) {
        struct local_entry *entry = container_of(at, struct local_entry, link);
        char room[ACL_SECRET_MAX + 1];
        if (!tokens_applies_to(entry)) {
            local_tokens_forget(entry);
        } else if (entry->token_round <= node->tokens.round) {
            if (count == AGENT_COMMANDS_MAX) {
                return true;
            }
            entry->token_round = node->tokens.round + 1;
            entry->token_position = ++count;
            buf_put_bytes(body, local_exchange_token(node, entry, LOCAL_REGISTER, room));
            buf_put_bytes(body, tokens_service_name(entry));
        }
    }
    return false;
}

uint64_t local_tokens_step(struct local_node *node)
{
    struct local_tokens *tokens = &node->tokens;
    struct server_link *link = node->options.link;
    if (node->options.acl == NULL || tokens->in_call || !node->ready ||
        !local_catalog_is_usable(node)) {
        return UINT64_MAX;
    }
    tokens_schedule_repeat(node);
    if (node->now_ms < tokens->due_ms) {
        return tokens->due_ms;
    }
    struct buf body = BUF_INIT;
    tokens->has_more = tokens_fill_call(node, &body);
    tokens->round += !tokens->has_more;
    tokens->due_ms = node->now_ms + (tokens->has_more ? CALL_INTERVAL_MS : ROUND_INTERVAL_MS);
    if (body.len > 0) {
        const int rc = link->call(link, AGENT_CALL_CHECK_TOKENS, local_buf_content(&body),
                                  tokens_on_response, node);
        tokens->in_call = rc == 0;
        if (rc != 0) {
            tokens_on_response(node, rc, slice_of(NULL, 0));
        }
    } else {
        tokens_schedule_repeat(node);
    }
    buf_fini(&body);
    return tokens->due_ms;
}
