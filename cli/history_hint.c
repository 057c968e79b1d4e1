/* The console's search finds a part of a name, or the name in another case. A misspelled name is
 * compared with the names that have the same start. A failed request causes no suggestion. */
#include "cli/history_hint.h"

#include "base/escape.h"
#include "base/text/suggest.h"
#include "cli/terminal.h"

enum { PREFIX_MAX = 255 };

/* Returns true if the response has already explained why results are missing. */
static bool hint_is_redundant(const struct cli_request *q)
{
    return strcmp(q->response.rights.filtered, "true") == 0 || q->response.rights.cut[0] != '\0';
}

void history_hint_limit(const struct cli_request *q, const char *limit, size_t default_limit)
{
    const size_t max = limit != NULL ? strtoul(limit, NULL, 10) : default_limit;
    if (q->response.rights.cut[0] == '\0' && max > 0 && json_array_size(q->json) == max &&
        (limit == NULL || terminal_width() > 0)) {
        (void)cli_error("More results may exist: use -limit=%zu", 10 * max);
    }
}

static const char *hint_search(struct cli_call *call, const char *kind, const char *name)
{
    struct cli_request *q = cli_get(call, "/v1/x/search?");
    q->is_auxiliary = true;
    cli_param(q, "q", name);
    (void)cli_try(q);
    for (size_t i = 0; i < json_array_size(q->json); i++) {
        const json_t *hit = json_array_get(q->json, i);
        const json_t *service = json_array_get(json_object_get(hit, "Go"), 1);
        if (strcmp(object_str(hit, "Kind"), kind) == 0) {
            return object_str(hit, "Name");
        }
        if (strcmp(object_str(hit, "Kind"), "instance") == 0 && strcmp(kind, "service") == 0 &&
            json_is_string(service)) {
            return json_string_value(service);
        }
    }
    return NULL;
}

/* Compares a key with the keys of its folder, and another name with those of its first letter. */
static const char *hint_guess(struct cli_call *call, const char *kind, const char *name)
{
    const char *slash = strrchr(name, '/');
    const int folder_length = slash != NULL ? (int)(slash + 1 - name) : 0;
    const int length = strcmp(kind, "key") == 0 ? folder_length : 1;
    struct cli_request *q = cli_get(call, "/v1/x/complete?");
    q->is_auxiliary = true;
    cli_param(q, "limit", "100");
    cli_param(q, "resource", kind);
    cli_param(q, "q", cli_sprintf(call, "%.*s", length <= PREFIX_MAX ? length : 0, name));
    (void)cli_try(q);
    struct suggest suggestion = suggest_for(name);
    for (size_t i = 0; i < json_array_size(q->json); i++) {
        suggest_try(&suggestion, array_str(q->json, i));
    }
    return suggestion.best;
}

void history_hint_name(const struct cli_request *q, const char *kind, const char *name)
{
    if (hint_is_redundant(q) || json_array_size(q->json) > 0 || name == NULL || name[0] == '\0') {
        return;
    }
    const char *similar = NULL;
    if (name[strlen(name) - 1] != '/') { /* a prefix is not a misspelling of the keys below it */
        similar = hint_search(q->call, kind, name);
        similar = similar != NULL ? similar : hint_guess(q->call, kind, name);
    }
    if (similar == NULL) {
        (void)cli_error("No history found for %s \"%s\"", kind, name);
    } else if (strcmp(similar, name) == 0) {
        (void)cli_error("No history found for %s \"%s\" in this time range", kind, name);
    } else {
        struct buf *escaped = cli_buf(q->call);
        escape_add(escaped, slice_str(similar), ESCAPE_FIELD);
        (void)cli_error("No history found for %s \"%s\". Did you mean \"%s\"?", kind, name,
                        cli_string(escaped));
    }
}
