/* The comparison of an archive with the current state, before it is restored: which tokens the
 * restore adds and removes, which instances it adds or leaves out, and which splits and previews
 * it changes.
 *
 * It runs on the restore's thread and reads the store in short transactions. It never contains a
 * token's secret. */
#ifndef API_ENDPOINTS_SNAPSHOT_REPORT_H_
#define API_ENDPOINTS_SNAPSHOT_REPORT_H_

#include "api/snapshot/snapshot_lockout.h"
#include "base/hash_map.h"
#include "base/text/json.h"
#include "registry/core/reader.h"

enum {
    REPORT_TOKENS_MAX = 1000, /* listed in each direction; the counts are complete */
    REPORT_SPLITS_MAX = 1000,
    REPORT_PREVIEWS_MAX = 1000,
    REPORT_DESCRIPTION_MAX = 256 /* bytes */
};

struct report_tokens {
    uint64_t count;
    struct buf listed; /* accessor ID and description of each, as buf_put_bytes() writes them */
};

struct report_splits {
    uint64_t count;
    struct buf listed; /* service, current and saved split of each, by buf_put_bytes() */
};

struct report_previews {
    uint64_t count;
    struct buf listed; /* service, host, current and saved tag of each, by buf_put_bytes() */
};

/* Zeroed at first. */
struct restore_report {
    struct reg_reader *reader;
    bool restores_revoked; /* the restore has REG_RESTORE_REVOKED; set it before report_begin() */
    bool is_undo;          /* the archive is an undo copy; set it before report_begin() */
    bool keeps_management; /* the restore leaves the current management tokens unchanged */
    bool keeps_global;     /* the restore leaves the global tokens unchanged */
    bool has_replica;      /* the archive has ACLs that were replicated from a primary */
    struct buf kept;       /* u64 hash of the accessor ID of each token that both states have */
    bool disables_acls;    /* only the live state records that ACLs are enabled */
    bool locks_out;        /* because of revocations, no token would have acl:write */
    struct lockout lockout;
    struct report_tokens restored;
    struct report_tokens removed;
    struct report_tokens revoked; /* they stay deleted */
    uint64_t deregistered;        /* instances that stay deregistered */
    struct hash_map saved_keys;   /* the hashes of the archive's keys of splits and previews */
    struct report_splits changed_splits;
    struct report_splits kept_splits; /* they differ from the archive, and stay as they are */
    struct buf current_splits;        /* the row of each split that stays, by buf_put_bytes() */
    uint64_t n_current_splits;
    struct report_previews changed_previews;
};

/* Starts the comparison. @is_secondary: the restore has REG_RESTORE_SECONDARY. Returns 0, E_FULL or
 * E_NOMEM. */
int report_begin(struct restore_report *report, struct reg *store, bool is_secondary);
/* Compares one valid row of the archive's table "acl". */
void report_add_acl(struct restore_report *report, struct slice row);
/* Compares one valid row of the archive's table "kv". Returns true if it must not be restored: a
 * traffic split whose service has a current one or would stop, or the report of a retired snapshot
 * agent. */
bool report_add_key(struct restore_report *report, struct slice row);
/* Returns true, and counts the instance, if this cluster has recorded the deregistration of the
 * instance in @row, a valid row of the archive's table "services". */
bool report_is_deregistered(struct restore_report *report, struct slice row);
/* Ends the comparison on the same thread. If @find_removed, it first lists the tokens that the
 * archive lacks. Returns 0 or E_NOMEM. */
int report_end(struct restore_report *report, bool find_removed);
/* Appends the members of the report to an open JSON object. */
void report_render(const struct restore_report *report, struct json *j);
void report_fini(struct restore_report *report);

#endif
