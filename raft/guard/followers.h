/* What a leader knows of the others: how far each log agrees with ours, and when it answered last.
 * Pure; core thread only.
 *
 * Of one term: everything is forgotten when the term changes. From it follow the lease for default
 * reads (Raft thesis 6.4.1: a majority answered lately, so nobody else can have been elected yet),
 * and to whom the news of a commit can be sent. */
#ifndef RAFT_FOLLOWERS_H_
#define RAFT_FOLLOWERS_H_

#include <stdbool.h>
#include <stdint.h>

enum { FOLLOWERS_MAX = 64 };

struct follower {
    uint64_t id;
    uint64_t match;    /* its log equals ours up to here */
    uint64_t heard_ms; /* when it answered last */
    uint64_t told;     /* the commit index it was told last */
    uint64_t short_ms; /* since when its log has ended before @match, or 0 */
};

struct followers {
    uint64_t term;
    unsigned n;
    struct follower at[FOLLOWERS_MAX];
};

/* Server @id answered in @term at @now_ms; @match: as above, 0 when it refused. Answers of more
 * than FOLLOWERS_MAX servers are not kept. */
void followers_heard(struct followers *f,
                     uint64_t term,
                     uint64_t id,
                     uint64_t match,
                     uint64_t now_ms);
/* Records that the log of @follower ends at @last, according to an acknowledgment or a rejection.
 * Returns true if it has lacked acknowledged entries for @limit_ms, as after a restore of its disk.
 * A single response proves nothing, because it can be an old one. */
bool follower_has_lost_entries(struct follower *follower,
                               uint64_t last,
                               bool is_rejection,
                               uint64_t now_ms,
                               uint64_t limit_ms);
/* What is known of @id in @term; NULL when it has not answered. */
struct follower *followers_find(struct followers *f, uint64_t term, uint64_t id);
/* The moment at which a majority of @voters, @self (which answers itself at @now_ms) included if it
 * is one, had answered in @term; 0 when no majority has. */
uint64_t followers_majority(const struct followers *f,
                            uint64_t term,
                            uint64_t self,
                            uint64_t now_ms,
                            const uint64_t *voters,
                            unsigned n);

#endif
