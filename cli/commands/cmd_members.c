/* members: who belongs to the cluster. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/regex.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/table.h"

enum { STATUS_NOBODY = 2 }; /* what scripts test for when no member matches */

struct members_values {
    bool detailed, wan;
    const char *status;
    const char *filter;
};

static const struct flag members_flags[] = {
    {"detailed", FLAG_BOOL, offsetof(struct members_values, detailed), NULL,
     "Show the tags of each member instead of the usual columns."},
    {"status", FLAG_STRING, offsetof(struct members_values, status), "regexp",
     "Show only members whose status matches: alive, leaving, left, failed."},
    {"filter", FLAG_STRING, offsetof(struct members_values, filter), "expression",
     "Show only members that match this filter expression."},
    {"wan", FLAG_BOOL, offsetof(struct members_values, wan), NULL,
     "List the servers of all datacenters."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static const char *status_name(long long status)
{
    static const char *const names[] = {"none", "alive", "leaving", "left", "failed"};
    return status >= 0 && status < 5 ? names[status] : "unknown";
}

/* Order by name, then by address. */
static int by_name(const void *a, const void *b)
{
    const json_t *const *x = a;
    const json_t *const *y = b;
    int c = strcmp(object_str(*x, "Name"), object_str(*y, "Name"));
    return c != 0 ? c : strcmp(object_str(*x, "Addr"), object_str(*y, "Addr"));
}

static void add_member(struct table *t, const json_t *m, bool detailed, bool with_release)
{
    const json_t *tags = json_object_get(m, "Tags");
    const char *address = object_str(m, "Addr");
    bool v6 = strchr(address, ':') != NULL;
    char where[160];
    (void)snprintf(where, sizeof where, v6 ? "[%s]:%lld" : "%s:%lld", address,
                   object_int(m, "Port")); /* an address is at most 45 characters */
    table_add_str(t, object_str(m, "Name"));
    table_add_str(t, where);
    table_add_str(t, status_name(object_int(m, "Status")));
    if (detailed) {
        struct buf b = BUF_INIT;
        answer_add_map(&b, tags, ",");
        table_add(t, buf_slice(&b));
        buf_fini(&b);
        return;
    }
    bool server = strcmp(object_str(tags, "role"), "consul") == 0;
    const char *build = object_str(tags, "build");
    const char *partition = object_str(tags, "ap");
    const char *segment = object_str(tags, "segment");
    table_add_str(t, server ? "server" : "client");
    table_add(t, slice_of(build, strcspn(build, ":")));
    table_add_str(t, object_str(tags, "vsn"));
    table_add_str(t, object_str(tags, "dc"));
    table_add_str(t, partition[0] == '\0' ? "default" : partition);
    table_add_str(t, segment[0] != '\0' ? segment : server ? "<all>" : "<default>");
    if (with_release) {
        const char *release = object_str(tags, "rollcall");
        table_add_str(t, release[0] != '\0' ? release : "unknown");
    }
}

static void add_head(struct table *t, bool detailed, bool with_release)
{
    static const char *const head[] = {"Node",     "Address", "Status",    "Type",   "Build",
                                       "Protocol", "DC",      "Partition", "Segment"};
    for (size_t i = 0; i < (detailed ? 3u : sizeof head / sizeof head[0]); i++) {
        table_add_str(t, head[i]);
    }
    if (detailed) {
        table_add_str(t, "Tags");
    } else if (with_release) {
        table_add_str(t, "Rollcall");
    }
}

/* Print the members of @root whose status matches. */
static int print_members(const json_t *root,
                         const struct members_values *v,
                         const struct regex *status,
                         bool with_release)
{
    size_t max = json_array_size(root);
    const json_t **list = calloc(max + 1, sizeof *list);
    if (list == NULL) {
        return cli_error("%s", err_text(E_NOMEM));
    }
    size_t n = 0;
    for (size_t i = 0; i < max; i++) {
        const json_t *m = json_array_get(root, i);
        uint32_t steps = REGEX_STEPS_MAX;
        if (regex_search_within(status, slice_str(status_name(object_int(m, "Status"))), &steps)) {
            list[n++] = m;
        }
    }
    int rc = STATUS_NOBODY;
    if (n > 0) {
        struct table t;
        struct buf out = BUF_INIT;
        qsort(list, n, sizeof *list, by_name);
        table_init(&t, v->detailed ? 4 : with_release ? 10 : 9, 2);
        add_head(&t, v->detailed, with_release);
        for (size_t i = 0; i < n; i++) {
            add_member(&t, list[i], v->detailed, with_release);
        }
        table_print(&t, &out);
        rc = cli_print(&out);
        buf_fini(&out);
        table_fini(&t);
    }
    free(list);
    return rc;
}

static int members_run(struct cli_call *call)
{
    const struct members_values *v = call->values;
    struct regex_heap heap = {0};
    struct errmsg e;
    if (call->n_args > 0) {
        return cli_usage_error(call, "Too many arguments (expected 0, got %d)", call->n_args);
    }
    const struct regex *status = regex_new(&(struct regex_memory){regex_heap_alloc, &heap},
                                           slice_str(v->status == NULL ? ".*" : v->status), &e);
    if (status == NULL) {
        regex_heap_fini(&heap);
        return cli_error("Failed to compile status regexp: %s", e.text);
    }
    struct buf path = BUF_INIT;
    buf_add_str(&path, v->wan ? "/v1/agent/members?wan=1" : "/v1/agent/members?segment=_all");
    if (v->filter != NULL) {
        buf_add_str(&path, "&filter=");
        http_escape_query(&path, slice_str(v->filter));
    }
    buf_add_char(&path, '\0');
    json_t *root = NULL;
    struct http_rights rights;
    int rc = answer_get_list(&call->client, buf_ok(&path) ? path.p : "/", &root, &rights, &e);
    if (rc == 0 && json_array_size(root) == 0) {
        (void)answer_tell_hidden(&call->client, &rights,
                                 "nodes"); /* the status is that of nobody */
    }
    /* Scripts that call a program named consul get Consul's columns. */
    const bool with_release = !v->wan && strcmp(call->program, "consul") != 0;
    rc = rc == 0 ? print_members(root, v, status, with_release)
                 : cli_error("Error retrieving members: %s", e.text);
    json_decref(root);
    buf_fini(&path);
    regex_heap_fini(&heap);
    return rc;
}

const struct cli_command cli_members = {
    .name = "members",
    .args = "[options]",
    .synopsis = "List the servers and client agents",
    .help =
        "Lists the cluster members that the agent knows, with their status. The column "
        "Rollcall has the release, and Build the compatible Consul version. Exits "
        "with 2 if no member matches.",
    .example = "rollcall members -status=alive",
    .flags = members_flags,
    .values_size = sizeof(struct members_values),
    .http = true,
    .run = members_run,
};
