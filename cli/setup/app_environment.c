#include "cli/setup/app_environment.h"

#include <string.h>

struct environment_variable {
    const char *name;
    const char *value; /* NULL: the file has no such line */
};

static const char *environment_header(struct cli_call *call, const struct app_client *client)
{
    return cli_sprintf(call, "# %s\n", client->description);
}

static bool environment_line_sets(const char *line, const char *name)
{
    return strncmp(line, name, strlen(name)) == 0 && line[strlen(name)] == '=';
}

static const char *environment_next_line(const char *line)
{
    line += strcspn(line, "\n");
    return line + (*line == '\n');
}

const char *app_environment_encode(struct cli_call *call,
                                   const struct app_client *client,
                                   const struct app_environment *values,
                                   const char *existing)
{
    const struct app_endpoint *to = values->endpoint;
    const char *url = cli_sprintf(call, "%s://%s:%d", to->scheme, to->host, to->port);
    /* NODE_EXTRA_CA_CERTS and REQUESTS_CA_BUNDLE are absent, because they would change the CAs of
     * the application's other connections. */
    const struct environment_variable variables[] = {
        {"CONSUL_HTTP_ADDR", url},
        {"ROLLCALL_HTTP_ADDR", strcmp(to->urls, url) != 0 ? to->urls : NULL},
        {"CONSUL_HTTP_TOKEN", values->token},
        {"CONSUL_CACERT", values->ca_file},
        {"CONSUL_CLIENT_CERT", values->cert_file},
        {"CONSUL_CLIENT_KEY", values->key_file},
        {"CONSUL_TLS_SERVER_NAME", to->server_name},
        /* Spring Cloud Consul reads only these. */
        {"SPRING_CLOUD_CONSUL_SCHEME", to->scheme},
        {"SPRING_CLOUD_CONSUL_HOST", to->host},
        {"SPRING_CLOUD_CONSUL_PORT", cli_sprintf(call, "%d", to->port)},
        {"CONSUL_TOKEN", values->token},
    };
    const size_t count = sizeof variables / sizeof variables[0];
    const char *header = environment_header(call, client);
    struct buf *text = cli_buf(call);
    buf_add_str(text, header);
    for (size_t i = 0; i < count; i++) {
        if (variables[i].value != NULL) {
            buf_printf(text, "%s=%s\n", variables[i].name, variables[i].value);
        }
    }
    for (const char *line = existing != NULL ? environment_next_line(existing) : ""; *line != '\0';
         line = environment_next_line(line)) {
        const size_t length = strcspn(line, "\r\n");
        bool is_generated = false;
        for (size_t i = 0; i < count; i++) {
            is_generated = is_generated || environment_line_sets(line, variables[i].name);
        }
        if (!is_generated) {
            buf_printf(text, "%.*s\n", (int)length, line);
        }
    }
    return cli_string(text);
}

bool app_environment_is_for(struct cli_call *call,
                            const char *text,
                            const struct app_client *client)
{
    const char *header = environment_header(call, client);
    const size_t length = strcspn(text, "\r\n");
    return length + 1 == strlen(header) && strncmp(text, header, length) == 0;
}

const char *app_environment_find(struct cli_call *call, const char *text, const char *name)
{
    const char *start = cli_sprintf(call, "\n%s=", name);
    const char *line = text != NULL ? strstr(text, start) : NULL;
    if (line == NULL) {
        return NULL;
    }
    const char *value = line + strlen(start);
    return cli_sprintf(call, "%.*s", (int)strcspn(value, "\r\n"), value);
}
