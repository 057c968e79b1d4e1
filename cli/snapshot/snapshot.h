/* The parts that the `snapshot` commands share. */
#ifndef CLI_SNAPSHOT_H_
#define CLI_SNAPSHOT_H_

#include <stdio.h>

#include "base/vector.h"
#include "cli/request.h"
#include "registry/snapshot/archive.h"

/* The messages for a command whose only argument is FILE. */
#define SNAPSHOT_FILE_MISSING "Missing FILE argument"
#define SNAPSHOT_FILE_EXTRA "Too many arguments (expected 1, got %d)"

struct snapshot_options {
    bool history; /* includes the history */
    bool quiet;   /* shows no progress */
};

#define CLI_HISTORY_HELP "Include the history."

/* Returns the request for a snapshot, which streams the body to @transfer. */
struct cli_request *cli_snapshot_request(struct cli_call *call,
                                         const struct snapshot_options *options,
                                         const struct http_transfer *transfer);

/* Downloads a snapshot, and renames it to @path when it is complete. An error or an interrupt
 * leaves no file. */
int cli_snapshot_fetch(struct cli_call *call,
                       const char *path,
                       const struct snapshot_options *options,
                       struct archive_meta *meta,
                       struct errmsg *e);

/* Streams a snapshot to standard output and verifies it. After an error, the output is unusable.
 * Returns the exit status. */
int cli_snapshot_print(struct cli_call *call, const struct snapshot_options *options);

/* Opens the archive @path, or a seekable copy of standard input for "-". The caller closes it.
 * Returns NULL and sets errno after an error. */
FILE *cli_snapshot_open(const char *path);
/* Like cli_snapshot_open(), but also copies a pipe that @path names, such as /dev/stdin. */
FILE *cli_snapshot_open_seekable(const char *path);

/* The number and the size of the rows that have one name. */
struct snapshot_size {
    const char *name;
    uint64_t count;
    uint64_t sum; /* bytes */
};

/* The keys that start with `filter`, grouped by the first `depth` parts of their names. */
struct snapshot_keys {
    const char *filter;
    unsigned depth;
    VECTOR(struct snapshot_size) rows;
    uint64_t sum;
    struct json_t *by_name; /* maps a name to its position in `rows` */
};
/* Counts one key. Returns 0 or E_NOMEM. */
int snapshot_keys_add(struct snapshot_keys *k, struct slice key, uint64_t size);
void snapshot_keys_fini(struct snapshot_keys *k);

#endif
