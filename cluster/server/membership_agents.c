/* An agent is admitted when the leader has registered it and the local store shows its node. This
 * server keeps watching the node, and reports the agent again if another writer changes it. */
#include <stdlib.h>
#include <sys/param.h>

#include "base/clock.h"
#include "cluster/server/membership_catalog.h"
#include "cluster/server/membership_private.h"
#include "registry/acl/acl_book.h"

enum {
    STEP_MEMBERS_MAX = 1024,
    /* The local store may lag behind the leader's verdict. The delay also limits the writes of a
     * conflict with a client that keeps overwriting the node. */
    REPAIR_DELAY_MS = 200,
    ISOLATION_MS = 500 /* without a leader for this long, the server decides by itself */
};

struct member {
    struct membership *membership;
    const struct member_events *events;
    void *owner;
    struct reported_connection *connection; /* NULL if the first claim was invalid */
    struct member_claim claim;              /* points into @connection */
    struct reg_sub node_watch;
    struct reg_sub checks_watch;
    struct list touched_link;
    struct list damaged_link;
    struct list waiting_link;
    uint64_t repair_ms;
    uint8_t leave;                 /* 0, or enum agent_leave */
    bool leave_open;               /* the event `left` is outstanding */
    bool invalid;                  /* its last HELLO cannot be accepted */
    bool moved_without_permission; /* its last HELLO has another address, but no node:write */
    bool registered;               /* according to the leader */
    bool removed;                  /* according to the leader */
    bool admitted;
    bool refused;
};

static void member_touch(struct member *member)
{
    if (list_empty(&member->touched_link) && !member->refused) {
        list_push(&member->membership->touched, &member->touched_link);
        mailbox_wake(&member->membership->mailbox);
    }
}

static void on_node_touched(struct reg_sub *sub)
{
    member_touch(container_of(sub, struct member, node_watch));
}

static void on_checks_touched(struct reg_sub *sub)
{
    member_touch(container_of(sub, struct member, checks_watch));
}

static void member_unlink(struct member *member)
{
    struct reg_watch *watch = reg_reader_watch(member->membership->options.reader);
    reg_watch_remove(watch, &member->node_watch);
    reg_watch_remove(watch, &member->checks_watch);
    list_remove(&member->touched_link);
    list_remove(&member->damaged_link);
    list_remove(&member->waiting_link);
}

/* ---- events: each may free the member ---- */

static void member_refuse(struct member *member, uint8_t reason, struct slice text)
{
    member_unlink(member);
    member->refused = true;
    member->events->refused(member->owner, &(struct agent_refusal){.reason = reason, .text = text});
}

static void member_admit(struct member *member)
{
    list_remove(&member->waiting_link);
    member->admitted = true;
    member->events->admitted(member->owner);
}

static void member_end_leave(struct member *member, int status)
{
    list_remove(&member->waiting_link);
    member->leave_open = false;
    member->events->left(member->owner, status);
}

void member_on_verdict(struct member *member, const struct member_verdict *verdict)
{
    if (member->refused) {
        return;
    }
    if (verdict->kind == VERDICT_REGISTERED) {
        member->registered = true;
        member_touch(member);
    } else if (verdict->kind == VERDICT_REFUSED) {
        member_refuse(member, verdict->reason, verdict->text);
    } else {
        member->removed = true;
        member_touch(member);
    }
}

/* ---- steps ---- */

static void member_review(struct member *member, uint64_t now_ms)
{
    struct membership *membership = member->membership;
    if (member->invalid) {
        member_refuse(member, AGENT_REFUSED_OTHER,
                      SLICE_LIT("the node name, node ID, address or version is invalid; check "
                                "node_name, node_id and advertise_addr"));
        return;
    }
    if (member->moved_without_permission) {
        member_refuse(member, AGENT_REFUSED_OTHER,
                      SLICE_LIT("a change of the node's address requires node:write; set "
                                "acl.tokens.agent to a token with that permission"));
        return;
    }
    if (member->leave_open && (member->leave == AGENT_LEAVE_UNLESS_RESTARTED || member->removed)) {
        member_end_leave(member, 0);
        return;
    }
    if (!member->registered || member->leave == AGENT_LEAVE_NOW) {
        return;
    }
    reg_read_begin(membership->options.reader);
    const bool stored = claim_is_registered(membership->options.reader, &member->claim);
    reg_read_end(membership->options.reader);
    if (stored) {
        list_remove(&member->damaged_link);
    } else if (list_empty(&member->damaged_link)) {
        member->repair_ms = now_ms + REPAIR_DELAY_MS;
        list_push(&membership->damaged, &member->damaged_link);
    }
    if (stored && !member->admitted) {
        member_admit(member);
    }
}

static uint64_t membership_review_touched(struct membership *membership, uint64_t now_ms)
{
    for (unsigned i = 0; i < STEP_MEMBERS_MAX; i++) {
        struct list *link = list_pop(&membership->touched);
        if (link == NULL) {
            return UINT64_MAX;
        }
        member_review(container_of(link, struct member, touched_link), now_ms);
    }
    return now_ms;
}

static uint64_t membership_repair_damaged(struct membership *membership, uint64_t now_ms)
{
    while (!list_empty(&membership->damaged)) {
        struct member *member = container_of(membership->damaged.next, struct member, damaged_link);
        if (now_ms < member->repair_ms) {
            return member->repair_ms;
        }
        list_remove(&member->damaged_link);
        member->registered = false;
        reporter_repeat(membership->reporter, member->connection);
    }
    return UINT64_MAX;
}

/* The agent stays in the reports, so the next leader may still refuse it or apply its leave. */
static void member_decide_alone(struct member *member, const struct reg_cluster_view *view)
{
    struct reg_reader *rd = member->membership->options.reader;
    struct errmsg why;
    if (member->leave_open) {
        member_end_leave(member, E_NOTLEADER);
        return;
    }
    reg_read_begin(rd);
    const uint8_t reason = claim_check_without_leader(rd, view, &member->claim, &why);
    reg_read_end(rd);
    if (reason != 0) {
        member_refuse(member, reason, slice_str(why.text));
    } else {
        member_admit(member);
    }
}

static uint64_t membership_decide_waiting(struct membership *membership, uint64_t now_ms)
{
    if (reporter_reaches_leader(membership->reporter)) {
        membership->isolated_ms = 0;
        return UINT64_MAX;
    }
    if (membership->isolated_ms == 0) {
        membership->isolated_ms = now_ms;
    }
    if (list_empty(&membership->waiting)) {
        return UINT64_MAX;
    }
    if (now_ms < membership->isolated_ms + ISOLATION_MS) {
        return membership->isolated_ms + ISOLATION_MS;
    }
    struct reg_cluster_view view;
    membership->options.cluster->view(membership->options.cluster, &view);
    for (unsigned i = 0; i < STEP_MEMBERS_MAX; i++) {
        struct list *link = list_pop(&membership->waiting);
        if (link == NULL) {
            return UINT64_MAX;
        }
        member_decide_alone(container_of(link, struct member, waiting_link), &view);
    }
    return now_ms;
}

uint64_t membership_step_agents(struct membership *membership, uint64_t now_ms)
{
    const uint64_t review_ms = membership_review_touched(membership, now_ms);
    const uint64_t repair_ms = membership_repair_damaged(membership, now_ms);
    const uint64_t decide_ms = membership_decide_waiting(membership, now_ms);
    return MIN(review_ms, MIN(repair_ms, decide_ms));
}

/* ---- calls of the listener ---- */

/* Reports the claim in @hello. Returns 0, E_PROTO or E_NOMEM. */
static int member_report_claim(struct member *member,
                               const struct agent_hello *hello,
                               bool may_write_node)
{
    struct reporter *reporter = member->membership->reporter;
    struct member_claim claim = {
        .incarnation = hello->incarnation,
        .may_write_node = may_write_node,
        .settings = {hello->reconnect_timeout_ms,
                     hello->serf_port,
                     hello->version,
                     hello->feature_version,
                     hello->release,
                     {NULL, 0}},
        .node = hello->node,
    };
    const uint8_t version = reg_feature_version(member->membership->options.store);
    unsigned char secret_hash[REG_ACL_HASH];
    if (version >= FEATURE_AGENT_SECRETS && hello->secret.len > 0) {
        acl_secret_hash(hello->node.id, hello->secret, secret_hash);
        claim.settings.secret_hash = slice_of((const char *)secret_hash, sizeof secret_hash);
    }
    struct buf encoded = BUF_INIT;
    member_claim_encode(&encoded, &claim);
    int rc = buf_ok(&encoded) ? member_claim_decode(buf_slice(&encoded), &claim) : E_NOMEM;
    if (rc == 0 && member->connection == NULL) {
        member->connection =
            reporter_connect(reporter, buf_slice(&encoded), member, clock_mono_ms());
        rc = member->connection == NULL ? E_NOMEM : 0;
    } else if (rc == 0) {
        rc = reporter_update(reporter, member->connection, buf_slice(&encoded)) ? 0 : E_NOMEM;
    }
    buf_fini(&encoded);
    mailbox_wake(&member->membership->mailbox);
    return rc != 0 ? rc : member_claim_decode(reporter_claim(member->connection), &member->claim);
}

static int member_watch_node(struct member *member)
{
    struct reg_watch *watch = reg_reader_watch(member->membership->options.reader);
    const struct slice name = member->claim.node.name;
    const int rc = reg_watch_add(watch, &member->node_watch, REG_W_NODE, name);
    return rc != 0 ? rc : reg_watch_add(watch, &member->checks_watch, REG_W_NODE_CHECKS, name);
}

struct member *member_connect(struct membership *membership,
                              const struct agent_hello *hello,
                              bool may_write_node,
                              const struct member_events *events,
                              void *owner)
{
    struct member *member = malloc(sizeof *member);
    if (member == NULL) {
        return NULL;
    }
    *member = (struct member){.membership = membership,
                              .events = events,
                              .owner = owner,
                              .node_watch.touched = on_node_touched,
                              .checks_watch.touched = on_checks_touched};
    list_init(&member->node_watch.link);
    list_init(&member->checks_watch.link);
    list_init(&member->touched_link);
    list_init(&member->damaged_link);
    list_init(&member->waiting_link);
    const int rc = member_report_claim(member, hello, may_write_node);
    if (rc == E_PROTO) {
        member->invalid = true;
        member_touch(member);
        return member;
    }
    if (rc != 0 || member_watch_node(member) != 0) {
        member_disconnect(member, MEMBER_CLOSED);
        return NULL;
    }
    list_push(&membership->waiting, &member->waiting_link);
    atomic_store(&membership->in_use, true);
    return member;
}

void member_update(struct member *member, const struct agent_hello *hello, bool may_write_node)
{
    if (member->invalid || member->refused) {
        return;
    }
    /* The leader checks the permission only for the first claim of a connection. */
    if (!may_write_node && !slice_eq(hello->node.address, member->claim.node.address)) {
        member->moved_without_permission = true;
        member_touch(member);
        return;
    }
    /* Without memory, the previous record stays. */
    member->invalid = !slice_ieq(hello->node.name, member->claim.node.name) ||
                      !slice_ieq(hello->node.id, member->claim.node.id) ||
                      member_report_claim(member, hello, may_write_node) == E_PROTO;
    member->registered = false;
    member_touch(member);
}

void member_leave(struct member *member, enum agent_leave mode)
{
    if (member->invalid || member->refused) {
        return;
    }
    member->leave = MAX(member->leave, (uint8_t)mode); /* AGENT_LEAVE_NOW is final */
    member->leave_open = true;
    reporter_leave(member->membership->reporter, member->connection, mode);
    list_remove(&member->damaged_link);
    list_remove(&member->waiting_link);
    if (member->leave == AGENT_LEAVE_NOW) {
        list_push(&member->membership->waiting, &member->waiting_link);
    }
    member_touch(member);
}

void member_disconnect(struct member *member, enum member_loss loss)
{
    member_unlink(member);
    if (member->connection != NULL) {
        reporter_disconnect(member->membership->reporter, member->connection, loss);
        mailbox_wake(&member->membership->mailbox);
    }
    free(member);
}
