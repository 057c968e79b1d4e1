/* follow -check-only: imports a snapshot of a running Consul without storing it, and reports the
 * parts that would not carry over. It sends only GET requests. */
#include <inttypes.h>
#include <stdlib.h>

#include "api/migration/consul_survey.h"
#include "cli/follow/follow.h"
#include "cli/progress.h"
#include "cli/show.h"
#include "cli/snapshot/consul_output.h"

enum { ROLLCALL_TIMEOUT_S = 10 };

static const struct {
    const char *field;
    const char *label;
} COUNT_NAMES[SURVEY_COUNTS] = {
    [SURVEY_NODES] = {"Nodes", "Nodes"},
    [SURVEY_INSTANCES] = {"Instances", "Service instances"},
    [SURVEY_CHECKS] = {"Checks", "Checks"},
    [SURVEY_KEYS] = {"Keys", "KV entries"},
    [SURVEY_SESSIONS] = {"Sessions", "Sessions"},
    [SURVEY_QUERIES] = {"PreparedQueries", "Prepared queries"},
    [SURVEY_TOKENS] = {"Tokens", "ACL tokens"},
    [SURVEY_POLICIES] = {"Policies", "ACL policies"},
    [SURVEY_ROLES] = {"Roles", "ACL roles"},
    [SURVEY_AUTH_METHODS] = {"AuthMethods", "Auth methods"},
    [SURVEY_BINDING_RULES] = {"BindingRules", "Binding rules"},
};

struct follow_check {
    struct cli_call *call;
    struct http_client consul;
    const struct http_client *rollcall; /* NULL if no Rollcall cluster responded */
    const json_t *rollcall_servers;     /* catalog entries; NULL if the token cannot read them */
    struct consul_survey survey;
    struct consul_import *import;
    struct archive_reader *reader;
    struct cli_progress progress;
    struct errmsg read_error;
    struct errmsg rollcall_error; /* why no Rollcall server has responded, or empty */
};

/* ---- requests ---- */

/* Returns the catalog entries of the servers of @client, or NULL if the token cannot read them.
 * Sets *@names to their node names. */
static const json_t *follow_read_servers(struct cli_call *call,
                                         const struct http_client *client,
                                         struct reg_list *names)
{
    struct cli_request *q = cli_get(call, "/v1/catalog/service/consul");
    q->client = *client;
    (void)cli_try(q);
    struct reg_list_builder builder;
    reg_list_begin(&builder, cli_buf(call));
    for (size_t i = 0; i < json_array_size(q->json); i++) {
        reg_list_add(&builder, slice_str(object_str(json_array_get(q->json, i), "Node")));
    }
    *names = reg_list_end(&builder);
    return json_array_size(q->json) > 0 ? q->json : NULL;
}

/* The default address may belong to a Consul agent, which lacks /v1/status/cluster. */
static void follow_read_rollcall(struct follow_check *check)
{
    struct cli_call *call = check->call;
    call->client.progress_s = ROLLCALL_TIMEOUT_S;
    if (cli_perform(cli_get(call, "/v1/status/cluster"), &check->rollcall_error) != 0) {
        return;
    }
    check->rollcall = &call->client;
    check->rollcall_servers = follow_read_servers(call, &call->client, &check->survey.servers);
    struct cli_request *self = cli_get(call, "/v1/agent/self");
    if (cli_try(self)) {
        check->survey.value_size_max =
            (uint64_t)object_int(json_object_get(self->json, "DebugConfig"), "KVMaxValueSize");
    }
}

static int follow_on_piece(void *arg, struct slice piece)
{
    struct follow_check *check = arg;
    uint64_t done;
    uint64_t size;
    const int rc = archive_reader_feed(check->reader, piece, &check->read_error);
    archive_reader_progress(check->reader, &done, &size);
    cli_progress_at(&check->progress, done, size);
    return rc;
}

static int follow_read_snapshot(struct follow_check *check, bool quiet, struct errmsg *e)
{
    const struct state_visitor visitor = consul_survey_visitor(&check->survey);
    struct cli_request *q = cli_request(check->call, "GET", "/v1/snapshot");
    q->client = check->consul;
    q->transfer = &(struct http_transfer){.take = follow_on_piece, .arg = check};
    archive_reader_accept_consul(check->reader, consul_import_begin(check->import, &visitor));
    cli_progress_begin(&check->progress, "Reading", quiet);
    int rc = cli_perform(q, e);
    cli_progress_end(&check->progress);
    if (check->read_error.text[0] != '\0') {
        *e = check->read_error;
    } else if (q->response.status == 403) {
        err_prefix(e, "set -consul-token to a token with acl = \"write\"");
    }
    struct archive_meta meta;
    uint64_t rows;
    if (rc == 0) {
        rc = archive_reader_end(check->reader, &meta, &rows, e);
    }
    if (rc == 0 && !consul_import_is_active(check->import)) {
        return err_set(e, E_INVAL, "this address belongs to Rollcall; give the address of Consul");
    }
    return rc;
}

static int follow_examine(struct follow_check *check,
                          const struct follow_values *values,
                          struct errmsg *e)
{
    (void)follow_read_servers(check->call, &check->consul, &check->survey.consul_servers);
    const json_t *server = json_array_get(check->rollcall_servers, 0);
    check->import = consul_import_new(&(struct consul_import_options){
        .skip_unknown = values->skip_unknown,
        .datacenter = server == NULL ? NULL : object_str(server, "Datacenter")});
    check->reader = archive_reader_new(&state_pass_over, UINT64_MAX);
    if (check->import == NULL || check->reader == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const int rc = follow_read_snapshot(check, values->quiet, e);
    if (rc != 0) {
        return rc;
    }
    consul_survey_report(&check->survey, consul_import_report(check->import));
    return follow_check_settings(check->call, &check->consul, check->rollcall,
                                 consul_import_report(check->import), e);
}

/* ---- output ---- */

static void follow_add_json(struct buf *out, const struct follow_check *check)
{
    struct json json = json_to(out);
    json_obj(&json);
    json_obj_member(&json, "Imported");
    for (unsigned i = 0; i < SURVEY_COUNTS; i++) {
        json_put_u64(&json, COUNT_NAMES[i].field, check->survey.counts[i]);
    }
    json_obj_end(&json);
    json_key(&json, "Consul");
    consul_report_render(consul_import_report(check->import), &json);
    json_put_bool(&json, "ComparedWithRollcall", check->rollcall_servers != NULL);
    json_obj_end(&json);
    buf_add_char(out, '\n');
}

static void follow_add_text(struct buf *out, const struct follow_check *check)
{
    buf_add_str(out, "Consul data that Rollcall imports:\n");
    for (unsigned i = 0; i < SURVEY_COUNTS; i++) {
        if (check->survey.counts[i] > 0) {
            buf_printf(out, "  %s: %" PRIu64 "\n", COUNT_NAMES[i].label, check->survey.counts[i]);
        }
    }
    const json_t *report =
        cli_own(check->call, cli_consul_report_json(consul_import_report(check->import)));
    out->failed = out->failed || report == NULL;
    cli_consul_report_add(out, report);
    if (check->rollcall_servers == NULL) {
        buf_add_str(out,
                    "Node and datacenter names were not compared with a Rollcall cluster. To "
                    "compare them, set -http-addr and -token.\n");
        if (check->rollcall_error.text[0] != '\0') {
            buf_printf(out, "The request to Rollcall failed: %s\n", check->rollcall_error.text);
        }
    }
}

static int follow_print(const struct follow_check *check, bool as_json)
{
    (as_json ? follow_add_json : follow_add_text)(&check->call->out, check);
    const int status = cli_flush(check->call);
    if (status == 0 && consul_report_needs_attention(consul_import_report(check->import))) {
        return FOLLOW_EXIT_NEEDS_ATTENTION;
    }
    return status;
}

int follow_check_run(struct cli_call *call)
{
    const struct follow_values *values = call->values;
    if (call->n_args != 1) {
        return cli_usage_error(call,
                               "Give the URL of one Consul agent, such as http://10.0.0.10:8500");
    }
    if (!cli_format_is_valid(values->format)) {
        return cli_error("Unknown format: %s (use pretty or json)", values->format);
    }
    struct follow_check check = {.call = call};
    struct errmsg e = {""};
    if (follow_connect(&check.consul, values->consul, call->args[0], &e) != 0) {
        return cli_error("Error connecting to Consul: %s", e.text);
    }
    follow_read_rollcall(&check);
    const int status = follow_examine(&check, values, &e) == 0
                           ? follow_print(&check, cli_format_is_json(values->format))
                           : cli_error("Error reading from Consul: %s", e.text);
    archive_reader_free(check.reader);
    consul_import_free(check.import);
    consul_survey_fini(&check.survey);
    http_client_fini(&check.consul);
    return status;
}
