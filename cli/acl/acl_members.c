/* A table says which flag becomes which member, and how. A list that a flag names anew is emptied
 * first, once, as several flags may fill the same one. */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/text.h"
#include "base/text/hcl.h"
#include "base/text/json_member.h"
#include "cli/acl/acl.h"
#include "cli/request.h"
#include "cli/input.h"

enum how {
    TEXT,
    FILE_TEXT,   /* "-" reads standard input, "@path" a file */
    JSON,        /* the same, as JSON */
    CONFIG_TEXT, /* like FILE_TEXT, for a field of Config */
    BOOLEAN,
    STRINGS,
    LINK_ID, /* [{"ID": ...}] */
    LINK_NAME,
    SERVICE,       /* name[:dc,dc] */
    NODE,          /* name:dc */
    TEMPLATE,      /* name, with -var */
    TEMPLATE_FILE, /* templates with their variables */
    VARIABLES      /* name=value */
};

#define AT(m) offsetof(struct acl_values, m)

static const struct member {
    size_t at;
    const char *key;
    enum how how;
    bool add; /* to what is there */
} members[] = {
    {AT(name), "Name", TEXT, false},
    {AT(description), "Description", TEXT, false},
    {AT(rules), "Rules", FILE_TEXT, false},
    {AT(datacenters), "Datacenters", STRINGS, false},
    {AT(policy_ids), "Policies", LINK_ID, false},
    {AT(policy_names), "Policies", LINK_NAME, false},
    {AT(add_policy_ids), "Policies", LINK_ID, true},
    {AT(add_policy_names), "Policies", LINK_NAME, true},
    {AT(role_ids), "Roles", LINK_ID, false},
    {AT(role_names), "Roles", LINK_NAME, false},
    {AT(add_role_ids), "Roles", LINK_ID, true},
    {AT(add_role_names), "Roles", LINK_NAME, true},
    {AT(services), "ServiceIdentities", SERVICE, false},
    {AT(add_services), "ServiceIdentities", SERVICE, true},
    {AT(nodes), "NodeIdentities", NODE, false},
    {AT(add_nodes), "NodeIdentities", NODE, true},
    {AT(templates), "TemplatedPolicies", TEMPLATE, false},
    {AT(template_file), "TemplatedPolicies", TEMPLATE_FILE, false},
    {AT(new_templates), "TemplatedPolicies", TEMPLATE, false},
    {AT(new_template_file), "TemplatedPolicies", TEMPLATE_FILE, false},
    {AT(add_templates), "TemplatedPolicies", TEMPLATE, true},
    {AT(add_template_file), "TemplatedPolicies", TEMPLATE_FILE, true},
    {AT(local), "Local", BOOLEAN, false},
    {AT(secret), "SecretID", TEXT, false},
    {AT(ttl), "ExpirationTTL", TEXT, false},
    {AT(type), "Type", TEXT, false},
    {AT(display_name), "DisplayName", TEXT, false},
    {AT(config), "Config", JSON, false},
    {AT(kubernetes_host), "Host", CONFIG_TEXT, false},
    {AT(kubernetes_ca), "CACert", CONFIG_TEXT, false},
    {AT(kubernetes_jwt), "ServiceAccountJWT", CONFIG_TEXT, false},
    {AT(max_ttl), "MaxTokenTTL", TEXT, false},
    {AT(locality), "TokenLocality", TEXT, false},
    {AT(name_format), "TokenNameFormat", TEXT, false},
    {AT(method), "AuthMethod", TEXT, false},
    {AT(selector), "Selector", TEXT, false},
    {AT(bind_type), "BindType", TEXT, false},
    {AT(bind_name), "BindName", TEXT, false},
    {AT(bind_vars), "BindVars", VARIABLES, false},
};
enum { MEMBERS = sizeof members / sizeof members[0] };

static bool is_list(const struct member *m)
{
    switch (m->how) {
        case TEXT:
        case FILE_TEXT:
        case JSON:
        case CONFIG_TEXT:
        case BOOLEAN:
            return false;
        case STRINGS:
        case LINK_ID:
        case LINK_NAME:
        case SERVICE:
        case NODE:
        case TEMPLATE:
        case TEMPLATE_FILE:
        case VARIABLES:
            return true;
    }
    return false;
}

static bool is_given(const struct acl_values *v, const struct member *m)
{
    const void *at = (const char *)v + m->at;
    return !is_list(m) || m->how == TEMPLATE_FILE ? *(const char *const *)at != NULL
                                                  : ((const struct flag_list *)at)->n > 0;
}

/* ---- one item of a list ---- */

/* Are the two about the same thing? Then the new one counts. */
static bool is_same_item(const json_t *a, const json_t *b)
{
    static const char *const names[] = {"ID", "Name", "ServiceName"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        const char *x = object_str(a, names[i]);
        if (x[0] != '\0' && strcmp(x, object_str(b, names[i])) == 0) {
            return true;
        }
    }
    return json_equal(a, b) == 1;
}

/* Append @item, or put it in the place of its like. */
static void acl_append(json_t *o, const char *key, json_t *item)
{
    json_t *list = json_object_get(o, key);
    if (!json_is_array(list)) {
        list = json_array();
        (void)json_object_set_new(o, key, list); /* without memory the server refuses the rest */
    }
    for (size_t i = 0; i < json_array_size(list); i++) {
        if (is_same_item(json_array_get(list, i), item)) {
            (void)json_array_set_new(list, i, item); /* it is there */
            return;
        }
    }
    (void)json_array_append_new(list, item); /* as above */
}

/* "web:dc1,dc2" */
static json_t *acl_identity(const char *text, const char *name_key, const char *dc_key, bool many)
{
    const char *colon = strchr(text, ':');
    size_t n = colon == NULL ? strlen(text) : (size_t)(colon - text);
    json_t *o = json_pack("{s:s%}", name_key, text, n);
    if (colon != NULL && !many) {
        (void)json_object_set_new(o, dc_key, json_string(colon + 1)); /* as above */
    }
    for (const char *at = colon; many && at != NULL; at = strchr(at + 1, ',')) {
        acl_append(o, dc_key, json_stringn(at + 1, strcspn(at + 1, ",")));
    }
    return o;
}

static json_t *template_item(const char *name, const char *variable)
{
    json_t *o = json_pack("{s:s}", "TemplateName", name);
    if (variable != NULL) {
        json_t *vars = json_pack("{s:s}", "Name", variable);
        (void)json_object_set_new(o, "TemplateVariables", vars); /* as above */
    }
    return o;
}

/* TemplatedPolicy "builtin/service" { Name = "web" }, which may be repeated; also as JSON. */
static int add_template_file(json_t *o, const char *key, const char *path)
{
    struct buf text = BUF_INIT;
    struct errmsg e = {""};
    json_t *root = NULL;
    int rc = input_file(path, &text, &e);
    text_to_utf8(&text);
    if (rc == 0) {
        root = json_loadb(text.len == 0 ? "" : text.p, text.len, 0, NULL);
        rc = root == NULL ? hcl_parse_file(buf_slice(&text), path, &root, &e) : 0;
    }
    buf_fini(&text);
    if (rc != 0) {
        return cli_error("%s", e.text);
    }
    json_t *blocks = json_member(root, "TemplatedPolicy");
    size_t n = json_is_array(blocks) ? json_array_size(blocks) : blocks != NULL;
    for (size_t i = 0; i < n; i++) {
        const char *name;
        json_t *v;
        json_object_foreach(json_is_array(blocks) ? json_array_get(blocks, i) : blocks, name, v)
        {
            size_t many = json_is_array(v) ? json_array_size(v) : 1;
            for (size_t k = 0; k < many; k++) {
                const json_t *one = json_is_array(v) ? json_array_get(v, k) : v;
                acl_append(o, key,
                           template_item(name, json_string_value(json_member(one, "Name"))));
            }
        }
    }
    json_decref(root);
    return n > 0
               ? 0
               : cli_error("%s: expected a block such as TemplatedPolicy \"builtin/dns\" {}", path);
}

void acl_set_pairs(json_t *o, const char *key, const struct flag_list *l)
{
    for (size_t i = 0; i < l->n; i++) {
        const char *equals = strchr(l->items[i], '=');
        json_t *vars = json_object_get(o, key);
        if (equals != NULL && vars == NULL) {
            vars = json_object();
            (void)json_object_set_new(o, key, vars); /* as above */
        }
        if (equals != NULL) {
            (void)json_object_setn_new(vars, l->items[i], (size_t)(equals - l->items[i]),
                                       json_string(equals + 1));
        }
    }
}

/* [{"ID": ...}] by the whole id or its beginning. */
static int add_link(const struct cli_call *call, json_t *o, const char *key, const char *given)
{
    struct buf id = BUF_INIT;
    int rc = acl_find_id(call, strcmp(key, "Roles") == 0 ? "role" : "policy", given, &id);
    if (rc == 0) {
        acl_append(o, key, json_pack("{s:s}", "ID", id.p));
    }
    buf_fini(&id);
    return rc;
}

static int set_list(const struct cli_call *call, json_t *o, const struct member *m)
{
    const struct acl_values *v = call->values;
    const void *at = (const char *)v + m->at;
    if (m->how == TEMPLATE_FILE) {
        return add_template_file(o, m->key, *(const char *const *)at);
    }
    const struct flag_list *l = at;
    const char *var = v->variable;
    var = var != NULL && strncasecmp(var, "name:", 5) == 0 ? var + 5 : var;
    int rc = 0;
    if (m->how == VARIABLES) {
        acl_set_pairs(o, m->key, l);
        return 0;
    }
    for (size_t i = 0; rc == 0 && i < l->n; i++) {
        const char *text = l->items[i];
        if (m->how == LINK_ID) {
            rc = add_link(call, o, m->key, text);
        } else {
            acl_append(o, m->key,
                       m->how == LINK_NAME  ? json_pack("{s:s}", "Name", text)
                       : m->how == SERVICE  ? acl_identity(text, "ServiceName", "Datacenters", true)
                       : m->how == NODE     ? acl_identity(text, "NodeName", "Datacenter", false)
                       : m->how == TEMPLATE ? template_item(text, var)
                                            : json_string(text));
        }
    }
    return rc;
}

/* ---- all members ---- */

/* Returns the Config of @o, which is created if necessary, without any spelling of @key. */
static json_t *config_without(json_t *o, const char *key)
{
    if (!json_is_object(json_object_get(o, "Config"))) {
        (void)json_object_set_new(o, "Config", json_object()); /* the caller's write then fails */
    }
    json_t *config = json_object_get(o, "Config");
    const char *name;
    json_t *value;
    void *next;
    json_object_foreach_safe(config, next, name, value)
    {
        if (strcasecmp(name, key) == 0) {
            (void)json_object_del(config, name); /* it exists */
        }
    }
    return config;
}

static int set_single(const struct acl_values *v, json_t *o, const struct member *m)
{
    const void *at = (const char *)v + m->at;
    if (m->how == BOOLEAN) {
        if (*(const bool *)at) {
            (void)json_object_set_new(o, m->key, json_true()); /* as above */
        }
        return 0;
    }
    const char *value = *(const char *const *)at;
    char *text = value == NULL || m->how == TEXT ? NULL : acl_text(value);
    if (value == NULL || (m->how != TEXT && text == NULL)) {
        return value == NULL ? 0 : 1;
    }
    json_t *item =
        m->how == JSON ? json_loads(text, 0, NULL) : json_string(m->how == TEXT ? value : text);
    if (item == NULL) {
        (void)cli_error("%s is not %s", m->key, m->how == JSON ? "JSON" : "valid UTF-8");
    }
    free(text);
    json_t *parent = m->how == CONFIG_TEXT ? config_without(o, m->key) : o;
    return item == NULL || json_object_set_new(parent, m->key, item) != 0 ? 1 : 0;
}

/* Are new items of the list added to those that it has, without a flag -append-...? */
static bool is_merged(const struct cli_call *call, const char *key)
{
    const struct acl_values *v = call->values;
    char kind[32];
    acl_kind(call, kind);
    return strcmp(kind, "role") == 0 || (v->merge_policies && strcmp(key, "Policies") == 0) ||
           (v->merge_roles && strcmp(key, "Roles") == 0) ||
           (v->merge_services && strcmp(key, "ServiceIdentities") == 0) ||
           (v->merge_nodes && strcmp(key, "NodeIdentities") == 0);
}

/* Does the flag say itself that it replaces what there is? */
static bool replaces(const struct member *m)
{
    return m->at == AT(new_templates) || m->at == AT(new_template_file);
}

/* Empty the lists that are named anew. 1 after a complaint, when one is to be added to, too. */
static int empty_lists(const struct cli_call *call, json_t *o)
{
    for (size_t i = 0; i < MEMBERS; i++) {
        const struct member *m = &members[i];
        if (!is_list(m) || m->add || !is_given(call->values, m)) {
            continue;
        }
        for (size_t k = 0; k < MEMBERS; k++) {
            if (members[k].add && strcmp(members[k].key, m->key) == 0 &&
                is_given(call->values, &members[k])) {
                return cli_error("Cannot combine flags that set %s with their -append- variants",
                                 m->key);
            }
        }
        if (replaces(m) || !is_merged(call, m->key)) {
            (void)json_object_del(o, m->key); /* it may not be there */
        }
    }
    return 0;
}

int acl_set_members(const struct cli_call *call, json_t *o)
{
    int rc = empty_lists(call, o);
    for (size_t i = 0; rc == 0 && i < MEMBERS; i++) {
        if (!is_list(&members[i])) {
            rc = set_single(call->values, o, &members[i]);
        } else if (is_given(call->values, &members[i])) {
            rc = set_list(call, o, &members[i]);
        }
    }
    return rc;
}
