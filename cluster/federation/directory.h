/* The servers of all datacenters that this server knows, and the rules by which that list changes.
 *
 * A server is added when it announces itself, or when another server reports that it reaches it.
 * It is removed when its own cluster no longer lists it, or by an operator, but never while it is
 * alive and never by a timeout. A datacenter's name belongs to one cluster while any of its
 * servers is listed. A report changes neither a confirmed cluster ID, nor the address that
 * identifies a rebuild in place. The directory makes no system calls. */
#ifndef CLUSTER_FEDERATION_DIRECTORY_H_
#define CLUSTER_FEDERATION_DIRECTORY_H_

#include "base/vector.h"
#include "cluster/federation/removals.h"
#include "cluster/federation/wan_protocol.h"
#include "transport/address.h"

enum { WAN_RTT_SAMPLES = 5 };

struct wan_link;

/* The evidence for the cluster ID of a datacenter. A report replaces an ID with weaker evidence. */
enum wan_evidence {
    WAN_CLAIMED,  /* by the cluster itself */
    WAN_REPORTED, /* by a third datacenter */
    WAN_CONFIRMED /* by a local server, or by directory_confirm(); only then is it used */
};

struct wan_member {
    struct reg_wan_server server;
    char address[SERVER_ADDRESS_SIZE]; /* to dial: the LAN address of a local server */
    uint8_t cluster[AGENT_CLUSTER_ID]; /* zeros while it is unknown */
    enum wan_evidence evidence;        /* for `cluster` */
    uint8_t primary[AGENT_CLUSTER_ID]; /* the primary datacenter's ID that it reports, or zeros */
    uint64_t last_removal_ms;          /* at_ms of the last removal after which it has returned */
    bool alive;
    bool has_leader;
    bool is_leader;
    uint64_t stale_index; /* see struct wan_status */
    bool removed;         /* the owner must close the link, and call directory_sweep() */
    uint64_t generation;  /* not 0: the tunnels to its datacenter lead to this server */
    struct errmsg why;    /* the last failure */
    uint64_t rtt_ns[WAN_RTT_SAMPLES];
    unsigned n_samples;
    /* For the owner: */
    struct wan_link *link;
    unsigned failures;   /* in a row */
    unsigned wait_ticks; /* until the next attempt */
    unsigned n_skipped;  /* the waits that were skipped in this tick */
    bool refuses_wan;    /* it has replied that it accepts no WAN connections */
    bool is_logged_down; /* one of the `failures` has been logged */
};

struct directory {
    struct wan_hello self;
    const char *primary_datacenter;      /* NULL: this one */
    VECTOR(struct wan_member *) members; /* by datacenter and name; without this server */
    uint64_t last_generation;
    struct wan_removals removals; /* a removal applies to a member that is older */
    uint64_t now_ms;              /* Unix time; the owner sets it */
    bool is_learning;             /* the owner asks the local servers for other datacenters */
};

void directory_fini(struct directory *directory);
struct wan_member *directory_find(const struct directory *directory,
                                  const char *datacenter,
                                  const char *name);
bool directory_is_local(const struct directory *directory, const struct wan_member *member);
/* Returns true if @cluster is the ID of this server's cluster, or of a listed server's. */
bool directory_knows_cluster(const struct directory *directory,
                             const uint8_t cluster[AGENT_CLUSTER_ID]);
/* Returns true if a server of another datacenter is known. */
bool directory_is_federated(const struct directory *directory);

/* Records a server that has announced itself. Returns NULL, with the reason in @e, if it conflicts
 * with a known cluster or exceeds a limit. */
struct wan_member *directory_admit(struct directory *directory,
                                   const struct wan_hello *hello,
                                   struct errmsg *e);
/* Returns true if another cluster than that of @hello has the name of its datacenter. A failed
 * cluster keeps its name, unless @hello has the name and the address of one of its servers: then it
 * was rebuilt in place. */
bool directory_has_namesake(const struct directory *directory, const struct wan_hello *hello);
/* Returns true if a server outside @datacenter has neither responded nor failed yet. */
bool directory_expects_report(const struct directory *directory, const char *datacenter);
/* Confirms the cluster ID of each datacenter, after each server outside that datacenter has
 * responded or failed. */
void directory_confirm(struct directory *directory);
/* Returns true if @member is alive, and its cluster ID is confirmed. */
bool wan_member_is_usable(const struct wan_member *member);
/* Returns a live local server that knows another primary cluster than that of @primary, or NULL. */
const struct wan_member *directory_find_dissenter(const struct directory *directory,
                                                  const struct wan_member *primary);
/* Appends the `identities` of struct wan_status. */
void directory_encode_identities(const struct directory *directory, struct buf *out);
/* Adds the unknown servers of other datacenters in a list of wan_server_encode(), and updates the
 * addresses at which those that are not alive are dialed. */
void directory_learn(struct directory *directory, struct slice servers);
/* Records a heartbeat of @member, which is alive from now on. */
void directory_hear(struct directory *directory,
                    struct wan_member *member,
                    const struct wan_status *status,
                    uint64_t rtt_ns);
/* Removes the server "node.datacenter". Returns 0, E_NOTFOUND, or E_BUSY if it is alive. */
int directory_forget(struct directory *directory, struct slice wan_name);
/* Appends the servers of the other datacenters, as for directory_learn(), and then their cluster
 * IDs and the removals. */
void directory_encode(const struct directory *directory, struct buf *out);
/* Adds the output of directory_encode(), up to the first damage. */
void directory_decode(struct directory *directory, struct slice encoded);
/* Makes the local members match @view. There are none unless the directory is federated or
 * learning. */
void directory_follow_cluster(struct directory *directory, const struct reg_cluster_view *view);
/* Frees the removed members. */
void directory_sweep(struct directory *directory);

/* Chooses the server of each datacenter to which tunnels lead: its leader, if that is alive.
 * Otherwise a choice stays while that server is alive and has a leader. */
void directory_choose_targets(struct directory *directory);
/* Returns the chosen server of @datacenter, or NULL. */
const struct wan_member *directory_target(const struct directory *directory,
                                          const char *datacenter);

/* Returns the median of the last round-trip times, or 0. */
uint64_t wan_member_rtt_ns(const struct wan_member *member);
/* Describes the other datacenters, the nearest first. Returns their number. */
unsigned directory_datacenters(const struct directory *directory,
                               struct reg_datacenter out[REG_DATACENTERS_MAX]);

#endif
