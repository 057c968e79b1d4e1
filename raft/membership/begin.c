/* How a cluster begins. forming.c decides; here the first configuration is written, and handed to
 * the other servers in it. Also: how a server gets into a cluster that exists. */
#include "raft/core.h"

#include <inttypes.h>
#include <string.h>

#include "base/log/log.h"
#include "raft/membership/identity.h"

enum {
    FORM_MS = 300,
    ALONE_MS = 3000 /* after all who are to be asked have answered: other servers may begin now,
                     * too, and a name may not lead to them yet */
};

/* This server belongs to @cluster from here on. */
static void begin_set_cluster(struct repl *repl, const uint8_t cluster[WIRE_CLUSTER_ID])
{
    struct errmsg e;
    if (identity_store(repl->io.ops, repl->dir, cluster, &e) != 0) {
        log_fatal("raft", "Cannot write the cluster ID, exiting: error=\"%s\"", e.text);
    }
    memcpy(repl->self.cluster, cluster, WIRE_CLUSTER_ID);
    if (repl->peers != NULL) {
        peers_set_cluster(repl->peers, cluster);
    }
}

void begin_identify_cluster(struct repl *repl)
{
    uint8_t cluster[WIRE_CLUSTER_ID];
    if (identity_is_none(repl->self.cluster) && repl->raft.configuration.n > 0) {
        identity_of(&repl->raft.configuration, cluster);
        begin_set_cluster(repl, cluster);
    }
}

/* Write the first configuration and run. */
static int begin_with_configuration(struct repl *repl,
                                    const uint8_t cluster[WIRE_CLUSTER_ID],
                                    const struct raft_configuration *conf)
{
    int rc = raft_bootstrap(&repl->raft, conf);
    if (rc != 0) {
        return rc;
    }
    begin_set_cluster(repl, cluster);
    return core_run(repl);
}

int begin_alone(struct repl *repl)
{
    struct raft_configuration conf;
    uint8_t cluster[WIRE_CLUSTER_ID];
    raft_configuration_init(&conf);
    int rc = raft_configuration_add(&conf, repl->options.id, repl->address, RAFT_VOTER);
    if (rc == 0) {
        identity_create(&conf, cluster);
        rc = begin_with_configuration(repl, cluster, &conf);
    }
    raft_configuration_close(&conf);
    return rc;
}

void begin_adopt_cluster(struct repl *repl, uint64_t from)
{
    const struct peer *peer = peers_find(repl->peers, from);
    if (peer == NULL || !identity_is_none(repl->self.cluster) ||
        identity_is_none(peer->hello.cluster)) {
        return;
    }
    uint8_t cluster[WIRE_CLUSTER_ID]; /* a copy: @peer is valid until the next call only */
    memcpy(cluster, peer->hello.cluster, sizeof cluster);
    begin_set_cluster(repl, cluster);
    log_info("raft", "Joined a cluster: via=%s", peer->address);
    if (!repl->running && core_run(repl) != 0) {
        log_fatal("raft", "Cannot start Raft, exiting: error=\"%s\"", raft_errmsg(&repl->raft));
    }
}

static bool begin_is_member(const struct peer *peer)
{
    return peer->has_hello && !identity_is_none(peer->hello.cluster);
}

/* Show forming.c the servers that are known. */
static void begin_decide(struct repl *repl, struct forming *out)
{
    struct forming_server servers[PEERS_MAX + 1];
    unsigned n = 0;
    servers[n++] = (struct forming_server){
        .id = repl->options.id,
        .alive = true,
        .pristine = !repl->running,
        .member = !identity_is_none(repl->self.cluster),
        .non_voter = repl->options.non_voter,
        .expect = repl->options.expect,
        .proposal = repl->members.proposal,
        .name = repl->self.name,
    };
    const struct peer *peer;
    for (unsigned i = 0; n < FORMING_SERVERS_MAX && (peer = peers_at(repl->peers, i)) != NULL;
         i++) {
        if (peer->raft_id != 0 && peer->has_hello) {
            servers[n++] = (struct forming_server){
                .id = peer->raft_id,
                .alive = peer->state == PEER_ALIVE && peer->has_status,
                .pristine = !peer->has_status || peer->status.pristine,
                .member = begin_is_member(peer),
                .non_voter = peer->hello.non_voter,
                .expect = peer->hello.expect,
                .proposal = peer->status.forming,
                .name = peer->hello.name,
            };
        }
    }
    forming_decide(out, repl->options.id, servers, n);
}

/* The configuration of @forming, in the order of the ids: the same bytes on every server. */
static int begin_make_configuration(struct repl *repl,
                                    const struct forming *forming,
                                    struct raft_configuration *conf)
{
    raft_configuration_init(conf);
    int rc = 0;
    for (unsigned i = 0; rc == 0 && i < forming->n; i++) {
        uint64_t id = forming->members[i];
        const struct peer *peer = id == repl->options.id ? NULL : peers_find(repl->peers, id);
        const char *address = peer == NULL ? repl->address : peer->address;
        bool votes = peer == NULL ? !repl->options.non_voter : !peer->hello.non_voter;
        rc = raft_configuration_add(conf, id, address, votes ? RAFT_VOTER : RAFT_STANDBY);
    }
    return rc;
}

static void on_form_answer(const struct outgoing_call *call, int status, struct slice body)
{
    (void)call;
    (void)body;
    if (status != 0 && status != E_CANCELED && status != E_CONN) {
        log_warn("raft", "A server rejected the initial Raft configuration: error=\"%s\"",
                 err_text(status));
    }
}

/* Repeated until all members have a log. */
void begin_offer_configuration(struct repl *repl)
{
    struct members *members = &repl->members;
    const struct raft_configuration *conf = &repl->raft.configuration;
    uint64_t now = core_now_ms(repl);
    if (now < members->formed_ms + FORM_MS || repl->raft.configuration_uncommitted_index != 0) {
        return;
    }
    members->formed_ms = now;
    struct buf body = BUF_INIT;
    buf_add(&body, repl->self.cluster, WIRE_CLUSTER_ID);
    wire_configuration_encode(&body, conf);
    for (unsigned i = 0; buf_ok(&body) && i < conf->n; i++) {
        const struct peer *peer = peers_find(repl->peers, conf->servers[i].id);
        if (peer != NULL && peer->connected && peer->has_status && peer->status.pristine &&
            !begin_is_member(peer)) {
            const struct outgoing_call call = {
                .kind = CALL_FORM, .to = peer->raft_id, .done = on_form_answer};
            call_send(repl, call, buf_slice(&body));
        }
    }
    buf_fini(&body);
}

/* Returns whether the join addresses have had time to reveal an existing cluster. Several servers
 * ask each address once. A single server waits without a limit, because an address that does not
 * respond may belong to a stopped server with data. So does a group with joiners, which may be
 * meant for that server's cluster. */
static bool begin_has_asked(struct repl *repl, const struct forming *forming)
{
    if (repl->options.expect != 1 && !forming->has_joiners) {
        uint64_t *found_ms = &repl->members.found_ms;
        *found_ms = forming->n == 0 ? 0 : *found_ms != 0 ? *found_ms : core_now_ms(repl);
        return *found_ms != 0 && peers_asked_since(repl->peers, *found_ms);
    }
    const uint64_t since_ms = peers_asked_all(repl->peers);
    return since_ms != 0 && core_now_ms(repl) >= since_ms + (forming->n > 1 ? 0 : ALONE_MS);
}

/* The members have announced a configuration that is not valid. Bootstrap waits until an operator
 * has corrected it. */
static void begin_warn_duplicate_address(struct repl *repl)
{
    enum { WARN_MS = 10000 };
    const uint64_t now = core_now_ms(repl);
    if (repl->members.formed_ms != 0 && now < repl->members.formed_ms + WARN_MS) {
        return;
    }
    repl->members.formed_ms = now;
    log_error("raft",
              "Cannot bootstrap the cluster, two servers advertise the same address. Give each "
              "server its own advertise_addr or ports.server");
}

void begin_form_cluster(struct repl *repl)
{
    struct forming forming;
    struct raft_configuration conf;
    uint8_t cluster[WIRE_CLUSTER_ID];
    begin_decide(repl, &forming);
    const bool only_joins = repl->options.expect == 0 && forming.n == 0;
    if (only_joins || !begin_has_asked(repl, &forming) || peers_refusal(repl->peers) != NULL) {
        forming = (struct forming){0};
    }
    repl->members.proposal = forming.proposal;
    if (!forming.lead) {
        return;
    }
    int rc = begin_make_configuration(repl, &forming, &conf);
    if (rc == RAFT_DUPLICATEADDRESS) {
        raft_configuration_close(&conf);
        begin_warn_duplicate_address(repl);
        return;
    }
    if (rc == 0) {
        identity_create(&conf, cluster);
        log_info("raft", "Found all expected servers, bootstrapping the cluster: servers=%u",
                 forming.n);
        rc = begin_with_configuration(repl, cluster, &conf);
    }
    raft_configuration_close(&conf);
    if (rc != 0) {
        log_fatal("raft", "Cannot bootstrap the cluster, exiting: error=\"%s\"", raft_strerror(rc));
    }
    begin_offer_configuration(repl);
}

int begin_serve_form(struct repl *repl, struct incoming_call *call)
{
    struct rd in = rd_of(call->request);
    struct slice cluster = rd_raw(&in, WIRE_CLUSTER_ID);
    struct raft_configuration conf;
    int rc = rd_ok(&in) ? wire_configuration_decode(&in, &conf) : E_PROTO;
    if (rc == 0 && !rd_done(&in)) {
        raft_configuration_close(&conf);
        rc = E_PROTO;
    }
    if (rc != 0) {
        return rc;
    }
    uint8_t id[WIRE_CLUSTER_ID];
    bool among = false;
    identity_of(&conf, id);
    for (unsigned i = 0; i < conf.n; i++) {
        among = among || conf.servers[i].id == repl->options.id;
    }
    if (repl->running) {
        rc = memcmp(repl->self.cluster, cluster.p, WIRE_CLUSTER_ID) == 0 ? 0 : E_EXISTS;
    } else if (!among || memcmp(id, cluster.p, WIRE_CLUSTER_ID) != 0) {
        rc = E_INVAL;
    } else {
        log_info("raft", "Bootstrapping a new cluster: servers=%u", conf.n);
        rc = begin_with_configuration(repl, id, &conf) == 0 ? 0 : E_IO;
    }
    raft_configuration_close(&conf);
    call_respond(call, rc);
    core_step(repl);
    return CALL_DEFERRED;
}
