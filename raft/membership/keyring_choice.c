#include "raft/membership/keyring_choice.h"

bool keyring_summaries_differ(const struct keyring_summary *a, const struct keyring_summary *b)
{
    const bool has_empty = a->digest == 0 || b->digest == 0;
    return a->digest != b->digest && (!has_empty || a->is_required || b->is_required);
}

static bool keyring_has_majority(const struct keyring_votes *votes, uint64_t digest)
{
    unsigned count = 0;
    for (unsigned i = 0; i < votes->n_others; i++) {
        count += votes->others[i].digest == digest;
    }
    return 2 * count > votes->n_voters;
}

int keyring_choose(const struct keyring_votes *votes)
{
    uint64_t newest = votes->is_voter ? votes->own.generation : 0;
    for (unsigned i = 0; i < votes->n_others; i++) {
        newest = votes->others[i].generation > newest ? votes->others[i].generation : newest;
    }
    for (unsigned i = 0; i < votes->n_others; i++) {
        const struct keyring_summary *other = &votes->others[i];
        if (other->generation == newest && other->digest != 0 &&
            keyring_summaries_differ(&votes->own, other) &&
            (newest > votes->own.generation || keyring_has_majority(votes, other->digest))) {
            return (int)i;
        }
    }
    return -1;
}
