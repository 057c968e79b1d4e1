/* jansson behind the few questions that the commands ask. */
#include "cli/request.h"

#include <stdlib.h>
#include <string.h>

#include "cli/command.h"
#include "cli/input.h"
#include "cli/timestamp.h"
#include "cli/terminal.h"

void query_add(struct buf *path, const char *name, const char *value)
{
    if (value != NULL) {
        buf_printf(path, "%s=", name);
        http_escape_query(path, slice_str(value));
        buf_add_char(path, '&');
    }
}

int answer_get(const struct http_client *c, const char *path, json_t **root, struct errmsg *e)
{
    struct http_rights ignored;
    return answer_get_list(c, path, root, &ignored, e);
}

int answer_tell_hidden(const struct http_client *c,
                       const struct http_rights *rights,
                       const char *what)
{
    if (rights->missing[0] != '\0') {
        return c->token != NULL
                   ? cli_error("The token is not allowed to read any %s: it needs %s", what,
                               rights->missing)
                   : cli_error(
                         "Reading %s requires a token: set CONSUL_HTTP_TOKEN to a token with %s",
                         what, rights->missing);
    }
    if (strcmp(rights->filtered, "true") == 0) {
        (void)cli_error("Warning: some %s are hidden because the token is not allowed to read them",
                        what);
    }
    return 0;
}

int answer_get_list(const struct http_client *c,
                    const char *path,
                    json_t **root,
                    struct http_rights *rights,
                    struct errmsg *e)
{
    struct http_answer a;
    int rc = http_call_ok(c, "GET", path, slice_str(""), &a, e);
    if (rc != 0) {
        return rc;
    }
    *rights = a.rights;
    *root = input_json(buf_slice(&a.body), NULL);
    buf_fini(&a.body);
    return *root == NULL ? err_set(e, E_PROTO, "the agent's response is not valid JSON") : 0;
}

int answer_print(const char *format,
                 const json_t *root,
                 void (*pretty)(struct buf *out, const json_t *root))
{
    struct buf out = BUF_INIT;
    if (format != NULL && strcmp(format, "json") == 0) {
        char *text = json_dumps(root, JSON_INDENT(4));
        buf_printf(&out, "%s\n", text == NULL ? "" : text);
        free(text);
    } else {
        pretty(&out, root);
    }
    const int status = cli_print(&out);
    buf_fini(&out);
    return status;
}

/* Of history: how far back it was told. */
static void answer_tell_since(const struct http_rights *rights)
{
    char text[MOMENT_TYPED_MAX];
    if (rights->cut[0] != '\0') {
        (void)cli_error("Too many changes for one request: use -to=%s to see earlier changes",
                        moment_text(rights->cut, text));
    } else if (rights->since[0] != '\0') {
        (void)cli_error(
            "History starts at %s: a snapshot was restored then, or older entries are not retained",
            moment_text(rights->since, text));
    }
}

int answer_show_list(const struct http_client *c,
                     const char *format,
                     const char *what,
                     const char *path,
                     void (*pretty)(struct buf *out, const json_t *root),
                     size_t *n)
{
    struct errmsg e;
    struct http_rights rights;
    json_t *root = NULL;
    *n = SIZE_MAX;
    if (format != NULL && strcmp(format, "json") != 0 && strcmp(format, "pretty") != 0) {
        return cli_error("-format: must be pretty or json, not \"%s\"", format);
    }
    if (answer_get_list(c, path, &root, &rights, &e) != 0) {
        return cli_error("Error reading %s: %s", what, e.text);
    }
    int status = answer_print(format, root, pretty);
    if (status == 0) {
        status = answer_tell_hidden(c, &rights, what);
        answer_tell_since(&rights);
        const bool known =
            status != 0 || strcmp(rights.filtered, "true") == 0 || rights.cut[0] != '\0';
        *n = known ? SIZE_MAX : json_array_size(root);
    }
    json_decref(root);
    return status;
}

void answer_allow_stale_without_leader(struct http_client *c)
{
    struct http_client present = *c;
    struct http_answer answer;
    struct errmsg e;
    present.at = NULL;
    /* If this request fails, the command's own request reports the error. */
    if (c->stale ||
        http_call_ok(&present, "GET", "/v1/status/leader", slice_str(""), &answer, &e) != 0) {
        return;
    }
    if (slice_starts(buf_slice(&answer.body), SLICE_LIT("\"\""))) {
        c->stale = true;
        (void)cli_error(
            "Warning: the cluster has no leader. This is the last state that the server knows, and "
            "health changes are not recorded until a leader is elected.");
    }
    buf_fini(&answer.body);
}

void answer_tell_more(size_t n, const char *limit, size_t usual)
{
    const size_t most = limit == NULL ? usual : strtoul(limit, NULL, 10);
    if (n == most && n > 0 && terminal_width() > 0) {
        (void)cli_error("More results may exist: use -limit=%zu", 10 * most);
    }
}

int answer_show(const struct http_client *c,
                const char *format,
                const char *what,
                const char *path,
                void (*pretty)(struct buf *out, const json_t *root))
{
    struct errmsg e;
    json_t *root = NULL;
    if (format != NULL && strcmp(format, "json") != 0 && strcmp(format, "pretty") != 0) {
        return cli_error("-format: must be pretty or json, not \"%s\"", format);
    }
    if (answer_get(c, path, &root, &e) != 0) {
        return cli_error("Error reading %s: %s", what, e.text);
    }
    const int status = answer_print(format, root, pretty);
    json_decref(root);
    return status;
}

const char *object_str(const json_t *o, const char *key)
{
    const char *s = json_string_value(json_object_get(o, key));
    return s == NULL ? "" : s;
}

long long object_int(const json_t *o, const char *key)
{
    return (long long)json_integer_value(json_object_get(o, key));
}

void answer_add_by(struct table *t, const json_t *o)
{
    const char *by = object_str(o, "By");
    const char *server = object_str(o, "Server");
    const bool near = strncmp(by, "127.", 4) == 0 || strcmp(by, "::1") == 0;
    struct buf text = BUF_INIT;
    buf_add_str(&text, by);
    if (near && *server != '\0') {
        buf_printf(&text, " at %s", server);
    }
    table_add(t, buf_slice(&text));
    buf_fini(&text);
}

static int by_bytes(const void *a, const void *b)
{
    const char *const *x = a;
    const char *const *y = b;
    return strcmp(*x, *y);
}

const char **sorted_names(const json_t *v, size_t *n)
{
    size_t max = json_is_object(v) ? json_object_size(v) : json_array_size(v);
    *n = 0;
    const char **list = max == 0 ? NULL : calloc(max, sizeof *list);
    if (list == NULL) {
        return NULL;
    }
    if (json_is_object(v)) {
        for (void *it = json_object_iter((json_t *)(uintptr_t)v); it != NULL;
             it = json_object_iter_next((json_t *)(uintptr_t)v, it)) {
            list[(*n)++] = json_object_iter_key(it);
        }
    }
    for (size_t i = 0; i < json_array_size(v); i++) {
        const char *s = json_string_value(json_array_get(v, i));
        list[*n] = s;
        *n += s != NULL;
    }
    qsort(list, *n, sizeof *list, by_bytes);
    return list;
}

void answer_add_map(struct buf *out, const json_t *o, const char *separator)
{
    size_t n;
    const char **keys = sorted_names(o, &n);
    for (size_t i = 0; i < n; i++) {
        buf_printf(out, "%s%s=%s", i == 0 ? "" : separator, keys[i], object_str(o, keys[i]));
    }
    free(keys);
}
