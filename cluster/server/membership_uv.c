/* All work happens in membership_step(), which runs after a wake-up or when its timer expires. The
 * leader reports to itself in the same way as the other servers. */
#include <stdlib.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/log/metrics.h"
#include "cluster/server/membership_private.h"

enum { INBOX_MAX = 1024 };

/* ---- reports ---- */

static void membership_apply_summary(struct membership *membership,
                                     const struct membership_summary *summary)
{
    struct member_departure departure;
    struct member_verdict verdict;
    const uint64_t now_ms = clock_mono_ms();
    atomic_store(&membership->n_alive, summary->alive);
    atomic_store(&membership->n_failed, summary->failed);
    metrics_gauge_set(membership->alive_gauge, summary->alive);
    metrics_gauge_set(membership->failed_gauge, summary->failed);
    struct rd in = rd_of(summary->departures);
    while (!membership->leads && rd_left(&in) > 0 &&
           member_departure_decode(&in, &departure) == 0) {
        departures_add(&membership->departures, &departure, now_ms);
    }
    in = rd_of(summary->verdicts);
    while (rd_left(&in) > 0 && member_verdict_decode(&in, &verdict) == 0) {
        struct member *member = reporter_on_verdict(membership->reporter, &verdict);
        if (member != NULL) {
            member_on_verdict(member, &verdict);
        }
    }
}

static void membership_send_report(struct membership *membership, uint64_t now_ms);

static void on_report_answered(struct reg_reply *reply)
{
    struct membership *membership = container_of(reply, struct membership, report.reply);
    struct reg_leader_call *call = &membership->report;
    struct membership_summary summary;
    const uint64_t now_ms = clock_mono_ms();
    const bool answered =
        call->status == 0 && membership_summary_decode(buf_slice(&call->response), &summary) == 0;
    if (reporter_sent(membership->reporter, answered ? &summary : NULL, now_ms) && answered) {
        membership_apply_summary(membership, &summary);
    }
    buf_fini(&call->request);
    buf_fini(&call->response);
    membership->report_in_flight = false;
    membership_send_report(membership, now_ms);
    mailbox_wake(&membership->mailbox);
}

/* Sends a report if one is due. */
static void membership_send_report(struct membership *membership, uint64_t now_ms)
{
    struct reg_leader_calls *calls = membership->options.leader_calls;
    struct reg_leader_call *call = &membership->report;
    if (membership->report_in_flight || reporter_due_ms(membership->reporter) > now_ms) {
        return;
    }
    *call = (struct reg_leader_call){
        .reply = {.to = membership->options.replies, .done = on_report_answered}};
    list_init(&call->reply.link);
    reporter_encode(membership->reporter, now_ms, &call->request);
    membership->report_in_flight = buf_ok(&call->request) && calls->submit(calls, call) == 0;
    if (!membership->report_in_flight) {
        buf_fini(&call->request);
        (void)reporter_sent(membership->reporter, NULL, now_ms); /* there is no summary */
    }
}

/* ---- steps ---- */

/* Returns the status of the response to @call. */
static int membership_handle(struct membership *membership,
                             struct reg_leader_call *call,
                             uint64_t now_ms)
{
    struct membership_message message;
    if (membership->stopped) {
        return E_NOTLEADER;
    }
    if (membership_message_decode(buf_slice(&call->request), &message) != 0) {
        return E_PROTO;
    }
    atomic_store(&membership->in_use, true);
    if (message.kind != MEMBERSHIP_POLL) {
        return membership_leader_handle(membership->leader, call, &message, now_ms);
    }
    reporter_on_poll(membership->reporter, &message.poll);
    return 0;
}

static void membership_drain_inbox(struct membership *membership, uint64_t now_ms)
{
    struct list calls;
    struct list *link;
    list_init(&calls);
    (void)queue_take(&membership->inbox, &calls); /* the count is not needed */
    while ((link = list_pop(&calls)) != NULL) {
        struct reg_leader_call *call = container_of(link, struct reg_leader_call, reply.link);
        reg_leader_call_respond(call, membership_handle(membership, call, now_ms));
    }
}

/* Lets agent/members skip the catalog in a datacenter without client agents. The leader's polls
 * announce agents that appear later. */
static void membership_look_for_agents(struct membership *membership)
{
    struct reg_reader *rd = membership->options.reader;
    struct reg_iter nodes;
    struct reg_node node;
    bool found = !list_empty(&membership->waiting);
    reg_read_begin(rd);
    reg_nodes(rd, &nodes);
    while (!found && reg_nodes_next(&nodes, &node)) {
        found = reg_node_is_client_agent(rd, node.name);
    }
    reg_iter_end(&nodes);
    reg_read_end(rd);
    atomic_store(&membership->in_use, found);
}

static void on_step_due(uv_timer_t *timer);

static void membership_step(struct membership *membership)
{
    struct reg_leader_calls *calls = membership->options.leader_calls;
    if (membership->stopped) {
        return;
    }
    if (!membership->started) {
        membership->started = true;
        membership_look_for_agents(membership);
    }
    const struct reg_leadership leadership = calls->leadership(calls);
    const uint64_t now_ms = clock_mono_ms();
    membership->leads = leadership.leads;
    reporter_set_term(membership->reporter, leadership.term);
    membership_leader_set_term(membership->leader, leadership.leads ? leadership.term : 0, now_ms);
    membership_drain_inbox(membership, now_ms);
    const uint64_t leader_ms = membership_leader_step(membership->leader, now_ms);
    const uint64_t agents_ms = membership_step_agents(membership, now_ms);
    membership_send_report(membership, now_ms);
    const uint64_t due_ms = MIN(MIN(leader_ms, agents_ms), reporter_due_ms(membership->reporter));
    (void)uv_timer_stop(&membership->timer); /* the timer calls cannot fail on an open handle */
    if (due_ms <= now_ms) {
        mailbox_wake(&membership->mailbox);
    } else if (due_ms != UINT64_MAX) {
        uv_update_time(membership->options.loop);
        (void)uv_timer_start(&membership->timer, on_step_due, due_ms - now_ms, 0);
    }
}

static void on_step_due(uv_timer_t *timer)
{
    membership_step(container_of(timer, struct membership, timer));
}

static void on_step_requested(uv_async_t *wake)
{
    membership_step(container_of(wake, struct membership, mailbox.handle));
}

/* ---- the interface for the HTTP API ---- */

static bool membership_in_use(struct reg_members *self)
{
    return atomic_load(&container_of(self, struct membership, interface)->in_use);
}

static void membership_count_agents(struct reg_members *self, uint32_t *all, uint32_t *failed)
{
    struct membership *membership = container_of(self, struct membership, interface);
    *failed = atomic_load(&membership->n_failed);
    *all = atomic_load(&membership->n_alive) + *failed;
}

static void membership_each_left(struct reg_members *self,
                                 void (*each)(void *arg, const struct reg_member *member),
                                 void *arg)
{
    struct membership *membership = container_of(self, struct membership, interface);
    departures_each(&membership->departures, clock_mono_ms(), each, arg);
}

static int membership_force_leave(struct reg_members *self,
                                  struct reg_leader_call *call,
                                  struct slice node,
                                  bool prune)
{
    struct membership *membership = container_of(self, struct membership, interface);
    struct reg_leader_calls *calls = membership->options.leader_calls;
    const struct membership_message message = {.kind = MEMBERSHIP_FORCE_LEAVE,
                                               .force_leave = {node, prune}};
    membership_message_encode(&call->request, &message);
    return buf_ok(&call->request) ? calls->submit(calls, call) : E_NOMEM;
}

struct reg_members *membership_interface(struct membership *membership)
{
    return &membership->interface;
}

uint32_t membership_count(const struct membership *membership)
{
    return atomic_load(&membership->n_alive);
}

/* ---- start and stop ---- */

static void membership_declare_gauges(struct membership *membership)
{
    struct reg_cluster_view view;
    struct metric_spec spec = {.kind = METRIC_GAUGE, .labels = {{"datacenter", ""}}};
    membership->options.cluster->view(membership->options.cluster, &view);
    for (unsigned i = 0; i < view.n; i++) {
        if (view.servers[i].self) {
            spec.labels[0].value = view.servers[i].datacenter;
        }
    }
    spec.name = "consul.members.clients";
    spec.help = "Client agents of the datacenter that are alive.";
    membership->alive_gauge = metrics_declare(&spec);
    spec.name = "rollcall.members.failed_clients";
    spec.help = "Client agents of the datacenter that have failed.";
    membership->failed_gauge = metrics_declare(&spec);
}

struct membership *membership_new(const struct membership_options *options)
{
    struct membership *membership = calloc(1, sizeof *membership);
    if (membership == NULL) {
        return NULL;
    }
    uint64_t session;
    rand_bytes(&session, sizeof session);
    membership->options = *options;
    departures_init(&membership->departures);
    queue_init(&membership->inbox, INBOX_MAX, mailbox_wake, &membership->mailbox);
    membership->reporter = reporter_new(session);
    membership->leader = membership_leader_new(&membership->options, &membership->departures,
                                               mailbox_wake, &membership->mailbox);
    if (membership->reporter == NULL || membership->leader == NULL) {
        membership_free(membership);
        return NULL;
    }
    mailbox_open(&membership->mailbox, options->loop, on_step_requested);
    (void)uv_timer_init(options->loop, &membership->timer); /* it cannot fail */
    list_init(&membership->touched);
    list_init(&membership->damaged);
    list_init(&membership->waiting);
    atomic_init(&membership->in_use, true);
    membership->interface = (struct reg_members){.in_use = membership_in_use,
                                                 .count = membership_count_agents,
                                                 .each_left = membership_each_left,
                                                 .force_leave = membership_force_leave};
    membership_declare_gauges(membership);
    membership->handler = (struct reg_leader_handler){.calls = &membership->inbox,
                                                      .leadership_changed = mailbox_wake,
                                                      .arg = &membership->mailbox};
    options->leader_calls->serve(options->leader_calls, &membership->handler);
    mailbox_wake(&membership->mailbox);
    return membership;
}

void membership_stop(struct membership *membership)
{
    const uint64_t now_ms = clock_mono_ms();
    membership->options.leader_calls->serve(membership->options.leader_calls, NULL);
    membership->stopped = true;
    membership_drain_inbox(membership, now_ms);
    membership_leader_set_term(membership->leader, 0, now_ms);
    reporter_stop(membership->reporter);
    membership_send_report(membership, now_ms);
    mailbox_close(&membership->mailbox, NULL);
    uv_close((uv_handle_t *)&membership->timer, NULL);
}

bool membership_is_idle(const struct membership *membership)
{
    return !membership->report_in_flight && membership_leader_is_idle(membership->leader);
}

void membership_free(struct membership *membership)
{
    if (membership == NULL) {
        return;
    }
    membership_leader_free(membership->leader);
    reporter_free(membership->reporter);
    queue_fini(&membership->inbox);
    departures_fini(&membership->departures);
    free(membership);
}
