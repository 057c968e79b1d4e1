/* The processes that outlive the program: the server behind a wrapper, the successor of a server
 * that has upgraded itself, and helpers. */
#ifndef CLI_RUN_RUN_LEFTOVERS_H_
#define CLI_RUN_RUN_LEFTOVERS_H_

#include "cli/run/run_stop.h"

/* Makes a process the program if the previous one has exited by itself, with status 0, and has left
 * its port to that process. Returns false if there is no such successor. */
bool run_leftovers_adopt_successor(struct run_stop *stop);

/* Stops all processes that the program has left. After a requested stop of a wrapper, its servers
 * first receive the stop signal, unless they are already stopping, and have no time limit. A
 * further request is passed on to them. */
void run_leftovers_stop(struct run_stop *stop);

#endif
