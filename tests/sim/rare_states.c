/* Counts the runs that reach each state which the admission rules handle. A rule that no run
 * reaches is not tested, however many seeds pass. Each run is a process, so the counts are shared
 * memory. */
#include <stdio.h>
#include <sys/mman.h>

#include "tests/sim/sim.h"

static const struct {
    const char *name;
    enum mode mode; /* a sweep in this mode must reach the state */
} states[RARE_STATES] = {
    [RARE_REUSED_TERM] = {"a term with two IDs", MODE_DISASTERS},
    [RARE_COMMITTED_CONFLICT] = {"conflicting committed entries", MODE_DISASTERS},
    [RARE_LEADER_CONFLICT] = {"a leader that lacks committed entries", MODE_DISASTERS},
    [RARE_RECOVERY_REFUSED] = {"a recovery beside a quorum", MODE_DISASTERS},
    [RARE_RECOVERY_IGNORED] = {"a recovered server that is ignored", MODE_DISASTERS},
    [RARE_RECOVERY_AWAITED] = {"a lost server that abstains", MODE_DISASTERS},
    [RARE_EXIT_MORE_RECOVERIES] = {"an exit for a leader with more recoveries", MODE_DISASTERS},
    [RARE_EXIT_EQUAL_RECOVERIES] = {"an exit for a leader with as many recoveries", MODE_DISASTERS},
    [RARE_EXIT_FEWER_RECOVERIES] = {"an exit after a mistaken recovery", MODE_DISASTERS},
    [RARE_VOTE_DURING_TRANSFER] = {"a vote for a store that is ahead of its log", MODE_REVERTS},
    [RARE_LEADER_DURING_TRANSFER] = {"a sole voter whose store is ahead of its log",
                                     MODE_DISASTERS},
    [RARE_LACKS_COMMITTED] = {"a candidate that lacks committed entries", MODE_REVERTS},
    [RARE_USED_TERM] = {"a second election in one term", MODE_REVERTS},
    [RARE_SHORTER_LOG] = {"a candidate with a shorter log at a start", MODE_REVERTS},
    [RARE_UNHEARD_VOTER] = {"a vote before all voters are heard", MODE_REVERTS},
    [RARE_EMPTY_MAJORITY] = {"a recovery after disks were emptied", MODE_REVERTS},
    [RARE_NEWEST_IN_TRANSFER] = {"the newest data in an unfinished transfer", MODE_REVERTS},
};

static unsigned *counts;
static bool is_reached[RARE_STATES]; /* by this run */

void rare_states_init(void)
{
    void *memory = mmap(NULL, RARE_STATES * sizeof *counts, PROT_READ | PROT_WRITE,
                        MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    counts = must(memory == MAP_FAILED ? NULL : memory);
}

void rare_state_reached(enum rare_state state)
{
    if (!is_reached[state]) {
        is_reached[state] = true;
        counts[state]++;
        trace(w.running, "reaches %s", states[state].name);
    }
}

unsigned rare_states_report(enum mode mode)
{
    unsigned n_missed = 0;
    for (unsigned i = 0; i < RARE_STATES; i++) {
        if (states[i].mode == mode) {
            printf("%s %5u runs: %s\n", counts[i] == 0 ? "MISSED " : "reached", counts[i],
                   states[i].name);
            n_missed += counts[i] == 0 ? 1 : 0;
        }
    }
    return n_missed;
}
