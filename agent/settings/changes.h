/* Uses the `change` column of the rows: the settings that need a restart, those that a reload
 * applies, and those that servers compare. All configurations here must be finished. */
#ifndef AGENT_SETTINGS_CHANGES_H_
#define AGENT_SETTINGS_CHANGES_H_

#include "agent/settings/config.h"
#include "base/buf.h"

/* Appends the names of the settings that differ and need a restart, separated by ", ". */
void config_list_restart_changes(struct buf *out,
                                 const struct config *running,
                                 const struct config *fresh);

/* Copies the reloadable settings of one struct. @part is @c or a struct inside it, and @out is
 * another struct of the same type and @size. Strings and arrays are borrowed from @c. */
void config_copy_reloadable(void *out, const struct config *c, const void *part, size_t size);

/* Returns @running with the reloadable settings and the warnings of @fresh. The result borrows
 * from both, and owns no memory. */
struct config config_after_reload(const struct config *running, const struct config *fresh);

/* Appends a line "name=value" for each non-empty setting that must match on all servers. The format
 * is that of raft/net/shared.h. */
void config_format_shared(struct buf *out, const struct config *c);

#endif
