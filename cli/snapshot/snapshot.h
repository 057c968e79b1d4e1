/* What the commands for snapshots share. */
#ifndef CLI_SNAPSHOT_H_
#define CLI_SNAPSHOT_H_

#include <stdio.h>

#include "cli/command.h"
#include "registry/snapshot/archive.h"

/* The one argument, FILE; NULL: it was complained about. */
const char *cli_snapshot_argument(const struct cli_call *call);
/* How a snapshot is asked for. */
struct snapshot_wish {
    bool history; /* with the past */
    bool quiet;   /* no progress is shown */
};
#define CLI_HISTORY_HELP \
    "Include the history. Only servers that support history can restore such a snapshot."
/* Fetch a snapshot from the agent into the file @path, which gets that name when all of it is
 * there. On an error, or when the process is interrupted, nothing of it is left. */
int cli_snapshot_fetch(const struct http_client *c,
                       const char *path,
                       const struct snapshot_wish *wish,
                       struct archive_meta *meta,
                       struct errmsg *e);

/* The same to standard output, verified on its way: on an error what was written is worth nothing.
 */
int cli_snapshot_print(const struct http_client *c,
                       const struct snapshot_wish *wish,
                       struct errmsg *e);
/* Does the archive @path, which is good, hold history? */
bool cli_snapshot_has_past(const char *path);
/* What to GET for that. */
const char *cli_snapshot_path(const struct snapshot_wish *wish);
/* The archive @path, or the one on standard input for "-", to be read from its beginning, and again
 * after rewind(); fclose() it. NULL: errno says why. */
FILE *cli_snapshot_open(const char *path);

/* What rows under one name take. */
struct snapshot_size {
    const char *name;
    uint64_t count;
    uint64_t sum; /* bytes */
};

/* Keys that begin with @filter, counted together by the first @depth parts of their names. */
struct snapshot_keys {
    const char *filter;
    unsigned depth;
    struct snapshot_size *rows;
    size_t n;
    size_t room;
    uint64_t sum;
    struct json_t *by_name; /* -> number of the row */
};
/* E_NOMEM. */
int snapshot_keys_add(struct snapshot_keys *k, struct slice key, uint64_t size);
void snapshot_keys_fini(struct snapshot_keys *k);

#endif
