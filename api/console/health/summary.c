/* Searches a JSON body for the field that best describes the failure. */
#include "api/console/health/summary.h"

#include "base/text/json_reader.h"

enum { SUMMARY_MAX = 160 }; /* bytes */

/* The most specific field comes first. Of equal fields, the first in the body is used. */
static const char *const fields[] = {"error",  "errors",      "message", "msg",   "reason",
                                     "detail", "description", "output",  "status"};
enum { FIELDS = sizeof fields / sizeof fields[0] };

struct candidate {
    size_t rank; /* position in fields[], or FIELDS */
    struct rj_value value;
};

/* @rank is that of the enclosing field. rj_parse() has limited the depth. */
static void find_message(const struct rj_value *v, size_t rank, struct candidate *best)
{
    if (v->type == RJ_STRING && v->raw.len > 2 && rank < best->rank) {
        *best = (struct candidate){rank, *v};
    } else if (v->type == RJ_OBJECT || v->type == RJ_ARRAY) {
        struct slice key = {NULL, 0};
        struct rj_value member;
        for (struct rj_iter it = rj_iter(v); rj_next(&it, &key, &member);) {
            size_t i = 0;
            while (i < FIELDS && !slice_ieq(key, slice_str(fields[i]))) {
                i++;
            }
            find_message(&member, v->type == RJ_ARRAY ? rank : i, best);
        }
    }
}

struct slice summary_of_check(const struct reg_check *c, struct buf *scratch)
{
    /* An HTTP check writes "HTTP GET URL: STATUS Output: BODY". */
    static const struct slice marker = {" Output: {", 10};
    const struct slice line = reg_check_line(c);
    const char *body = line.len > 0 ? memmem(line.p, line.len, marker.p, marker.len) : NULL;
    const struct slice status = slice_of(line.p, body != NULL ? (size_t)(body - line.p) : 0);
    if (c->output.len == 0 || line.p < c->output.p || line.p >= c->output.p + c->output.len ||
        (body == NULL && line.p[0] != '{')) {
        return line;
    }
    body = body != NULL ? body + marker.len - 1 : line.p;
    struct rj_value root;
    struct candidate best = {.rank = FIELDS};
    if (rj_parse(slice_from(c->output, (size_t)(body - c->output.p)), &root)) {
        find_message(&root, FIELDS, &best);
    }
    if (best.rank == FIELDS) { /* also if the output was truncated */
        return status.len > 0 ? status : line;
    }
    buf_reset(scratch);
    buf_add_slice(scratch, status);
    buf_add_str(scratch, status.len > 0 ? ": " : "");
    rj_text(&best.value, scratch);
    size_t len = 0;
    while (len < scratch->len && scratch->p[len] != '\n' &&
           (len < SUMMARY_MAX || ((unsigned char)scratch->p[len] & 0xC0) == 0x80)) {
        len++;
    }
    return buf_ok(scratch) ? slice_of(scratch->p, len) : line;
}
