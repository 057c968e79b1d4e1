/* Entries are compared only while no call is in flight. The server sends the updates that cover a
 * call before its response, so a comparison sees the effect of all earlier commands. Changes that
 * arrive during a call share the next one.
 *
 * A service is registered and deregistered in one command with its checks. Otherwise the instance
 * would look healthy for a moment. */
#include "cluster/client/local_parts.h"

#include "base/log/log.h"
#include "base/log/problems.h"
#include "base/net/owner_stamp.h"
#include "registry/catalog/maintenance.h"
#include "registry/query/members.h"

enum {
    CALL_SIZE_MAX = 256 * 1024, /* bytes; no further command is added to a larger call */
    BACKOFF_FIRST_MS = 250,
    BACKOFF_DOUBLINGS_MAX = 7,      /* after a rejection: up to 32 s */
    BACKOFF_DOUBLINGS_TRANSIENT = 2 /* after another failure: up to 1 s */
};

static struct local_retry *exchange_retry_of(struct local_entry *entry, enum local_action action)
{
    return action == LOCAL_SEND_STATUS ? &entry->status_retry : &entry->retry;
}

static bool exchange_needs_confirmation(const struct local_node *node,
                                        const struct local_entry *entry)
{
    if (entry->record.len == 0) { /* an undo from before the deregistration must not restore it */
        return entry->retained.len > 0 &&
               (entry->synced_index == 0 ||
                (entry->pending &&
                 local_diff_mark(entry, &node->view, REG_MARK_RESTORED) > entry->synced_index));
    }
    return !entry->pending && entry->remote.len > 0 &&
           local_origin_is_ours(local_entry_origin(entry, entry->remote)) &&
           (entry->synced_index == 0 ||
            !local_epoch_same(&entry->synced_epoch, &node->view.epoch) ||
            local_diff_is_marked(entry, &node->view, REG_MARK_DEREGISTERED));
}

/* Records the index after which a remote deregistration or an undo applies to the entry. */
static void exchange_confirm(struct local_node *node, struct local_entry *entry)
{
    if (!exchange_needs_confirmation(node, entry)) {
        return;
    }
    entry->synced_index = node->view.index;
    entry->synced_epoch = node->view.epoch;
    local_mark_unsaved(node, entry);
}

/* ---- responses ---- */

/* The delay ends at a multiple of BACKOFF_FIRST_MS, so that many entries share one timer event. */
static void exchange_back_off(const struct local_node *node,
                              struct local_retry *retry,
                              unsigned doublings_max)
{
    const uint64_t delay_ms = (uint64_t)BACKOFF_FIRST_MS << MIN(retry->attempts, doublings_max);
    retry->due_ms = node->now_ms - node->now_ms % BACKOFF_FIRST_MS + delay_ms;
    retry->attempts++;
}

static void exchange_on_success(struct local_node *node, const struct local_sent *sent)
{
    struct local_entry *entry = sent->entry;
    const bool is_status = sent->action == LOCAL_SEND_STATUS;
    if (sent->action == LOCAL_REGISTER && !sent->follows) {
        log_info("agent", "Synced %s: %s=%.*s", local_entry_noun(entry), local_entry_noun(entry),
                 SLICE_ARGS(entry->key.id));
    }
    local_requests_release(entry, sent->sequence, is_status);
    if (sent->sequence != (is_status ? entry->status_sequence : entry->sequence)) {
        return; /* the entry has changed again */
    }
    entry->status_pending &= !is_status;
    entry->pending &= is_status;
    if (sent->action == LOCAL_REGISTER) {
        entry->synced_index = 0; /* it can be the index of a write that a recovery has lost */
    }
    local_mark_unsaved(node, entry);
    exchange_confirm(node, entry);
    if (!is_status) {
        local_requests_await_confirmation(node, entry);
    }
    /* A command that succeeds without removing the difference must not be repeated in a loop. */
    struct local_retry *retry = exchange_retry_of(entry, sent->action);
    if (retry->attempts > 0) {
        exchange_back_off(node, retry, BACKOFF_DOUBLINGS_MAX);
    } else {
        retry->attempts = 1;
    }
}

static void exchange_report_rejection(const struct local_entry *entry, struct slice reason)
{
    const struct slice id = entry->key.id;
    if (entry->key.kind == LOCAL_SERVICE && entry->record.len > 0) {
        const struct slice name = local_service_of(entry->record).name;
        problem_report(FROM_EVENT, CONDITION_REGISTRATION_REJECTED, id,
                       PROBLEM_REJECTED_SERVICE " with the ID %.*s: %.*s", SLICE_ARGS(name),
                       SLICE_ARGS(id), SLICE_ARGS(reason));
    } else {
        problem_report(FROM_EVENT, CONDITION_REGISTRATION_REJECTED, id,
                       "The servers reject a change of the %s %.*s: %.*s", local_entry_noun(entry),
                       SLICE_ARGS(id), SLICE_ARGS(reason));
    }
}

static void exchange_on_rejection(struct local_node *node,
                                  const struct local_sent *sent,
                                  const struct agent_result *result)
{
    struct local_entry *entry = sent->entry;
    const bool is_status = sent->action == LOCAL_SEND_STATUS;
    /* The entry of a configuration file is not reverted, because its token may be set later. */
    const bool from_file =
        entry->record.len > 0 && local_entry_origin(entry, entry->record) == REG_ORIGIN_FILE;
    if (is_status || from_file) {
        local_requests_release(entry, sent->sequence, is_status);
    }
    if (sent->follows ||
        (!is_status && !from_file && local_requests_reject(node, entry, sent->sequence, result))) {
        return;
    }
    if (!is_status && sent->sequence != entry->sequence) {
        return; /* the entry has changed again */
    }
    exchange_back_off(node, exchange_retry_of(entry, sent->action), BACKOFF_DOUBLINGS_MAX);
    exchange_report_rejection(entry, result->text);
    if (!entry->logged) {
        entry->logged = true;
        log_error(LOCAL_LOG,
                  "The servers rejected a %s; the agent keeps retrying: %s=%.*s error=\"%.*s\"",
                  is_status                        ? "check status"
                  : sent->action == LOCAL_REGISTER ? "registration"
                                                   : "deregistration",
                  local_entry_noun(entry), SLICE_ARGS(entry->key.id), SLICE_ARGS(result->text));
    }
}

static void exchange_on_result(struct local_node *node,
                               const struct local_sent *sent,
                               const struct agent_result *result)
{
    const int status = result->status;
    if (status == 0 && result->rejection == 0) {
        exchange_on_success(node, sent);
        return;
    }
    /* E_NOTFOUND means that the catalog has changed since the comparison. */
    if (status == 0 && result->rejection != E_NOTFOUND) {
        exchange_on_rejection(node, sent, result);
        return;
    }
    if (status != 0 && status != E_NOTLEADER && status != E_TIMEOUT && status != E_FULL &&
        status != E_CONN) {
        local_catalog_expect_late(node, sent->entry, sent->action == LOCAL_SEND_STATUS);
    }
    exchange_back_off(node, exchange_retry_of(sent->entry, sent->action),
                      BACKOFF_DOUBLINGS_TRANSIENT);
}

/* Applies the response to the entries of the call, and queues them again. */
static void exchange_finish_call(struct local_node *node, int status, struct slice body)
{
    struct local_call *call = &node->call;
    struct rd results = rd_of(body);
    struct agent_result result = {.status = status};
    for (size_t i = 0; i < call->sent.len; i++) {
        const struct local_sent *sent = &call->sent.items[i];
        if (status == 0 && !sent->follows && agent_result_decode(&results, &result) != 0) {
            result = (struct agent_result){.status = E_UNKNOWN};
        }
        exchange_on_result(node, sent, &result);
    }
    for (size_t i = 0; i < call->sent.len; i++) { /* an entry can be in two commands */
        call->sent.items[i].entry->in_call = false;
        local_mark_queued(node, call->sent.items[i].entry);
    }
    vector_fini(&call->sent);
}

static void exchange_on_response(void *arg, int status, struct slice body)
{
    struct local_node *node = arg;
    node->call.active = false;
    exchange_finish_call(node, status, body);
    node->options.wake(node->options.arg);
}

void local_exchange_abandon(struct local_node *node)
{
    exchange_finish_call(node, E_UNKNOWN, slice_of(NULL, 0));
}

/* ---- commands ---- */

static struct slice exchange_own_token(const struct local_node *node,
                                       enum acl_own_token which,
                                       char room[ACL_SECRET_MAX + 1])
{
    struct acl_config *acl = node->options.acl;
    return acl != NULL ? acl_own_get(acl, which, room) : slice_of(NULL, 0);
}

struct slice local_exchange_token(const struct local_node *node,
                                  const struct local_entry *entry,
                                  enum local_action action,
                                  char room[ACL_SECRET_MAX + 1])
{
    struct slice token = local_slice(entry->token);
    if (action == LOCAL_SEND_STATUS) {
        return slice_of(NULL, 0);
    }
    if (action == LOCAL_DEREGISTER && entry->foreign_removals == 0) {
        return token;
    }
    if (token.len == 0 && action == LOCAL_REGISTER &&
        local_entry_origin(entry, entry->record) == REG_ORIGIN_FILE) {
        token = exchange_own_token(node, ACL_OWN_REGISTRATION, room);
    }
    return token.len > 0 ? token : exchange_own_token(node, ACL_OWN_DEFAULT, room);
}

static void exchange_track(struct local_node *node,
                           struct local_entry *entry,
                           enum local_action action,
                           bool follows)
{
    const struct local_sent sent = {
        .entry = entry,
        .action = action,
        .sequence = action == LOCAL_SEND_STATUS ? entry->status_sequence : entry->sequence,
        .follows = follows};
    if (!vector_push(&node->call.sent, &sent)) {
        log_fatal(LOCAL_LOG, "Out of memory for a call to the servers");
    }
    entry->in_call = true;
    list_remove(&entry->queued);
}

/* Returns a check without its probe, which may hold secrets. */
static struct reg_check exchange_public_check(const struct local_entry *entry)
{
    struct reg_check check = local_check_of(entry->record);
    check.probe = (struct reg_probe){0};
    return check;
}

static void exchange_encode_service(struct local_node *node,
                                    struct local_entry *entry,
                                    struct buf *out)
{
    VECTOR(struct reg_check) checks = {0};
    size_t size = entry->record.len;
    for (struct list *at = entry->checks.next; at != &entry->checks; at = at->next) {
        struct local_entry *member = container_of(at, struct local_entry, sibling);
        const struct reg_check check = exchange_public_check(member);
        size += member->record.len;
        if (checks.len == REG_CHECKS_MAX || size > REG_COMMAND_SIZE_MAX / 2) {
            break; /* the other checks follow in commands of their own */
        }
        /* Unchanged checks are included, because the catalog may lose the service meanwhile. */
        if (local_diff_entry(member, &node->view) != LOCAL_FORGET && vector_push(&checks, &check)) {
            exchange_track(node, member, LOCAL_REGISTER, true);
        }
    }
    struct reg_register registration = {
        .flags = REG_REG_SERVICE | REG_REG_KEEP_STATUS | REG_REG_MOVE,
        .node.name = node->options.node,
        .service = local_service_of(entry->record),
        .checks = checks.items,
        .n_checks = (unsigned)checks.len};
    if (local_diff_is_kept(entry)) {
        registration.flags |= REG_REG_KEPT_BY_AGENT;
    }
    registration.service.token = slice_of(NULL, 0);
    reg_command_register(out, &registration);
    vector_fini(&checks);
}

/* Returns true if nobody has asked the agent to remove @entry: the agent has no trace of it, as
 * after the loss of its data directory. */
static bool exchange_is_cleanup(const struct local_node *node, const struct local_entry *entry)
{
    return entry->removal_sequence > entry->sequence && entry->retained.len == 0 &&
           reg_feature_version(node->options.store) >= FEATURE_SAVED_CHECKS;
}

/* Returns true if the removal of the check @entry must spare maintenance. That may have replaced a
 * drain since the last update from the servers. */
static bool exchange_spares_maintenance(const struct local_node *node,
                                        const struct local_entry *entry)
{
    if (entry->remote.len == 0) {
        return false;
    }
    const struct reg_check remote = local_check_of(entry->remote);
    return reg_is_drain(&remote) ||
           (reg_is_operator_maintenance(&remote) && exchange_is_cleanup(node, entry));
}

/* Returns true if the servers must save all maintenance of the removed service @entry. A program
 * with a stamp stays registered during maintenance, but could not see any that began while the
 * agent was disconnected. */
static bool exchange_saves_maintenance(const struct local_node *node,
                                       const struct local_entry *entry)
{
    return exchange_is_cleanup(node, entry) ||
           (entry->removed_offline && entry->remote.len > 0 &&
            reg_map_value(local_service_of(entry->remote).meta, OWNER_STAMP_KEY).len > 0);
}

static void exchange_encode(struct local_node *node,
                            struct local_entry *entry,
                            enum local_action action,
                            struct buf *out)
{
    const struct slice name = node->options.node;
    const struct slice id = entry->key.id;
    if (entry->key.kind == LOCAL_SERVICE && action == LOCAL_REGISTER) {
        exchange_encode_service(node, entry, out);
    } else if (entry->key.kind == LOCAL_SERVICE) {
        reg_command_deregister(
            out, &(struct reg_deregister){.node = name,
                                          .service_id = id,
                                          .only_drain = exchange_saves_maintenance(node, entry)});
    } else if (action == LOCAL_DEREGISTER) {
        reg_command_deregister(
            out, &(struct reg_deregister){.node = name,
                                          .check_id = id,
                                          .only_drain = exchange_spares_maintenance(node, entry)});
    } else if (action == LOCAL_REGISTER) {
        const struct reg_check check = exchange_public_check(entry);
        reg_command_register(
            out, &(struct reg_register){.flags = REG_REG_KEEP_STATUS | REG_REG_CHECK_SERVICE,
                                        .node.name = name,
                                        .checks = &check,
                                        .n_checks = 1});
    } else {
        const struct reg_check check = local_check_of(entry->record);
        reg_command_check_status(
            out, &(struct reg_check_status){
                     .node = name, .check_id = id, .status = check.status, .output = check.output});
    }
}

static void exchange_add_command(struct local_node *node,
                                 struct local_entry *entry,
                                 enum local_action action)
{
    char room[ACL_SECRET_MAX + 1];
    struct buf encoded = BUF_INIT;
    struct reg_author author = {0};
    if (entry->author.len > 0) {
        (void)reg_author_decode(local_slice(entry->author), &author); /* it has been vetted */
    }
    exchange_track(node, entry, action, false);
    exchange_encode(node, entry, action, &encoded);
    const struct agent_command command = {.token = local_exchange_token(node, entry, action, room),
                                          .address = author.address,
                                          .note = author.note,
                                          .command = local_buf_content(&encoded)};
    agent_command_encode(&node->call.body, &command);
    node->call.commands++;
    buf_fini(&encoded);
}

void local_exchange_reserve_index(struct local_node *node)
{
    if (node->n_unreserved_indexes < AGENT_COMMANDS_MAX) {
        node->n_unreserved_indexes++;
        node->options.wake(node->options.arg);
    }
}

/* Adds the reservations to the call. They come last, because no entry reads their results. */
static void exchange_add_reservations(struct local_node *node)
{
    struct local_call *call = &node->call;
    for (; node->n_unreserved_indexes > 0 && call->commands < AGENT_COMMANDS_MAX;
         node->n_unreserved_indexes--, call->commands++) {
        struct buf encoded = BUF_INIT;
        agent_reservation_encode(&encoded, node->options.node);
        agent_command_encode(&call->body,
                             &(struct agent_command){.command = local_buf_content(&encoded)});
        buf_fini(&encoded);
    }
}

static void exchange_start_call(struct local_node *node)
{
    struct local_call *call = &node->call;
    struct server_link *link = node->options.link;
    const int rc = link->call(link, AGENT_CALL_PROPOSE, local_buf_content(&call->body),
                              exchange_on_response, node);
    buf_fini(&call->body);
    call->commands = 0;
    call->active = rc == 0;
    if (rc != 0) {
        exchange_finish_call(node, rc, slice_of(NULL, 0));
    } else if (node->calls_until_ready > 0) {
        node->calls_until_ready--;
    }
}

/* ---- comparisons ---- */

/* Returns the service whose command must precede or include @action for a check, or NULL. */
static struct local_entry *exchange_blocking_service(const struct local_node *node,
                                                     const struct local_entry *entry,
                                                     enum local_action action)
{
    if (entry->key.kind != LOCAL_CHECK || action == LOCAL_SEND_STATUS) {
        return NULL;
    }
    struct local_entry *service = entry->service;
    if (action == LOCAL_DEREGISTER) {
        service =
            local_table_find(&node->table, LOCAL_SERVICE, local_check_of(entry->remote).service_id);
    }
    if (service == NULL) {
        return NULL;
    }
    if (service->in_call) {
        return service;
    }
    const enum local_action next = local_diff_entry(service, &node->view);
    /* A new definition that the servers reject must not stop the checks of the old one. */
    const bool rejected = next == LOCAL_REGISTER && service->logged && service->remote.len > 0;
    const bool busy = next == LOCAL_REGISTER || next == LOCAL_DEREGISTER || next == LOCAL_FORGET;
    return busy && !rejected ? service : NULL;
}

/* Returns a failing node check that the catalog must get before a new instance, or NULL. A check
 * that the servers have rejected delays nothing. */
static struct local_entry *exchange_blocking_node_check(const struct local_node *node)
{
    const struct list *checks = &node->table.node_checks;
    for (struct list *at = checks->next; at != checks; at = at->next) {
        struct local_entry *check = container_of(at, struct local_entry, sibling);
        if (check->logged || (check->remote.len > 0 && !check->status_pending)) {
            continue;
        }
        const enum reg_status published = check->remote.len > 0
                                              ? reg_status_of(local_check_of(check->remote).status)
                                              : REG_PASSING;
        if (reg_status_of(local_check_of(check->record).status) > published) {
            return check;
        }
    }
    return NULL;
}

static bool exchange_is_sync_check(const struct local_entry *entry)
{
    return entry->key.kind == LOCAL_CHECK && entry->record.len == 0 &&
           slice_is(entry->key.id, REG_AGENT_SYNC);
}

static bool exchange_awaits_write(const struct local_node *node,
                                  const struct local_entry *entry,
                                  enum local_action action)
{
    if (action == LOCAL_SEND_STATUS) {
        return local_awaits_write(node, entry->status_sequence, true);
    }
    for (struct list *at = entry->checks.next; at != &entry->checks; at = at->next) {
        const struct local_entry *check = container_of(at, struct local_entry, sibling);
        if (local_awaits_write(node, check->sequence, false)) {
            return true;
        }
    }
    return local_awaits_write(node, MAX(entry->sequence, entry->removal_sequence), false);
}

/* Adds a command to the call, or queues the entry until the command may be sent. */
static void exchange_send(struct local_node *node,
                          struct local_entry *entry,
                          enum local_action action)
{
    /* After a crash, the local state must show that a deregistration may still be committed. */
    if (action == LOCAL_DEREGISTER && !entry->pending && !exchange_is_sync_check(entry)) {
        entry->pending = true;
        entry->removal_sequence = ++node->sequence;
        local_mark_unsaved(node, entry);
    }
    const uint64_t due_ms = exchange_retry_of(entry, action)->due_ms;
    if (due_ms > node->now_ms) {
        list_push(&node->delayed, &entry->queued);
        node->delayed_until_ms = MIN(node->delayed_until_ms, due_ms);
    } else if (exchange_awaits_write(node, entry, action)) {
        list_push(&node->unwritten, &entry->queued);
    } else {
        exchange_add_command(node, entry, action);
    }
}

static void exchange_adopt(struct local_node *node,
                           struct local_entry *entry,
                           enum local_action action)
{
    struct buf record = BUF_INIT;
    if (entry->key.kind == LOCAL_SERVICE) {
        struct reg_service service = local_service_of(entry->record);
        service.tags = local_service_of(entry->remote).tags;
        local_service_encode(&record, &service);
    } else {
        const struct reg_check remote = local_check_of(entry->remote);
        struct reg_check check = local_check_of(entry->record);
        check.status = remote.status;
        check.output = remote.output;
        if (action == LOCAL_ADOPT_MAINTENANCE) {
            check.notes = remote.notes;
            check.definition = remote.definition;
        }
        local_check_encode(&record, &check);
    }
    local_records_replace(node, entry, local_buf_content(&record));
    buf_fini(&record);
}

static void exchange_forget(struct local_node *node, struct local_entry *entry)
{
    log_info(LOCAL_LOG,
             "Removed a %s that was deregistered from the catalog or registered elsewhere: %s=%.*s",
             local_entry_noun(entry), local_entry_noun(entry), SLICE_ARGS(entry->key.id));
    /* If the mark of an earlier undo returns with a recovery, it must not restore the entry. */
    const uint64_t mark = local_diff_mark(entry, &node->view, REG_MARK_DEREGISTERED);
    entry->synced_index = MAX(entry->synced_index, mark);
    local_undo_retain(node, entry);
    for (struct list *at = entry->checks.next; at != &entry->checks; at = at->next) {
        local_undo_retain(node, container_of(at, struct local_entry, sibling));
    }
    local_records_replace(node, entry, slice_of(NULL, 0));
    local_mark_urgent(node, LOCAL_URGENT_REMOVAL); /* a restart must not bring the entry back */
}

/* Records that both sides agree. It may free @entry. */
static void exchange_settle(struct local_node *node, struct local_entry *entry)
{
    if (entry->pending || entry->status_pending) {
        local_mark_unsaved(node, entry);
    }
    if (entry->record.len > 0 && entry->retained.len > 0) {
        local_entry_set_retained(&node->table, entry, slice_of(NULL, 0));
        local_mark_unsaved(node, entry);
    }
    entry->pending = false;
    entry->status_pending = false;
    entry->removed_offline = false;
    if (entry->logged) {
        problem_clear(CONDITION_REGISTRATION_REJECTED, entry->key.id);
    }
    entry->logged = false;
    entry->retry = (struct local_retry){0};
    entry->status_retry = (struct local_retry){0};
    local_bytes_set(&entry->author, slice_of(NULL, 0));
    local_requests_release(entry, UINT64_MAX, false);
    local_requests_release(entry, UINT64_MAX, true);
    local_table_release(&node->table, entry);
}

static void exchange_compare(struct local_node *node, struct local_entry *entry)
{
    list_splice(&node->queue, &entry->blocked);
    exchange_confirm(node, entry);
    const enum local_action action = local_diff_entry(entry, &node->view);
    local_mark_unsynced(node, entry, action != LOCAL_NONE);
    local_records_set_rejected(node, entry,
                               action == LOCAL_REGISTER && (entry->logged || entry->rejected));
    if (action == LOCAL_NONE) {
        exchange_settle(node, entry);
        return;
    }
    if (action == LOCAL_ADOPT_TAGS || action == LOCAL_ADOPT_STATUS ||
        action == LOCAL_ADOPT_MAINTENANCE) {
        exchange_adopt(node, entry, action);
        return;
    }
    if (exchange_is_sync_check(entry) && !node->results_sent) {
        return; /* local_exchange_step() queues it again */
    }
    const bool adds_instance =
        entry->key.kind == LOCAL_SERVICE && action == LOCAL_REGISTER && entry->remote.len == 0;
    struct local_entry *first = adds_instance ? exchange_blocking_node_check(node)
                                              : exchange_blocking_service(node, entry, action);
    if (first != NULL) {
        list_push(&first->blocked, &entry->queued);
    } else if (action == LOCAL_FORGET) {
        exchange_forget(node, entry);
    } else {
        exchange_send(node, entry, action);
    }
}

/* Queues the delayed entries. A time of 0 also ends their backoff. */
static void exchange_resume_delayed(struct local_node *node)
{
    const bool at_once = node->delayed_until_ms == 0;
    for (struct list *at = node->delayed.next; at_once && at != &node->delayed; at = at->next) {
        struct local_entry *entry = container_of(at, struct local_entry, queued);
        entry->retry.due_ms = 0;
        entry->status_retry.due_ms = 0;
    }
    list_splice(&node->queue, &node->delayed);
    node->delayed_until_ms = UINT64_MAX;
}

static void exchange_fill_call(struct local_node *node)
{
    const struct local_call *call = &node->call;
    while (call->commands < AGENT_COMMANDS_MAX && call->body.len < CALL_SIZE_MAX &&
           !list_empty(&node->queue)) {
        struct local_entry *entry =
            container_of(list_pop(&node->queue), struct local_entry, queued);
        if (!entry->in_call) { /* otherwise the response queues it */
            exchange_compare(node, entry);
        }
    }
    reg_commit(node->options.store);
}

/* Starts the next call. Returns true if the differences from the start of the connection are sent.
 */
static bool exchange_send_queue(struct local_node *node)
{
    /* A failed call delays its entries, so the loop ends. */
    while (!node->call.active && (!list_empty(&node->queue) || node->n_unreserved_indexes > 0)) {
        exchange_fill_call(node);
        exchange_add_reservations(node);
        if (node->call.commands > 0) {
            exchange_start_call(node);
        }
    }
    const bool idle = !node->call.active && (list_empty(&node->unwritten) || node->journal.failing);
    return idle || node->calls_until_ready == 0;
}

uint64_t local_exchange_step(struct local_node *node)
{
    if (!local_catalog_is_usable(node) || node->call.active) {
        return UINT64_MAX;
    }
    if (node->now_ms >= node->delayed_until_ms) {
        exchange_resume_delayed(node);
    }
    bool sent = exchange_send_queue(node);
    if (sent && !node->results_sent) {
        node->results_sent = true;
        struct local_entry *check =
            local_table_find(&node->table, LOCAL_CHECK, SLICE_LIT(REG_AGENT_SYNC));
        if (check != NULL) {
            local_mark_queued(node, check);
            sent = exchange_send_queue(node);
        }
    }
    node->ready |= sent;
    return node->call.active ? UINT64_MAX : node->delayed_until_ms;
}
