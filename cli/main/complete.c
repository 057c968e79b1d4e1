/* The words before the last one select a command, up to the first flag. A startup file is
 * replaced atomically. */
#include "cli/main/complete.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/durable.h"
#include "base/text/shell.h"
#include "cli/input.h"
#include "cli/main/command_table.h"

/* ---- candidates ---- */

/* Adds @word, if it starts with @typed and is not yet listed. */
static void complete_add(struct buf *out, struct slice typed, struct slice word)
{
    if (!slice_starts(word, typed)) {
        return;
    }
    for (size_t at = 0; at < out->len;) {
        const char *end = memchr(out->p + at, '\n', out->len - at);
        size_t n = (size_t)(end - (out->p + at)); /* each line has an end */
        if (slice_eq(slice_of(out->p + at, n), word)) {
            return;
        }
        at += n + 1;
    }
    buf_add_slice(out, word);
    buf_add_char(out, '\n');
}

static void complete_flags(struct buf *out, struct slice typed, const struct flag *flags)
{
    for (const struct flag *f = flags; f != NULL && f->name != NULL; f++) {
        char name[64];
        int n = snprintf(name, sizeof name, "-%s", f->name);
        if (f->help != NULL && n > 0 && (size_t)n < sizeof name) {
            complete_add(out, typed, slice_of(name, (size_t)n));
        }
    }
}

/* Removes the next word from @line and returns it. The result is empty at the end. */
static struct slice complete_next(struct slice *line)
{
    while (line->len > 0 && (line->p[0] == ' ' || line->p[0] == '\t')) {
        *line = slice_of(line->p + 1, line->len - 1);
    }
    size_t n = 0;
    while (n < line->len && line->p[n] != ' ' && line->p[n] != '\t') {
        n++;
    }
    struct slice word = slice_of(line->p, n);
    *line = slice_of(line->p + n, line->len - n);
    return word;
}

void complete_words(struct buf *out, const char *line)
{
    struct slice rest = slice_str(line);
    struct buf path = BUF_INIT; /* the words of a name, each followed by a space */
    (void)complete_next(&rest); /* the program */
    struct slice word;
    const size_t start = out->len;
    bool flags = false;
    for (word = complete_next(&rest); rest.len > 0; word = complete_next(&rest)) {
        flags = flags || (word.len > 0 && word.p[0] == '-');
        if (!flags) {
            buf_add_slice(&path, word);
            buf_add_char(&path, ' ');
        }
    }
    struct slice name = buf_ok(&path) ? buf_slice(&path) : slice_of(NULL, 0);
    for (size_t i = 0; i < cli_commands_count; i++) {
        const struct cli_command *c = cli_commands[i];
        size_t n = strlen(c->name);
        bool is_it = name.len > n && name.p[n] == ' ' && memcmp(name.p, c->name, n) == 0;
        if (is_it && word.len > 0 && word.p[0] == '-') {
            out->len = start; /* a subcommand follows its command, and replaces its flags */
            complete_add(out, word, SLICE_LIT("-help"));
            complete_flags(out, word, c->flags);
            complete_flags(out, word, c->api != CLI_NO_API ? cli_http_flags : NULL);
            complete_flags(out, word, c->api == CLI_QUERY_API ? cli_query_flags : NULL);
        } else if (!flags && !is_it && slice_starts(slice_str(c->name), name)) {
            struct slice more = slice_of(c->name + name.len, n - name.len);
            complete_add(out, word, complete_next(&more));
        }
    }
    buf_fini(&path);
}

/* ---- start-up files ---- */

void complete_hook(struct buf *out, const char *binary, const char *program)
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-+@:,";
    buf_add_str(out, "complete -o bashdefault -o default -C ");
    if (binary[strspn(binary, plain)] == '\0') {
        buf_add_str(out, binary);
    } else { /* The shell parses the command twice: in this line, and for each completion. */
        struct buf command = BUF_INIT;
        shell_quote(&command, slice_str(binary));
        shell_quote(out, buf_slice(&command));
        out->failed = out->failed || !buf_ok(&command);
        buf_fini(&command);
    }
    buf_printf(out, " %s\n", program);
}

/* Replaces the content of the file @path, and keeps its permissions. */
static int replace_file(const char *path, const struct buf *text)
{
    struct stat st;
    char real[PATH_MAX]; /* @path may be a symbolic link */
    struct errmsg e;
    if (realpath(path, real) == NULL || stat(real, &st) != 0) {
        return cli_error("cannot find %s: %s", path, strerror(errno));
    }
    struct durable_file file = {.path = real, .suffix = ".rollcall-new", .access = &st};
    return durable_replace(&file, buf_slice(text), &e) == 0 ? 0 : cli_error("%s", e.text);
}

/* Removes the lines of @hook from @text. Returns true if it found them. */
static bool drop_hook(struct buf *text, const struct buf *hook)
{
    bool any = false;
    for (size_t at = 0; hook->len > 0 && at + hook->len <= text->len;) {
        bool begins = at == 0 || text->p[at - 1] == '\n';
        if (begins && memcmp(text->p + at, hook->p, hook->len) == 0) {
            memmove(text->p + at, text->p + at + hook->len, text->len - at - hook->len);
            text->len -= hook->len;
            any = true;
        } else {
            at++;
        }
    }
    return any;
}

/* Adds or removes @hook in one startup file. Returns the exit status. */
static int change_file(struct cli_call *call, const char *path, const struct buf *hook, bool remove)
{
    struct buf *text = cli_buf(call);
    struct errmsg e = {""};
    if (input_file(path, text, &e) != 0) {
        return cli_error("%s", e.text);
    }
    if (drop_hook(text, hook) != remove) {
        return cli_error("%s: completion is %s installed there", path, remove ? "not" : "already");
    }
    if (!remove) {
        buf_add_str(text, text->len > 0 && text->p[text->len - 1] != '\n' ? "\n" : "");
        buf_add_slice(text, buf_slice(hook));
    }
    return buf_ok(text) ? replace_file(path, text) : cli_error("%s", err_text(E_NOMEM));
}

int complete_install(struct cli_call *call, bool remove)
{
    static const struct {
        const char *file, *before;
    } shells[] = {{".bashrc", ""}, {".zshrc", "autoload -U +X bashcompinit && bashcompinit\n"}};
    const char *home = getenv("HOME");
    char binary[PATH_MAX];
    ssize_t n = readlink("/proc/self/exe", binary, sizeof binary - 1);
    int status = 0;
    unsigned found = 0;
    for (size_t i = 0; n > 0 && home != NULL && i < 2; i++) {
        struct buf *hook = cli_buf(call);
        const char *path = cli_sprintf(call, "%s/%s", home, shells[i].file);
        binary[n] = '\0';
        buf_add_str(hook, shells[i].before);
        complete_hook(hook, binary, call->program);
        if (buf_ok(hook) && access(path, F_OK) == 0) {
            status |= change_file(call, path, hook, remove);
            found++;
        }
    }
    return found > 0 ? status
                     : cli_error(
                           "Did not find any shells to install: there is neither ~/.bashrc "
                           "nor ~/.zshrc");
}
