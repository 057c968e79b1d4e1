/* JSON is parsed and joined. YAML is merged as text, which keeps the operator's anchors and
 * APISIX's ${{VARIABLES}}: the generated routes are inserted at the start of the top-level list
 * `routes`. In a block mapping, only a top-level key can start in the first column. */
#include "cli/gateway/own_config.h"

#include <stdlib.h>

#include "base/text.h"
#include "cli/input.h"

bool own_config_supports(const char *format)
{
    return strncmp(format, "apisix-", strlen("apisix-")) == 0 ||
           strncmp(format, "kong", strlen("kong")) == 0;
}

/* ---- JSON ---- */

static int join_objects(json_t *own, json_t *generated, struct errmsg *e)
{
    for (void *it = json_object_iter(generated); it != NULL;
         it = json_object_iter_next(generated, it)) {
        const char *key = json_object_iter_key(it);
        json_t *value = json_object_iter_value(it);
        json_t *existing = json_object_get(own, key);
        const bool absent = existing == NULL || json_is_null(existing);
        if (!absent && json_is_array(value) && !json_is_array(existing)) {
            return err_set(e, E_INVAL, "\"%s\" must be an array", key);
        }
        if ((absent && json_object_set(own, key, value) != 0) ||
            (!absent && json_is_array(value) && json_array_extend(existing, value) != 0)) {
            return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
        }
    }
    return 0;
}

static int merge_json(struct slice own, struct slice generated, struct buf *out, struct errmsg *e)
{
    json_error_t error;
    json_t *merged = json_loadb(own.p, own.len, JSON_REJECT_DUPLICATES, &error);
    if (merged == NULL) {
        return err_set(e, E_INVAL, "the file must be JSON: line %d, column %d: %s", error.line,
                       error.column, error.text);
    }
    json_t *routes = json_loadb(generated.p, generated.len, 0, &error);
    int rc = 0;
    if (!json_is_object(merged)) {
        rc = err_set(e, E_INVAL, "the file must be a JSON object, such as {\"routes\": [...]}");
    } else if (routes == NULL) {
        rc = err_set(e, E_INVAL, "the generated configuration is invalid: %s", error.text);
    } else {
        rc = join_objects(merged, routes, e);
    }
    char *text = rc == 0 ? json_dumps(merged, JSON_COMPACT | JSON_REAL_PRECISION(15)) : NULL;
    buf_add_slice(out, slice_str(text));
    out->failed = out->failed || text == NULL;
    free(text);
    json_decref(routes);
    json_decref(merged);
    return rc;
}

/* ---- YAML ---- */

/* Remove the first line from @rest, and return it without its LF, CR LF or CR. */
static struct slice take_line(struct slice *rest)
{
    size_t length = 0;
    while (length < rest->len && rest->p[length] != '\n' && rest->p[length] != '\r') {
        length++;
    }
    const struct slice line = slice_of(rest->p, length);
    *rest = slice_from(*rest, length);
    if (rest->len > 0) {
        *rest = slice_from(*rest, slice_starts(*rest, SLICE_LIT("\r\n")) ? 2 : 1);
    }
    return line;
}

static size_t indentation(struct slice line)
{
    size_t n = 0;
    while (n < line.len && (line.p[n] == ' ' || line.p[n] == '\t')) {
        n++;
    }
    return n;
}

/* Return @line without its indentation, or an empty slice for a blank line or a comment. */
static struct slice line_content(struct slice line)
{
    line = slice_from(line, indentation(line));
    return slice_starts(line, SLICE_LIT("#")) ? slice_of(NULL, 0) : line;
}

/* Return true if @line has the top-level key `routes`, and set @value to the rest of the line. */
static bool is_routes_key(struct slice line, struct slice *value)
{
    static const char *const spellings[] = {"routes", "\"routes\"", "'routes'"};
    for (size_t i = 0; i < sizeof spellings / sizeof spellings[0]; i++) {
        if (slice_starts(line, slice_str(spellings[i]))) {
            const struct slice rest = line_content(slice_from(line, strlen(spellings[i])));
            if (slice_starts(rest, SLICE_LIT(":"))) {
                *value = line_content(slice_from(rest, 1));
                return true;
            }
        }
    }
    return false;
}

/* Find the column of the "-" of the list with the @value that is followed by the lines @rest. Sets
 * @column to SIZE_MAX for an empty list. Returns false if the value is not a block list. */
static bool find_list_column(struct slice value, struct slice rest, size_t *column)
{
    *column = SIZE_MAX;
    if (value.len > 0) {
        return slice_starts(value, SLICE_LIT("[]")) && line_content(slice_from(value, 2)).len == 0;
    }
    while (rest.len > 0) {
        const struct slice line = take_line(&rest);
        const struct slice content = line_content(line);
        if (slice_is(content, "-") || slice_starts(content, SLICE_LIT("- "))) {
            *column = indentation(line);
            return true;
        }
        if (content.len > 0) {
            return indentation(line) == 0 && content.p[0] != '['; /* the next key */
        }
    }
    return true;
}

/* Append the key `routes` and the items of @generated. The operator's items follow in @column. */
static void add_generated_routes(struct buf *out, struct slice generated, size_t column)
{
    enum { GENERATED_COLUMN = 2 };
    const struct slice key = take_line(&generated);
    buf_add_slice(out, column == SIZE_MAX ? key : SLICE_LIT("routes:"));
    buf_add_char(out, '\n');
    const int indent = column == SIZE_MAX ? GENERATED_COLUMN : (int)column;
    while (generated.len > 0) {
        struct slice line = take_line(&generated);
        if (slice_starts(line, SLICE_LIT("  "))) {
            line = slice_from(line, GENERATED_COLUMN);
        }
        if (!slice_is(line, "#END")) {
            buf_printf(out, "%*s%.*s\n", indent, "", SLICE_ARGS(line));
        }
    }
}

/* Return the reason why a file with this top-level @line cannot be merged, or NULL. */
static const char *unsupported_line(struct slice line, bool *started)
{
    const bool marker = slice_starts(line, SLICE_LIT("---"));
    const struct slice content = line_content(marker ? slice_from(line, 3) : line);
    if (slice_starts(line, SLICE_LIT("...")) || (marker && *started)) {
        return "the file must be one YAML document; remove this marker";
    }
    if (*started || content.len == 0 || line.p[0] == '%') {
        return NULL;
    }
    *started = true;
    if (marker || indentation(line) > 0 || strchr("{[-", content.p[0]) != NULL) {
        return "the file must be a YAML mapping with its keys in the first column";
    }
    return NULL;
}

static int merge_yaml(struct slice own, struct slice generated, struct buf *out, struct errmsg *e)
{
    enum { COLUMN_MAX = 64 };
    bool started = false;
    bool inserted = false;
    for (unsigned number = 1; own.len > 0; number++) {
        const struct slice line = take_line(&own);
        const char *problem = unsupported_line(line, &started);
        struct slice value;
        size_t column;
        if (problem != NULL) {
            return err_set(e, E_INVAL, "line %u: %s", number, problem);
        }
        if (!is_routes_key(line, &value)) {
            /* APISIX takes "#END" as the sign that a file is complete. */
            buf_add_slice(out, slice_is(line, "#END") ? slice_of(NULL, 0) : line);
            buf_add_char(out, '\n');
            continue;
        }
        if (inserted) {
            return err_set(e, E_INVAL, "line %u: the key routes appears twice", number);
        }
        if (!find_list_column(value, own, &column) || (column != SIZE_MAX && column > COLUMN_MAX)) {
            return err_set(e, E_INVAL,
                           "line %u: write routes as a list with a \"- \" before each route",
                           number);
        }
        add_generated_routes(out, generated, column);
        inserted = true;
    }
    if (!inserted) {
        add_generated_routes(out, generated, SIZE_MAX);
    }
    buf_add_str(out, "#END\n");
    return 0;
}

int own_config_merge_text(struct slice own, struct buf *generated, struct errmsg *e)
{
    struct buf merged = BUF_INIT;
    const struct slice text = buf_slice(generated);
    if (own.len == 0) { /* an editor may be about to write it */
        return err_set(e, E_INVAL, "the file is empty");
    }
    if (memchr(own.p, '\0', own.len) != NULL) {
        return err_set(e, E_INVAL, "the file contains a NUL byte");
    }
    int rc = slice_starts(text, SLICE_LIT("{")) ? merge_json(own, text, &merged, e)
                                                : merge_yaml(own, text, &merged, e);
    if (rc == 0 && !buf_ok(&merged)) {
        rc = err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    if (rc != 0) {
        buf_fini(&merged);
        return rc;
    }
    buf_fini(generated);
    *generated = merged;
    return 0;
}

int own_config_merge(const char *path, struct buf *generated, struct errmsg *e)
{
    struct buf own = BUF_INIT;
    if (path == NULL) {
        return 0;
    }
    int rc = input_file(path, &own, e);
    if (rc == 0) {
        text_to_utf8(&own);
        rc = buf_ok(&own) ? own_config_merge_text(buf_slice(&own), generated, e)
                          : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    if (rc != 0) {
        err_prefix(e, "cannot merge %s", path);
    }
    buf_fini(&own);
    return rc;
}
