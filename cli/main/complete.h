/* Shell completion. The shell runs this program to get the candidates (`complete -C`). */
#ifndef CLI_MAIN_COMPLETE_H_
#define CLI_MAIN_COMPLETE_H_

#include "cli/command.h"

/* Appends a line for each command word or flag that can complete @line, which starts with the
 * program's name. Without a candidate, the shell offers files. */
void complete_words(struct buf *out, const char *line);

/* Appends the line that makes bash and zsh run @binary to complete @program. */
void complete_hook(struct buf *out, const char *binary, const char *program);

/* Adds that line to the user's startup files, or removes it. Returns the exit status. */
int complete_install(struct cli_call *call, bool remove);

#endif
