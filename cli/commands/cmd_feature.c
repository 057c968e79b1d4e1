/* operator feature: the feature gates of Consul 2.1. */
#include "cli/columns.h"
#include "cli/request.h"

static const struct column feature_columns[] = {
    {"Name", "Name", cell_value, NO_WRAP},
    {"Stage", "Stage", cell_value, NO_WRAP},
    {"Desired", "DesiredEnabled", cell_value, NO_WRAP},
    {"Effective", "EffectiveEnabled", cell_value, NO_WRAP},
    {"Eligible", "Eligible", cell_value, NO_WRAP},
    {"Source", "Source", cell_value, NO_WRAP},
    {"Reason", "Reason", cell_value, NO_WRAP},
    {"Min Version", "MinVersion", cell_value, NO_WRAP},
    {"Policy Index", "PolicyIndex", cell_value, NO_WRAP},
    {"Status Index", "StatusIndex", cell_value, NO_WRAP},
};

static int feature_list_run(struct cli_call *call)
{
    struct cli_request *q = cli_get(call, "/v1/operator/features");
    if (!cli_send(q, "Error listing feature gates")) {
        return 1;
    }
    columns_print(&call->out, COLUMNS(feature_columns), q->json);
    return cli_flush(call);
}

const struct cli_command cli_operator_feature_list = {
    .name = "operator feature list",
    .synopsis = "List feature gates",
    .help =
        "Lists the feature gates of the cluster. This command exists for Consul compatibility: "
        "Rollcall has no feature gates.",
    .example = "rollcall operator feature list",
    .api = CLI_QUERY_API,
    .run = feature_list_run,
};

static int feature_get_run(struct cli_call *call)
{
    struct cli_request *q = cli_get(call, "/v1/operator/feature/%s", call->args[0]);
    if (!cli_send(q, "Error reading feature gate \"%s\"", call->args[0])) {
        return 1;
    }
    columns_print(&call->out, COLUMNS(feature_columns), q->json);
    return cli_flush(call);
}

const struct cli_command cli_operator_feature_get = {
    .name = "operator feature get",
    .args = "[options] NAME",
    .min_args = 1,
    .max_args = 1,
    .args_error = "Expected the name of one feature gate",
    .synopsis = "Show a feature gate",
    .help =
        "Shows one feature gate. This command exists for Consul compatibility: Rollcall has no "
        "feature gates, so it reports an error for every name.",
    .example = "rollcall operator feature get example",
    .api = CLI_QUERY_API,
    .run = feature_get_run,
};
