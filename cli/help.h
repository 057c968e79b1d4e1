/* Help pages: one for each command, and one for the options that most commands share.
 *
 * docs/generate/cli.py and deploy/man/commands parse these pages. A section title starts in the
 * first column, and all other text is indented. */
#ifndef CLI_HELP_H_
#define CLI_HELP_H_

#include "base/buf.h"
#include "cli/command.h"

/* Appends the usage, description, example and options of @cmd. Common options are only named. */
void help_command(struct buf *out, const char *program, const struct cli_command *cmd);

/* Appends the page `help options`, which describes the common options and the environment. */
void help_common_options(struct buf *out);

#endif
