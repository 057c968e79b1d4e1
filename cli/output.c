/* What commands print, and how they complain: declared in command.h. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/escape.h"
#include "cli/command.h"

static bool write_escaped(FILE *to, struct slice text)
{
    struct buf safe = BUF_INIT;
    escape_add(&safe, text, ESCAPE_LINES);
    const bool ok = buf_ok(&safe) && (safe.len == 0 || fwrite(safe.p, 1, safe.len, to) == safe.len);
    buf_fini(&safe);
    return ok;
}

bool cli_write_lines(struct slice lines)
{
    return write_escaped(stdout, lines);
}

static int print(const struct buf *out, bool raw)
{
    if (!buf_ok(out)) {
        return cli_error("%s", err_text(E_NOMEM));
    }
    bool ok = out->len == 0 || (raw ? fwrite(out->p, 1, out->len, stdout) == out->len
                                    : cli_write_lines(buf_slice(out)));
    ok = fflush(stdout) == 0 && ok;
    return ok ? 0 : cli_error("cannot write to standard output");
}

int cli_print(const struct buf *out)
{
    return print(out, false);
}

int cli_print_raw(const struct buf *out)
{
    return print(out, true);
}

int cli_print_text(const char *text)
{
    struct buf out = BUF_INIT;
    buf_add_str(&out, text);
    int rc = cli_print(&out);
    buf_fini(&out);
    return rc;
}

int cli_error(const char *fmt, ...)
{
    char *text;
    va_list ap;
    va_start(ap, fmt);
    const int n = vasprintf(&text, fmt, ap);
    va_end(ap);
    if (n < 0 || !write_escaped(stderr, slice_of(text, (size_t)n))) {
        (void)fputs(err_text(E_NOMEM), stderr); /* nowhere is left to report a failure */
    }
    free(n < 0 ? NULL : text);
    (void)fputc('\n', stderr);
    return 1;
}

int cli_usage_error(const struct cli_call *call, const char *fmt, ...)
{
    char text[512]; /* a sentence, and at most one word of the command line */
    bool late = false;
    va_list ap;
    va_start(ap, fmt);
    (void)vsnprintf(text, sizeof text, fmt, ap);
    va_end(ap);
    for (int i = 0; i < call->n_args; i++) {
        late = late || (call->args[i][0] == '-' && call->args[i][1] != '\0');
    }
    return cli_error("%s; usage: %s %s %s%s", text, call->program, call->command->name,
                     call->command->args, late ? " (options must come before arguments)" : "");
}

bool cli_flag_enabled(const struct flag_notes *given)
{
    return given->n == 0 || strcmp(given->items[given->n - 1].value, "true") == 0;
}

int cli_no_arguments(const struct cli_call *call)
{
    return call->n_args == 0
               ? 0
               : cli_usage_error(call, "Too many arguments (expected 0, got %d)", call->n_args);
}
