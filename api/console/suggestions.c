#include "api/console/suggestions.h"

#include <stdio.h>
#include <stdlib.h>

#include "api/gateways/route_table.h"

static void put_hint(struct json *j, const char *screen, const char *q, const char *text)
{
    json_obj(j);
    json_put_cstr(j, "Text", text);
    json_key(j, "Go");
    json_arr(j);
    json_cstr(j, screen);
    json_arr_end(j);
    json_key(j, "Query");
    json_obj(j);
    json_put_cstr(j, "q", q);
    json_obj_end(j);
    json_obj_end(j);
}

static void hint_unchecked(struct json *j, const struct view *all, uint32_t n)
{
    char text[128];
    unsigned count = 0;
    for (uint32_t i = 0; i < n; i++) {
        count += all[i].unchecked > 0 ? 1 : 0;
    }
    if (count > 0) {
        (void)snprintf(text, sizeof text,
                       count == 1 ? "1 service has an instance without a health check"
                                  : "%u services have instances without a health check",
                       count);
        put_hint(j, "services", SEARCH_TERM_UNCHECKED, text);
    }
}

static void hint_conflicts(struct api_req *r, struct json *j)
{
    char text[128];
    const struct route_table *t = route_table(r);
    bool *marks = t == NULL ? NULL : calloc(t->n + 1, sizeof *marks);
    unsigned count = 0;
    if (marks != NULL && route_conflicts_mark(t, r->acl, marks)) {
        for (unsigned i = 0; i < t->n; i++) {
            count += marks[i] ? 1 : 0;
        }
    }
    free(marks);
    if (count > 0) {
        (void)snprintf(text, sizeof text,
                       "%u route%s in conflict: service names decide which route is used", count,
                       count == 1 ? " is" : "s are");
        put_hint(j, "routes", "conflict", text);
    }
}

void suggestions_write(struct api_req *r, struct json *j, const struct view *all, uint32_t n)
{
    hint_unchecked(j, all, n);
    hint_conflicts(r, j);
}
