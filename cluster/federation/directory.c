/* The members are sorted, so the servers of one datacenter are adjacent. */
#include "cluster/federation/directory.h"

#include <stdio.h>

#include "base/hash.h"

enum { NS_PER_MS = 1000000 };

static const uint8_t unknown_cluster[AGENT_CLUSTER_ID];

void directory_fini(struct directory *directory)
{
    for (size_t i = 0; i < directory->members.len; i++) {
        free(directory->members.items[i]);
    }
    vector_fini(&directory->members);
}

static bool member_is_in(const struct wan_member *member, const char *datacenter)
{
    return strcmp(member->server.datacenter, datacenter) == 0;
}

struct wan_member *directory_find(const struct directory *directory,
                                  const char *datacenter,
                                  const char *name)
{
    for (size_t i = 0; i < directory->members.len; i++) {
        struct wan_member *member = directory->members.items[i];
        if (member_is_in(member, datacenter) && strcmp(member->server.name, name) == 0) {
            return member;
        }
    }
    return NULL;
}

bool directory_is_local(const struct directory *directory, const struct wan_member *member)
{
    return member_is_in(member, directory->self.server.datacenter);
}

/* Returns the position after the servers of the datacenter that begins at @first. */
static size_t directory_datacenter_end(const struct directory *directory, size_t first)
{
    struct wan_member *const *members = directory->members.items;
    size_t end = first + 1;
    while (end < directory->members.len &&
           member_is_in(members[end], members[first]->server.datacenter)) {
        end++;
    }
    return end;
}

/* Returns the number of other datacenters, without the one named @except. */
static unsigned directory_count_datacenters(const struct directory *directory, const char *except)
{
    unsigned count = 0;
    for (size_t i = 0; i < directory->members.len; i = directory_datacenter_end(directory, i)) {
        const struct wan_member *first = directory->members.items[i];
        count += !directory_is_local(directory, first) && !member_is_in(first, except);
    }
    return count;
}

bool directory_is_federated(const struct directory *directory)
{
    return directory_count_datacenters(directory, "") > 0;
}

/* ---- adding ---- */

static int member_order(const void *a, const void *b)
{
    const struct reg_wan_server *left = &(*(struct wan_member *const *)a)->server;
    const struct reg_wan_server *right = &(*(struct wan_member *const *)b)->server;
    const int order = strcmp(left->datacenter, right->datacenter);
    return order != 0 ? order : strcmp(left->name, right->name);
}

/* Records that @member has returned after its known removal. The local clock has no part. */
static void directory_renew(struct directory *directory, struct wan_member *member)
{
    const uint64_t removed_ms =
        wan_removals_take(&directory->removals, wan_server_key(&member->server));
    member->last_removal_ms = MAX(member->last_removal_ms, removed_ms);
}

/* Returns the member with the name of @server, which is added if necessary, or NULL at a limit. */
static struct wan_member *directory_add(struct directory *directory,
                                        const struct reg_wan_server *server)
{
    struct wan_member *member = directory_find(directory, server->datacenter, server->name);
    if (member != NULL) {
        return member;
    }
    const bool is_local = strcmp(server->datacenter, directory->self.server.datacenter) == 0;
    if (directory->members.len >= REG_WAN_MEMBERS_MAX ||
        (!is_local &&
         directory_count_datacenters(directory, server->datacenter) >= REG_DATACENTERS_MAX)) {
        return NULL;
    }
    member = calloc(1, sizeof *member);
    if (member == NULL || !vector_push(&directory->members, &member)) {
        free(member);
        return NULL;
    }
    member->server = *server;
    directory_renew(directory, member);
    qsort((void *)directory->members.items, directory->members.len, sizeof(struct wan_member *),
          member_order);
    return member;
}

static void member_set_address(struct wan_member *member, const char *host, uint16_t port)
{
    (void)server_address_format(host, port, member->address); /* an IP address fits */
}

static bool member_is_identified(const struct wan_member *member)
{
    return !member->removed && memcmp(member->cluster, unknown_cluster, AGENT_CLUSTER_ID) != 0;
}

bool directory_knows_cluster(const struct directory *directory,
                             const uint8_t cluster[AGENT_CLUSTER_ID])
{
    bool is_known = memcmp(directory->self.cluster, cluster, AGENT_CLUSTER_ID) == 0;
    for (size_t i = 0; !is_known && i < directory->members.len; i++) {
        const struct wan_member *member = directory->members.items[i];
        is_known = !member->removed && memcmp(member->cluster, cluster, AGENT_CLUSTER_ID) == 0;
    }
    return is_known && memcmp(cluster, unknown_cluster, AGENT_CLUSTER_ID) != 0;
}

/* Returns the evidence for the cluster ID of @datacenter, which all its identified members share.
 */
static enum wan_evidence directory_evidence(const struct directory *directory,
                                            const char *datacenter)
{
    for (size_t i = 0; i < directory->members.len; i++) {
        const struct wan_member *member = directory->members.items[i];
        if (member_is_in(member, datacenter) && member_is_identified(member)) {
            return member->evidence;
        }
    }
    return WAN_CLAIMED;
}

/* Returns true if @member is known to belong to another cluster of the datacenter in @hello. */
static bool member_conflicts(const struct wan_member *member, const struct wan_hello *hello)
{
    return member_is_in(member, hello->server.datacenter) && member_is_identified(member) &&
           memcmp(member->cluster, hello->cluster, AGENT_CLUSTER_ID) != 0;
}

bool directory_has_namesake(const struct directory *directory, const struct wan_hello *hello)
{
    const struct reg_wan_server *server = &hello->server;
    if (strcmp(server->datacenter, directory->self.server.datacenter) == 0) {
        return memcmp(hello->cluster, directory->self.cluster, AGENT_CLUSTER_ID) != 0;
    }
    const struct wan_member *known = directory_find(directory, server->datacenter, server->name);
    const bool is_rebuilt = known != NULL && member_conflicts(known, hello) &&
                            known->server.port == server->port &&
                            strcmp(known->server.host, server->host) == 0;
    for (size_t i = 0; i < directory->members.len; i++) {
        const struct wan_member *member = directory->members.items[i];
        if (member_conflicts(member, hello) && (member->alive || !is_rebuilt)) {
            return true;
        }
    }
    return false;
}

struct wan_member *directory_admit(struct directory *directory,
                                   const struct wan_hello *hello,
                                   struct errmsg *e)
{
    if (directory_has_namesake(directory, hello)) {
        (void)err_set(e, E_EXISTS,
                      "two clusters have the datacenter name \"%s\"; give each cluster its own, or "
                      "remove the servers of a lost one with `rollcall force-leave -wan`",
                      hello->server.datacenter);
        return NULL;
    }
    struct wan_member *member = directory_add(directory, &hello->server);
    if (member == NULL) {
        (void)err_set(e, E_FULL,
                      "the limit of %d other servers or %d other datacenters is reached; remove "
                      "unused servers with `rollcall force-leave -wan`",
                      REG_WAN_MEMBERS_MAX, REG_DATACENTERS_MAX);
        return NULL;
    }
    member->evidence = directory_is_local(directory, member)
                           ? WAN_CONFIRMED
                           : directory_evidence(directory, hello->server.datacenter);
    member->server = hello->server;
    member->removed = false;
    for (size_t i = 0; i < directory->members.len; i++) {
        struct wan_member *each = directory->members.items[i];
        if (each == member || member_conflicts(each, hello)) {
            memcpy(each->cluster, hello->cluster, sizeof each->cluster);
        }
    }
    if (!directory_is_local(directory, member) || member->address[0] == '\0') {
        member_set_address(member, hello->server.host, hello->server.port);
    }
    return member;
}

void directory_learn(struct directory *directory, struct slice servers)
{
    struct reg_wan_server server;
    for (struct rd in = rd_of(servers); wan_server_next(&in, &server);) {
        if (strcmp(server.datacenter, directory->self.server.datacenter) == 0) {
            continue;
        }
        struct wan_member *member = directory_add(directory, &server);
        if (member != NULL && !member->alive) {
            member->server = member_is_identified(member) ? member->server : server;
            member_set_address(member, server.host, server.port);
        }
    }
}

/* ---- cluster IDs ---- */

/* Gives the datacenter of @identity its cluster ID, and removes the servers of another cluster. */
static void directory_adopt(struct directory *directory,
                            const struct wan_hello *identity,
                            enum wan_evidence evidence)
{
    struct wan_member *member = directory_add(directory, &identity->server);
    if (member == NULL) {
        return;
    }
    if (!member->alive || memcmp(member->cluster, identity->cluster, AGENT_CLUSTER_ID) != 0) {
        member->server = identity->server;
        member->last_removal_ms = 0; /* the report may be older than a removal */
        member->removed = false;
        member_set_address(member, identity->server.host, identity->server.port);
        memcpy(member->cluster, identity->cluster, AGENT_CLUSTER_ID);
    }
    for (size_t i = 0; i < directory->members.len; i++) {
        struct wan_member *each = directory->members.items[i];
        each->removed = each->removed || member_conflicts(each, identity);
        if (member_is_in(each, identity->server.datacenter) && member_is_identified(each)) {
            each->evidence = evidence;
        }
    }
}

/* The list includes failed servers, so that a datacenter keeps its name during an outage. */
static void directory_learn_identities(struct directory *directory,
                                       struct wan_member *reporter,
                                       struct slice identities)
{
    const enum wan_evidence evidence =
        directory_is_local(directory, reporter) ? WAN_CONFIRMED : WAN_REPORTED;
    const char *primary = directory->primary_datacenter;
    struct wan_hello identity;
    char adopted[sizeof identity.server.datacenter] = "";
    struct rd in = rd_of(identities);
    memset(reporter->primary, 0, AGENT_CLUSTER_ID);
    for (unsigned i = 0; i < REG_WAN_MEMBERS_MAX && wan_hello_next(&in, &identity); i++) {
        const char *datacenter = identity.server.datacenter;
        if (strcmp(datacenter, directory->self.server.datacenter) == 0 ||
            member_is_in(reporter, datacenter) ||
            wan_removals_contain(&directory->removals, wan_server_key(&identity.server))) {
            continue;
        }
        if (primary != NULL && strcmp(datacenter, primary) == 0) {
            memcpy(reporter->primary, identity.cluster, AGENT_CLUSTER_ID);
        }
        if (strcmp(datacenter, adopted) == 0 ||
            directory_evidence(directory, datacenter) < evidence) {
            memcpy(adopted, datacenter, sizeof adopted);
            directory_adopt(directory, &identity, evidence);
        }
    }
}

void directory_encode_identities(const struct directory *directory, struct buf *out)
{
    for (size_t i = 0; i < directory->members.len; i++) {
        const struct wan_member *member = directory->members.items[i];
        if (member->evidence == WAN_CONFIRMED && member_is_identified(member) &&
            !directory_is_local(directory, member)) {
            struct wan_hello identity = {.server = member->server};
            memcpy(identity.cluster, member->cluster, AGENT_CLUSTER_ID);
            wan_hello_encode(out, &identity);
        }
    }
}

bool directory_expects_report(const struct directory *directory, const char *datacenter)
{
    for (size_t i = 0; i < directory->members.len; i++) {
        const struct wan_member *member = directory->members.items[i];
        if (!member->alive && member->failures == 0 && !member_is_in(member, datacenter)) {
            return true;
        }
    }
    return false;
}

void directory_confirm(struct directory *directory)
{
    for (size_t i = 0; i < directory->members.len; i++) {
        struct wan_member *member = directory->members.items[i];
        if (member->evidence != WAN_CONFIRMED && member_is_identified(member) &&
            !directory_expects_report(directory, member->server.datacenter)) {
            member->evidence = WAN_CONFIRMED;
        }
    }
}

bool wan_member_is_usable(const struct wan_member *member)
{
    return member->alive && member->evidence == WAN_CONFIRMED;
}

const struct wan_member *directory_find_dissenter(const struct directory *directory,
                                                  const struct wan_member *primary)
{
    for (size_t i = 0; i < directory->members.len; i++) {
        const struct wan_member *member = directory->members.items[i];
        if (member->alive && directory_is_local(directory, member) &&
            memcmp(member->primary, unknown_cluster, AGENT_CLUSTER_ID) != 0 &&
            memcmp(member->primary, primary->cluster, AGENT_CLUSTER_ID) != 0) {
            return member;
        }
    }
    return NULL;
}

/* ---- removing ---- */

static bool directory_lists(struct slice names, const char *name)
{
    for (struct rd in = rd_of(names); rd_left(&in) > 0;) {
        if (slice_is(rd_bytes(&in), name)) {
            return true;
        }
    }
    return false;
}

static struct wan_member *directory_find_key(const struct directory *directory, uint64_t key)
{
    for (size_t i = 0; i < directory->members.len; i++) {
        if (wan_server_key(&directory->members.items[i]->server) == key) {
            return directory->members.items[i];
        }
    }
    return NULL;
}

/* Applies and records the encoded @removals, except those of servers that have returned. */
static void directory_learn_removals(struct directory *directory, struct slice removals)
{
    struct wan_removal removal;
    struct rd in = rd_of(removals);
    for (unsigned i = 0; i < WAN_REMOVALS_MAX && wan_removal_next(&in, &removal); i++) {
        struct wan_member *member = directory_find_key(directory, removal.server);
        if (member != NULL && (member->alive || member->last_removal_ms >= removal.at_ms ||
                               directory_is_local(directory, member))) {
            continue;
        }
        if (member != NULL) {
            member->removed = true;
        }
        wan_removals_add(&directory->removals, removal);
    }
}

void directory_hear(struct directory *directory,
                    struct wan_member *member,
                    const struct wan_status *status,
                    uint64_t rtt_ns)
{
    if (!member->alive) {
        directory_renew(directory, member);
    }
    member->alive = true;
    member->has_leader = status->has_leader;
    member->is_leader = status->is_leader;
    member->stale_index = status->stale_index;
    member->rtt_ns[member->n_samples++ % WAN_RTT_SAMPLES] = MAX(rtt_ns, 1);
    if (!status->has_lists) {
        return;
    }
    directory_learn(directory, status->servers);
    directory_learn_removals(directory, status->removals);
    directory_learn_identities(directory, member, status->identities);
    /* A server without a leader may not know all servers of its cluster. */
    if (!status->has_leader || directory_is_local(directory, member)) {
        return;
    }
    for (size_t i = 0; i < directory->members.len; i++) {
        struct wan_member *other = directory->members.items[i];
        if (!other->alive && member_is_in(other, member->server.datacenter) &&
            !directory_lists(status->cluster_names, other->server.name)) {
            other->removed = true;
        }
    }
}

int directory_forget(struct directory *directory, struct slice wan_name)
{
    for (size_t i = 0; i < directory->members.len; i++) {
        struct wan_member *member = directory->members.items[i];
        char name[sizeof member->server.name + sizeof member->server.datacenter];
        (void)snprintf(name, sizeof name, "%s.%s", member->server.name, member->server.datacenter);
        if (slice_ieq(wan_name, slice_str(name))) {
            member->removed = !member->alive;
            if (member->removed) {
                const uint64_t at_ms = MAX(directory->now_ms, member->last_removal_ms + 1);
                wan_removals_add(&directory->removals,
                                 (struct wan_removal){wan_server_key(&member->server), at_ms});
            }
            return member->alive ? E_BUSY : 0;
        }
    }
    return E_NOTFOUND;
}

static void directory_add_local(struct directory *directory, const struct reg_server *peer)
{
    struct reg_wan_server server = directory->self.server;
    (void)snprintf(server.name, sizeof server.name, "%s", peer->name); /* all of these fit */
    (void)snprintf(server.node_id, sizeof server.node_id, "%s", peer->node_id);
    (void)snprintf(server.host, sizeof server.host, "%s", peer->host);
    server.port = peer->port;
    struct wan_member *member = directory_add(directory, &server);
    if (member != NULL) {
        member->removed = false;
        member_set_address(member, peer->host, peer->port);
    }
}

void directory_follow_cluster(struct directory *directory, const struct reg_cluster_view *view)
{
    for (size_t i = 0; i < directory->members.len; i++) {
        struct wan_member *member = directory->members.items[i];
        member->removed = member->removed || directory_is_local(directory, member);
    }
    const unsigned n_peers =
        directory->is_learning || directory_is_federated(directory) ? view->n : 0;
    for (unsigned i = 0; i < n_peers; i++) {
        const struct reg_server *peer = &view->servers[i];
        if (!peer->self && peer->name[0] != '\0' && peer->status != REG_SERVER_LEFT &&
            strcmp(peer->name, directory->self.server.name) != 0 &&
            !reg_server_replaced(view, peer)) {
            directory_add_local(directory, peer);
        }
    }
}

void directory_sweep(struct directory *directory)
{
    size_t n_kept = 0;
    for (size_t i = 0; i < directory->members.len; i++) {
        struct wan_member *member = directory->members.items[i];
        if (member->removed) {
            free(member);
        } else {
            directory->members.items[n_kept++] = member;
        }
    }
    directory->members.len = n_kept;
}

/* ---- the stored form ---- */

/* An empty datacenter name ends the servers. The key, last removal and cluster ID of each follow as
 * one text, and then the removals. */
void directory_encode(const struct directory *directory, struct buf *out)
{
    struct buf identities = BUF_INIT;
    for (size_t i = 0; i < directory->members.len; i++) {
        const struct wan_member *member = directory->members.items[i];
        if (!directory_is_local(directory, member)) {
            wan_server_encode(out, &member->server);
            buf_put_u64(&identities, wan_server_key(&member->server));
            buf_put_u64(&identities, member->last_removal_ms);
            buf_add(&identities,
                    member->evidence == WAN_CONFIRMED ? member->cluster : unknown_cluster,
                    AGENT_CLUSTER_ID);
        }
    }
    if (identities.len + directory->removals.count > 0) {
        buf_put_bytes(out, SLICE_LIT(""));
        buf_put_bytes(out, buf_slice(&identities));
        wan_removals_encode(out, &directory->removals);
    }
    out->failed = out->failed || !buf_ok(&identities);
    buf_fini(&identities);
}

void directory_decode(struct directory *directory, struct slice encoded)
{
    struct reg_wan_server server;
    struct rd rest = rd_of(encoded);
    directory_learn(directory, encoded);
    for (struct rd in = rest; wan_server_next(&in, &server);) {
        rest = in;
    }
    if (rd_bytes(&rest).len > 0 || !rd_ok(&rest)) {
        return;
    }
    for (struct rd in = rd_of(rd_bytes(&rest)); rd_ok(&in) && rd_left(&in) > 0;) {
        struct wan_member *member = directory_find_key(directory, rd_u64(&in));
        const uint64_t removal_ms = rd_u64(&in) & INT64_MAX;
        const struct slice cluster = rd_raw(&in, AGENT_CLUSTER_ID);
        if (member != NULL && rd_ok(&in)) {
            member->last_removal_ms = removal_ms;
            memcpy(member->cluster, cluster.p, cluster.len);
            member->evidence = member_is_identified(member) ? WAN_CONFIRMED : WAN_CLAIMED;
        }
    }
    directory_learn_removals(directory, rd_raw(&rest, rd_left(&rest)));
}

/* ---- targets ---- */

/* Spreads the servers of this datacenter over those of the other. */
static uint64_t directory_spread(const struct directory *directory, const struct wan_member *member)
{
    const uint64_t own = hash64(HASH64_INIT, slice_str(directory->self.server.node_id));
    return hash64_mix(hash64(own, slice_str(member->server.name)));
}

/* Returns true if @a is a better target than @b. */
static bool directory_prefers(const struct directory *directory,
                              const struct wan_member *a,
                              const struct wan_member *b)
{
    if (a->has_leader != b->has_leader) {
        return a->has_leader;
    }
    /* A follower needs another round trip for each write and consistent read. */
    if (a->is_leader != b->is_leader) {
        return a->is_leader;
    }
    if ((a->stale_index != 0) != (b->stale_index != 0)) {
        return a->stale_index != 0;
    }
    /* With a leader, the indexes rise all the time, and each heartbeat would move the tunnels. */
    if (!a->has_leader && a->stale_index != b->stale_index) {
        return a->stale_index > b->stale_index;
    }
    if ((a->generation != 0) != (b->generation != 0)) {
        return a->generation != 0;
    }
    return directory_spread(directory, a) > directory_spread(directory, b);
}

static void directory_choose_among(struct directory *directory, size_t first, size_t end)
{
    struct wan_member *best = NULL;
    for (size_t i = first; i < end; i++) {
        struct wan_member *member = directory->members.items[i];
        if (wan_member_is_usable(member) &&
            (best == NULL || directory_prefers(directory, member, best))) {
            best = member;
        }
    }
    const uint64_t kept = best == NULL ? 0 : best->generation;
    for (size_t i = first; i < end; i++) {
        directory->members.items[i]->generation = 0;
    }
    if (best != NULL) {
        best->generation = kept != 0 ? kept : ++directory->last_generation;
    }
}

void directory_choose_targets(struct directory *directory)
{
    for (size_t first = 0, end; first < directory->members.len; first = end) {
        end = directory_datacenter_end(directory, first);
        if (!directory_is_local(directory, directory->members.items[first])) {
            directory_choose_among(directory, first, end);
        }
    }
}

const struct wan_member *directory_target(const struct directory *directory, const char *datacenter)
{
    for (size_t i = 0; i < directory->members.len; i++) {
        const struct wan_member *member = directory->members.items[i];
        if (member->generation != 0 && member_is_in(member, datacenter)) {
            return member;
        }
    }
    return NULL;
}

/* ---- distances ---- */

/* Sorts @numbers, and returns the lower median, or 0 if there are none. */
static uint64_t directory_median(uint64_t *numbers, size_t count)
{
    qsort(numbers, count, sizeof *numbers, u64_order);
    return count == 0 ? 0 : numbers[(count - 1) / 2];
}

uint64_t wan_member_rtt_ns(const struct wan_member *member)
{
    uint64_t samples[WAN_RTT_SAMPLES];
    memcpy(samples, member->rtt_ns, sizeof samples);
    return directory_median(samples, MIN(member->n_samples, (unsigned)WAN_RTT_SAMPLES));
}

static void directory_describe(struct wan_member *const *members,
                               size_t count,
                               struct reg_datacenter *out)
{
    uint64_t rtts[REG_WAN_MEMBERS_MAX];
    size_t n_rtts = 0;
    *out = (struct reg_datacenter){.n_servers = (unsigned)count};
    memcpy(out->name, members[0]->server.datacenter, sizeof out->name);
    for (size_t i = 0; i < count; i++) {
        out->generation = MAX(out->generation, members[i]->generation);
        out->n_reachable += wan_member_is_usable(members[i]);
        if (members[i]->n_samples > 0) {
            rtts[n_rtts++] = wan_member_rtt_ns(members[i]);
        }
    }
    out->rtt_ns = directory_median(rtts, n_rtts);
    if (out->generation == 0) {
        const char *why = members[0]->why.text;
        (void)snprintf(out->why, sizeof out->why, "%.45s: %.200s", members[0]->address,
                       why[0] != '\0' ? why : "no connection has been established yet");
    }
}

/* Whole milliseconds keep jitter from reordering datacenters at the same distance. */
static uint64_t datacenter_distance_ms(const struct reg_datacenter *datacenter)
{
    return datacenter->rtt_ns == 0 ? UINT64_MAX : datacenter->rtt_ns / NS_PER_MS;
}

static int datacenter_order(const void *a, const void *b)
{
    const struct reg_datacenter *left = a;
    const struct reg_datacenter *right = b;
    const uint64_t distances[] = {datacenter_distance_ms(left), datacenter_distance_ms(right)};
    const int order = u64_order(&distances[0], &distances[1]);
    return order != 0 ? order : strcmp(left->name, right->name);
}

unsigned directory_datacenters(const struct directory *directory,
                               struct reg_datacenter out[REG_DATACENTERS_MAX])
{
    unsigned count = 0;
    for (size_t first = 0, end; first < directory->members.len; first = end) {
        end = directory_datacenter_end(directory, first);
        if (!directory_is_local(directory, directory->members.items[first])) {
            directory_describe(directory->members.items + first, end - first, &out[count++]);
        }
    }
    qsort(out, count, sizeof *out, datacenter_order);
    return count;
}
