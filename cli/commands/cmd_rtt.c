/* rtt: the estimated round-trip time between two nodes. */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "cli/show.h"
#include "registry/catalog/coord.h"

struct rtt_values {
    bool wan;
};

static const struct flag rtt_flags[] = {
    {"wan", FLAG_BOOL, offsetof(struct rtt_values, wan), NULL,
     "Use the WAN coordinates of servers. Specify nodes as NODE.DATACENTER."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Reads the coordinate of @entry. Missing fields are 0. */
static void read_coordinate(const json_t *entry, struct reg_coord *c)
{
    const json_t *coord = json_object_get(entry, "Coord");
    const json_t *vec = json_object_get(coord, "Vec");
    *c = (struct reg_coord){
        .error = json_number_value(json_object_get(coord, "Error")),
        .adjustment = json_number_value(json_object_get(coord, "Adjustment")),
        .height = json_number_value(json_object_get(coord, "Height")),
    };
    for (size_t i = 0; i < REG_COORD_DIMENSIONS; i++) {
        c->vec[i] = json_number_value(json_array_get(vec, i));
    }
}

static bool find_in(const json_t *list, const char *node, struct reg_coord *c)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *entry = json_array_get(list, i);
        if (strcasecmp(object_str(entry, "Node"), node) == 0) {
            read_coordinate(entry, c);
            return true;
        }
    }
    return false;
}

/* @root is the response of coordinate/nodes or, with @wan, of coordinate/datacenters. */
static bool find_node(const json_t *root, bool wan, const char *node, struct reg_coord *c)
{
    if (!wan) {
        return find_in(root, node, c);
    }
    /* An entry is named NODE, without its datacenter. */
    char name[256];
    const char *dot = strrchr(node, '.');
    (void)snprintf(name, sizeof name, "%.*s", dot == NULL ? 0 : (int)(dot - node), node);
    for (size_t i = 0; dot != NULL && i < json_array_size(root); i++) {
        const json_t *dc = json_array_get(root, i);
        const json_t *list = json_object_get(dc, "Coordinates");
        if (strcmp(object_str(dc, "AreaID"), "wan") == 0 &&
            strcmp(object_str(dc, "Datacenter"), dot + 1) == 0 && find_in(list, name, c)) {
            return true;
        }
    }
    return false;
}

static int rtt_no_coordinate(bool wan, const char *node)
{
    if (wan && strchr(node, '.') == NULL) {
        return cli_error("With -wan, specify the node \"%s\" as NODE.DATACENTER", node);
    }
    if (wan) {
        return cli_error("Could not find a coordinate for node \"%s\"; see `rollcall members -wan`",
                         node);
    }
    return cli_error(
        "Could not find a coordinate for node \"%s\": servers and client agents measure their "
        "coordinates once a client agent has joined; set others with PUT /v1/coordinate/update",
        node);
}

static int print_estimate(const json_t *root, bool wan, const char *a, const char *b)
{
    struct reg_coord from;
    struct reg_coord to;
    if (!find_node(root, wan, a, &from)) {
        return rtt_no_coordinate(wan, a);
    }
    if (!find_node(root, wan, b, &to)) {
        return rtt_no_coordinate(wan, b);
    }
    return cli_println("Estimated %s <-> %s rtt: %.3f ms (using %s coordinates)", a, b,
                       reg_coord_distance(&from, &to) * 1000, wan ? "WAN" : "LAN");
}

static int rtt_run(struct cli_call *call)
{
    const struct rtt_values *v = call->values;
    const char *second = cli_arg(call, 1);
    if (second == NULL) { /* the default is the agent's own node */
        struct cli_request *self = cli_get(call, "/v1/agent/self");
        if (!cli_send(self, "Unable to look up agent info")) {
            return 1;
        }
        const json_t *config = json_object_get(self->json, "Config");
        second = object_str(config, "NodeName");
        if (v->wan) {
            second = cli_sprintf(call, "%s.%s", second, object_str(config, "Datacenter"));
        }
    }
    struct cli_request *q = cli_get(call, "/v1/coordinate/%s", v->wan ? "datacenters" : "nodes");
    if (!cli_send(q, "Error getting coordinates") ||
        (json_array_size(q->json) == 0 && cli_report_filtered(q, "nodes") != 0)) {
        return 1;
    }
    return print_estimate(q->json, v->wan, call->args[0], second);
}

const struct cli_command cli_rtt = {
    .name = "rtt",
    .args = "[options] NODE1 [NODE2]",
    .min_args = 1,
    .max_args = 2,
    .args_error = "One or two node names must be specified",
    .synopsis = "Estimate the round-trip time between two nodes",
    .help =
        "Estimates the round-trip time between two nodes from their network coordinates. NODE2 "
        "defaults to the agent's own node. Servers and client agents measure their coordinates "
        "once a client agent has joined. Set those of other nodes with PUT /v1/coordinate/update.",
    .example = "rollcall rtt registry-1",
    .flags = rtt_flags,
    .values_size = sizeof(struct rtt_values),
    .api = CLI_AGENT_API,
    .run = rtt_run,
};
