/* Reads files and flags into a configuration, and validates the result.
 *
 * Loading checks each key's name and type against the rows of agent/settings/. An error names the
 * source, the line and the key. config_sources.h loads all sources of an agent in their order. */
#ifndef AGENT_CONFIG_LOADER_H_
#define AGENT_CONFIG_LOADER_H_

#include "agent/config/definitions.h"
#include "agent/config/watch_config.h"
#include "agent/settings/config.h"

/* Loads one file. @format is "json", "hcl", or "" to use the file's suffix. */
int config_load_file(struct config *c, const char *path, const char *format, struct errmsg *e);

/* Appends the .json and .hcl files of the directory @path to @files in name order. @c owns the
 * paths and gets warnings about skipped entries. Fails if one of the files is unreachable or is not
 * a regular file. */
int config_list_directory(struct config *c,
                          const char *path,
                          struct config_list *files,
                          struct errmsg *e);

/* Fails if a reload cannot read @path. A pipe would block, or appear to be an empty file. */
int config_check_rereadable(const char *path, struct errmsg *e);

/* Loads one file, or the files of config_list_directory(). */
int config_load_path(struct config *c, const char *path, const char *format, struct errmsg *e);

/* Load JSON and HCL text. @origin names the source in messages. */
int config_load_text(struct config *c,
                     const char *text,
                     size_t len,
                     const char *origin,
                     struct errmsg *e);
int config_load_hcl(struct config *c, struct slice text, const char *origin, struct errmsg *e);

/* Sets @key, or adds an item to it, from the @text of the flag @origin. */
int config_set_text(struct config *c,
                    const char *key,
                    const char *text,
                    const char *origin,
                    struct errmsg *e);

/* Validates @c and sets its derived members. Call it once, after the last source. Returns the first
 * error. */
int config_finish(struct config *c, struct errmsg *e);

#endif
