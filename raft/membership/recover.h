/* Recovery: a majority of the servers is lost for good, and a survivor goes on with what it has.
 *
 * A survivor that is stopped gets a new configuration: an entry of type RAFT_CHANGE behind its log,
 * with a term above every term that log and vote have seen. So the entries that it has, also those
 * of which it never learned that they were committed, become those of the new cluster; what only
 * the lost servers had is gone. The library's own raft_recover() writes term 1, with which the
 * recovered server has the older log than any other (raft/README.md, S9).
 *
 * Several survivors may be given the same new configuration, each on its own. Their entries then
 * have terms that stand in the order of the last terms of their logs, so that the election among
 * them finds the one that has most, as it always does (Raft thesis 3.6.1).
 *
 * Reads and writes files, on one thread; no other process may use the directory. */
#ifndef RAFT_RECOVER_H_
#define RAFT_RECOVER_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

enum { RECOVER_SERVERS_MAX = 64, RECOVER_ADDRESS = 128 };
/* The current term exceeds that of the new entry by this much, so that no election among the
 * survivors uses the term of another survivor's entry. */
enum { RECOVER_TERM_GAP = 65536 };

struct recover_server {
    uint64_t id;
    char address[RECOVER_ADDRESS]; /* "host:port", NUL-terminated */
    bool voter;
};

/* What a raft directory holds. */
struct recover_state {
    uint64_t last_index;
    uint64_t last_term;
    uint64_t previous_term; /* of the entry before the last, or of the snapshot if that is higher */
    uint64_t term; /* the vote's, which may be above last_term */
    uint64_t snapshot_index;
    uint64_t configuration_index; /* of the newest configuration, committed or not */
    bool is_diverged;             /* it has the marker of raft/admission/files.h */
    unsigned n_servers;
    struct recover_server servers[RECOVER_SERVERS_MAX];
};

/* Read the directory @dir of the server @id, as a start of it does: what a crash left torn is
 * mended, nothing else is changed. E_NOTFOUND: there is no log; the errors of logstore_open() and
 * votefile_open(). */
int recover_look(const char *dir, uint64_t id, struct recover_state *out, struct errmsg *e);

/* Make the @n servers at @servers the configuration. *@now is what the directory holds afterwards.
 * E_INVAL: ids or addresses occur twice, are empty, or @id is not among the servers, or nobody
 * votes; nothing was changed. Else as above, or the error of a failed write, after which it may be
 * done or not: do it again. */
int recover_apply(const char *dir,
                  uint64_t id,
                  const struct recover_server *servers,
                  unsigned n,
                  struct recover_state *now,
                  struct errmsg *e);

/* Returns the member @id of @state, or NULL. */
const struct recover_server *recover_find_server(const struct recover_state *state, uint64_t id);

/* Returns the term of the entry that recover_apply() appends. Pure. */
uint64_t recover_term(uint64_t current_term, uint64_t last_term);

/* Is this the configuration that @state ends with already? Never for a diverged server. */
bool recover_is_done(const struct recover_state *state,
                     const struct recover_server *servers,
                     unsigned n);

#endif
