/* JSON is parsed and joined here. own_yaml.c merges YAML. */
#include "cli/gateway/own_config.h"

#include <stdlib.h>

#include "base/text/syntax_error.h"
#include "cli/gateway/own_yaml.h"
#include "cli/input.h"

bool own_config_supports(const char *format)
{
    return strncmp(format, "apisix-", strlen("apisix-")) == 0 ||
           strncmp(format, "kong", strlen("kong")) == 0;
}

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
        const int rc = syntax_json_error(own, &error, e);
        err_prefix(e, "the file must be JSON");
        return rc;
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
                                                : own_yaml_merge(own, text, &merged, e);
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
    int rc = input_text_file(path, 0, &own, e);
    rc = rc == 0 ? own_config_merge_text(buf_slice(&own), generated, e) : rc;
    if (rc != 0) {
        err_prefix(e, "cannot merge %s", path);
    }
    buf_fini(&own);
    return rc;
}
