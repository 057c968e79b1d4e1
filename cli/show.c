#include "cli/show.h"

#include "cli/notice.h"
#include "cli/timestamp.h"

bool cli_format_is_json(const char *format)
{
    return format != NULL && strcmp(format, "json") == 0;
}

bool cli_format_is_valid(const char *format)
{
    return format == NULL || cli_format_is_json(format) || strcmp(format, "pretty") == 0;
}

bool cli_format_check(const char *format)
{
    if (!cli_format_is_valid(format)) {
        (void)cli_error("-format: must be pretty or json, not \"%s\"", format);
    }
    return cli_format_is_valid(format);
}

int cli_show_json(struct cli_call *call,
                  const char *format,
                  const json_t *root,
                  cli_formatter *pretty)
{
    if (cli_format_is_json(format)) {
        return cli_println("%s", root != NULL ? cli_encode(call, root, JSON_INDENT(4)) : "");
    }
    pretty(&call->out, root);
    return cli_flush(call);
}

int cli_show(struct cli_request *q, const char *format, const char *noun, cli_formatter *pretty)
{
    if (!cli_format_check(format)) {
        return 1;
    }
    return cli_send(q, "Error reading %s", noun) ? cli_show_json(q->call, format, q->json, pretty)
                                                 : 1;
}

int cli_show_list(struct cli_request *q,
                  const char *format,
                  const char *noun,
                  cli_formatter *pretty)
{
    if (cli_show(q, format, noun, pretty) != 0) {
        return 1;
    }
    const int status = cli_report_filtered(q, noun);
    const struct http_rights *omitted = &q->response.rights;
    char time[TIMESTAMP_SIZE];
    if (omitted->cut[0] != '\0') {
        (void)cli_error("Too many changes for one request: use -to=%s to see earlier changes",
                        timestamp_format(omitted->cut, time));
    } else if (omitted->since[0] != '\0') {
        (void)cli_error(
            "History starts at %s: a snapshot was restored then, or older entries are not retained",
            timestamp_format(omitted->since, time));
    }
    return status;
}

int cli_report_filtered(const struct cli_request *q, const char *noun)
{
    const char *rule = q->response.rights.missing;
    const bool is_filtered = strcmp(q->response.rights.filtered, "true") == 0;
    q->call->notices |= rule[0] != '\0' || is_filtered ? NOTICE_FILTERED_PRINTED : 0;
    if (rule[0] != '\0' && credentials_has_token(q->client.credentials)) {
        return cli_error("The token is not allowed to read any %s: it needs %s", noun, rule);
    }
    if (rule[0] != '\0') {
        return cli_error("Reading %s requires a token: set CONSUL_HTTP_TOKEN to a token with %s",
                         noun, rule);
    }
    if (is_filtered) {
        (void)cli_error(
            "Warning: some %s are hidden because the token is not allowed to read "
            "them. " NOTICE_TOKEN_HINT,
            noun);
    }
    return 0;
}
