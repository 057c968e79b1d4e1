/* In Consul, keywords match in any case, the last value of an attribute applies, repeated blocks
 * add up, and null is an empty string. */
#include "registry/acl/acl_rules_translate.h"

#include <stdio.h>

#include "base/text/hcl.h"
#include "registry/acl.h"

struct translation {
    struct buf *out;
    bool imported;
    int status;
    char keyword[32]; /* of the current rules, such as "key_prefix" */
    bool has_intentions;
    bool weak_pass; /* only rules with a weak access level are written, otherwise only the others */
    json_t *names;  /* of the rules that have been written for the keyword */
};

/* Compares as Go does, where the long s matches "s" and the Kelvin sign matches "k". */
static bool translate_is_keyword(const char *key, const char *keyword)
{
    for (; *keyword != '\0'; keyword++) {
        if (*keyword == 's' && strncmp(key, "\xc5\xbf", 2) == 0) {
            key += 2;
        } else if (*keyword == 'k' && strncmp(key, "\xe2\x84\xaa", 3) == 0) {
            key += 3;
        } else if (slice_lower(*key++) != *keyword) {
            return false;
        }
    }
    return *key == '\0';
}

static const char *translate_attribute(struct translation *t, json_t *object, const char *keyword)
{
    const json_t *last = json_null();
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        if (translate_is_keyword(hcl_ordered_key(at), keyword)) {
            last = json_object_iter_value(at);
        }
    }
    if (!json_is_string(last) && !json_is_null(last)) {
        t->status = E_INVAL;
    }
    return json_is_string(last) ? json_string_value(last) : "";
}

/* Returns true for an access level that has the lowest precedence: see ACL_RULES_IMPORTED. */
static bool translate_is_weak(const struct translation *t, const char *access)
{
    return t->imported && strpbrk(access, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != NULL;
}

static void translate_put_string(struct buf *out, const char *text, bool lowercase)
{
    buf_add_char(out, '"');
    for (const char *c = text; *c != '\0'; c++) {
        if ((unsigned char)*c < ' ' || (*c == '$' && c[1] == '{')) {
            buf_printf(out, "\\x%02x", (unsigned)*c);
        } else if (*c == '"' || *c == '\\') {
            buf_printf(out, "\\%c", *c);
        } else {
            buf_add_char(out, (char)(lowercase ? slice_lower(*c) : *c));
        }
    }
    buf_add_char(out, '"');
}

static void translate_put_rule(struct translation *t,
                               const char *name,
                               const char *access,
                               const char *intentions)
{
    const bool weak = translate_is_weak(t, access);
    if (weak != t->weak_pass || (weak && json_object_get(t->names, name) != NULL)) {
        return;
    }
    if (t->imported && json_object_set_new(t->names, name, json_true()) != 0) {
        t->out->failed = true;
    }
    buf_printf(t->out, "%s ", t->keyword);
    translate_put_string(t->out, name, false);
    buf_add_str(t->out, " { policy = ");
    translate_put_string(t->out, access, true);
    if (intentions[0] != '\0') {
        buf_add_str(t->out, ", intentions = ");
        translate_put_string(t->out, intentions, true);
    }
    buf_add_str(t->out, " }\n");
}

/* Translates a block or a list of blocks. They have the label @name, or contain labels if it is
 * NULL. */
static void translate_blocks(struct translation *t, const char *name, json_t *value)
{
    const size_t count = json_is_array(value) ? json_array_size(value) : 1;
    for (size_t i = 0; i < count; i++) {
        json_t *block = json_is_array(value) ? json_array_get(value, i) : value;
        if (name != NULL && json_is_string(value) && translate_is_keyword(name, "policy")) {
            /* Consul reads `key { policy = "read" }` as a rule for the name "policy". */
            translate_put_rule(t, name, json_string_value(value), "");
        } else if (!json_is_object(block)) {
            t->status = E_INVAL;
        } else if (name != NULL) {
            translate_put_rule(
                t, name, translate_attribute(t, block, "policy"),
                t->has_intentions ? translate_attribute(t, block, "intentions") : "");
        } else {
            for (void *at = json_object_iter(block); at != NULL;
                 at = json_object_iter_next(block, at)) {
                translate_blocks(t, hcl_ordered_key(at), json_object_iter_value(at));
            }
        }
    }
}

static void translate_named(struct translation *t,
                            json_t *root,
                            enum acl_resource resource,
                            const char *suffix)
{
    (void)snprintf(t->keyword, sizeof t->keyword, "%s%s", acl_resource_name(resource),
                   suffix); /* it fits */
    t->has_intentions = resource == ACL_SERVICE;
    t->names = json_object();
    for (int pass = 0; pass < (t->imported ? 2 : 1); pass++) {
        t->weak_pass = pass == 1;
        for (void *at = json_object_iter(root); at != NULL; at = json_object_iter_next(root, at)) {
            if (translate_is_keyword(hcl_ordered_key(at), t->keyword)) {
                translate_blocks(t, NULL, json_object_iter_value(at));
            }
        }
    }
    json_decref(t->names);
}

static void translate_unnamed(struct translation *t, json_t *root, const char *keyword)
{
    const char *access = translate_attribute(t, root, keyword);
    const bool ignored = translate_is_weak(t, access);
    if (access[0] != '\0') {
        buf_printf(t->out, "%s%s = ", ignored ? "# This rule had no effect in Consul: " : "",
                   keyword);
        translate_put_string(t->out, access, !ignored);
        buf_add_char(t->out, '\n');
    }
}

int acl_rules_translate(struct slice text, enum acl_rules_origin origin, struct buf *out)
{
    json_t *root;
    struct translation t = {.out = out, .imported = origin == ACL_RULES_IMPORTED};
    t.status = hcl_parse_ordered(text, !t.imported, &root);
    for (enum acl_resource resource = 0; t.status == 0 && resource < ACL_RESOURCES; resource++) {
        if (resource < ACL_NAMED) {
            translate_unnamed(&t, root, acl_resource_name(resource));
        } else if (resource != ACL_INTENTION) {
            translate_named(&t, root, resource, "");
            translate_named(&t, root, resource, "_prefix");
        }
    }
    json_decref(root);
    return buf_ok(out) ? t.status : E_NOMEM;
}
