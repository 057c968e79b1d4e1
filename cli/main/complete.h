/* Completion of command lines: the shell asks this program what may come next (`complete -C`). */
#ifndef CLI_MAIN_COMPLETE_H_
#define CLI_MAIN_COMPLETE_H_

#include <stdbool.h>

#include "base/buf.h"
#include "base/err.h"

/* Append what may stand at the end of @line, which begins with the program's name: commands, words
 * of their names, flags; one a line. Nothing: the shell offers files. */
void complete_words(struct buf *out, const char *line);

/* Append the line by which bash and zsh ask @binary about @program. */
void complete_hook(struct buf *out, const char *binary, const char *program);

/* Add that to the start-up files of the user's shells, or take it out. Returns the exit status. */
int complete_install(const char *program, bool remove);

#endif
