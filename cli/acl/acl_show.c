/* Prints objects in Consul's format. A table for each kind lists the fields and their order. In a
 * list, most kinds have a heading for each object and indent its fields. */
#include <stdlib.h>
#include <string.h>

#include "base/escape.h"
#include "cli/acl/acl.h"
#include "cli/input.h"
#include "cli/show.h"

enum line_type {
    ALWAYS,
    FILLED, /* unless it is empty */
    META,   /* with -meta */
    DATE,
    HASH,  /* with -meta, in hexadecimal */
    ITEMS, /* links and identities, a line each */
    BLOCK  /* text of several lines; in single objects only */
};

struct line {
    const char *key, *label;
    enum line_type type;
};

static const struct layout {
    const struct acl_kind *kind;
    const char *heading; /* the field that is the heading in a list; may be NULL */
    int width;           /* of the label, its colon and the padding */
    struct line lines[16];
} layouts[] = {
    {&acl_token,
     NULL,
     18,
     {{"AccessorID", "AccessorID", ALWAYS},
      {"SecretID", "SecretID", ALWAYS},
      {"Name", "Name", FILLED},
      {"Description", "Description", ALWAYS},
      {"Local", "Local", ALWAYS},
      {"AuthMethod", "Auth Method", FILLED},
      {"CreateTime", "Create Time", DATE},
      {"ExpirationTime", "Expiration Time", DATE},
      {"Hash", "Hash", HASH},
      {"CreateIndex", "Create Index", META},
      {"ModifyIndex", "Modify Index", META},
      {"Policies", "Policies", ITEMS},
      {"Roles", "Roles", ITEMS},
      {"ServiceIdentities", "Service Identities", ITEMS},
      {"NodeIdentities", "Node Identities", ITEMS},
      {"TemplatedPolicies", "Templated Policies", ITEMS}}},
    {&acl_policy,
     "Name",
     14,
     {{"ID", "ID", ALWAYS},
      {"Name", "Name", ALWAYS},
      {"Description", "Description", ALWAYS},
      {"Datacenters", "Datacenters", ALWAYS},
      {"Hash", "Hash", HASH},
      {"CreateIndex", "Create Index", META},
      {"ModifyIndex", "Modify Index", META},
      {"Rules", "Rules", BLOCK}}},
    {&acl_role,
     "Name",
     14,
     {{"ID", "ID", ALWAYS},
      {"Name", "Name", ALWAYS},
      {"Description", "Description", ALWAYS},
      {"Hash", "Hash", HASH},
      {"CreateIndex", "Create Index", META},
      {"ModifyIndex", "Modify Index", META},
      {"Policies", "Policies", ITEMS},
      {"ServiceIdentities", "Service Identities", ITEMS},
      {"NodeIdentities", "Node Identities", ITEMS},
      {"TemplatedPolicies", "Templated Policies", ITEMS}}},
    {&acl_binding_rule,
     "ID",
     14,
     {{"ID", "ID", ALWAYS},
      {"AuthMethod", "AuthMethod", ALWAYS},
      {"Description", "Description", ALWAYS},
      {"BindType", "BindType", ALWAYS},
      {"BindName", "BindName", ALWAYS},
      {"BindVars", "BindVars", FILLED},
      {"Selector", "Selector", ALWAYS},
      {"CreateIndex", "Create Index", META},
      {"ModifyIndex", "Modify Index", META}}},
    {&acl_auth_method,
     "Name",
     15,
     {{"Name", "Name", ALWAYS},
      {"Type", "Type", ALWAYS},
      {"DisplayName", "DisplayName", FILLED},
      {"Description", "Description", ALWAYS},
      {"MaxTokenTTL", "MaxTokenTTL", FILLED},
      {"TokenLocality", "TokenLocality", FILLED},
      {"TokenNameFormat", "TokenNameFormat", FILLED},
      {"CreateIndex", "Create Index", META},
      {"ModifyIndex", "Modify Index", META},
      {"Config", "Config", BLOCK}}},
    {&acl_templated_policy,
     "TemplateName",
     17,
     {{"TemplateName", "Name", ALWAYS},
      {"Description", "Description", ALWAYS},
      {"Template", "Rules", BLOCK}}},
};
enum { LAYOUTS = sizeof layouts / sizeof layouts[0] };

/* ---- values ---- */

/* Prints a link as "ID - name", and an identity as its name and datacenters. */
static void show_item(struct buf *out, const json_t *item)
{
    static const char *const names[] = {"ServiceName", "NodeName", "TemplateName"};
    for (size_t i = 0; i < 3; i++) {
        const char *name = object_str(item, names[i]);
        const json_t *dcs = json_object_get(item, "Datacenters");
        const char *dc = object_str(item, "Datacenter");
        const char *variable = object_str(json_object_get(item, "TemplateVariables"), "Name");
        if (name[0] == '\0') {
            continue;
        }
        struct buf line = BUF_INIT;
        buf_printf(&line, "%s%s%s (%s: ", name, variable[0] != '\0' ? " " : "", variable,
                   i == 1 ? "Datacenter" : "Datacenters");
        array_join(&line, dcs, ", ");
        buf_printf(&line, "%s)", json_array_size(dcs) > 0 ? "" : dc[0] != '\0' ? dc : "all");
        escape_line(out, "%.*s", (int)line.len, line.p);
        buf_fini(&line);
        return;
    }
    escape_line(out, "%s - %s", object_str(item, "ID"), object_str(item, "Name"));
}

/* Prints a date such as "2026-12-23T22:38:05.5Z" in Go's format. */
static void show_date(struct buf *out, const char *text)
{
    for (; *text != '\0'; text++) {
        buf_add_str(out, *text == 'T' ? " " : *text == 'Z' ? " +0000 UTC" : "");
        if (*text != 'T' && *text != 'Z') {
            buf_add_char(out, *text);
        }
    }
}

static void show_hash(struct buf *out, const char *text)
{
    struct buf hash = BUF_INIT;
    buf_add_str(&hash, text);
    (void)input_base64(&hash); /* invalid text stays unchanged */
    for (size_t i = 0; i < hash.len; i++) {
        buf_printf(out, "%02x", (unsigned char)hash.p[i]);
    }
    buf_fini(&hash);
}

static void show_value(struct buf *out, const struct line *l, const json_t *v)
{
    if (l->type == DATE) {
        show_date(out, json_string_value(v));
    } else if (l->type == HASH) {
        show_hash(out, json_string_value(v));
    } else if (json_is_string(v)) {
        buf_add_str(out, json_string_value(v));
        buf_add_str(out,
                    strcmp(l->key, "AuthMethod") == 0 && l->type == FILLED ? " (Namespace: )" : "");
    } else if (json_is_array(v)) {
        array_join(out, v, ", ");
    } else if (v != NULL && !json_is_null(v)) {
        char *text = json_dumps(v, JSON_ENCODE_ANY);
        buf_add_str(out, text == NULL ? "" : text);
        free(text);
    }
}

/* ---- objects ---- */

static void show_block(struct buf *out, const struct line *l, const json_t *v)
{
    char *text = json_is_string(v) ? NULL : json_dumps(v, JSON_INDENT(2) | JSON_ENCODE_ANY);
    const char *shown = json_is_string(v) ? json_string_value(v) : text;
    buf_printf(out, "%s:\n%s", l->label, shown == NULL ? "" : shown);
    free(text);
}

static void show_object(struct buf *out,
                        const struct layout *a,
                        const json_t *o,
                        bool listed,
                        bool meta)
{
    const char *indent = listed && a->heading != NULL ? "   " : "";
    int width =
        listed && a->width == 15 ? 14 : a->width; /* Consul's list of auth methods is narrower */
    if (indent[0] != '\0') {
        escape_line(out, "%s:", object_str(o, a->heading));
    }
    for (const struct line *l = a->lines; l < a->lines + 16 && l->key != NULL; l++) {
        const json_t *v = json_object_get(o, l->key);
        bool heading = indent[0] != '\0' && strcmp(l->key, a->heading) == 0;
        bool empty = v == NULL || json_is_null(v) || (json_is_string(v) && !*json_string_value(v));
        if (heading || (empty && l->type != ALWAYS) || (listed && l->type == BLOCK) ||
            (!meta && (l->type == META || l->type == HASH))) {
            continue;
        }
        if (l->type == BLOCK) {
            show_block(out, l, v);
        } else if (l->type == ITEMS) {
            buf_printf(out, "%s%s:\n", indent, l->label);
            for (size_t i = 0; i < json_array_size(v); i++) {
                buf_printf(out, "%s   ", indent);
                show_item(out, json_array_get(v, i));
            }
        } else {
            buf_printf(out, "%s%s:%*s", indent, l->label, width - 1 - (int)strlen(l->label), "");
            struct buf value = BUF_INIT;
            show_value(&value, l, v);
            escape_add(out, buf_slice(&value), ESCAPE_FIELD);
            buf_add_char(out, '\n');
            buf_fini(&value);
        }
    }
}

static void show_all(struct buf *out, const struct layout *a, json_t *root, bool meta)
{
    const char *name;
    json_t *one;
    if (json_is_object(root) && json_object_get(root, "builtin/service") != NULL) {
        json_object_foreach(root, name, one)
        {
            buf_printf(out, "%s\n", name); /* the templated policies */
        }
    } else if (json_is_object(root)) {
        show_object(out, a, root, false, meta);
    }
    for (size_t i = 0; i < json_array_size(root); i++) {
        buf_add_str(out, i > 0 && a->heading == NULL ? "\n" : "");
        show_object(out, a, json_array_get(root, i), true, meta);
    }
    buf_add_str(out, out->len > 0 ? "\n" : ""); /* Consul ends with an empty line */
}

static const struct layout *show_layout(const struct acl_kind *kind)
{
    size_t i = 0;
    while (i + 1 < LAYOUTS && layouts[i].kind != kind) {
        i++;
    }
    return &layouts[i];
}

/* Prints the roles or policies of an expanded token. */
static void show_linked(struct buf *out, const struct acl_kind *kind, json_t *list, bool meta)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        buf_printf(out, "Linked %s:\n", kind->noun);
        show_all(out, show_layout(kind), json_array_get(list, i), meta);
    }
}

int acl_print(struct cli_call *call, json_t *root)
{
    const struct acl_values *v = call->values;
    if (cli_format_is_json(v->format)) {
        return cli_show_json(call, v->format, root, NULL);
    }
    /* The preview of a templated policy is a policy. */
    const struct acl_kind *kind =
        json_object_get(root, "Rules") != NULL ? &acl_policy : acl_kind_of(call);
    show_all(&call->out, show_layout(kind), root, v->meta);
    show_linked(&call->out, &acl_role, json_object_get(root, "ExpandedRoles"), v->meta);
    show_linked(&call->out, &acl_policy, json_object_get(root, "ExpandedPolicies"), v->meta);
    return cli_flush(call);
}
