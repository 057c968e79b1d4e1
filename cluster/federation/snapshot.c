/* The copy of the directory that other threads read under a lock. */
#include "cluster/federation/federation_private.h"

#include "base/clock.h"
#include "base/log/log.h"

#define GENERATION_DIALING UINT64_MAX /* no server has it */

static struct federation_snapshot *snapshot_lock(struct reg_federation *port)
{
    struct federation_snapshot *snapshot = &container_of(port, struct federation, port)->snapshot;
    pthread_mutex_lock(&snapshot->lock);
    return snapshot;
}

static bool snapshot_find(struct reg_federation *port,
                          struct slice name,
                          struct reg_datacenter *out)
{
    struct federation_snapshot *snapshot = snapshot_lock(port);
    bool found = false;
    for (size_t i = 0; !found && i < snapshot->datacenters.len; i++) {
        found = slice_is(name, snapshot->datacenters.items[i].name);
        if (found) {
            *out = snapshot->datacenters.items[i];
        }
    }
    pthread_mutex_unlock(&snapshot->lock);
    return found;
}

static unsigned snapshot_datacenters(struct reg_federation *port,
                                     struct reg_datacenter out[REG_DATACENTERS_MAX])
{
    struct federation_snapshot *snapshot = snapshot_lock(port);
    const unsigned count = (unsigned)snapshot->datacenters.len;
    for (unsigned i = 0; i < count; i++) {
        out[i] = snapshot->datacenters.items[i];
    }
    pthread_mutex_unlock(&snapshot->lock);
    return count;
}

static unsigned snapshot_members(struct reg_federation *port,
                                 struct reg_wan_member out[REG_WAN_MEMBERS_MAX])
{
    struct federation_snapshot *snapshot = snapshot_lock(port);
    const unsigned count = (unsigned)snapshot->members.len;
    for (unsigned i = 0; i < count; i++) {
        out[i] = snapshot->members.items[i];
    }
    pthread_mutex_unlock(&snapshot->lock);
    return count;
}

static struct reg_acl_replication snapshot_acl_replication(struct reg_federation *port)
{
    struct federation_snapshot *snapshot = snapshot_lock(port);
    struct reg_acl_replication state = snapshot->acl_replication;
    state.lag_ms = state.last_success_ns == 0 ? 0 : clock_mono_ms() - snapshot->replicated_ms;
    pthread_mutex_unlock(&snapshot->lock);
    return state;
}

static void snapshot_log_change(struct federation *federation, const struct reg_datacenter *now)
{
    struct reg_datacenter before = {.generation = 0};
    (void)snapshot_find(&federation->port, slice_str(now->name), &before); /* it may be new */
    const bool was_reachable = before.generation != 0 && before.generation != GENERATION_DIALING;
    if (now->generation != 0 && !was_reachable) {
        log_info(WAN_LOG, "A datacenter is reachable: datacenter=%s", now->name);
    } else if (now->generation == 0 && was_reachable) {
        log_warn(WAN_LOG, "A datacenter is unreachable: datacenter=%s error=\"%s\"", now->name,
                 now->why);
    }
}

/* Returns true if this server has just started, and a link to @datacenter has no result yet. */
static bool snapshot_is_dialing(const struct federation *federation, const char *datacenter)
{
    const struct directory *directory = &federation->directory;
    if (federation->start_ticks == WAN_START_TICKS) {
        return false;
    }
    for (size_t i = 0; i < directory->members.len; i++) {
        const struct wan_member *member = directory->members.items[i];
        if (member->failures == 0 && strcmp(member->server.datacenter, datacenter) == 0) {
            return true;
        }
    }
    return false;
}

/* A server that learns of the last success during an outage takes the outage's length from the
 * leader's two times. They can be from different clocks, so a newer success may only shorten the
 * lag. */
static void snapshot_set_replication(struct federation_snapshot *snapshot,
                                     const struct reg_acl_replication *state)
{
    const int64_t previous_ns = snapshot->acl_replication.last_success_ns;
    const int64_t outage_ns = state->last_error_ns - state->last_success_ns;
    if (outage_ns <= 0 && state->last_success_ns != previous_ns) {
        snapshot->replicated_ms = clock_mono_ms();
    } else if (outage_ns > 0 && state->last_success_ns > previous_ns) {
        const uint64_t now_ms = clock_mono_ms(), outage_ms = (uint64_t)outage_ns / 1000000;
        if (previous_ns == 0 || outage_ms < now_ms - snapshot->replicated_ms) {
            snapshot->replicated_ms = now_ms - outage_ms; /* may wrap */
        }
    }
    snapshot->acl_replication = *state;
}

/* Without memory, the lists stay incomplete until the next tick. */
void snapshot_publish(struct federation *federation)
{
    const struct directory *directory = &federation->directory;
    struct reg_datacenter datacenters[REG_DATACENTERS_MAX];
    const unsigned count = directory_datacenters(directory, datacenters);
    for (unsigned i = 0; i < count; i++) {
        snapshot_log_change(federation, &datacenters[i]);
        if (datacenters[i].generation == 0 &&
            snapshot_is_dialing(federation, datacenters[i].name)) {
            datacenters[i].generation = GENERATION_DIALING;
        }
    }
    struct federation_snapshot *snapshot = snapshot_lock(&federation->port);
    atomic_store(&federation->port.is_used, count > 0);
    snapshot_set_replication(snapshot, &federation->acl_replication);
    snapshot->datacenters.len = 0;
    snapshot->members.len = 0;
    for (unsigned i = 0; i < count; i++) {
        (void)vector_push(&snapshot->datacenters, &datacenters[i]);
    }
    for (size_t i = 0; count > 0 && i < directory->members.len; i++) {
        const struct wan_member *member = directory->members.items[i];
        const struct reg_wan_member copy = {member->server, wan_member_is_usable(member),
                                            wan_member_rtt_ns(member)};
        (void)vector_push(&snapshot->members, &copy);
    }
    pthread_mutex_unlock(&snapshot->lock);
}

void snapshot_init(struct federation *federation)
{
    (void)pthread_mutex_init(&federation->snapshot.lock, NULL); /* it has no attributes */
    federation->port.find = snapshot_find;
    federation->port.datacenters = snapshot_datacenters;
    federation->port.members = snapshot_members;
    federation->port.acl_replication = snapshot_acl_replication;
}

void snapshot_fini(struct federation *federation)
{
    vector_fini(&federation->snapshot.datacenters);
    vector_fini(&federation->snapshot.members);
    (void)pthread_mutex_destroy(&federation->snapshot.lock); /* it is unlocked */
}
