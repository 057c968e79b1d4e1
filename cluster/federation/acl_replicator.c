/* The secondary datacenter's side of ACL replication. Only the leader runs it:
 *
 *     PAUSED ─ request ─► WAITING ─ response ─► APPLYING ─ all proposals have ended ─► PAUSED
 *
 * Each round compares the stores anew, so a failed round needs no repair. A restore starts a round
 * at once. */
#include "cluster/federation/federation_private.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "cluster/federation/acl_adoption.h"
#include "cluster/federation/acl_source.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_grant.h"
#include "registry/acl/acl_local_deletion.h"
#include "registry/acl/acl_replica.h"
#include "registry/operator/migration.h"

enum {
    PAUSE_FACTOR = 4, /* times the duration of the comparison, which limits its share of a core */
    RETRY_MS = 1000,
    RESPONSE_TIMEOUT_MS = 45000,
    ERROR_SHOWN_MAX = 200
};

static void replicator_on_timer(uv_timer_t *timer)
{
    struct acl_replicator *replicator = container_of(timer, struct acl_replicator, timer);
    replicator->is_due = true;
}

static void replicator_enter(struct acl_replicator *replicator,
                             enum replicator_state state,
                             uint64_t timeout_ms)
{
    replicator->state = state;
    replicator->awaits_link = false;
    replicator->is_due = timeout_ms == 0;
    if (uv_is_closing((uv_handle_t *)&replicator->timer) == 0) {
        (void)uv_timer_start(&replicator->timer, replicator_on_timer, timeout_ms, 0);
    }
}

/* Records the time of a result. The later of the two times tells whether replication works, so the
 * @other one must stay earlier even if the clock has been set back. */
static void replicator_record(int64_t *result_ns, int64_t *other_ns)
{
    *result_ns = clock_wall_ns();
    if (*other_ns >= *result_ns) {
        *other_ns = *result_ns - 1;
    }
}

static void replicator_fail(struct federation *federation, const char *why)
{
    struct reg_acl_replication *status = &federation->acl_replication;
    const bool is_new = status->last_error_ns <= status->last_success_ns ||
                        strncmp(status->last_error, why, ERROR_SHOWN_MAX / 4) != 0;
    if (is_new) {
        log_warn(WAN_LOG, "ACL replication has failed; retrying: error=\"%s\"", why);
    }
    (void)snprintf(status->last_error, sizeof status->last_error, "%.255s", why);
    replicator_record(&status->last_error_ns, &status->last_success_ns);
    federation->replicator.may_wait = false;
    federation->dirty = true;
    replicator_enter(&federation->replicator, REPLICATOR_PAUSED, RETRY_MS);
}

static void replicator_finish_round(struct federation *federation)
{
    struct acl_replicator *replicator = &federation->replicator;
    struct reg_acl_replication *status = &federation->acl_replication;
    if (replicator->failure.text[0] != '\0') {
        replicator_fail(federation, replicator->failure.text);
        return;
    }
    if (replicator->plan.is_complete) {
        if (status->last_success_ns <= status->last_error_ns) {
            log_info(WAN_LOG, "The ACLs match those of the primary datacenter: index=%llu",
                     (unsigned long long)replicator->plan.index);
        }
        status->index = replicator->plan.index;
        replicator_record(&status->last_success_ns, &status->last_error_ns);
        federation->dirty = true;
    }
    replicator->may_wait = replicator->plan.is_complete;
    replicator_enter(replicator, REPLICATOR_PAUSED, PAUSE_FACTOR * replicator->scan_ms);
}

/* ---- applying ---- */

static void replicator_note_failure(struct acl_replicator *replicator, const char *why)
{
    (void)err_set(&replicator->failure, E_IO, "cannot store the primary's changes: %.200s", why);
}

static void replicator_on_applied(struct federation *federation, const char *failure)
{
    if (failure != NULL) {
        replicator_note_failure(&federation->replicator, failure);
    }
    if (--federation->replicator.n_proposals == 0) {
        replicator_finish_round(federation);
    }
}

static void replicator_apply(struct federation *federation)
{
    struct acl_replicator *replicator = &federation->replicator;
    int rc = 0;
    replicator->state = REPLICATOR_APPLYING;
    for (struct rd in = rd_of(buf_slice(&replicator->plan.commands));
         rc == 0 && rd_left(&in) > 0;) {
        rc = federation_propose(federation, rd_bytes(&in), replicator->term, replicator_on_applied);
        replicator->n_proposals += rc == 0;
    }
    if (rc != 0) {
        replicator_note_failure(replicator, err_text(rc));
    }
    if (replicator->n_proposals == 0) {
        replicator_finish_round(federation);
    }
}

/* Returns true if the local copy @token contradicts the primary's @denial. */
static bool replicator_token_is_outdated(const struct federation *federation,
                                         const struct reg_acl *token,
                                         struct slice denial)
{
    if (!slice_is(denial, ACL_SOURCE_NO_PERMISSION)) {
        return slice_is(denial, ACL_SOURCE_UNKNOWN_TOKEN);
    }
    struct acl *acl = acl_of_token(federation->options.state.reader, token,
                                   slice_str(federation->options.settings.primary_datacenter),
                                   false, clock_wall_ns());
    const bool is_outdated = acl != NULL && acl_check(acl, ACL_ACL, slice_of(NULL, 0), ACL_WRITE);
    acl_free(acl);
    return is_outdated;
}

/* A revoked replication token cannot fetch its own revocation, so this plans the deletion of its
 * copy. A later round restores the token if the primary still has it. */
static void replicator_plan_revocation(struct federation *federation, struct slice denial)
{
    struct acl_replicator *replicator = &federation->replicator;
    struct reg_reader *reader = federation->options.state.reader;
    struct reg_acl token;
    buf_reset(&replicator->plan.commands);
    reg_read_begin(reader);
    if (acl_origin(reader) == ACL_ORIGIN_PRIMARY &&
        reg_acl_find_secret(reader, replicator->token_hash, &token) && !token.local &&
        !slice_is(token.id, ACL_ANONYMOUS_ID) &&
        replicator_token_is_outdated(federation, &token, denial)) {
        log_warn(WAN_LOG,
                 "Deleting the replication token because the primary datacenter has revoked it: "
                 "accessor=%.*s",
                 SLICE_ARGS(token.id));
        acl_diff_plan_add(&replicator->plan, REG_ACL_DELETE,
                          (struct reg_acl){.kind = REG_ACL_TOKEN, .id = token.id});
    }
    reg_read_end(reader);
    if (!buf_ok(&replicator->plan.commands)) {
        buf_fini(&replicator->plan.commands);
    }
}

void replicator_on_response(struct federation *federation, const struct agent_response *response)
{
    struct acl_replicator *replicator = &federation->replicator;
    struct reg_reader *reader = federation->options.state.reader;
    struct errmsg e = {"the primary datacenter sent a malformed response"};
    if (replicator->state != REPLICATOR_WAITING || response->id != replicator->call_id) {
        return;
    }
    reg_reader_sync(reader);
    if (replicator->is_touched) {
        return; /* the response is outdated, and replicator_update() starts again */
    }
    if (response->status != 0) {
        const struct slice text =
            slice_of(response->body.p, MIN(response->body.len, (size_t)ERROR_SHOWN_MAX));
        (void)err_set(&replicator->failure, response->status, "%.*s", SLICE_ARGS(text));
        if (replicator->failure.text[0] == '\0') {
            replicator->failure = e;
        }
        replicator_plan_revocation(federation, response->body);
        replicator_apply(federation); /* it ends with the failure */
        return;
    }
    acl_diff_plan_fini(&replicator->plan);
    reg_read_begin(reader);
    int rc = acl_diff_plan(reader, response->body, replicator->now_ns, replicator->local_index,
                           &replicator->plan);
    if (rc == 0) {
        rc = acl_adoption_plan(reader, &federation->options.settings, &replicator->plan, &e);
    }
    reg_read_end(reader);
    if (rc != 0) {
        acl_diff_plan_fini(&replicator->plan);
        replicator->plan.since = ACL_SINCE_UNKNOWN;
        replicator_fail(federation, rc == E_NOMEM ? err_text(rc) : e.text);
    } else {
        replicator->failure.text[0] = '\0';
        replicator_apply(federation);
    }
}

/* ---- requesting ---- */

static int replicator_send(struct federation *federation, struct wan_link *link, struct slice token)
{
    struct acl_replicator *replicator = &federation->replicator;
    struct reg_reader *reader = federation->options.state.reader;
    struct acl_diff_request request = {.token = token,
                                       .may_wait = replicator->may_wait,
                                       .now_ns = clock_wall_ns(),
                                       .since = replicator->plan.since,
                                       .wanted = buf_slice(&replicator->plan.wanted)};
    struct buf body = BUF_INIT;
    const uint64_t began_ms = clock_mono_ms();
    replicator->local_index = reg_published_index(federation->options.state.store);
    replicator->now_ns = request.now_ns;
    reg_read_begin(reader);
    acl_diff_digest(reader, request.now_ns, request.digests);
    reg_read_end(reader);
    replicator->scan_ms = clock_mono_ms() - began_ms;
    /* Without a salt, the hash matches no token. */
    (void)acl_book_hash(federation->options.state.tokens, token, replicator->token_hash);
    acl_diff_request_encode(&body, &request);
    const int rc = buf_ok(&body) ? wan_link_call(link, AGENT_CALL_ACL_DIFF, buf_slice(&body),
                                                 &replicator->call_id)
                                 : E_NOMEM;
    buf_fini(&body);
    return rc;
}

static void replicator_fail_unreachable(struct federation *federation)
{
    const char *name = federation->options.settings.primary_datacenter;
    struct reg_datacenter primary = {.why = "it has not been joined; set retry_join_wan"};
    struct errmsg e;
    (void)federation->port.find(&federation->port, slice_str(name), &primary); /* see above */
    (void)err_set(&e, E_CONN, "the primary datacenter %s is unreachable: %.150s", name,
                  primary.why);
    replicator_fail(federation, e.text);
    federation->replicator.awaits_link = true;
}

/* Fails the round and returns true if a server of this datacenter refuses @primary. */
static bool replicator_fail_if_disputed(struct federation *federation,
                                        const struct wan_member *primary)
{
    const struct wan_member *dissenter = directory_find_dissenter(&federation->directory, primary);
    struct errmsg e;
    if (dissenter != NULL) {
        (void)err_set(&e, E_EXISTS,
                      "the server %.64s knows another cluster as the primary datacenter; stop the "
                      "wrong cluster, and remove its servers with `rollcall force-leave -wan`",
                      dissenter->server.name);
        replicator_fail(federation, e.text);
    }
    return dissenter != NULL;
}

static void replicator_begin_round(struct federation *federation, const struct wan_member *primary)
{
    const struct federation_state *state = &federation->options.state;
    char room[ACL_SECRET_MAX + 1];
    const struct slice token = acl_own_get(state->acl, ACL_OWN_REPLICATION, room);
    if (token.len == 0) {
        replicator_fail(federation, "no replication token is set; set acl.tokens.replication");
    } else if (primary == NULL) {
        replicator_fail_unreachable(federation);
    } else if (replicator_send(federation, primary->link, token) != 0) {
        replicator_fail(federation, "cannot send the request to the primary datacenter");
    } else {
        federation->replicator.generation = primary->generation;
        replicator_enter(&federation->replicator, REPLICATOR_WAITING, RESPONSE_TIMEOUT_MS);
    }
    explicit_bzero(room, sizeof room);
}

/* ---- the schedule ---- */

static void replicator_on_touched(struct reg_sub *sub)
{
    container_of(sub, struct acl_replicator, watch)->is_touched = true;
}

int replicator_start(struct federation *federation)
{
    struct acl_replicator *replicator = &federation->replicator;
    replicator->watch.touched = replicator_on_touched;
    list_init(&replicator->watch.link);
    /* A restore touches every key, and few other commands touch this one. */
    if (replicator_is_configured(federation) &&
        reg_watch_add(reg_reader_watch(federation->options.state.reader), &replicator->watch,
                      REG_W_AGENT, SLICE_LIT(MIGRATION_WATCH_NAME)) != 0) {
        return E_NOMEM;
    }
    (void)uv_timer_init(federation->options.loop, &replicator->timer); /* it cannot fail */
    return 0;
}

void replicator_stop(struct federation *federation)
{
    reg_watch_remove(reg_reader_watch(federation->options.state.reader),
                     &federation->replicator.watch);
    uv_close((uv_handle_t *)&federation->replicator.timer, NULL);
}

bool replicator_is_configured(const struct federation *federation)
{
    return federation->options.settings.primary_datacenter != NULL &&
           federation->options.state.tokens != NULL;
}

/* Abandons the current request, and compares all objects at once. */
static void replicator_restart(struct acl_replicator *replicator)
{
    replicator->is_touched = false;
    replicator->may_wait = false;
    replicator->plan.since = ACL_SINCE_UNKNOWN;
    replicator_enter(replicator, REPLICATOR_PAUSED, 0);
}

/* Returns true if this server replicates. */
static bool replicator_follow_leadership(struct federation *federation)
{
    const struct federation_state *state = &federation->options.state;
    struct acl_replicator *replicator = &federation->replicator;
    const struct reg_proposer_status status = reg_proposer_status(state->proposer);
    reg_reader_sync(state->reader);
    const uint64_t term = status.leads && acl_book_mode(state->tokens).on ? status.term : 0;
    if (term != replicator->term) {
        replicator->term = term;
        replicator_restart(replicator);
        federation->acl_replication.running = term != 0;
        federation->dirty = true;
    } else if (term != 0 && replicator->is_touched) {
        replicator_restart(replicator);
    }
    return term != 0;
}

void replicator_update(struct federation *federation)
{
    struct acl_replicator *replicator = &federation->replicator;
    if (!replicator_is_configured(federation) || replicator->state == REPLICATOR_APPLYING ||
        !replicator_follow_leadership(federation)) {
        return;
    }
    const struct wan_member *primary =
        directory_target(&federation->directory, federation->options.settings.primary_datacenter);
    const bool is_waiting = replicator->state == REPLICATOR_WAITING;
    const bool is_active = is_waiting || replicator->is_due || replicator->awaits_link;
    if (is_active && primary != NULL && replicator_fail_if_disputed(federation, primary)) {
        return;
    }
    if (is_waiting && primary != NULL && primary->generation == replicator->generation) {
        if (replicator->is_due) {
            replicator_fail(federation, "the primary datacenter did not respond in time");
        } else if (replicator->may_wait && primary->has_leader) {
            struct reg_acl_replication *status = &federation->acl_replication;
            replicator_record(&status->last_success_ns, &status->last_error_ns); /* no change */
        }
    } else if (is_waiting || replicator->is_due || (replicator->awaits_link && primary != NULL)) {
        replicator_begin_round(federation, primary);
    }
}
