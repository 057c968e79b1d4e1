/* Each earlier feature version is described by its differences from the current one. */
#include "registry/catalog/write/legacy.h"

#include "registry/core/state.h"

/* A client agent's store has no state hash, so it always uses the current keys. */
static bool legacy_lacks(const struct reg *r, uint8_t feature)
{
    return r->feature_version < feature && r->cache == NULL;
}

void legacy_adapt_keys(const struct reg *r, struct watch_keys *keys)
{
    if (!legacy_lacks(r, FEATURE_VERSION)) {
        return;
    }
    unsigned omitted = 0;
    unsigned unhashed = 0; /* these still invalidate cached responses */
    if (legacy_lacks(r, FEATURE_RENAME_NOTICE)) {
        omitted |= WATCH_PREVIOUS_NAME;
    }
    if (legacy_lacks(r, FEATURE_MOVE_NOTICE)) {
        omitted |= WATCH_MOVED_INSTANCE;
    }
    if (legacy_lacks(r, FEATURE_CHECK_FOLLOWS_NAME)) {
        unhashed |= WATCH_RENAMED_INSTANCE;
    }

    unsigned n = keys->n_early; /* all versions have the early keys */
    for (unsigned i = n; i < keys->n; i++) {
        struct watch_key key = keys->key[i];
        if ((key.groups & unhashed) != 0) {
            key.effect = WATCH_NOTIFY;
        }
        if ((key.groups & omitted) == 0) {
            keys->key[n++] = key;
        }
    }
    keys->n = n;
}

bool legacy_keeps_outdated_copies(const struct reg *r)
{
    return legacy_lacks(r, FEATURE_CHECK_FOLLOWS_NAME);
}

bool legacy_move_invalidates_sessions(const struct reg *r)
{
    return legacy_lacks(r, FEATURE_OWNERSHIP);
}

bool legacy_invalidates_node_sessions_last(const struct reg *r)
{
    return legacy_lacks(r, FEATURE_RENAME_NOTICE);
}
