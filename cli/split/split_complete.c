/* The command stores the final split, and waits for the servers if it applies to lookups. It then
 * repeats one step: it reads the split and the instances, and blocks on the gateways' reports or,
 * once they have confirmed, on the split. The index of the split's response also covers the
 * instances of its service. */
#include "cli/split/split_complete.h"

#include <string.h>

#include "base/escape.h"
#include "cli/instance.h"
#include "cli/interrupt.h"
#include "cli/split/split_gateways.h"
#include "cli/split/split_servers.h"
#include "cli/split_notice.h"
#include "cli/wait.h"

enum { GATEWAYS_BLOCK_MS = 1000 }; /* a rollback is noticed after this time */

struct completion {
    struct cli_call *call;
    const char *service, *tag;
    struct route_split split; /* gives @tag 100% */
    unsigned group;           /* of @tag */
    uint64_t index;           /* of the stored split */
    bool has_lookups;         /* the split applies to lookups */
    bool is_confirmed;        /* the wait for the gateways is over */
    size_t n_shown;           /* other instances in the last line of progress */
    const char *repeat_hint;
    const struct cli_request *split_model, *instances_model, *gateways_model;
    struct cli_wait stored, instances, gateways;
};

enum completion_step { STEP_WAITING, STEP_DONE, STEP_FAILED };

/* Derives the final split from @current. The other tags stay at 0%, because instances without a tag
 * of the split would receive the requests if those of the new version failed. */
static json_t *completion_plan(struct completion *c, const json_t *current)
{
    struct cli_call *call = c->call;
    struct route_split before;
    json_t *groups = cli_own(call, json_array());
    (void)split_notice_parse(call, current, &before); /* an invalid split has no tags to keep */
    c->group = before.n_groups;
    for (unsigned i = 0; i < before.n_groups; i++) {
        c->group = strcmp(before.groups[i].tag, c->tag) == 0 ? i : c->group;
    }
    for (unsigned i = 0; i < before.n_groups || i == c->group; i++) {
        const bool is_new = i == c->group;
        /* The check below notices a missing group. */
        (void)json_array_append_new(
            groups, json_pack("{s:s,s:i}", "Tag", is_new ? c->tag : before.groups[i].tag, "Weight",
                              is_new ? SPLIT_TOTAL : 0));
    }
    const char *body =
        cli_encode(call, cli_own(call, json_pack("{s:O}", "Splits", groups)), JSON_COMPACT);
    struct errmsg e = {"out of memory"};
    if (body == NULL || route_split_parse(slice_str(body), &c->split, &e) != 0) {
        (void)cli_error("Error: cannot give 100%% to the tag \"%s\": %s", c->tag, e.text);
        return NULL;
    }
    return groups;
}

/* Prints why @wait has failed. */
static void completion_report_error(const struct completion *c, const struct cli_wait *wait)
{
    (void)cli_error("Error completing the release: %s%s%s", wait->error.text,
                    c->index != 0 ? "\n" : "", c->index != 0 ? c->repeat_hint : "");
}

/* Returns the instances outside the tag, or NULL after it has printed an error. */
static const json_t *completion_read_others(struct completion *c)
{
    if (!cli_wait_read(&c->instances, c->instances_model)) {
        completion_report_error(c, &c->instances);
        return NULL;
    }
    const char *missing = instance_missing_permission(c->instances.result);
    if (missing != NULL) {
        (void)cli_error("Error: -complete must see all instances, so the token needs %s", missing);
        return NULL;
    }
    const json_t *entries = c->instances.result->json;
    json_t *others = cli_own(c->call, json_array());
    for (size_t i = 0; i < json_array_size(entries); i++) {
        json_t *entry = json_array_get(entries, i);
        if (split_notice_group(&c->split, instance_tags(entry)) != c->group &&
            json_array_append(others, entry) != 0) {
            (void)cli_error("Error: %s", err_text(E_NOMEM));
            return NULL;
        }
    }
    return others;
}

/* Stores the final split, unless the release is already complete. */
static enum completion_step completion_begin(struct completion *c, struct split_write write)
{
    struct cli_call *call = c->call;
    const struct cli_request *current = split_read(call, NULL);
    json_t *groups = current != NULL ? completion_plan(c, current->json) : NULL;
    const json_t *others = groups != NULL ? completion_read_others(c) : NULL;
    if (others == NULL) {
        return STEP_FAILED;
    }
    if (current->json == NULL && json_array_size(others) == 0 &&
        instance_count_passing(c->instances.result->json) > 0) {
        return STEP_DONE;
    }
    write.cas = write.cas != NULL ? write.cas : split_index(call, current->json);
    current = split_store(call, groups, &write);
    if (current == NULL) {
        return STEP_FAILED;
    }
    c->index = (uint64_t)object_int(current->json, "ModifyIndex");
    (void)cli_error("The split of %s is %s.", c->service,
                    split_summary(call, cli_encode(call, current->json, 0)));
    const json_t *warnings = json_object_get(current->json, "Warnings");
    for (size_t i = 0; i < json_array_size(warnings); i++) {
        struct buf *text = cli_buf(call);
        escape_add(text, slice_str(array_str(warnings, i)), ESCAPE_FIELD);
        (void)cli_error("Warning: %s.", cli_string(text));
    }
    c->has_lookups = object_bool(current->json, "Lookups");
    c->is_confirmed = split_is_only_for_lookups(current->json);
    return STEP_WAITING;
}

static enum completion_step completion_await_servers(struct completion *c, bool skips_unreachable)
{
    const enum split_servers_result result =
        split_servers_wait(c->call, cli_wait_beside(&c->stored), skips_unreachable);
    if (result == SPLIT_SERVERS_FAILED) {
        (void)cli_error("Do not stop the other instances yet. %s", c->repeat_hint);
        return STEP_FAILED;
    }
    (void)cli_error("%s\n" SPLIT_LOOKUPS_NOTE, split_servers_summary(result));
    return STEP_WAITING;
}

/* Waits for a change of the gateways' reports. Returns false after it has printed an error. */
static bool completion_await_gateways(struct completion *c)
{
    const bool has_response = cli_wait_next(&c->gateways, c->gateways_model);
    const struct cli_request *reports = c->gateways.result;
    if (c->gateways.error.text[0] != '\0') {
        completion_report_error(c, &c->gateways);
        return false;
    }
    const char *late = split_gateways_late(reports, c->index);
    if (split_gateways_are_hidden(reports) || !has_response) {
        (void)cli_error(
            "Error waiting for the gateways: %s%s. See `%s routes gateways`, and do not stop the "
            "other instances yet.\n%s",
            has_response ? SPLIT_GATEWAYS_HIDDEN : "not confirmed by ", has_response ? "" : late,
            c->call->program, c->repeat_hint);
        return false;
    }
    c->is_confirmed = late[0] == '\0';
    if (c->is_confirmed) {
        (void)cli_error(json_array_size(reports->json) > 0
                            ? "All gateways have applied it."
                            : "Warning: no gateway reports its state, so none has confirmed it.");
    }
    return true;
}

/* Waits for a change of the split or the instances. Returns false after it has printed an error. */
static bool completion_await_instances(struct completion *c, const json_t *others)
{
    const size_t count = json_array_size(others);
    const char *noun = count == 1 ? "instance" : "instances";
    struct buf *list = cli_buf(c->call);
    if (count != c->n_shown) {
        instance_add_ids(list, others);
        (void)cli_error("Waiting until you have stopped %zu other %s: %s.", count, noun,
                        cli_string(list));
        c->n_shown = count;
    }
    if (cli_wait_next(&c->stored, c->split_model)) {
        return true;
    }
    if (c->stored.error.text[0] != '\0') {
        completion_report_error(c, &c->stored);
        return false;
    }
    buf_reset(list);
    instance_add_lines(list, others);
    (void)cli_error(
        "Error: timed out while %s has %zu other %s:%s\nStop them. If one has crashed, remove it "
        "with `%s services deregister -id=ID`.\n%s",
        c->service, count, noun, cli_string(list), c->call->program, c->repeat_hint);
    return false;
}

static enum completion_step completion_delete(struct completion *c, const char *note)
{
    const struct split_write write = {
        .cas = split_index(c->call, c->stored.result->json),
        .note = note != NULL ? note : cli_sprintf(c->call, "release of %s completed", c->tag)};
    return split_remove(c->call, &write) ? STEP_DONE : STEP_FAILED;
}

static enum completion_step completion_advance(struct completion *c, const char *note)
{
    /* The split is read first, so that its blocking query misses no change of the instances. */
    if (!cli_wait_read(&c->stored, c->split_model)) {
        completion_report_error(c, &c->stored);
        return STEP_FAILED;
    }
    const json_t *stored = c->stored.result->json;
    const json_t *others = completion_read_others(c);
    if (others == NULL) {
        return STEP_FAILED;
    }
    if (stored == NULL && json_array_size(others) == 0) {
        return STEP_DONE; /* another client has completed it */
    }
    if ((uint64_t)object_int(stored, "ModifyIndex") != c->index) {
        (void)split_report_conflict(c->call, stored);
        return STEP_FAILED;
    }
    if (json_array_size(others) == 0) {
        return completion_delete(c, note);
    }
    const bool continues =
        c->is_confirmed ? completion_await_instances(c, others) : completion_await_gateways(c);
    return continues ? STEP_WAITING : STEP_FAILED;
}

int split_complete(struct cli_call *call, const struct split_write *write, int64_t timeout_ns)
{
    struct completion c = {.call = call, .service = call->args[0], .tag = call->args[1]};
    c.split_model = cli_get(call, "/v1/routes/split/%s", c.service);
    c.instances_model = instance_request(call, c.service);
    c.gateways_model = split_gateways_request(call);
    c.stored = cli_wait_begin(call, timeout_ns);
    c.stored.accepts_404 = true;
    c.instances = cli_wait_beside(&c.stored);
    c.gateways = cli_wait_beside(&c.stored);
    c.gateways.block_ms = GATEWAYS_BLOCK_MS;
    c.repeat_hint = cli_sprintf(
        call,
        "The tag %s keeps 100%%. To delete the split, repeat `%s routes split -complete %s %s`.",
        c.tag, call->program, c.service, c.tag);
    enum completion_step step = completion_begin(&c, *write);
    cli_interrupt(NULL, cli_sprintf(call, "\nInterrupted. %s\n", c.repeat_hint));
    if (step == STEP_WAITING && c.has_lookups) {
        step = completion_await_servers(&c, write->skips_unreachable);
    }
    const size_t mark = cli_mark(call);
    while (step == STEP_WAITING) {
        step = completion_advance(&c, write->note);
        cli_release(call, mark);
    }
    cli_interrupt(NULL, NULL);
    return step == STEP_DONE ? 0 : 1;
}
