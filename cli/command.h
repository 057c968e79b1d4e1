/* The commands: one static description each, from which dispatch, usage, completion come.
 *
 * A new command needs a description in a cmd_*.c file and a row in CLI_COMMANDS: cli/README.md. */
#ifndef CLI_COMMAND_H_
#define CLI_COMMAND_H_

#include <stdbool.h>
#include <stddef.h>

#include "cli/http_options.h"

struct cli_call;

struct cli_command {
    const char *name;         /* "kv get" */
    const char *args;         /* what follows the name in the usage line: "[options] KEY" */
    const char *synopsis;     /* one line for lists */
    const char *help;         /* paragraphs for its own page */
    const char *example;      /* shell lines, printed without wrapping; tests run them */
    const struct flag *flags; /* its own; NULL = none */
    size_t values_size;       /* of the struct that they fill */
    bool http;                /* takes the flags of the HTTP client; call->client is ready */
    bool query;               /* takes -datacenter, -stale and -at too */
    bool long_running;        /* see struct http_client */
    int (*run)(struct cli_call *call); /* returns the exit status */
    /* Optional. Runs before call->client is created from @http, which it can change. Returns false
     * after it has printed an error. */
    bool (*prepare)(struct cli_call *call, struct http_flag_values *http);
};

/* One run of a command. */
struct cli_call {
    const struct cli_command *command;
    const char *program; /* as it was invoked: "rollcall" or "consul" */
    void *values;        /* the flags' struct, zeroed before parsing */
    struct http_client client;
    char **args; /* what follows the flags */
    int n_args;
};

/* ---- output.c ---- */

/* Writes text or JSON to standard output, escaped as ESCAPE_LINES (base/escape.h). Returns 0, or 1
 * when it cannot be written. Line feeds are kept, so add the server's text to @out with
 * escape_line() or a table. */
int cli_print(const struct buf *out);
int cli_print_text(const char *text);
/* As cli_print(), but writes @out unchanged. Only for data that programs need byte for byte. */
int cli_print_raw(const struct buf *out);
/* Writes complete lines of a stream, escaped as by cli_print(). Does not flush standard output and
 * reports nothing. Returns false when they cannot be written. */
bool cli_write_lines(struct slice lines);
/* Writes a message and a line feed to standard error, escaped as by cli_print(). Returns 1, the
 * exit status of a failed command. */
int cli_error(const char *fmt, ...) __attribute__((format(printf, 1, 2)));

/* The same for wrong arguments, with the line that shows the right ones. */
int cli_usage_error(const struct cli_call *call, const char *fmt, ...)
    __attribute__((format(printf, 2, 3)));
/* A switch that is on unless it was given as =false. */
bool cli_flag_enabled(const struct flag_notes *given);
/* For a command that takes none: 0, or 1 after the same complaint. */
int cli_no_arguments(const struct cli_call *call);

#endif
