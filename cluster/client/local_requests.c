/* A request is a proposal that has been applied and waits for its reply. It has one change for each
 * entry that it touches. A change keeps the entry's previous state, so that it can be reverted.
 *
 * The change of a service precedes those of its checks, and they are reverted in that order too. */
#include "cluster/client/local_parts.h"

#include <stdio.h>

#include "base/log/problems.h"
#include "cluster/client/local_state.h"
#include "registry/cache/cache.h"
#include "registry/catalog/maintenance.h"
#include "registry/machine/commands.h"

enum { FOREIGN_RESPONSE_MS = 10000 };

/* The state of an entry before a change. */
struct local_previous {
    struct local_bytes record;
    struct local_bytes token;
    bool pending;
    uint64_t sequence;
};

struct local_change {
    struct local_request *request;
    struct local_entry *entry;
    struct local_previous previous;
    bool named;    /* the command names the entry; otherwise the entry belongs to its service */
    bool released; /* it no longer waits for the servers */
    struct list in_request;
    struct list in_entry;
};

struct local_request {
    struct reg_proposal *proposal;
    struct slice author; /* points into the proposal */
    /* The request deregisters a record that the catalog owns. Only the
     * servers can do that, so the request changes nothing here and fails without them. */
    bool is_foreign;
    bool is_status;
    bool removes_check;
    bool is_urgent; /* it takes an instance out of traffic, so a failed write does not revert it */
    bool is_from_file; /* each start repeats it, so a failed write does not revert it either */
    bool failed;
    uint64_t sequence;
    uint64_t durable_at;   /* the sequence number that must be synced before the reply */
    uint64_t confirmed_at; /* the sequence number whose write has the servers' confirmation */
    uint64_t deadline_ms;
    size_t unreleased;
    struct list changes;
    struct list link;
};

static void request_fail(struct local_request *request, int status, struct slice text)
{
    struct reg_result *result = &request->proposal->result;
    *result = (struct reg_result){.status = status};
    (void)snprintf(result->text, sizeof result->text, "%.*s", SLICE_ARGS(text)); /* may be cut */
    request->failed = true;
}

/* ---- changes ---- */

static struct local_change *change_newest(const struct local_entry *entry)
{
    return list_empty(&entry->changes)
               ? NULL
               : container_of(entry->changes.prev, struct local_change, in_entry);
}

static void change_add(struct local_request *request, struct local_entry *entry, bool named)
{
    if (!list_empty(&entry->changes) && change_newest(entry)->request == request) {
        return;
    }
    struct local_change *change = local_allocate(sizeof *change);
    *change = (struct local_change){.request = request, .entry = entry, .named = named};
    if (!request->is_status) {
        local_bytes_set(&change->previous.record, local_slice(entry->record));
        local_bytes_set(&change->previous.token, local_slice(entry->token));
        change->previous.pending = entry->pending;
        change->previous.sequence = entry->sequence;
    }
    list_push(&request->changes, &change->in_request);
    list_push(&entry->changes, &change->in_entry);
    request->unreleased++;
}

static void change_add_checks(struct local_request *request, struct local_entry *service)
{
    for (struct list *at = service->checks.next; at != &service->checks; at = at->next) {
        change_add(request, container_of(at, struct local_entry, sibling), false);
    }
}

static void change_free(struct local_node *node, struct local_change *change)
{
    change->request->unreleased -= !change->released;
    change->entry->foreign_removals -= change->request->is_foreign;
    list_remove(&change->in_request);
    list_remove(&change->in_entry);
    local_table_release(&node->table, change->entry);
    free(change->previous.record.p);
    free(change->previous.token.p);
    free(change);
}

static void change_free_all(struct local_node *node, struct local_request *request)
{
    for (struct list *at = request->changes.next, *next; at != &request->changes; at = next) {
        next = at->next;
        change_free(node, container_of(at, struct local_change, in_request));
    }
}

/* Returns true if a check's @record has a status that the catalog must not override. A check that
 * is new on both sides has none, so that an instance that moves here keeps its status. */
static bool change_sets_status(const struct local_entry *entry, struct slice record)
{
    struct reg_check check;
    if (entry->key.kind != LOCAL_CHECK || reg_check_decode(record, &check) != 0) {
        return false;
    }
    if (entry->record.len == 0) {
        return entry->remote.len > 0 || entry->pending;
    }
    const struct reg_check previous = local_check_of(entry->record);
    return !slice_eq(check.status, previous.status) || !slice_eq(check.output, previous.output);
}

static void change_record_status(struct local_entry *entry, uint64_t sequence)
{
    entry->status_pending = true;
    entry->status_sequence = sequence;
    entry->status_retry = (struct local_retry){0};
}

/* Protects a worse status in @record, so that a restart does not restore the better one. */
static void change_protect_status(struct local_node *node,
                                  const struct local_entry *entry,
                                  struct slice record)
{
    struct reg_check check;
    if (reg_check_decode(record, &check) != 0 ||
        reg_status_of(check.status) <= reg_status_of(local_check_of(entry->record).status)) {
        return;
    }
    local_allow_reserve(node, LOCAL_URGENT_STATUS);
    node->journal.needs_sync |= local_ttl_is_node_check(entry); /* a reboot resets the others */
}

/* A registration is always sent, even if the catalog seems to have it: the servers must authorize
 * it, and a remote deregistration may be on its way to this agent. */
static void change_record_definition(struct local_entry *entry, bool present, uint64_t sequence)
{
    const bool may_be_in_catalog =
        entry->remote.len > 0 || entry->synced_index != 0 || entry->in_call;
    entry->pending = present || may_be_in_catalog;
    entry->sequence = sequence;
    entry->synced_index = 0;
    entry->retry = (struct local_retry){0};
    if (entry->logged) {
        problem_clear(CONDITION_REGISTRATION_REJECTED, entry->key.id);
    }
    entry->logged = false;
    local_tokens_forget(entry);
}

/* Copies the result of the command from the cache to the entry, or frees a change without effect.
 */
static void change_complete(struct local_node *node, struct local_change *change)
{
    const struct local_request *request = change->request;
    struct local_entry *entry = change->entry;
    struct buf stored = BUF_INIT;
    local_records_read(node, entry, &stored);
    const struct slice record = local_buf_content(&stored);
    if (slice_eq(record, local_slice(entry->record)) && (!change->named || record.len == 0)) {
        buf_fini(&stored);
        change_free(node, change);
        return;
    }
    if (request->is_status) {
        change_protect_status(node, entry, record);
    }
    if (request->is_status || change_sets_status(entry, record)) {
        change_record_status(entry, request->sequence);
    }
    if (!request->is_status || !entry->pending) {
        local_bytes_set(&entry->author, request->author);
    }
    const struct slice token =
        request->is_status ? local_slice(entry->token) : request->proposal->token;
    if (!request->is_status) {
        change_record_definition(entry, record.len > 0, request->sequence);
        entry->registered_index = request->proposal->result.index;
    }
    if (record.len == 0) {
        local_undo_retain(node, entry);
    }
    (void)local_entry_set(&node->table, entry, record, token); /* the service has been verified */
    local_mark_changed(node, entry);
    buf_fini(&stored);
}

/* Returns the next change of the entry's definition if it directly follows @change, else NULL. */
static struct local_change *change_successor(const struct local_change *change)
{
    const struct list *end = &change->entry->changes;
    for (struct list *at = change->in_entry.next; at != end; at = at->next) {
        struct local_change *later = container_of(at, struct local_change, in_entry);
        if (!later->request->is_status && later->previous.sequence == change->request->sequence) {
            return later;
        }
    }
    return NULL;
}

/* Appends the previous record of @change to @out. A check keeps its current result. */
static void change_previous_record(const struct local_change *change, struct buf *out)
{
    const struct local_entry *entry = change->entry;
    if (entry->key.kind != LOCAL_CHECK || entry->record.len == 0 ||
        change->previous.record.len == 0) {
        buf_add_slice(out, local_slice(change->previous.record));
        return;
    }
    const struct reg_check current = local_check_of(entry->record);
    struct reg_check previous = local_check_of(change->previous.record);
    previous.status = current.status;
    previous.output = current.output;
    local_check_encode(out, &previous);
}

static void change_revert(struct local_node *node, struct local_change *change)
{
    /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): change_free() unlinks a freed change */
    struct local_entry *entry = change->entry;
    if (entry->sequence != change->request->sequence) {
        /* A later request has replaced the change. If that fails too, it must undo both. */
        struct local_change *later = change_successor(change);
        if (later != NULL) {
            const struct local_previous replaced = later->previous;
            later->previous = change->previous;
            change->previous = replaced;
        }
        return;
    }
    struct buf record = BUF_INIT;
    change_previous_record(change, &record);
    entry->sequence = change->previous.sequence;
    entry->pending = change->previous.pending;
    entry->synced_index = 0;
    entry->retry = (struct local_retry){0};
    local_bytes_set(&entry->author, slice_of(NULL, 0));
    local_bytes_set(&entry->token, local_slice(change->previous.token));
    local_records_replace(node, entry, local_buf_content(&record));
    buf_fini(&record);
}

static void request_revert(struct local_node *node, struct local_request *request)
{
    for (struct list *at = request->changes.next; at != &request->changes; at = at->next) {
        change_revert(node, container_of(at, struct local_change, in_request));
    }
    reg_commit(node->options.store);
    change_free_all(node, request);
}

/* ---- commands ---- */

static struct local_entry *request_find_local(const struct local_node *node,
                                              enum local_kind kind,
                                              struct slice id)
{
    struct local_entry *entry = local_table_find(&node->table, kind, id);
    return entry != NULL && entry->record.len > 0 ? entry : NULL;
}

/* Returns true if the check @id is an operator's maintenance that a drain must not change. The API
 * has tested that, but another request may have been applied since. */
static bool request_drain_yields(const struct local_node *node, struct slice id)
{
    const struct local_entry *entry = request_find_local(node, LOCAL_CHECK, id);
    if (entry == NULL) {
        return false;
    }
    const struct reg_check stored = local_check_of(entry->record);
    return reg_is_operator_maintenance(&stored) && reg_maintenance_period(&stored).len == 0;
}

/* The following functions add the changes of a valid command body to @request. They return 0, E_EOF
 * if the command has no effect, or an error that @e describes. */

static int request_add_check(struct local_node *node,
                             struct local_request *request,
                             const struct reg_register *registration,
                             struct slice encoded,
                             struct errmsg *e)
{
    struct reg_check check;
    if (reg_check_decode(encoded, &check) != 0 || !local_origin_is_ours(check.origin)) {
        return err_set(e, E_INVAL, "A client agent accepts only checks that it runs itself");
    }
    const bool comes_with_service = (registration->flags & REG_REG_SERVICE) != 0 &&
                                    slice_eq(check.service_id, registration->service.id);
    if (check.service_id.len > 0 && !comes_with_service &&
        request_find_local(node, LOCAL_SERVICE, check.service_id) == NULL) {
        return err_set(e, E_NOTFOUND, "ServiceID \"%.*s\" does not exist",
                       SLICE_ARGS(check.service_id));
    }
    if ((registration->flags & REG_REG_SERVICE) == 0 && registration->n_checks == 1 &&
        reg_is_drain(&check) && request_drain_yields(node, check.check_id)) {
        return E_EOF;
    }
    change_add(request, local_table_get(&node->table, LOCAL_CHECK, check.check_id), true);
    if ((registration->flags & REG_REG_SERVICE) == 0) {
        request->is_from_file = check.origin == REG_ORIGIN_FILE;
    }
    request->is_urgent = (registration->flags & REG_REG_SERVICE) == 0 &&
                         registration->n_checks == 1 && reg_is_maintenance(&check);
    return 0;
}

static int request_add_registration(struct local_node *node,
                                    struct local_request *request,
                                    struct slice body,
                                    struct errmsg *e)
{
    struct reg_register registration;
    struct rd checks;
    struct local_entry *service = NULL;
    (void)reg_register_open(body, &registration, &checks); /* it has been vetted */
    if ((registration.flags & REG_REG_SERVICE) != 0) {
        if (!local_origin_is_ours(registration.service.origin)) {
            return err_set(e, E_INVAL, "A client agent accepts only services of its own node");
        }
        service = local_table_get(&node->table, LOCAL_SERVICE, registration.service.id);
        change_add(request, service, true);
        request->is_from_file = registration.service.origin == REG_ORIGIN_FILE;
    }
    for (unsigned i = 0; i < registration.n_checks; i++) {
        const int rc = request_add_check(node, request, &registration, rd_bytes(&checks), e);
        if (rc != 0) {
            return rc;
        }
    }
    if (service != NULL && (registration.flags & REG_REG_REPLACE_CHECKS) != 0) {
        change_add_checks(request, service);
    }
    return 0;
}

static int request_add_foreign_removal(struct local_node *node,
                                       struct local_request *request,
                                       struct local_key key,
                                       struct errmsg *e)
{
    if (!local_catalog_is_usable(node)) {
        return err_set(e, E_CONN,
                       "Cannot remove \"%.*s\" while the agent is disconnected, because it was "
                       "added through the servers; try again later",
                       SLICE_ARGS(key.id));
    }
    struct local_entry *entry = local_table_find(&node->table, key.kind, key.id);
    if (entry == NULL || entry->remote.len == 0) { /* see registry/cache/cache_maintenance.c */
        return err_set(e, E_CONN,
                       "Cannot remove \"%.*s\" until the agent has synchronized its registrations "
                       "with the servers; try again later",
                       SLICE_ARGS(key.id));
    }
    change_add(request, entry, true);
    request->is_foreign = true;
    request->sequence = ++node->sequence;
    request->deadline_ms = node->now_ms + FOREIGN_RESPONSE_MS;
    request->proposal->result = (struct reg_result){.ok = true, .changed = true};
    entry->foreign_removals++;
    change_record_definition(entry, false, request->sequence);
    local_bytes_set(&entry->token, request->proposal->token);
    local_bytes_set(&entry->author, request->author);
    local_mark_changed(node, entry);
    return 0;
}

/* Returns true if the reason for the automatic @removal of @service no longer applies. */
static bool request_is_outdated(const struct local_node *node,
                                const struct reg_deregister *removal,
                                const struct local_entry *service)
{
    const struct local_entry *check = request_find_local(node, LOCAL_CHECK, removal->check_id);
    return service == NULL || check == NULL ||
           MAX(service->registered_index, check->registered_index) > removal->decided_index ||
           reg_status_of(local_check_of(check->record).status) != REG_CRITICAL;
}

/* Returns true if the check @id is a drain, by its local record or else by that of the catalog. */
static bool request_is_drain(const struct local_node *node, struct slice id)
{
    const struct local_entry *entry = local_table_find(&node->table, LOCAL_CHECK, id);
    if (entry == NULL || (entry->record.len == 0 && entry->remote.len == 0)) {
        return false;
    }
    const struct reg_check check =
        local_check_of(entry->record.len > 0 ? entry->record : entry->remote);
    return reg_is_drain(&check);
}

static int request_add_deregistration(struct local_node *node,
                                      struct local_request *request,
                                      struct slice body,
                                      struct errmsg *e)
{
    struct reg_deregister removal;
    (void)reg_deregister_decode(body, &removal); /* it has been vetted */
    if (removal.service_id.len == 0 && removal.check_id.len == 0) {
        return err_set(e, E_INVAL, "A client agent cannot deregister a node; use `rollcall leave`");
    }
    const struct local_key key = removal.service_id.len > 0
                                     ? (struct local_key){LOCAL_SERVICE, removal.service_id}
                                     : (struct local_key){LOCAL_CHECK, removal.check_id};
    struct local_entry *entry = request_find_local(node, key.kind, key.id);
    if ((removal.decided_index != 0 && request_is_outdated(node, &removal, entry)) ||
        (removal.only_drain && !request_is_drain(node, removal.check_id))) {
        return E_EOF;
    }
    if (entry == NULL) {
        return local_records_is_foreign(node, key)
                   ? request_add_foreign_removal(node, request, key, e)
                   : E_EOF;
    }
    change_add(request, entry, true);
    change_add_checks(request, entry);
    request->is_urgent = true;
    request->removes_check = key.kind == LOCAL_CHECK;
    return 0;
}

static int request_add_status(struct local_node *node,
                              struct local_request *request,
                              struct slice body,
                              struct errmsg *e)
{
    struct reg_check_status status;
    (void)reg_check_status_decode(body, &status); /* it has been vetted */
    struct local_entry *entry = request_find_local(node, LOCAL_CHECK, status.check_id);
    if (entry == NULL) {
        return err_set(e, E_NOTFOUND, "Unknown check ID \"%.*s\"", SLICE_ARGS(status.check_id));
    }
    request->is_status = true;
    change_add(request, entry, true);
    return 0;
}

static int request_add_changes(struct local_node *node,
                               struct local_request *request,
                               struct errmsg *e)
{
    const struct slice command = buf_slice(&request->proposal->cmd);
    struct reg_command parts;
    if (reg_command_validate(node->decoded, command, e) != 0 ||
        reg_command_open(command, &parts) != 0) {
        return E_INVAL;
    }
    request->author = parts.author;
    switch (parts.type) {
        case REG_CMD_REGISTER:
            return request_add_registration(node, request, parts.body, e);
        case REG_CMD_DEREGISTER:
            return request_add_deregistration(node, request, parts.body, e);
        case REG_CMD_CHECK_STATUS:
            return request_add_status(node, request, parts.body, e);
        default:
            return err_set(e, E_INVAL,
                           "A client agent can only change its own services and checks");
    }
}

/* The probe thread needs the token of a new alias as soon as the cache shows the alias.
 * change_complete() removes the token again for a check of another type. */
static void request_share_token(const struct local_node *node, const struct local_request *request)
{
    if (node->table.acl == NULL || request->is_status || request->proposal->result.status != 0) {
        return;
    }
    for (struct list *at = request->changes.next; at != &request->changes; at = at->next) {
        const struct local_change *change = container_of(at, struct local_change, in_request);
        if (change->named && change->entry->key.kind == LOCAL_CHECK && !request->removes_check) {
            acl_alias_set_secret(node->table.acl, change->entry->key.id, request->proposal->token);
        }
    }
}

static void request_apply(struct local_node *node, struct local_request *request)
{
    struct reg_proposal *proposal = request->proposal;
    const size_t size_before = node->table.size;
    reg_cache_apply_local(node->options.store, buf_slice(&proposal->cmd), &proposal->result);
    if (proposal->result.status == 0 && !list_empty(&request->changes)) {
        const struct local_entry *first =
            container_of(request->changes.next, struct local_change, in_request)->entry;
        if (request->removes_check) {
            local_records_restore_period(node, first);
        } else if (first->record.len == 0) { /* the command has registered it */
            local_records_restore_checks(node, first);
        }
    }
    request_share_token(node, request);
    reg_commit(node->options.store);
    if (proposal->result.status != 0) {
        change_free_all(node, request);
        return;
    }
    request->sequence = ++node->sequence;
    for (struct list *at = request->changes.next, *next; at != &request->changes; at = next) {
        next = at->next;
        change_complete(node, container_of(at, struct local_change, in_request));
    }
    if (node->table.size > LOCAL_STATE_MAX && node->table.size > size_before) {
        request_revert(node, request);
        request_fail(request, E_NOSPACE,
                     SLICE_LIT("The services and checks of this agent have reached the limit of "
                               "16 MiB; deregister some of them"));
    } else if (!request->is_status) {
        request->durable_at = request->sequence;
        node->journal.has_registration |= !request->is_urgent && !request->is_from_file;
        local_mark_urgent(node, request->is_urgent ? LOCAL_URGENT_REMOVAL : LOCAL_NOT_URGENT);
    }
}

static void request_send_reply(struct reg_proposal *proposal, int status)
{
    proposal->status = status;
    (void)queue_push_reply(proposal->reply.to, &proposal->reply.link); /* closed: it is gone */
}

void local_node_propose(struct local_node *node, struct reg_proposal *proposal, uint64_t now_ms)
{
    struct errmsg why;
    node->now_ms = now_ms;
    proposal->result = (struct reg_result){0};
    if (node->stopping || node->n_requests >= LOCAL_REQUESTS_MAX) {
        request_send_reply(proposal, node->stopping ? E_CANCELED : E_FULL);
        return;
    }
    struct local_request *request = local_allocate(sizeof *request);
    request->proposal = proposal;
    request->deadline_ms = now_ms + LOCAL_RESPONSE_MS;
    list_init(&request->changes);
    list_push(&node->requests, &request->link);
    node->n_requests++;
    const int rc = request_add_changes(node, request, &why);
    if (rc == 0) {
        if (!request->is_foreign) {
            request_apply(node, request);
        }
        return;
    }
    change_free_all(node, request);
    if (rc != E_EOF) {
        request_fail(request, rc, slice_str(why.text));
    }
}

/* ---- outcomes ---- */

void local_requests_release(struct local_entry *entry, uint64_t sequence, bool of_status)
{
    for (struct list *at = entry->changes.next; at != &entry->changes; at = at->next) {
        struct local_change *change = container_of(at, struct local_change, in_entry);
        struct local_request *request = change->request;
        if (!change->released && request->is_status == of_status && request->sequence <= sequence) {
            change->released = true;
            request->unreleased--;
        }
    }
}

void local_requests_await_confirmation(struct local_node *node, struct local_entry *entry)
{
    for (struct list *at = entry->changes.next; at != &entry->changes; at = at->next) {
        struct local_request *request = container_of(at, struct local_change, in_entry)->request;
        if (!request->is_status) {
            request->confirmed_at = ++node->sequence;
        }
    }
    if (entry->key.kind == LOCAL_CHECK && entry->record.len > 0) {
        const struct reg_check check = local_check_of(entry->record);
        if (reg_is_maintenance(&check)) { /* a power failure often follows */
            local_mark_urgent(node, LOCAL_URGENT_REMOVAL);
        }
    }
}

bool local_requests_reject(struct local_node *node,
                           struct local_entry *entry,
                           uint64_t sequence,
                           const struct agent_result *result)
{
    for (struct list *at = entry->changes.next; at != &entry->changes; at = at->next) {
        struct local_request *request = container_of(at, struct local_change, in_entry)->request;
        if (request->sequence == sequence && !request->is_status) {
            if (request->is_foreign) {
                change_free_all(node, request);
            } else {
                request_revert(node, request);
            }
            request_fail(request, result->rejection, result->text);
            request->durable_at = ++node->sequence; /* a restart must not repeat the request */
            local_mark_urgent(node, request->is_urgent ? LOCAL_URGENT_REMOVAL : LOCAL_NOT_URGENT);
            return true;
        }
    }
    return false;
}

void local_requests_fail_write(struct local_node *node, const char *reason, bool is_repeated)
{
    struct errmsg why;
    (void)err_set(&why, E_NOSPACE, "The agent cannot save the change: %s", reason);
    for (struct list *at = node->requests.prev; at != &node->requests; at = at->prev) {
        struct local_request *request = container_of(at, struct local_request, link);
        if (request->failed || request->durable_at <= node->journal.finished ||
            request->durable_at > node->journal.started) {
            continue;
        }
        if (!request->is_urgent && !request->is_from_file) {
            request_revert(node, request);
            request_fail(request, E_NOSPACE, slice_str(why.text));
        } else if (request->is_urgent && is_repeated) {
            request->durable_at = ++node->sequence;
        }
    }
}

static void request_finish(struct local_node *node, struct local_request *request, int status)
{
    struct reg_proposal *proposal = request->proposal;
    if (request->is_foreign && request->unreleased > 0) {
        request_fail(request, E_TIMEOUT,
                     SLICE_LIT("The servers have not confirmed the removal; try again"));
    }
    change_free_all(node, request);
    list_remove(&request->link);
    node->n_requests--;
    free(request);
    request_send_reply(proposal, status);
}

uint64_t local_requests_step(struct local_node *node)
{
    const bool servers_can_respond = node->connected && node->has_leader;
    uint64_t next_ms = UINT64_MAX;
    for (struct list *at = node->requests.next, *next; at != &node->requests; at = next) {
        struct local_request *request = container_of(at, struct local_request, link);
        next = at->next;
        const bool awaits_servers = servers_can_respond && request->unreleased > 0;
        const bool awaits_write =
            request->confirmed_at > node->journal.written && !node->journal.failing;
        if ((awaits_servers || awaits_write) && node->now_ms < request->deadline_ms) {
            next_ms = MIN(next_ms, request->deadline_ms);
        } else if (request->durable_at <= node->journal.finished) {
            request_finish(node, request, 0);
        }
    }
    return next_ms;
}

void local_requests_cancel(struct local_node *node)
{
    for (struct list *at = node->requests.next, *next; at != &node->requests; at = next) {
        next = at->next;
        request_finish(node, container_of(at, struct local_request, link), E_CANCELED);
    }
}
