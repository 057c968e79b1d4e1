/* The table of commands, and the way from argv to one of them. */
#include "cli/main/dispatch.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/suggest.h"
#include "cli/help.h"
#include "cli/main/command_table.h"
#include "cli/main/complete.h"
#include "cli/timestamp.h"

extern const struct cli_command cli_version;

enum { STATUS_UNKNOWN = 127 }; /* what Consul exits with when there is no such command */
enum { NAME_WIDTH = 13 };      /* minimum width of the name column in command lists */

static bool is_help(const char *word)
{
    return strcmp(word, "-h") == 0 || strcmp(word, "-help") == 0 || strcmp(word, "--help") == 0 ||
           strcmp(word, "help") == 0;
}

static bool is_version(const char *word)
{
    return strcmp(word, "-v") == 0 || strcmp(word, "-version") == 0 ||
           strcmp(word, "--version") == 0;
}

/* Usage text to standard error, without its last newline, which cli_error() adds. */
static void print_usage_error(const struct buf *out)
{
    size_t n = out->len > 0 && out->p[out->len - 1] == '\n' ? out->len - 1 : out->len;
    (void)cli_error("%.*s", (int)n, out->p); /* the caller's status says more */
}

/* How many words of argv the command's name takes; 0 when it is another command. */
static int command_match(const char *name, int argc, char **argv)
{
    int words = 0;
    for (;; words++) {
        size_t n = strcspn(name, " ");
        if (words == argc || strlen(argv[words]) != n || memcmp(argv[words], name, n) != 0) {
            return 0;
        }
        if (name[n] == '\0') {
            return words + 1;
        }
        name += n + 1;
    }
}

static const struct cli_group *find_group(const char *word)
{
    for (size_t i = 0; i < cli_groups_count; i++) {
        if (strcmp(cli_groups[i].name, word) == 0) {
            return &cli_groups[i];
        }
    }
    return NULL;
}

static void command_add_row(struct buf *out, size_t width, const char *name, const char *synopsis)
{
    buf_printf(out, "    %-*s  %s\n", (int)width, name, synopsis);
}

static void top_usage(struct buf *out, const char *program)
{
    buf_printf(out,
               "Usage: %s [--version] [--help] <command> [<args>]\n\nAvailable commands are:\n",
               program);
    const struct cli_group *last = NULL;
    for (size_t i = 0; i < cli_commands_count; i++) {
        const struct cli_command *cmd = cli_commands[i];
        const char *space = strchr(cmd->name, ' ');
        if (space == NULL) {
            command_add_row(out, NAME_WIDTH, cmd->name, cmd->synopsis);
            last = find_group(cmd->name); /* a command can have subcommands */
            continue;
        }
        char word[32];
        (void)snprintf(word, sizeof word, "%.*s", (int)(space - cmd->name), cmd->name);
        const struct cli_group *group = find_group(word);
        if (group != NULL && group != last) {
            command_add_row(out, NAME_WIDTH, group->name, group->synopsis);
            last = group;
        }
    }
    buf_printf(out,
               "\nRun `%s <command> --help` for the options and an example of a command.\n"
               "Run `%s help options` for the common options and environment variables.\n",
               program, program);
}

/* Returns the name of @cmd within @group, or NULL if @cmd is not in the group. */
static const char *subcommand_name(const struct cli_command *cmd, const struct cli_group *group)
{
    const size_t n = strlen(group->name);
    return strncmp(cmd->name, group->name, n) == 0 && cmd->name[n] == ' ' ? cmd->name + n + 1
                                                                          : NULL;
}

/* Appends nothing if @group is NULL. */
static void add_subcommands(struct buf *out, const struct cli_group *group)
{
    if (group == NULL) {
        return;
    }
    buf_add_str(out, "\nSubcommands:\n");
    size_t width = NAME_WIDTH;
    for (size_t i = 0; i < cli_commands_count; i++) {
        const char *name = subcommand_name(cli_commands[i], group);
        if (name != NULL && strlen(name) > width) {
            width = strlen(name);
        }
    }
    for (size_t i = 0; i < cli_commands_count; i++) {
        const char *name = subcommand_name(cli_commands[i], group);
        if (name != NULL) {
            command_add_row(out, width, name, cli_commands[i]->synopsis);
        }
    }
}

static void group_usage(struct buf *out, const char *program, const struct cli_group *group)
{
    buf_printf(out, "Usage: %s %s <subcommand> [options] [args]\n\n  %s.\n", program, group->name,
               group->synopsis);
    add_subcommands(out, group);
}

/* The flag groups of a command; returns how many of the three there are. */
static size_t flag_groups(const struct cli_command *cmd,
                          void *values,
                          struct http_flag_values *http,
                          struct flag_group out[3])
{
    size_t n = 0;
    if (cmd->flags != NULL) {
        out[n++] = (struct flag_group){"Command Options", cmd->flags, values};
    }
    if (cmd->http) {
        out[n++] = (struct flag_group){"HTTP API Options", cli_http_flags, http};
    }
    if (cmd->query) {
        out[n++] = (struct flag_group){"Query Options", cli_query_flags, http};
    }
    return n;
}

/* Commands of Consul that are not here on purpose. */
static const struct {
    const char *name, *why;
} left_out[] = {
#define MESH "it is part of the service mesh, which Rollcall does not implement"
#define ENTERPRISE "it is a Consul Enterprise feature, which Rollcall does not implement"
    {"config", MESH},
    {"connect", MESH},
    {"exec",
     "Rollcall does not run commands on remote machines; use a tool such as ssh or Ansible"},
    {"exported-services", MESH},
    {"intention", MESH},
    {"license", ENTERPRISE},
    {"namespace", ENTERPRISE},
    {"operator area", ENTERPRISE},
    {"operator audit", ENTERPRISE},
    {"operator license", ENTERPRISE},
    {"operator segment", ENTERPRISE},
    {"operator utilization", ENTERPRISE},
    {"partition", ENTERPRISE},
    {"peering", MESH},
    {"resource", MESH},
    {"services export", MESH},
    {"services exported-services", MESH},
    {"troubleshoot proxy", MESH},
    {"troubleshoot upstreams", MESH},
#undef MESH
#undef ENTERPRISE
};

static int unknown_command(const char *program, int argc, char **argv)
{
    for (size_t i = 0; i < sizeof left_out / sizeof left_out[0]; i++) {
        if (command_match(left_out[i].name, argc, argv) > 0) {
            return cli_error("`%s %s` is not supported: %s", program, left_out[i].name,
                             left_out[i].why);
        }
    }
    struct buf out = BUF_INIT;
    const struct cli_group *group = find_group(argv[0]);
    struct suggest s = suggest_for(group != NULL && argc > 1 ? argv[1] : argv[0]);
    size_t skip = group == NULL ? 0 : strlen(group->name) + 1;
    for (size_t i = 0; i < cli_commands_count; i++) {
        const char *name = cli_commands[i]->name;
        if (group == NULL || (strncmp(name, group->name, skip - 1) == 0 && name[skip - 1] == ' ')) {
            suggest_try(&s, name + skip);
        }
    }
    for (size_t i = 0; group == NULL && i < cli_groups_count; i++) {
        suggest_try(&s, cli_groups[i].name);
    }
    if (group == NULL) {
        buf_printf(&out, "Unknown command: %s\n", argv[0]);
        if (s.best == NULL) {
            top_usage(&out, program);
        } else {
            buf_printf(&out, "Did you mean `%s %s`?\n", program, s.best);
        }
    } else if (s.best != NULL && argc > 1) {
        buf_printf(&out, "Unknown command: %s %s\nDid you mean `%s %s %s`?\n", argv[0], argv[1],
                   program, argv[0], s.best);
    } else {
        group_usage(&out, program, group);
    }
    print_usage_error(&out);
    buf_fini(&out);
    return group == NULL ? STATUS_UNKNOWN : 1;
}

static int show_help(const char *program, int argc, char **argv)
{
    struct buf out = BUF_INIT;
    const struct cli_group *group = argc > 0 ? find_group(argv[0]) : NULL;
    if (group != NULL) {
        group_usage(&out, program, group);
    } else if (argc > 0 && strcmp(argv[0], "options") == 0) {
        help_common_options(&out);
    } else {
        top_usage(&out, program);
    }
    int rc = cli_print(&out);
    buf_fini(&out);
    return rc;
}

static int command_run(const char *program, const struct cli_command *cmd, int argc, char **argv)
{
    struct http_flag_values http = {0};
    struct cli_call call = {.command = cmd, .program = program};
    struct flag_group groups[3];
    struct errmsg e = {""};
    char at[MOMENT_TYPED_MAX];
    call.values = calloc(1, cmd->values_size + 1);
    if (call.values == NULL) {
        return cli_error("%s", err_text(E_NOMEM));
    }
    size_t n = flag_groups(cmd, call.values, &http, groups);
    int rest = 0;
    int rc = flags_parse(groups, n, argc, argv, &rest, &e);
    int status = 1;
    call.args = argv + rest;
    call.n_args = argc - rest;
    if (rc == FLAGS_HELP) {
        struct buf out = BUF_INIT;
        help_command(&out, program, cmd);
        add_subcommands(&out, find_group(cmd->name));
        status = cli_print(&out);
        buf_fini(&out);
    } else if (rc != 0) {
        (void)cli_error(
            "%s\n"
            "Run `%s %s --help` to list the options.",
            e.text, program, cmd->name);
    } else if (!moment_typed("at", &http.at, at) ||
               (cmd->prepare != NULL && !cmd->prepare(&call, &http))) {
        status = 1; /* it has said what is wrong */
    } else if (cmd->http && http_client_init(&call.client, &http, &e) != 0) {
        (void)cli_error("Error connecting to the agent: %s", e.text);
    } else {
        call.client.hint = cli_connection_hint;
        call.client.warn = cli_error;
        call.client.long_running = cmd->long_running;
        status = cmd->run(&call);
        http_client_fini(&call.client);
    }
    flags_fini(groups, n);
    free(call.values);
    return status;
}

/* What bash asks for: COMP_LINE up to the place of the cursor. */
static int answer_shell(const char *line)
{
    struct buf out = BUF_INIT;
    const char *point = getenv("COMP_POINT");
    size_t n = point == NULL ? strlen(line) : strtoul(point, NULL, 10);
    char *typed = strndup(line, n);
    complete_words(&out, typed == NULL ? "" : typed);
    free(typed);
    int status = cli_print(&out);
    buf_fini(&out);
    return status;
}

static bool is_option(const char *given, const char *word)
{
    return given[0] == '-' && strcmp(given + (given[1] == '-' ? 2 : 1), word) == 0;
}

int cli_run(int argc, char **argv)
{
    const char *slash = argc > 0 ? strrchr(argv[0], '/') : NULL;
    const char *program = argc == 0 ? "rollcall" : slash == NULL ? argv[0] : slash + 1;
    const char *asked = getenv("COMP_LINE");
    if (asked != NULL) {
        return answer_shell(asked);
    }
    argc -= argc > 0 ? 1 : 0;
    argv++;
    if (argc > 0 && (is_option(argv[0], "autocomplete-install") ||
                     is_option(argv[0], "autocomplete-uninstall"))) {
        return complete_install(program, is_option(argv[0], "autocomplete-uninstall"));
    }
    if (argc == 0) {
        struct buf out = BUF_INIT;
        top_usage(&out, program);
        print_usage_error(&out);
        buf_fini(&out);
        return STATUS_UNKNOWN;
    }
    if (is_version(argv[0])) {
        return command_run(program, &cli_version, 0, argv);
    }
    if (is_help(argv[0]) && argc == 1) {
        return show_help(program, 0, NULL);
    }
    bool help_first = is_help(argv[0]); /* help kv get = kv get --help */
    argc -= help_first ? 1 : 0;
    argv += help_first ? 1 : 0;
    for (size_t i = cli_commands_count; i-- > 0;) { /* "follow stop" before "follow" */
        int words = command_match(cli_commands[i]->name, argc, argv);
        if (words > 0) {
            char ask[] = "-help";
            char *help[] = {ask, NULL};
            return help_first ? command_run(program, cli_commands[i], 1, help)
                              : command_run(program, cli_commands[i], argc - words, argv + words);
        }
    }
    if (help_first || (argc == 2 && is_help(argv[1]) && find_group(argv[0]) != NULL)) {
        return show_help(program, argc, argv);
    }
    return unknown_command(program, argc, argv);
}
