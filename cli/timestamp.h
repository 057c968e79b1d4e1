/* Times on the command line, which are in the user's time zone. */
#ifndef CLI_TIMESTAMP_H_
#define CLI_TIMESTAMP_H_

#include "cli/command.h"

enum { TIMESTAMP_SIZE = 40 };

/* Converts *@value, the value of -@flag or NULL, to a form that servers accept. Returns false after
 * it has printed an error, if the value is invalid or in the future. */
bool timestamp_convert_flag(struct cli_call *call, const char *flag, const char **value);

/* Returns a server's @date unchanged for scripts. On a terminal, returns the local time in @text.
 */
const char *timestamp_format(const char *date, char text[TIMESTAMP_SIZE]);
/* Returns the name of the time zone of timestamp_format() on a terminal. */
const char *timestamp_zone(void);

#endif
