/* Prints a response in the format that -format selects, and explains missing results. */
#ifndef CLI_SHOW_H_
#define CLI_SHOW_H_

#include "cli/request.h"

/* Appends the text form of @root. */
typedef void cli_formatter(struct buf *out, const json_t *root);

/* @format is the value of -format, here and below. It is NULL without the flag. */
bool cli_format_is_json(const char *format);
bool cli_format_is_valid(const char *format);
/* Like cli_format_is_valid(), and prints an error for an invalid format. */
bool cli_format_check(const char *format);

/* Prints @root as JSON, or with @pretty. Returns the exit status. */
int cli_show_json(struct cli_call *call,
                  const char *format,
                  const json_t *root,
                  cli_formatter *pretty);
/* Sends @q and prints its response. @noun names the result in errors. Returns the exit status. */
int cli_show(struct cli_request *q, const char *format, const char *noun, cli_formatter *pretty);
/* Like cli_show(), and reports the results that ACLs or the limits of history have omitted. */
int cli_show_list(struct cli_request *q,
                  const char *format,
                  const char *noun,
                  cli_formatter *pretty);

/* Reports that ACLs have hidden results of @q. Returns 1 if they have hidden all, and otherwise 0.
 */
int cli_report_filtered(const struct cli_request *q, const char *noun);

#endif
