/* A parsed list needs ten times the memory of its text, so kube_each() splits the text first. */
#include "cli/kubernetes/kube_json.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/encoding.h"
#include "base/text/json_reader.h"
#include "base/utf8.h"
#include "cli/command.h"

static void kube_require(bool allocated)
{
    if (!allocated) {
        _exit(cli_error("Error: %s", err_text(E_NOMEM)));
    }
}

json_t *kube_new(json_t *value)
{
    kube_require(value != NULL);
    return value;
}

void *kube_allocate(size_t count, size_t size)
{
    void *elements = calloc(count, size);
    kube_require(elements != NULL);
    return elements;
}

void kube_set(json_t *object, const char *key, json_t *value)
{
    kube_require(json_object_set_new(object, key, value) == 0);
}

void kube_append(json_t *array, json_t *value)
{
    kube_require(json_array_append_new(array, value) == 0);
}

json_t *kube_child(json_t *object, const char *key)
{
    if (json_object_get(object, key) == NULL) {
        kube_set(object, key, json_object());
    }
    return json_object_get(object, key);
}

json_t *kube_text(struct slice text)
{
    struct buf valid = BUF_INIT;
    while (text.len > 0) {
        const size_t length = utf8_len((const unsigned char *)text.p, text.len);
        buf_add_slice(&valid, length > 0 ? slice_of(text.p, length) : SLICE_LIT("?"));
        text = slice_from(text, length > 0 ? length : 1);
    }
    buf_add_char(&valid, '\0');
    json_t *string = kube_new(buf_ok(&valid) ? json_string(valid.p) : NULL);
    buf_fini(&valid);
    return string;
}

static int on_dumped(const char *piece, size_t size, void *out)
{
    buf_add(out, piece, size);
    return 0;
}

void kube_dump(struct buf *out, json_t *value)
{
    kube_require(json_dump_callback(value, on_dumped, out, JSON_COMPACT) == 0 && buf_ok(out));
    json_decref(value);
}

json_t *kube_parse(struct slice text)
{
    /* Any annotation can contain NUL, and must not make its whole list unreadable. */
    return json_loadb(text.p, text.len, JSON_ALLOW_NUL | JSON_DECODE_ANY, NULL);
}

json_t *kube_parse_value(const json_t *entry)
{
    const struct slice encoded = slice_str(kube_str(json_object_get(entry, "Value")));
    char *text = kube_allocate(encoded.len + 1, 1);
    size_t size = 0;
    json_t *value = base64_decode(encoded, text, &size) ? kube_parse(slice_of(text, size)) : NULL;
    free(text);
    return value;
}

json_t *kube_key_operation(const char *key, json_t *value)
{
    json_t *op =
        kube_new(json_pack("{s:s, s:s}", "Verb", value != NULL ? "set" : "delete", "Key", key));
    if (value != NULL) {
        struct buf text = BUF_INIT;
        struct buf encoded = BUF_INIT;
        kube_dump(&text, json_incref(value));
        base64_add(&encoded, buf_slice(&text));
        kube_require(buf_ok(&encoded));
        kube_set(op, "Value", kube_text(buf_slice(&encoded)));
        buf_fini(&encoded);
        buf_fini(&text);
    }
    return kube_new(json_pack("{s:o}", "KV", op));
}

int kube_each(struct slice text,
              const char *name,
              json_t *others,
              void (*visit)(void *arg, json_t *element),
              void *arg,
              struct errmsg *e)
{
    struct rj_value root = {.type = RJ_BOOL};
    struct rj_value value;
    struct slice key;
    bool valid = rj_parse_nested(text, RJ_DEPTH_MAX, &root);
    struct rj_value list = name == NULL ? root : (struct rj_value){.type = RJ_BOOL};
    if (valid && name != NULL && root.type == RJ_OBJECT) {
        for (struct rj_iter it = rj_iter(&root); valid && rj_next(&it, &key, &value);) {
            if (slice_is(key, name)) {
                list = value;
            } else if (others != NULL) {
                valid = json_object_setn_new(others, key.p, key.len, kube_parse(value.raw)) == 0;
            }
        }
    }
    if (valid && list.type == RJ_ARRAY) {
        for (struct rj_iter it = rj_iter(&list); valid && rj_next(&it, &key, &value);) {
            json_t *element = kube_parse(value.raw);
            valid = json_is_object(element);
            if (valid) {
                visit(arg, element);
            }
            json_decref(element);
        }
    }
    return valid && (list.type == RJ_ARRAY || list.type == RJ_NULL)
               ? 0
               : err_set(e, E_PROTO, "the response is not a list of JSON objects");
}
