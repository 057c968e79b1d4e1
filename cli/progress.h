/* How far a long command is, on standard error: on a terminal one line that renews itself, else a
 * line every 10 s. */
#ifndef CLI_PROGRESS_H_
#define CLI_PROGRESS_H_

#include <stdbool.h>
#include <stdint.h>

#define CLI_QUIET_HELP "Do not print progress."

struct cli_progress {
    const char *doing; /* "Saving"; borrowed; NULL: say nothing */
    /* Private. */
    bool terminal;
    bool shown;
    uint64_t began_ns;
    uint64_t next_ns;
};

void cli_progress_begin(struct cli_progress *p, const char *doing, bool quiet);
/* To be called often. @size 0: not known yet. */
void cli_progress_at(struct cli_progress *p, uint64_t done, uint64_t size);
/* Take the line away, so that something else may be printed. Harmless when there is none. */
void cli_progress_end(struct cli_progress *p);

#endif
