/* A verification has three steps on each member:
 *
 *     check changed files ─► repeat all handshakes ─► respond
 *
 * Concurrent verifications share the first two steps, which run at most every REPEAT_MIN_MS. A
 * caller without a token can therefore cause only little work. */
#include "raft/link_checks.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log/problems.h"
#include "raft/core.h"
#include "registry/feature.h"

enum {
    STEP_MS = 250,
    INTERVAL_MS = 10000, /* between two handshakes with one server */
    RETRY_MS = 1000,     /* after a failed one */
    REPEAT_MIN_MS = 250,
    /* A single failure can come from a lost packet, or from files that are being replaced. */
    REJECTIONS_MIN = 2,
    FAILURES_MIN = 3,
    VERIFICATIONS_MAX = 256
};

struct verification {
    struct list link;
    struct reg_cluster_req *request; /* either this or @call is set */
    struct incoming_call *call;
    uint64_t began_ms;
    uint64_t loaded_ms; /* when the certificate files were current; 0: not yet */
    unsigned n_pending; /* this server's part, and the calls to the others */
    bool has_failed;
};

/* Returns true if this server must be able to connect to @server. */
static bool link_checks_needs(const struct reg_server *server)
{
    return !server->self && server->configured &&
           (server->voter || server->status == REG_SERVER_ALIVE);
}

/* ---- Periodic handshakes and problems ---- */

static void link_checks_probe_if_due(struct repl *repl, const struct peer *peer, uint64_t now_ms)
{
    const struct peer_probe *probe = &peer->probe;
    const uint64_t pause_ms = probe->began_ms < repl->link_checks.outdated_ms ? 0
                              : probe->failures > 0                           ? RETRY_MS
                                                                              : INTERVAL_MS;
    if (now_ms >= probe->began_ms + pause_ms && now_ms >= repl->link_checks.outdated_ms) {
        peers_probe(repl->peers, peer->raft_id);
    }
}

static void link_checks_report_peer(const struct peer *peer)
{
    const struct peer_probe *probe = &peer->probe;
    const bool is_rejected = peer->connected ? probe->is_rejected : peer->is_rejected;
    const bool fails = peer->connected
                           ? probe->failures >= (is_rejected ? REJECTIONS_MIN : FAILURES_MIN)
                           : peer->lacks_outbound;
    const char *error = peer->connected ? probe->error : peer->why;
    if (fails) {
        problem_report(FROM_LINKS, is_rejected ? CONDITION_CANNOT_RECONNECT : CONDITION_LINK_FAILED,
                       slice_str(peer->hello.name),
                       "New connections to the running server %s (%s) fail: %s", peer->hello.name,
                       peer->address, error[0] != '\0' ? error : "no response");
    }
}

static void link_checks_report_rejections(const struct repl *repl)
{
    const struct peer_rejection *rejection;
    for (unsigned i = 0; (rejection = peers_rejection_at(repl->peers, i)) != NULL; i++) {
        const bool has_name = rejection->name[0] != '\0';
        problem_report(FROM_LINKS, CONDITION_SERVER_REJECTED, slice_str(rejection->address),
                       "%s %s%s%s%s: %s",
                       rejection->is_incoming ? "The handshake fails for connections from"
                                              : "The handshake fails for connections to",
                       rejection->name, has_name ? " (" : "", rejection->address,
                       has_name ? ")" : "", rejection->cause);
        if (rejection->is_clone) {
            problem_report(FROM_LINKS, CONDITION_DUPLICATE_NODE_ID, slice_str(rejection->address),
                           "The rejected server %s (%s) has the node ID of a running server, and "
                           "would replace it during its restart",
                           rejection->name, rejection->address);
        }
    }
}

static void link_checks_visit_peers(struct repl *repl, uint64_t now_ms)
{
    struct link_checks *checks = &repl->link_checks;
    const struct trust *trust = &repl->options.trust;
    const uint64_t version =
        keyring_version(trust->keys) + (trust->tls != NULL ? tls_identity_version(trust->tls) : 0);
    if (version != checks->credentials_version) {
        checks->credentials_version = version;
        checks->outdated_ms = MAX(checks->outdated_ms, now_ms);
    }
    for (unsigned i = 0; i < repl->view.n; i++) {
        const struct reg_server *server = &repl->view.servers[i];
        const struct peer *peer = peers_find(repl->peers, server->raft_id);
        if (link_checks_needs(server) && peer != NULL && peer->state == PEER_ALIVE &&
            !server->stopping) {
            link_checks_report_peer(peer);
            link_checks_probe_if_due(repl, peer, now_ms);
        }
    }
    link_checks_report_rejections(repl);
    problems_end_round(FROM_LINKS);
}

/* ---- Verifications ---- */

static void verification_end_part(struct verification *verification, bool has_failed)
{
    verification->has_failed = verification->has_failed || has_failed;
    if (--verification->n_pending > 0) {
        return;
    }
    const int status = verification->has_failed ? E_CONN : 0;
    if (verification->call != NULL) {
        call_respond(verification->call, status);
    } else {
        admin_reply(verification->request, status, status == 0 ? "" : "a server's check failed");
    }
    free(verification);
}

/* Starts this server's part. Returns NULL if there are too many verifications. */
static struct verification *verification_new(struct repl *repl)
{
    struct link_checks *checks = &repl->link_checks;
    struct verification *verification =
        checks->n_verifications < VERIFICATIONS_MAX ? calloc(1, sizeof *verification) : NULL;
    if (verification != NULL) {
        verification->began_ms = clock_mono_ms();
        verification->n_pending = 1;
        list_push(&checks->verifications, &verification->link);
        checks->n_verifications++;
    }
    return verification;
}

static void verification_on_response(const struct outgoing_call *call,
                                     int status,
                                     struct slice body)
{
    (void)body;
    verification_end_part(call->arg, status != 0);
}

void link_checks_start(struct repl *repl, struct reg_cluster_req *request)
{
    struct verification *verification = repl->peers != NULL ? verification_new(repl) : NULL;
    if (verification == NULL) {
        admin_reply(request, repl->peers != NULL ? E_FULL : 0, "");
        return;
    }
    verification->request = request;
    for (unsigned i = 0; i < repl->view.n; i++) {
        const struct reg_server *server = &repl->view.servers[i];
        if (link_checks_needs(server)) {
            const struct outgoing_call call = {.kind = CALL_VERIFY,
                                               .to = server->raft_id,
                                               .done = verification_on_response,
                                               .arg = verification};
            verification->n_pending++;
            call_send(repl, call, slice_of(NULL, 0));
        }
    }
}

int link_checks_serve(struct repl *repl, struct incoming_call *call)
{
    struct verification *verification = verification_new(repl);
    if (verification == NULL) {
        return E_FULL;
    }
    verification->call = call;
    return CALL_DEFERRED;
}

/* Runs on a thread of libuv's pool. */
static void link_checks_reread(uv_work_t *work)
{
    const struct repl *repl = container_of(work, struct repl, link_checks.reread);
    if (repl->options.reread_files != NULL) {
        repl->options.reread_files(repl->options.reread_files_arg);
    }
}

static void link_checks_on_reread(uv_work_t *work, int status)
{
    struct link_checks *checks = container_of(work, struct link_checks, reread);
    (void)status; /* the work is never canceled */
    checks->is_rereading = false;
    checks->outdated_ms = clock_mono_ms() + 1;
    checks->step_ms = checks->outdated_ms;
    for (struct list *l = checks->verifications.next; l != &checks->verifications; l = l->next) {
        struct verification *verification = container_of(l, struct verification, link);
        if (verification->loaded_ms == 0 && verification->began_ms < checks->reread_ms) {
            verification->loaded_ms = checks->outdated_ms;
        }
    }
}

static void link_checks_find_unsafe(void *found, const struct problem *problem)
{
    /* The problems of the view and of the links can be older than the handshakes. */
    const bool is_of_host = problem->source == FROM_HOST || problem->source == FROM_COMPONENT;
    *(bool *)found |= is_of_host && problem_is_unsafe(problem);
}

/* Returns 0 if this server has passed @verification, E_CONN if not, or E_AGAIN. */
static int verification_result(const struct repl *repl, const struct verification *verification)
{
    int result = verification->loaded_ms == 0 || repl->keyring_sync.has_difference ? E_AGAIN : 0;
    for (unsigned i = 0; i < repl->view.n; i++) {
        const struct peer *peer = peers_find(repl->peers, repl->view.servers[i].raft_id);
        if (!link_checks_needs(&repl->view.servers[i])) {
            continue;
        }
        if (peer == NULL || !peer->connected) {
            return E_CONN;
        }
        if (verification->loaded_ms == 0 || peer->probe.began_ms < verification->loaded_ms) {
            result = E_AGAIN;
        } else if (peer->probe.failures > 0) {
            return E_CONN;
        }
    }
    bool is_unsafe = false;
    bool is_cut[CONDITION_COUNT];
    if (result == 0) {
        problems_each(link_checks_find_unsafe, &is_unsafe, is_cut);
    }
    return is_unsafe ? E_CONN : result;
}

static void link_checks_advance_verifications(struct repl *repl, uint64_t now_ms)
{
    struct link_checks *checks = &repl->link_checks;
    const bool is_stopping = atomic_load(&repl->stopping);
    bool needs_reread = false;
    for (struct list *l = checks->verifications.next, *next; l != &checks->verifications;
         l = next) {
        struct verification *verification = container_of(l, struct verification, link);
        const int result = is_stopping ? E_CANCELED : verification_result(repl, verification);
        next = l->next;
        if (result == E_AGAIN && now_ms < verification->began_ms + LINK_CHECKS_TIMEOUT_MS) {
            needs_reread |= verification->loaded_ms == 0 && verification->began_ms < now_ms;
            continue;
        }
        list_remove(l);
        checks->n_verifications--;
        verification_end_part(verification, result != 0);
    }
    if (needs_reread && !checks->is_rereading && now_ms >= checks->reread_ms + REPEAT_MIN_MS) {
        checks->reread_ms = now_ms;
        checks->is_rereading = uv_queue_work(&repl->loop, &checks->reread, link_checks_reread,
                                             link_checks_on_reread) == 0;
    }
}

void link_checks_init(struct repl *repl)
{
    list_init(&repl->link_checks.verifications);
}

void link_checks_step(struct repl *repl)
{
    struct link_checks *checks = &repl->link_checks;
    const uint64_t now_ms = clock_mono_ms();
    if (!atomic_load(&repl->stopping) && repl->peers != NULL && now_ms >= checks->step_ms) {
        checks->step_ms = now_ms + STEP_MS;
        link_checks_visit_peers(repl, now_ms);
    }
    link_checks_advance_verifications(repl, now_ms);
}

/* ---- The view ---- */

/* Returns the kind of the rejection with @cause, without its names and addresses. */
static const char *link_checks_summarize(const char *cause)
{
    static const struct {
        const char *words;
        const char *summary;
    } kinds[] = {
        {"not yet valid", "a certificate has expired or is not yet valid, or a clock is wrong"},
        {"certificate expired", "a certificate has expired, or a clock is wrong"},
        {"different clusters", "the data directories belong to different clusters"},
        {"earlier release", "a server runs a release that is too old"},
        {"same node ID", "two servers have the same node ID"},
        {"datacenters differ", "the datacenters differ"},
        {"development servers", "a server runs with -dev"},
        {"encrypt_servers", "the keys of encrypt_servers differ"},
        {"encryption key", "the cluster encryption keys differ"},
        {"tls:", "a TLS certificate is not accepted"},
        {"TLS", "only one side uses TLS"},
    };
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
        if (strstr(cause, kinds[i].words) != NULL) {
            return kinds[i].summary;
        }
    }
    return "the log has the reason";
}

static const struct peer *link_checks_find_peer(const struct repl *repl,
                                                const struct reg_cluster_view *view,
                                                uint64_t raft_id)
{
    const struct peer *peer;
    for (unsigned i = 0; (peer = peers_at(repl->peers, i)) != NULL; i++) {
        const struct reg_server *server = view_server_of(repl, view, peer);
        if (server != NULL && server->raft_id == raft_id) {
            return peer;
        }
    }
    return NULL;
}

void link_checks_explain(const struct repl *repl, struct reg_cluster_view *view)
{
    if (repl->peers == NULL) {
        return;
    }
    const struct peer_rejection *rejection = peers_rejection_at(repl->peers, 0);
    view->rejection = rejection != NULL ? link_checks_summarize(rejection->cause) : NULL;
    for (unsigned i = 0; i < view->n_problems; i++) {
        struct reg_view_problem *problem = &view->problems[i];
        const struct peer *peer = link_checks_find_peer(repl, view, problem->raft_id);
        if (peer != NULL && !peer->connected && peer->why[0] != '\0' &&
            problem->detail[0] == '\0' &&
            (problem->condition == CONDITION_VOTER_UNHEALTHY ||
             problem->condition == CONDITION_SERVER_FAILED)) {
            (void)snprintf(
                problem->detail, sizeof problem->detail, "%s: %s",
                peer->is_rejected ? "It is running, but the handshake fails" : "The last error was",
                peer->why); /* it fits */
        }
    }
}
