/* Finalization has three steps. The leader records its own feature version, which raises the
 * version of its entries. An idle leader then proposes an empty entry (propose_sweep()). Each
 * follower records the version when that entry arrives.
 *
 * The delay of the automatic finalization is not stored, because the previous release would keep an
 * outdated time through a rollback. Each server counts its own delay and reports the rest in its
 * status. The leader waits for all of them. */
#include "raft/membership/upgrade.h"

#include <stdio.h>
#include <sys/param.h>

#include "base/log/log.h"
#include "raft/core.h"
#include "registry/batch.h"
#include "registry/disk/upgrade.h"

enum {
    RECORD_RETRY_MS = 1000,
    FOLLOWERS_WAIT_MS = 3000, /* for slow followers, before the operator gets the response */
    SILENCE_MAX_MS = 1000     /* a server that has been silent for longer is unreachable */
};

/* Returns the feature version of an entry with commands, and otherwise @other. */
static uint8_t upgrade_version_of(const struct raft_entry *entry, uint8_t other)
{
    struct reg_batch batch;
    return entry->type == RAFT_COMMAND &&
                   reg_batch_open(slice_of(entry->buf.base, entry->buf.len), &batch) == 0
               ? batch.feature_version
               : other;
}

/* A leader then sends a state in place of entries that another server would refuse. */
static void upgrade_trim_older_entries(struct repl *repl)
{
    const uint8_t active = reg_feature_version(repl->options.store);
    const struct raft_entry *entry;
    for (uint64_t i = repl->io.entries.first; (entry = io_loaded(&repl->io, i)) != NULL; i++) {
        if (upgrade_version_of(entry, active) < active) {
            trim_request(repl, i + 1);
        }
    }
}

static void upgrade_require(struct repl *repl)
{
    if (repl->peers != NULL) {
        peers_require_version(repl->peers, MAX(repl->upgrade.recorded, (uint8_t)FEATURE_FLOOR));
    }
}

void upgrade_init(struct repl *repl)
{
    repl->upgrade.recorded = reg_required_version(repl->options.store);
    repl->upgrade.since_ms = core_now_ms(repl);
    repl->upgrade.delay_s = repl->options.auto_finalize_s;
    repl_set_auto_finalize(repl, repl->upgrade.delay_s);
    upgrade_require(repl);
    upgrade_trim_older_entries(repl);
}

void repl_set_auto_finalize(struct repl *repl, uint32_t delay_s)
{
    atomic_store(&repl->upgrade.setting_s, delay_s);
}

/* ---- the version of entries ---- */

/* Returns the version that all members support. A member that has not connected since this server
 * started supports the floor. */
static uint8_t upgrade_common_version(const struct repl *repl)
{
    const struct raft_configuration *members = &repl->raft.configuration;
    uint8_t common = FEATURE_VERSION;
    for (unsigned i = 0; i < members->n && repl->peers != NULL; i++) {
        if (members->servers[i].id != repl->options.id) {
            const struct peer *peer = peers_find(repl->peers, members->servers[i].id);
            const bool is_known = peer != NULL && peer->has_hello;
            const uint8_t version = is_known ? peer->hello.rules : (uint8_t)FEATURE_FLOOR;
            common = MIN(common, version);
        }
    }
    return common;
}

uint8_t upgrade_entry_version(const struct repl *repl)
{
    const uint8_t active = reg_feature_version(repl->options.store);
    const uint8_t version = active != 0 ? active : upgrade_common_version(repl);
    return MAX(version, repl->upgrade.recorded);
}

int upgrade_record(struct repl *repl, uint8_t version, struct errmsg *e)
{
    struct upgrade *upgrade = &repl->upgrade;
    if (version <= upgrade->recorded) {
        return 0;
    }
    if (core_now_ms(repl) < upgrade->retry_ms) {
        return err_set(e, E_IO, "the leader cannot write to its data directory; see its log");
    }
    struct errmsg why;
    const int rc = repl->options.sync ? reg_require_version(repl->options.store, version, &why) : 0;
    if (rc != 0) {
        upgrade->retry_ms = core_now_ms(repl) + RECORD_RETRY_MS;
        log_error("raft", "Cannot record the feature version, will retry: version=%u error=\"%s\"",
                  version, why.text);
        return err_set(e, rc, "%s", why.text);
    }
    upgrade->recorded = version;
    upgrade_require(repl);
    return 0;
}

/* Returns true if @message would give this server an entry or a state below the floor. */
static bool upgrade_is_below_floor(struct repl *repl, const struct raft_message *message)
{
    const struct raft_append_entries *append = &message->append_entries;
    if (message->type == RAFT_IO_INSTALL_SNAPSHOT) {
        const struct peer_report *sender =
            admission_report(repl, peers_find(repl->peers, message->server_id));
        return sender != NULL && sender->required_version < FEATURE_FLOOR;
    }
    for (unsigned i = 0; message->type == RAFT_IO_APPEND_ENTRIES && i < append->n_entries; i++) {
        if (upgrade_version_of(&append->entries[i], FEATURE_FLOOR) < FEATURE_FLOOR &&
            append->prev_log_index + 1 + i > fsm_committed(&repl->machine.fsm)) {
            return true;
        }
    }
    return false;
}

bool upgrade_admits(struct repl *repl, const struct raft_message *message)
{
    if (upgrade_is_below_floor(repl, message)) {
        vetting_refuse(repl, message->server_id,
                       "its data is older than Rollcall " FEATURE_FLOOR_RELEASE
                       "; finalize the upgrade to that release, then transfer the leadership to an "
                       "upgraded server");
        return false;
    }
    const struct raft_append_entries *append = &message->append_entries;
    uint8_t version = 0;
    for (unsigned i = 0; message->type == RAFT_IO_APPEND_ENTRIES && i < append->n_entries; i++) {
        version = MAX(version, upgrade_version_of(&append->entries[i], 0));
    }
    if (version > FEATURE_VERSION) {
        vetting_refuse(repl, message->server_id, "a log entry needs a newer release of Rollcall");
        return false;
    }
    return upgrade_record(repl, version, NULL) == 0;
}

/* ---- the conditions of a finalization ---- */

uint32_t upgrade_wait_s(const struct repl *repl)
{
    const uint32_t delay_s = repl->upgrade.delay_s;
    const uint64_t passed_s = (core_now_ms(repl) - repl->upgrade.since_ms) / 1000;
    return delay_s == REG_FINALIZE_NEVER ? delay_s : delay_s - (uint32_t)MIN(passed_s, delay_s);
}

static bool upgrade_is_older(const struct reg_cluster_view *view, const struct reg_server *server)
{
    return server->feature_version != 0 && server->feature_version < view->feature_version;
}

/* Returns the reason why @server prevents a finalization, or NULL. An unreachable server may be in
 * the middle of a rollback. */
static const char *upgrade_obstacle(const struct reg_cluster_view *view,
                                    const struct reg_server *server)
{
    if (server->status != REG_SERVER_ALIVE || server->stopping || server->refuses ||
        server->last_contact_ms > SILENCE_MAX_MS) {
        return server->self ? "is stopping" : "is unreachable";
    }
    if (server->disk_low) {
        return "has a nearly full disk"; /* it could not record the version */
    }
    return upgrade_is_older(view, server) ? "runs an earlier release" : NULL;
}

void upgrade_judge(struct reg_cluster_view *view)
{
    char *text = view->not_finalizable;
    size_t length = 0;
    text[0] = '\0';
    view->finalize_wait_s = 0;
    view->feature_version = 0;
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *server = &view->servers[i];
        if (reg_server_is_expected(view, server)) {
            view->finalize_wait_s = MAX(view->finalize_wait_s, server->finalize_wait_s);
            view->feature_version = MAX(view->feature_version, server->feature_version);
        }
    }
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *server = &view->servers[i];
        const char *obstacle =
            reg_server_is_expected(view, server) ? upgrade_obstacle(view, server) : NULL;
        if (obstacle != NULL && length < REG_WHY) {
            length += (size_t)snprintf(
                text + length, REG_WHY - length, "%s%s %s", length == 0 ? "" : ", ",
                server->name[0] != '\0' ? server->name : server->address, obstacle);
        }
    }
}

/* ---- finalization ---- */

static int upgrade_begin(struct repl *repl, const char *cause, struct errmsg *e)
{
    view_rebuild(repl); /* a server may have changed since the last beat */
    if (repl->view.not_finalizable[0] != '\0') {
        return err_set(e, E_INVAL, "%s", repl->view.not_finalizable);
    }
    const int rc = upgrade_record(repl, FEATURE_VERSION, e);
    if (rc == 0) {
        log_info("raft", "Finalizing the upgrade: cause=%s", cause);
    }
    return rc;
}

static void upgrade_respond(struct upgrade *upgrade, int code, const char *why)
{
    admin_reply(upgrade->request, code, why);
    upgrade->request = NULL;
    upgrade->applied_index = 0;
}

void upgrade_finalize(struct repl *repl, struct reg_cluster_req *request)
{
    struct upgrade *upgrade = &repl->upgrade;
    struct errmsg why = {"another request is finalizing the upgrade; check the status"};
    int rc = upgrade->request != NULL ? E_BUSY : 0;
    if (rc == 0 && upgrade->recorded < FEATURE_VERSION) {
        rc = upgrade_begin(repl, "operator", &why);
    }
    if (rc != 0) {
        admin_reply(request, rc, why.text);
        return;
    }
    upgrade->request = request;
}

void upgrade_release_waiter(struct repl *repl)
{
    upgrade_respond(&repl->upgrade, E_UNKNOWN,
                    "the leader changed during the finalization; repeat it, and do not roll back");
}

static bool upgrade_followers_have(const struct repl *repl, uint64_t index)
{
    const struct peer *peer;
    for (unsigned i = 0; repl->peers != NULL && (peer = peers_at(repl->peers, i)) != NULL; i++) {
        if (peer->state == PEER_ALIVE && peer->status.applied_index < index) {
            return false;
        }
    }
    return true;
}

static void upgrade_step_waiter(struct repl *repl, uint8_t active)
{
    struct upgrade *upgrade = &repl->upgrade;
    if (active < FEATURE_VERSION) {
        if (!core_leads(repl)) {
            upgrade_release_waiter(repl);
        }
        return;
    }
    if (upgrade->applied_index == 0) {
        upgrade->applied_index = repl->raft.last_applied;
        upgrade->applied_ms = core_now_ms(repl);
    }
    if (core_now_ms(repl) >= upgrade->applied_ms + FOLLOWERS_WAIT_MS ||
        (fsm_committed(&repl->machine.fsm) >= upgrade->applied_index &&
         upgrade_followers_have(repl, upgrade->applied_index))) {
        upgrade_respond(upgrade, 0, "");
    }
}

static void upgrade_step_delay(struct repl *repl)
{
    const struct reg_cluster_view *view = &repl->view;
    for (unsigned i = 0; i < view->n; i++) {
        if (reg_server_is_expected(view, &view->servers[i]) &&
            upgrade_is_older(view, &view->servers[i])) {
            repl->upgrade.since_ms = core_now_ms(repl);
        }
    }
    if (repl->upgrade.recorded < FEATURE_VERSION && status_leads_with_store(repl) &&
        view->not_finalizable[0] == '\0' && view->finalize_wait_s == 0 &&
        upgrade_wait_s(repl) == 0) {
        (void)upgrade_begin(repl, "auto_finalize", NULL); /* the next step tries again */
    }
}

static void upgrade_on_new_version(struct repl *repl, uint8_t active)
{
    struct upgrade *upgrade = &repl->upgrade;
    if (feature_upgrade_is_pending(active) && upgrade->recorded < FEATURE_VERSION) {
        log_info(
            "raft",
            "The upgrade is not finalized, so new features are off. `rollcall operator upgrade "
            "status` shows whether a rollback is possible: active_version=%u "
            "supported_version=%u",
            active, FEATURE_VERSION);
    } else if (active == FEATURE_VERSION && feature_upgrade_is_pending(upgrade->logged)) {
        log_info("raft", "The upgrade is finalized: active_version=%u", active);
        trim_request(repl, raft_last_applied(&repl->raft)); /* the next release needs that */
    }
    upgrade->logged = active;
}

void upgrade_step(struct repl *repl)
{
    struct upgrade *upgrade = &repl->upgrade;
    const uint8_t active = reg_feature_version(repl->options.store);
    (void)upgrade_record(repl, active, NULL); /* after a state transfer; a failure is logged */
    if (active != upgrade->logged) {
        upgrade_on_new_version(repl, active);
    }
    const uint32_t setting_s = atomic_load(&upgrade->setting_s);
    if (setting_s != upgrade->delay_s) { /* otherwise removing "never" could finalize at once */
        upgrade->delay_s = setting_s;
        upgrade->since_ms = core_now_ms(repl);
    }
    if (feature_upgrade_is_pending(active)) {
        upgrade_step_delay(repl);
    }
    if (upgrade->request != NULL) {
        upgrade_step_waiter(repl, active);
    }
}
