/* Read-only access to the files of a Consul agent's data directory.
 *
 * The files contain tokens, so no error message quotes their content. */
#ifndef AGENT_IMPORT_CONSUL_FILES_H_
#define AGENT_IMPORT_CONSUL_FILES_H_

#include "base/buf.h"
#include "base/err.h"
#include "base/vector.h"

enum {
    CONSUL_FILE_SIZE_MAX = 1024 * 1024, /* bytes */
    CONSUL_FOLDER_FILES_MAX = 50000
};

/* The names of a folder's files, sorted. */
struct consul_listing {
    VECTOR(char *) names;
};

/* Verifies that @dir is the data directory of a Consul agent. Otherwise @e has the cause and the
 * fix. */
int consul_files_verify(const char *dir, struct errmsg *e);

/* Lists @folder of @dir without its subfolders. A missing folder is empty. The caller calls
 * consul_listing_fini(), also after an error. E_TOOBIG: it has too many files. */
int consul_files_list(const char *dir,
                      const char *folder,
                      struct consul_listing *out,
                      struct errmsg *e);
void consul_listing_fini(struct consul_listing *listing);

/* Returns true for the name of a file that Consul was still writing when it stopped. */
bool consul_files_is_temporary(const char *name);

/* Loads the file @name of @dir into the empty @out, as UTF-8. E_NOTFOUND: it does not exist.
 * E_CORRUPT: it is empty, too large, not text or not a regular file. */
int consul_files_load(const char *dir, const char *name, struct buf *out, struct errmsg *e);

/* Returns the Unix time at which the file was last written, or 0. */
int64_t consul_files_modified_ns(const char *dir, const char *name);

/* The files that a running Consul agent writes: its registrations and its gossip state. */
struct consul_fingerprint {
    uint64_t hash;       /* of their names and contents, so that a copy has the same one */
    int64_t modified_ns; /* of the newest one; 0: there is none */
};
/* Returns the fingerprint of the readable files in @dir. */
struct consul_fingerprint consul_files_fingerprint(const char *dir);

#endif
