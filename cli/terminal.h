/* The terminal of a command: its width, and confirmations. */
#ifndef CLI_TERMINAL_H_
#define CLI_TERMINAL_H_

#include <stdbool.h>

/* The description of the flag -yes, which every command with a confirmation has. */
#define CLI_YES_HELP "Do not ask for confirmation."

/* Returns true if a person can confirm: standard input and standard output are terminals. */
bool terminal_is_interactive(void);
/* Prints @question, and returns true if the reply on standard input is "yes". Otherwise it prints
 * that nothing was changed. */
bool terminal_ask(const char *question);
/* Like terminal_ask(), but returns true at once for a script, or if the flag @yes is set. */
bool terminal_confirm(bool yes, const char *question);

/* Columns of the terminal that standard output is; 0: it is none, and programs may read it. */
unsigned terminal_width(void);

#endif
