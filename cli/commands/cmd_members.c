/* members: lists the servers and client agents of the cluster. */
#include <stdlib.h>
#include <string.h>

#include "base/text/regex.h"
#include "cli/show.h"
#include "cli/table.h"

enum { STATUS_NO_MATCH = 2 }; /* Consul's exit status if no member matches */

struct members_values {
    bool detailed, wan;
    const char *status;
    const char *filter;
    const char *format;
};

static const struct flag members_flags[] = {
    {"detailed", FLAG_BOOL, offsetof(struct members_values, detailed), NULL,
     "Show the tags of each member instead of the usual columns."},
    {"status", FLAG_STRING, offsetof(struct members_values, status), "regexp",
     "Show only members whose status matches: alive, leaving, left, failed."},
    {"filter", FLAG_STRING, offsetof(struct members_values, filter), "expression",
     "Show only members that match this filter expression."},
    {"format", FLAG_STRING, offsetof(struct members_values, format), "{pretty|json}",
     "Output format: pretty (default) or json."},
    {"wan", FLAG_BOOL, offsetof(struct members_values, wan), NULL,
     "List the servers of all datacenters."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static const char *status_name(long long status)
{
    static const char *const names[] = {"none", "alive", "leaving", "left", "failed"};
    return status >= 0 && status < 5 ? names[status] : "unknown";
}

/* Orders members by name, then by address. */
static int by_name(const void *a, const void *b)
{
    const json_t *const *x = a;
    const json_t *const *y = b;
    int c = strcmp(object_str(*x, "Name"), object_str(*y, "Name"));
    return c != 0 ? c : strcmp(object_str(*x, "Addr"), object_str(*y, "Addr"));
}

static void add_member(struct table *t, const json_t *member, bool detailed, bool with_release)
{
    const json_t *tags = json_object_get(member, "Tags");
    const char *address = object_str(member, "Addr");
    table_add_str(t, object_str(member, "Name"));
    table_printf(t, strchr(address, ':') != NULL ? "[%s]:%lld" : "%s:%lld", address,
                 object_int(member, "Port"));
    table_add_str(t, status_name(object_int(member, "Status")));
    if (detailed) {
        struct buf text = BUF_INIT;
        object_join(&text, tags, ",");
        table_take(t, &text);
        return;
    }
    const bool server = strcmp(object_str(tags, "role"), "consul") == 0;
    const char *build = object_str(tags, "build");
    const char *partition = object_str(tags, "ap");
    const char *segment = object_str(tags, "segment");
    const char *release = object_str(tags, "rollcall");
    table_add_str(t, server ? "server" : "client");
    table_add(t, slice_of(build, strcspn(build, ":")));
    table_add_all(t, object_str(tags, "vsn"), object_str(tags, "dc"));
    table_add_str(t, partition[0] == '\0' ? "default" : partition);
    table_add_str(t, segment[0] != '\0' ? segment : server ? "<all>" : "<default>");
    if (with_release) {
        table_add_str(t, release[0] != '\0' ? release : "unknown");
    }
}

static int print_members(struct cli_call *call, const json_t **members, size_t count)
{
    const struct members_values *v = call->values;
    /* Scripts that call a program named consul get Consul's columns. */
    const bool with_release = !v->wan && strcmp(call->program, "consul") != 0;
    struct table t;
    table_init(&t, v->detailed ? 4 : with_release ? 10 : 9, 2);
    table_add_all(&t, "Node", "Address", "Status");
    if (v->detailed) {
        table_add_str(&t, "Tags");
    } else {
        table_add_all(&t, "Type", "Build", "Protocol", "DC", "Partition", "Segment",
                      with_release ? "Rollcall" : NULL);
    }
    for (size_t i = 0; i < count; i++) {
        add_member(&t, members[i], v->detailed, with_release);
    }
    table_print(&t, &call->out);
    return cli_flush(call);
}

static int members_print_json(struct cli_call *call, const json_t **members, size_t count)
{
    json_t *list = cli_own(call, json_array());
    for (size_t i = 0; i < count; i++) {
        if (json_array_append_new(list, json_deep_copy(members[i])) != 0) {
            return cli_error("Error listing members: out of memory");
        }
    }
    return cli_show_json(call, "json", list, NULL);
}

static void members_free_heap(void *heap)
{
    regex_heap_fini(heap);
    free(heap);
}

static int members_run(struct cli_call *call)
{
    const struct members_values *v = call->values;
    struct errmsg e;
    if (!cli_format_check(v->format)) {
        return 1;
    }
    struct regex_heap *heap = cli_alloc(call, sizeof *heap, members_free_heap);
    const struct regex *status = regex_new(&(struct regex_memory){regex_heap_alloc, heap},
                                           slice_str(v->status != NULL ? v->status : ".*"), &e);
    if (status == NULL) {
        return cli_error("Failed to compile status regexp: %s", e.text);
    }
    struct cli_request *q = cli_get(call, "/v1/agent/members");
    cli_param_if(q, true, v->wan ? "wan=1" : "segment=_all");
    cli_param(q, "filter", v->filter);
    if (!cli_send(q, "Error retrieving members")) {
        return 1;
    }
    if (json_array_size(q->json) == 0) {
        (void)cli_report_filtered(q, "nodes");
    }
    const json_t **matches =
        cli_alloc(call, (json_array_size(q->json) + 1) * sizeof(json_t *), free);
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(q->json); i++) {
        const json_t *member = json_array_get(q->json, i);
        uint32_t steps = REGEX_STEPS_MAX;
        if (regex_search_within(status, slice_str(status_name(object_int(member, "Status"))),
                                &steps)) {
            matches[count++] = member;
        }
    }
    qsort(matches, count, sizeof(json_t *), by_name);
    if (cli_format_is_json(v->format)) {
        const int printed = members_print_json(call, matches, count);
        return count > 0 ? printed : STATUS_NO_MATCH;
    }
    return count > 0 ? print_members(call, matches, count) : STATUS_NO_MATCH;
}

const struct cli_command cli_members = {
    .name = "members",
    .synopsis = "List the servers and client agents",
    .help =
        "Lists the cluster members that the agent knows, with their status. The column "
        "Rollcall has the release, and Build the compatible Consul version. Exits "
        "with 2 if no member matches.",
    .example = "rollcall members -status=alive",
    .flags = members_flags,
    .values_size = sizeof(struct members_values),
    .api = CLI_AGENT_API,
    .run = members_run,
};
