#include "api/gateways/split_agents.h"

#include "api/endpoints/common.h"
#include "registry/feature.h"

enum { NAMED_AGENTS_MAX = 5 };

unsigned split_agents_each_outdated(struct reg_reader *reader,
                                    unsigned max,
                                    void (*visit)(void *arg, const struct reg_member *agent),
                                    void *arg)
{
    struct reg_iter nodes;
    struct reg_node node;
    struct reg_member agent;
    unsigned count = 0;
    const struct acl *caller = reg_read_as(reader, NULL);
    reg_nodes(reader, &nodes);
    while (reg_nodes_next(&nodes, &node)) {
        if (!reg_member_read(reader, &node, &agent) || agent.status != REG_SERVER_ALIVE ||
            agent.settings.feature_version >= FEATURE_SPLIT_LOOKUPS) {
            continue;
        }
        if (count++ < max) {
            visit(arg, &agent);
        }
    }
    reg_iter_end(&nodes);
    (void)reg_read_as(reader, caller); /* returns the NULL from above */
    return count;
}

struct agent_names {
    const struct acl *caller;
    struct buf *text;
    unsigned count;
};

static void split_agents_add_name(void *arg, const struct reg_member *agent)
{
    struct agent_names *names = arg;
    if (acl_may(names->caller, ACL_NODE, agent->name, ACL_READ)) {
        buf_printf(names->text, "%s%.*s", names->count++ == 0 ? " (" : ", ",
                   SLICE_ARGS(agent->name));
    }
}

bool split_agents_describe(struct buf *out, struct reg_reader *reader, const struct acl *caller)
{
    struct buf list = BUF_INIT;
    struct agent_names names = {.caller = caller, .text = &list};
    const unsigned count =
        split_agents_each_outdated(reader, NAMED_AGENTS_MAX, split_agents_add_name, &names);
    if (names.count > 0) {
        buf_add_str(&list, names.count < count ? " and others)" : ")");
    }
    if (count > 0) {
        buf_printf(out,
                   "Lookups at %u client agent%s%.*s ignore splits and return all instances, "
                   "because splits need Rollcall 0.4.0 or later. Upgrade the agent%s",
                   count, count == 1 ? "" : "s", SLICE_ARGS(buf_slice(&list)),
                   count == 1 ? "" : "s");
    }
    buf_fini(&list);
    return count > 0;
}

const char *split_agents_refusal(struct api_req *r)
{
    struct buf *text = api_buf(r);
    reg_read_begin(r->reader);
    const bool has_outdated = split_agents_describe(text, r->reader, r->acl);
    reg_read_end(r->reader);
    return has_outdated ? handler_printf(r, "%.*s first", SLICE_ARGS(buf_slice(text))) : NULL;
}
