/* The defaults of a package, unit or image. The operator's settings take precedence over them. */
#ifndef AGENT_CONFIG_PACKAGED_DEFAULTS_H_
#define AGENT_CONFIG_PACKAGED_DEFAULTS_H_

#include <dirent.h>

#include "agent/settings/config.h"
#include "base/text/flags.h"

/* Loads the KEY=VALUE items of the flag -default. A VALUE of @PATH is read from a file. Call it
 * before the configuration files are loaded. Returns E_INVAL for an invalid item. */
int packaged_defaults_load(struct config *c, const struct flag_list *defaults, struct errmsg *e);

/* Replaces the data_dir of @c with @default_dir and adds a warning, if @default_dir is another
 * directory and contains an agent's data. @default_dir is NULL or lives as long as @c. */
void packaged_defaults_keep_data(struct config *c, const char *default_dir);

/* Returns E_INVAL if the finished @c would open the API of a new server to other hosts, and the
 * operator has not decided on ACLs. Call it if -default has set client_addr, as the images do. */
int packaged_defaults_check_access(const struct config *c, struct errmsg *e);

/* Returns true if @directory has the packages' rollcall.json, and the operator has not edited it.
 */
bool packaged_file_is_unedited(const char *directory);

/* Moves the packages' rollcall.json to the front of the @count @names in @directory, unless the
 * operator has edited it. */
void packaged_defaults_sort_first(const char *directory, struct dirent **names, int count);

#endif
