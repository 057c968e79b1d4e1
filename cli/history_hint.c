/* Parts of names, and names in other letters, are what the console's search finds. What is misspelt
 * is near to one of those that begin alike. */
#include "cli/history_hint.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/escape.h"
#include "base/text/suggest.h"
#include "cli/request.h"
#include "cli/command.h"

static json_t *absent_ask(const struct http_client *c, struct buf *path)
{
    json_t *root = NULL;
    struct errmsg ignored; /* without an answer there is no advice */
    buf_add_char(path, '\0');
    if (!buf_ok(path) || answer_get(c, path->p, &root, &ignored) != 0) {
        root = NULL;
    }
    buf_fini(path);
    return root;
}

/* Owned; NULL: there is none. */
static char *absent_search(const struct http_client *c, const char *kind, const char *name)
{
    struct buf path = BUF_INIT;
    char *found = NULL;
    buf_add_str(&path, "/v1/x/search?");
    query_add(&path, "q", name);
    json_t *root = absent_ask(c, &path);
    for (size_t i = 0; found == NULL && i < json_array_size(root); i++) {
        const json_t *hit = json_array_get(root, i);
        const json_t *go = json_object_get(hit, "Go");
        const char *its = object_str(hit, "Kind");
        if (strcmp(its, kind) == 0) {
            found = strdup(object_str(hit, "Name"));
        } else if (strcmp(its, "instance") == 0 && strcmp(kind, "service") == 0 &&
                   json_is_string(json_array_get(go, 1))) {
            found = strdup(json_string_value(json_array_get(go, 1))); /* the service that has it */
        }
    }
    json_decref(root);
    return found;
}

/* Of keys those of the same folder are looked at, of others those with the same first letter. */
static char *absent_guess(const struct http_client *c, const char *kind, const char *name)
{
    const char *slash = strrchr(name, '/');
    const size_t same = strcmp(kind, "key") != 0 ? 1
                        : slash == NULL          ? 0
                                                 : (size_t)(slash + 1 - name);
    struct suggest s = suggest_for(name);
    struct buf path = BUF_INIT;
    char begin[256];
    (void)snprintf(begin, sizeof begin, "%.*s", (int)(same < sizeof begin ? same : 0), name);
    buf_add_str(&path, "/v1/x/complete?limit=100&");
    query_add(&path, "resource", kind);
    query_add(&path, "q", begin);
    json_t *root = absent_ask(c, &path);
    for (size_t i = 0; i < json_array_size(root); i++) {
        const char *candidate = json_string_value(json_array_get(root, i));
        suggest_try(&s, candidate == NULL ? "" : candidate);
    }
    char *found = s.best == NULL ? NULL : strdup(s.best);
    json_decref(root);
    return found;
}

void absent_tell(const struct http_client *c, const char *kind, const char *name)
{
    if (name == NULL || *name == '\0') {
        return;
    }
    char *meant = absent_search(c, kind, name);
    meant = meant != NULL ? meant : absent_guess(c, kind, name);
    if (meant == NULL) {
        (void)cli_error("No history found for %s \"%s\"", kind, name);
    } else if (strcmp(meant, name) == 0) {
        (void)cli_error("No history found for %s \"%s\" in this time range", kind, name);
    } else {
        struct buf shown = BUF_INIT;
        escape_add(&shown, slice_str(meant), ESCAPE_FIELD);
        (void)cli_error("No history found for %s \"%s\". Did you mean \"%.*s\"?", kind, name,
                        (int)shown.len, shown.p);
        buf_fini(&shown);
    }
    free(meant);
}
