/* Decides which server has the cluster's encryption keys when the keyrings differ. Pure.
 *
 * Each change by an operator raises the generation of a keyring, and a keyring from the setting
 * `encrypt` has generation 0 until all voters have it. The highest generation among the voters
 * wins, so a majority of restored servers cannot reinstate a removed key. Within a generation, a
 * majority of the voters wins. The keys of a non-voter never win, because they may come from
 * anywhere. */
#ifndef RAFT_MEMBERSHIP_KEYRING_CHOICE_H_
#define RAFT_MEMBERSHIP_KEYRING_CHOICE_H_

#include <stdbool.h>
#include <stdint.h>

struct keyring_summary {
    uint64_t digest; /* keyring_digest() */
    uint64_t generation;
    bool is_required; /* callers must prove a key: encrypt_verify_incoming */
};

/* Returns true if the keyrings differ. An empty keyring equals one that is not required, because
 * a key is added to a running cluster in that way. */
bool keyring_summaries_differ(const struct keyring_summary *a, const struct keyring_summary *b);

struct keyring_votes {
    struct keyring_summary own;
    bool is_voter;
    unsigned n_voters;                    /* in the configuration */
    const struct keyring_summary *others; /* of the other voters that have responded */
    unsigned n_others;
};

/* Returns the position in @others of the keyring that must replace the own one, or -1. */
int keyring_choose(const struct keyring_votes *votes);

#endif
