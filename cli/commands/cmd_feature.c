/* operator feature: the feature gates of Consul 2.1. */
#include "cli/request.h"
#include "cli/command.h"
#include "cli/table.h"

static const struct column {
    const char *title, *key;
} columns[] = {
    {"Name", "Name"},
    {"Stage", "Stage"},
    {"Desired", "DesiredEnabled"},
    {"Effective", "EffectiveEnabled"},
    {"Eligible", "Eligible"},
    {"Source", "Source"},
    {"Reason", "Reason"},
    {"Min Version", "MinVersion"},
    {"Policy Index", "PolicyIndex"},
    {"Status Index", "StatusIndex"},
};
enum { COLUMNS = sizeof columns / sizeof columns[0] };

static void add_feature(struct table *t, const json_t *feature)
{
    for (size_t i = 0; i < COLUMNS; i++) {
        const json_t *v = json_object_get(feature, columns[i].key);
        char number[32];
        (void)snprintf(number, sizeof number, "%lld", object_int(feature, columns[i].key));
        table_add_str(t, json_is_boolean(v)   ? (json_is_true(v) ? "true" : "false")
                         : json_is_integer(v) ? number
                                              : object_str(feature, columns[i].key));
    }
}

/* Print one gate, or a list of them. */
static int print_features(const json_t *root)
{
    struct table t;
    struct buf out = BUF_INIT;
    table_init(&t, COLUMNS, 2);
    for (size_t i = 0; i < COLUMNS; i++) {
        table_add_str(&t, columns[i].title);
    }
    for (size_t i = 0; i < json_array_size(root); i++) {
        add_feature(&t, json_array_get(root, i));
    }
    if (json_is_object(root)) {
        add_feature(&t, root);
    }
    table_print(&t, &out);
    table_fini(&t);
    int status = cli_print(&out);
    buf_fini(&out);
    return status;
}

static int feature_list_run(struct cli_call *call)
{
    struct errmsg e;
    json_t *root = NULL;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (answer_get(&call->client, "/v1/operator/features", &root, &e) != 0) {
        return cli_error("Error listing feature gates: %s", e.text);
    }
    int status = print_features(root);
    json_decref(root);
    return status;
}

const struct cli_command cli_operator_feature_list = {
    .name = "operator feature list",
    .args = "[options]",
    .synopsis = "List feature gates",
    .help =
        "Lists the feature gates of the cluster. This command exists for Consul compatibility: "
        "Rollcall has no feature gates.",
    .example = "rollcall operator feature list",
    .http = true,
    .query = true,
    .run = feature_list_run,
};

static int feature_get_run(struct cli_call *call)
{
    struct errmsg e = {""};
    json_t *root = NULL;
    struct buf path = BUF_INIT;
    if (call->n_args != 1) {
        return cli_usage_error(call, "Expected the name of one feature gate");
    }
    buf_add_str(&path, "/v1/operator/feature/");
    http_escape_path(&path, slice_str(call->args[0]));
    buf_add_char(&path, '\0');
    int rc = buf_ok(&path) ? answer_get(&call->client, path.p, &root, &e)
                           : err_set(&e, E_NOMEM, "%s", err_text(E_NOMEM));
    buf_fini(&path);
    int status = rc == 0
                     ? print_features(root)
                     : cli_error("Error reading feature gate \"%s\": %s", call->args[0], e.text);
    json_decref(root);
    return status;
}

const struct cli_command cli_operator_feature_get = {
    .name = "operator feature get",
    .args = "[options] NAME",
    .synopsis = "Show a feature gate",
    .help =
        "Shows one feature gate. This command exists for Consul compatibility: Rollcall has no "
        "feature gates, so it reports an error for every name.",
    .example = "rollcall operator feature get example",
    .http = true,
    .query = true,
    .run = feature_get_run,
};
