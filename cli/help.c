/* Formats the help pages from the command descriptions and the flag tables. */
#include "cli/help.h"

#include <stdlib.h>
#include <string.h>

static const struct {
    const char *name, *help;
} variables[] = {
    {"CONSUL_HTTP_ADDR", "Default for -http-addr."},
    {"CONSUL_HTTP_TOKEN", "Default for -token."},
    {"CONSUL_HTTP_TOKEN_FILE", "Default for -token-file. CONSUL_HTTP_TOKEN takes precedence."},
    {"CONSUL_HTTP_AUTH",
     "Credentials for a proxy in front of the agent that requires HTTP basic authentication, as "
     "user:password."},
    {"CONSUL_HTTP_SSL", "If true, connect with HTTPS."},
    {"CONSUL_HTTP_SSL_VERIFY",
     "If false, do not verify the agent's certificate. This is insecure."},
    {"CONSUL_CACERT", "Default for -ca-file."},
    {"CONSUL_CAPATH", "Default for -ca-path."},
    {"CONSUL_CLIENT_CERT", "Default for -client-cert."},
    {"CONSUL_CLIENT_KEY", "Default for -client-key."},
    {"CONSUL_TLS_SERVER_NAME", "Default for -tls-server-name."},
    {"HTTP_PROXY, HTTPS_PROXY, NO_PROXY",
     "Proxies for requests to the agent, and the hosts that are reached without a proxy."},
};

/* Appends @text, wrapping each paragraph separately. An empty line separates paragraphs. */
static void add_paragraphs(struct buf *out, const char *text)
{
    for (const char *end; (end = strstr(text, "\n\n")) != NULL; text = end + 2) {
        char *paragraph = strndup(text, (size_t)(end - text));
        flags_wrap(out, paragraph != NULL ? paragraph : err_text(E_NOMEM), 2);
        buf_add_char(out, '\n');
        free(paragraph);
    }
    flags_wrap(out, text, 2);
}

static void add_example(struct buf *out, const char *lines)
{
    buf_add_str(out, "\nExample\n\n");
    while (*lines != '\0') {
        const size_t n = strcspn(lines, "\n");
        buf_printf(out, "  %.*s\n", (int)n, lines);
        lines += n + (lines[n] == '\n' ? 1 : 0);
    }
}

static void add_flag_names(struct buf *names, const struct flag *flags)
{
    for (const struct flag *f = flags; f->name != NULL; f++) {
        buf_printf(names, "%s-%s", names->len > 0 ? ", " : "", f->name);
    }
}

static void add_common_summary(struct buf *out, const char *program, const struct cli_command *cmd)
{
    struct buf text = BUF_INIT;
    if (cmd->api != CLI_NO_API) {
        add_flag_names(&text, cli_http_flags);
    }
    if (cmd->api == CLI_QUERY_API) {
        add_flag_names(&text, cli_query_flags);
    }
    buf_printf(&text, "\n\nRun `%s help options` for their descriptions.", program);
    buf_add_char(&text, '\0');
    buf_add_str(out, "\nCommon Options\n\n");
    add_paragraphs(out, buf_ok(&text) ? text.p : err_text(E_NOMEM));
    buf_fini(&text);
}

void help_command(struct buf *out, const char *program, const struct cli_command *cmd)
{
    const char *args = cli_usage_args(cmd);
    buf_printf(out, "Usage: %s %s%s%s\n\n", program, cmd->name, args[0] != '\0' ? " " : "", args);
    add_paragraphs(out, cmd->help);
    add_example(out, cmd->example);
    if (cmd->flags != NULL) {
        const struct flag_group own = {"Command Options", cmd->flags, NULL};
        flags_usage(out, &own, 1);
    }
    if (cmd->api != CLI_NO_API) {
        add_common_summary(out, program, cmd);
    }
}

void help_common_options(struct buf *out)
{
    const struct flag_group groups[] = {
        {"HTTP API Options", cli_http_flags, NULL},
        {"Query Options", cli_query_flags, NULL},
    };
    buf_add_str(out, "Common Options\n\n");
    add_paragraphs(
        out,
        "Commands that send requests to an agent accept the HTTP API options, and many also accept "
        "the query options. The help of each command lists the common options that it accepts.\n\n"
        "An option takes precedence over its environment variable. Each CONSUL_ variable can also "
        "be set with the prefix ROLLCALL_, which takes precedence.");
    flags_usage(out, groups, sizeof groups / sizeof groups[0]);
    buf_add_str(out, "\nEnvironment Variables\n");
    for (size_t i = 0; i < sizeof variables / sizeof variables[0]; i++) {
        buf_printf(out, "\n  %s\n", variables[i].name);
        flags_wrap(out, variables[i].help, 5);
    }
}
