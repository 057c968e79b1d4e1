#include "cli/instance.h"

#include <string.h>

#include "base/escape.h"

enum {
    REASON_MAX = 160, /* bytes of a check's output */
    LISTED_MAX = 10   /* instances in a message */
};

/* The health of an instance, from best to worst. The order is that of the console. */
enum instance_health { IS_PASSING, IS_WARNING, IS_CRITICAL, IS_IN_MAINTENANCE, IS_ON_FAILED_NODE };

static enum instance_health instance_check_health(const json_t *check)
{
    const char *status = object_str(check, "Status");
    const struct slice id = slice_str(object_str(check, "CheckID"));
    if (check == NULL || strcmp(status, "passing") == 0) {
        return IS_PASSING;
    }
    if (slice_starts(id, SLICE_LIT("_node_maintenance")) ||
        slice_starts(id, SLICE_LIT("_service_maintenance:"))) {
        return IS_IN_MAINTENANCE;
    }
    if (strcmp(status, "warning") == 0) {
        return IS_WARNING;
    }
    return slice_is(id, "serfHealth") ? IS_ON_FAILED_NODE : IS_CRITICAL;
}

/* Returns the first of the worst checks of @entry, or NULL if all are passing. */
static const json_t *instance_worst_check(const json_t *entry)
{
    const json_t *checks = json_object_get(entry, "Checks");
    const json_t *worst = NULL;
    for (size_t i = 0; i < json_array_size(checks); i++) {
        const json_t *check = json_array_get(checks, i);
        worst = instance_check_health(check) > instance_check_health(worst) ? check : worst;
    }
    return worst;
}

bool instance_passes(const json_t *entry)
{
    return instance_worst_check(entry) == NULL;
}

const char *instance_health(const json_t *entry)
{
    static const char *const names[] = {"passing", "warning", "critical", "maintenance",
                                        "critical"};
    return names[instance_check_health(instance_worst_check(entry))];
}

/* Corresponds to reg_check_has_not_run(), for the fields that the health API returns. */
static bool instance_check_is_pending(const json_t *check)
{
    return instance_check_health(check) == IS_CRITICAL && object_str(check, "Type")[0] != '\0' &&
           object_str(check, "Output")[0] == '\0' &&
           object_int(check, "CreateIndex") == object_int(check, "ModifyIndex");
}

void instance_add_reason(struct buf *out, const json_t *entry)
{
    const json_t *check = instance_worst_check(entry);
    const enum instance_health health = instance_check_health(check);
    const bool is_of_node = check != NULL && object_str(check, "ServiceID")[0] == '\0';
    const char *name = object_str(check, "Name");
    const char *text = object_str(check, "Output");
    if (health == IS_IN_MAINTENANCE) {
        name = "";
        text = object_str(check, "Notes");
    }
    text += strspn(text, " \t\r\n");
    const size_t line_length = strcspn(text, "\r\n");
    size_t length = line_length < REASON_MAX ? line_length : REASON_MAX;
    while (length > 0 && ((unsigned char)text[length] & 0xC0) == 0x80) {
        length--; /* cuts between UTF-8 characters */
    }
    if (health == IS_ON_FAILED_NODE) {
        buf_add_str(out, "node unreachable");
    } else if (instance_check_is_pending(check)) {
        const bool is_script = strcmp(object_str(check, "Type"), "script") == 0;
        buf_printf(out, "%scheck pending: no result yet%s", is_of_node ? "node: " : "",
                   is_script ? ", or failed without output" : "");
    } else {
        buf_printf(out, "%s%s%s%.*s%s", is_of_node ? "node: " : "", name,
                   name[0] != '\0' && length > 0 ? ": " : "", (int)length, text,
                   length < line_length ? "..." : "");
    }
}

const char *instance_id(const json_t *entry)
{
    return object_str(json_object_get(entry, "Service"), "ID");
}

const json_t *instance_tags(const json_t *entry)
{
    return json_object_get(json_object_get(entry, "Service"), "Tags");
}

size_t instance_count_passing(const json_t *entries)
{
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(entries); i++) {
        count += instance_passes(json_array_get(entries, i));
    }
    return count;
}

void instance_add_ids(struct buf *out, const json_t *entries)
{
    const size_t count = json_array_size(entries);
    for (size_t i = 0; i < count && i < LISTED_MAX; i++) {
        buf_add_str(out, i > 0 ? ", " : "");
        escape_add(out, slice_str(instance_id(json_array_get(entries, i))), ESCAPE_FIELD);
    }
    if (count > LISTED_MAX) {
        buf_printf(out, " and %zu more", count - LISTED_MAX);
    }
}

void instance_add_lines(struct buf *out, const json_t *entries)
{
    const size_t count = json_array_size(entries);
    struct buf line = BUF_INIT;
    for (size_t i = 0; i < count && i < LISTED_MAX; i++) {
        const json_t *entry = json_array_get(entries, i);
        buf_reset(&line);
        buf_printf(&line, "%s (node %s, port %lld, %s", instance_id(entry),
                   object_str(json_object_get(entry, "Node"), "Node"),
                   object_int(json_object_get(entry, "Service"), "Port"),
                   json_array_size(instance_tags(entry)) > 0 ? "tags " : "no tags");
        array_join(&line, instance_tags(entry), ",");
        buf_printf(&line, "): %s%s", instance_health(entry), instance_passes(entry) ? "" : ": ");
        instance_add_reason(&line, entry);
        buf_add_str(out, "\n  ");
        escape_add(out, buf_slice(&line), ESCAPE_FIELD);
    }
    if (count > LISTED_MAX) {
        buf_printf(out, "\n  and %zu more", count - LISTED_MAX);
    }
    buf_fini(&line);
}

struct cli_request *instance_request(struct cli_call *call, const char *service)
{
    struct cli_request *q = cli_get(call, "/v1/health/service/%s", service);
    cli_param(q, "zone", ""); /* a zone-aware service would omit the other zones */
    return q;
}

const char *instance_missing_permission(const struct cli_request *q)
{
    if (q->response.rights.missing[0] != '\0') {
        return q->response.rights.missing;
    }
    return strcmp(q->response.rights.filtered, "true") == 0
               ? "service:read for the service, and node:read for all of its nodes"
               : NULL;
}
