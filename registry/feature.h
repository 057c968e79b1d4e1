/* The version floor, and the cluster features above it.
 *
 * Servers of different releases must apply every log entry identically. The leader therefore writes
 * the cluster's feature version into each entry, and a feature is enabled if that version is at
 * least the feature's value. The state machine reads the version from struct reg. Other threads
 * call reg_feature_version(). The version rises when an upgrade is finalized
 * (raft/membership/upgrade.h). Until then, the previous release must be able to read all files.
 *
 * Only the previous release can run beside this one, and registry/convert/ reads older data.
 * HACKING.md says how to raise the floor after a release.
 *
 * A new feature gets the version of the unreleased program. Describe it in
 * api/operator/operator_upgrade.c and registry/machine/README.md. Steps for operators belong in
 * docs/guides/upgrades.md. */
#ifndef REGISTRY_FEATURE_H_
#define REGISTRY_FEATURE_H_

#include <stdbool.h>
#include <stdint.h>

enum {
    FEATURE_FLOOR = 15, /* of the previous release; no server applies an entry below it */

    FEATURE_REVOKED_TOKENS = 16,   /* a deleted token is not created again */
    FEATURE_KEPT_HISTORY = 16,     /* a purge removes only its rows from the undo copies */
    FEATURE_AGENT_RESYNC = 16,     /* the catalog API leaves no mark for a client agent */
    FEATURE_AGENT_SECRETS = 16,    /* the catalog has the hash of each client agent's secret */
    FEATURE_RELEASE_KEYS = 16,     /* the release of a gateway's hold has its own key */
    FEATURE_SAVED_CHECKS = 16,     /* maintenance outlives its instance or node */
    FEATURE_URL_ADDRESSES = 16,    /* a URL in an address identifies its host in the catalog */
    FEATURE_OWNER_SILENCE = 16,    /* servers forward an owner's confirmation of a passing check */
    FEATURE_ROUTE_ADMISSION = 16,  /* guards cover `strip` and fallbacks, and admit instances */
    FEATURE_ROUTE_CLAIMS = 16,     /* routes have claims, which outlive their instances */
    FEATURE_LAST_RESORT = 16,      /* a critical check stores the kind of its failure */
    FEATURE_ENVOY_AGGREGATES = 16, /* all servers send Envoy the same standby clusters */

    FEATURE_VERSION = 16 /* of this program: the highest value above */
};

#define FEATURE_FLOOR_RELEASE "0.4.0"

/* Returns true if a cluster with the version @active waits for a finalization. A new cluster has
 * the version 0 until its first entry. */
static inline bool feature_upgrade_is_pending(uint8_t active)
{
    return active != 0 && active < FEATURE_VERSION;
}

/* The file state/checkpoint of a server and the file local-state.bin of a client agent begin with
 * the feature version that a program needs for the data directory. This returns that number for a
 * cluster with @feature_version, which may be unknown. */
static inline uint8_t feature_file_version(uint8_t feature_version)
{
    return feature_version > FEATURE_FLOOR ? feature_version : (uint8_t)FEATURE_FLOOR;
}

/* Returns true if this program can read a file that begins with @version. */
static inline bool feature_reads_file(uint32_t version)
{
    return version != 0 && version <= FEATURE_VERSION;
}

#endif
