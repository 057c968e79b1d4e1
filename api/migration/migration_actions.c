/* PUT /v1/operator/migration/ACTION: the operator's changes of the phase. An action only stores the
 * new state. The leader performs the step (agent/migration/), and the status shows its result. */
#include "api/endpoints/common.h"
#include "api/migration/consul_hosts.h"
#include "api/migration/handlers.h"
#include "base/log/log.h"
#include "base/text/json_emit.h"
#include "registry/operator/migration_timing.h"

#define SECOND_NS INT64_C(1000000000)

enum { COMMAND_TIMEOUT_S = 10, MOVE_TIMEOUT_S = 600, TIMEOUT_MAX_S = 3600, STORE_ATTEMPTS = 5 };

struct action_body {
    struct migration_consul consul;
    struct slice token;
    struct slice node;
    struct slice failure;
    int64_t timeout_ns;
    bool skip_unknown;
    bool force;
};

static const struct decode_field ACTION_FIELDS[] = {
    DECODE_FIELD("Consul", STR, struct action_body, consul.addresses),
    DECODE_FIELD("Token", STR, struct action_body, token),
    DECODE_FIELD("CAFile", STR, struct action_body, consul.ca_file),
    DECODE_FIELD("ClientCert", STR, struct action_body, consul.client_cert),
    DECODE_FIELD("ClientKey", STR, struct action_body, consul.client_key),
    DECODE_FIELD("TLSServerName", STR, struct action_body, consul.tls_server_name),
    DECODE_FIELD("Node", STR, struct action_body, node),
    DECODE_FIELD("Failure", STR, struct action_body, failure),
    DECODE_FIELD("Timeout", DURATION, struct action_body, timeout_ns),
    DECODE_FIELD("SkipUnknown", BOOL, struct action_body, skip_unknown),
    DECODE_FIELD("Force", BOOL, struct action_body, force),
};
static const struct decode_object ACTION_BODY = {
    .go_name = "",
    .size = sizeof(struct action_body),
    .fields = ACTION_FIELDS,
    .n_fields = sizeof ACTION_FIELDS / sizeof ACTION_FIELDS[0]};

struct action {
    struct api_req *r;
    struct action_body body;
    /* Changes @state, or returns E_INVAL or E_BUSY with a message in `e`. It runs inside a read
     * transaction. */
    int (*change)(struct action *a, struct reg_migration *state);
    struct errmsg e;
    uint64_t version; /* of the state that it has proposed */
    unsigned attempts;
};

static int action_wrong_phase(struct action *a,
                              const struct reg_migration *state,
                              const char *needed)
{
    return err_set(&a->e, E_BUSY, "The migration is in the phase \"%s\", but this needs \"%s\"",
                   migration_rules_of(state->phase)->name, needed);
}

static uint32_t action_timeout_s(const struct action *a, uint32_t usual_s)
{
    const int64_t ns = a->body.timeout_ns;
    return ns == 0 ? usual_s : (uint32_t)((ns + SECOND_NS - 1) / SECOND_NS);
}

static int action_set_connection(struct action *a, struct reg_migration *state)
{
    const struct acl_sealer *sealer = &a->r->server->migration_sealer;
    struct buf *sealed = api_buf(a->r);
    bool https;
    if (migration_consul_check(&a->body.consul, &https, &a->e) != 0) {
        err_prefix(&a->e, "Invalid settings for Consul");
        return E_INVAL;
    }
    if (a->body.token.len > 0 &&
        (sealer->arg == NULL ||
         !sealer->seal(sealer->arg, SLICE_LIT(MIGRATION_WATCH_NAME), a->body.token, sealed))) {
        return err_set(&a->e, E_BUSY,
                       "The servers have no key to encrypt the token. Set `encrypt` on all of "
                       "them, or try again if they have just started");
    }
    state->consul = a->body.consul;
    state->consul.sealed_token = buf_slice(sealed);
    state->skip_unknown = a->body.skip_unknown;
    return 0;
}

/* ---- the actions ---- */

/* In the two lasting phases, it only replaces the settings. */
static int action_follow(struct action *a, struct reg_migration *state)
{
    if (state->phase == MIGRATION_OFF) {
        state->phase = MIGRATION_STARTING;
    } else if (state->phase != MIGRATION_FOLLOWING && state->phase != MIGRATION_TAKEN_OVER) {
        return action_wrong_phase(a, state, "off");
    }
    return action_set_connection(a, state);
}

static int action_move_host(struct action *a, struct reg_migration *state)
{
    const struct slice node = a->body.node;
    struct buf *moving = api_buf(a->r);
    struct migration_host host;
    unsigned count = 0;
    if (state->phase != MIGRATION_FOLLOWING) {
        return action_wrong_phase(a, state, "following");
    }
    if (migration_is_member(a->r->reader, node)) {
        return err_set(&a->e, E_BUSY, "The host %.*s already runs Rollcall", SLICE_ARGS(node));
    }
    if (consul_hosts_is_server(a->r->reader, node)) {
        return err_set(&a->e, E_BUSY, "The host %.*s is a Consul server. " CONSUL_SERVER_ADVICE,
                       SLICE_ARGS(node));
    }
    if (!consul_hosts_has_agent(a->r->reader, node)) {
        return err_set(&a->e, E_INVAL, "Consul has no running agent with the node name \"%.*s\"",
                       SLICE_ARGS(node));
    }
    for (struct rd all = rd_of(state->moving); migration_moving_next(&all, &host);) {
        if (!slice_ieq(host.node, node)) {
            migration_moving_add(moving, &host);
            count++;
        }
    }
    if (count >= MIGRATION_MOVING_MAX) {
        return err_set(&a->e, E_BUSY, "%u hosts are being moved; finish those first", count);
    }
    struct reg_migration_report report;
    reg_migration_get_report(a->r->reader, &report);
    const int64_t timeout_ms = 1000 * (int64_t)action_timeout_s(a, MOVE_TIMEOUT_S);
    host = (struct migration_host){node, migration_leader_time_ms(&report) + timeout_ms};
    migration_moving_add(moving, &host);
    state->moving = buf_slice(moving);
    return buf_ok(moving) ? 0 : err_set(&a->e, E_BUSY, "%s", err_text(E_NOMEM));
}

static int action_take_over(struct action *a, struct reg_migration *state)
{
    if (state->phase != MIGRATION_FOLLOWING) {
        return action_wrong_phase(a, state, "following");
    }
    state->phase = MIGRATION_TAKE_OVER_CHECK;
    state->command_timeout_s = action_timeout_s(a, COMMAND_TIMEOUT_S);
    return 0;
}

/* With settings for Consul, it also works after `follow stop`. */
static int action_hand_back(struct action *a, struct reg_migration *state)
{
    const bool has_settings = a->body.consul.addresses.len > 0;
    if (state->phase != MIGRATION_TAKEN_OVER && (state->phase != MIGRATION_OFF || !has_settings)) {
        return action_wrong_phase(a, state, "taken-over");
    }
    state->phase = MIGRATION_HAND_BACK_CHECK;
    state->command_timeout_s = action_timeout_s(a, COMMAND_TIMEOUT_S);
    return has_settings ? action_set_connection(a, state) : 0;
}

/* The command that changes the write fence has ended. After a failed one, the take-over is canceled
 * because the fence may be incomplete. For a hand-back, only the state of the fence matters. */
static int action_continue(struct action *a, struct reg_migration *state)
{
    if (state->phase == MIGRATION_HAND_BACK_UNFENCE) {
        state->command_timeout_s = 0;
    } else if (state->phase == MIGRATION_TAKE_OVER_FENCE) {
        state->failure = a->body.failure;
        state->phase = state->failure.len > 0 ? MIGRATION_FOLLOWING : MIGRATION_TAKE_OVER_COPY;
    } else {
        return action_wrong_phase(a, state, "take-over-fence\" or \"hand-back-unfence");
    }
    return 0;
}

static int action_stop(struct action *a, struct reg_migration *state)
{
    struct consul_hosts hosts;
    if (state->phase == MIGRATION_TAKEN_OVER) {
        *state = (struct reg_migration){.version = state->version,
                                        .own_acl_index = state->own_acl_index};
        return 0;
    }
    if (state->phase != MIGRATION_FOLLOWING) {
        return action_wrong_phase(a, state, "following\" or \"taken-over");
    }
    consul_hosts_count(a->r->reader, &hosts);
    if (hosts.moved > 0 && !a->body.force) {
        return err_set(
            &a->e, E_BUSY,
            "Consul would lose the services of %u %s that Rollcall agents run. Move each back "
            "first, or use -force",
            hosts.moved, hosts.moved == 1 ? "host" : "hosts");
    }
    state->phase = MIGRATION_STOPPING;
    return 0;
}

static const struct {
    const char *name;
    int (*change)(struct action *a, struct reg_migration *state);
} ACTIONS[] = {{"follow", action_follow},       {"move-host", action_move_host},
               {"take-over", action_take_over}, {"hand-back", action_hand_back},
               {"continue", action_continue},   {"stop", action_stop}};

/* ---- the request ---- */

static void action_propose(struct api_req *r);

static void on_action_stored(struct api_req *r, int status, const struct reg_result *result)
{
    struct action *a = r->user;
    if (status == 0 && result->status == E_BUSY && ++a->attempts < STORE_ATTEMPTS) {
        action_propose(r); /* the store has the newer state by now */
    } else if (status != 0 || result->status != 0) {
        api_reply_proposal_error(r, status, result);
    } else {
        struct json j = json_to(api_buf(r));
        json_emit(&j, "{Version:?}", J(a->version));
        api_reply_json(r, buf_slice(j.b));
    }
}

static void action_propose(struct api_req *r)
{
    struct action *a = r->user;
    struct reg_migration_op op = {.verb = MIGRATION_SET};
    struct buf *command = api_buf(r);
    reg_read_begin(r->reader);
    const struct acl *filter = reg_read_as(r->reader, NULL);
    reg_migration_get(r->reader, &op.state);
    op.state.failure = slice_of(NULL, 0);
    const int rc = a->change(a, &op.state);
    reg_command_migration(command, &op);
    (void)reg_read_as(r->reader, filter);
    reg_read_end(r->reader);
    if (rc != 0) {
        api_reply_error(r, rc == E_INVAL ? 400 : 409, "%s", a->e.text);
        return;
    }
    a->version = op.state.version + 1;
    api_log_as(r, "Changed the migration from Consul", "action", r->tail);
    api_propose(r, command, on_action_stored);
}

static bool action_body_is_valid(const struct action_body *body)
{
    const struct slice texts[] = {body->consul.addresses,
                                  body->consul.ca_file,
                                  body->consul.client_cert,
                                  body->consul.client_key,
                                  body->consul.tls_server_name,
                                  body->token,
                                  body->node,
                                  body->failure};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        if (texts[i].len > MIGRATION_TEXT_MAX) {
            return false;
        }
    }
    return body->timeout_ns >= 0 && body->timeout_ns <= TIMEOUT_MAX_S * SECOND_NS;
}

void migration_action_put(struct api_req *r)
{
    struct action *a = api_alloc(r, sizeof *a);
    a->r = r;
    for (size_t i = 0; i < sizeof ACTIONS / sizeof ACTIONS[0]; i++) {
        a->change = slice_is(r->tail, ACTIONS[i].name) ? ACTIONS[i].change : a->change;
    }
    if (a->change == NULL) {
        api_reply_error(
            r, 404,
            "Unknown action. Use follow, move-host, take-over, hand-back, continue or stop");
        return;
    }
    if (r->body.len > 0 && !handler_decode(r, &ACTION_BODY, &a->body)) {
        return;
    }
    if (!action_body_is_valid(&a->body)) {
        api_reply_error(r, 400,
                        "Timeout must be from 0s to 1h, and a text can have at most %d bytes",
                        (int)MIGRATION_TEXT_MAX);
        return;
    }
    r->user = a;
    api_await_fresh(r, false, action_propose);
}
