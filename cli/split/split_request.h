/* Reads and writes the split of the service that is the command's first argument. */
#ifndef CLI_SPLIT_SPLIT_REQUEST_H_
#define CLI_SPLIT_SPLIT_REQUEST_H_

#include "cli/request.h"
#include "registry/routes/route_split.h"

/* What a command that waits cannot know about a split that applies to lookups. */
#define SPLIT_LOOKUPS_NOTE                                                                   \
    "Client agents do not confirm a change. Cached DNS responses (until their TTL expires) " \
    "and open connections can still reach the previous instances."

/* The options of a write. The strings can be NULL. */
struct split_write {
    const char *cas, *note;
    bool force;
    bool skips_unreachable;    /* for split_servers_wait() */
    enum split_option lookups; /* SPLIT_OPTION_ABSENT keeps the stored value */
};

/* Returns the split in the JSON @text as "stable=95 canary=5", or "" if @text is NULL or invalid.
 */
const char *split_summary(struct cli_call *call, const char *text);
/* Returns the ModifyIndex of @split as the value of ?cas. It is "0" if @split is NULL. */
const char *split_index(struct cli_call *call, const json_t *split);
/* Returns true if @split, which can be NULL, applies to lookups and to no gateway. */
bool split_is_only_for_lookups(const json_t *split);

/* Reads the split. The result's `json` is NULL if the service has none. Returns NULL after it has
 * printed an error, which includes a summary that differs from @expected, unless that is NULL. */
const struct cli_request *split_read(struct cli_call *call, const char *expected);
/* Prints that another client has stored @found, or has deleted the split if that is NULL. Returns
 * 1. */
int split_report_conflict(struct cli_call *call, const json_t *found);
/* Stores the tags and weights in the array @groups, or keeps the stored ones if it is NULL. Returns
 * the stored split as split_read() does, or NULL after it has printed an error. */
const struct cli_request *split_store(struct cli_call *call,
                                      json_t *groups,
                                      const struct split_write *write);
/* Deletes the split, and warns about routes that only it marks as previews. Returns false after it
 * has printed an error. */
bool split_remove(struct cli_call *call, const struct split_write *write);

#endif
