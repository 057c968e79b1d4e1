/* A table maps each flag to a field of the request. Several flags can fill one list, so a list that
 * is replaced is emptied once, before any flag is applied. */
#include <string.h>
#include <strings.h>

#include "base/text/hcl.h"
#include "base/text/json_member.h"
#include "base/text/syntax_error.h"
#include "cli/acl/acl.h"
#include "cli/input.h"

enum field_type {
    TEXT,
    FILE_TEXT,   /* "-" reads standard input, "@path" a file */
    JSON,        /* the same, as JSON */
    CONFIG_TEXT, /* like FILE_TEXT, for a field of Config */
    BOOLEAN,
    STRINGS, /* this type and the following ones are lists */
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
    enum field_type type;
    bool add; /* appends to the existing list */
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
    return m->type >= STRINGS;
}

static bool is_given(const struct acl_values *v, const struct member *m)
{
    const void *at = (const char *)v + m->at;
    return !is_list(m) || m->type == TEMPLATE_FILE ? *(const char *const *)at != NULL
                                                   : ((const struct flag_list *)at)->n > 0;
}

/* ---- one item of a list ---- */

/* Returns true if both items refer to the same object, so that the new one replaces the old. */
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

/* Appends @item to the list in the field @key, or replaces the item for the same object. */
static void acl_append(json_t *o, const char *key, json_t *item)
{
    json_t *list = json_object_get(o, key);
    if (!json_is_array(list)) {
        list = json_array();
        (void)json_object_set_new(o, key,
                                  list); /* without memory, the server rejects the request */
    }
    for (size_t i = 0; i < json_array_size(list); i++) {
        /* A response repeats `Name` as `name`, which a new item lacks. It may be absent. */
        (void)json_object_del(json_object_get(json_array_get(list, i), "TemplateVariables"),
                              "name");
        if (is_same_item(json_array_get(list, i), item)) {
            (void)json_array_set_new(list, i, item); /* the position exists */
            return;
        }
    }
    (void)json_array_append_new(list, item); /* as above */
}

/* Parses an identity such as "web:dc1,dc2". */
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

/* Adds the blocks of an HCL or JSON file, such as TemplatedPolicy "builtin/dns" {}. */
static int add_template_file(struct cli_call *call, json_t *o, const char *key, const char *path)
{
    struct buf *text = cli_buf(call);
    struct errmsg e = {""};
    if (input_text_file(path, FILE_KEEP_INVALID_UTF8, text, &e) != 0) {
        return cli_error("%s", e.text);
    }
    const char *content = cli_string(text);
    json_error_t error;
    json_t *root = json_loadb(content, text->len, 0, &error);
    if (root == NULL && content[strspn(content, " \t\r\n")] == '{') {
        (void)syntax_json_error(buf_slice(text), &error, &e);
        return cli_error("%s: %s", path, e.text);
    }
    if (root == NULL && hcl_parse_file(buf_slice(text), path, &root, NULL, &e) != 0) {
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

/* Adds {"ID": ...} for an ID or its prefix. Returns the exit status. */
static int add_link(struct cli_call *call, json_t *o, const char *key, const char *given)
{
    const size_t mark = cli_mark(call);
    const char *id = acl_find_id(call, strcmp(key, "Roles") == 0 ? &acl_role : &acl_policy, given);
    if (id == NULL) {
        return 1;
    }
    acl_append(o, key, json_pack("{s:s}", "ID", id));
    cli_release(call, mark);
    return 0;
}

static int set_list(struct cli_call *call, json_t *o, const struct member *m)
{
    const struct acl_values *v = call->values;
    const void *at = (const char *)v + m->at;
    if (m->type == TEMPLATE_FILE) {
        return add_template_file(call, o, m->key, *(const char *const *)at);
    }
    const struct flag_list *l = at;
    const char *var = v->variable;
    var = var != NULL && strncasecmp(var, "name:", 5) == 0 ? var + 5 : var;
    int rc = 0;
    if (m->type == VARIABLES) {
        acl_set_pairs(o, m->key, l);
        return 0;
    }
    for (size_t i = 0; rc == 0 && i < l->n; i++) {
        const char *text = l->items[i];
        if (m->type == LINK_ID) {
            rc = add_link(call, o, m->key, text);
        } else {
            acl_append(o, m->key,
                       m->type == LINK_NAME ? json_pack("{s:s}", "Name", text)
                       : m->type == SERVICE ? acl_identity(text, "ServiceName", "Datacenters", true)
                       : m->type == NODE    ? acl_identity(text, "NodeName", "Datacenter", false)
                       : m->type == TEMPLATE ? template_item(text, var)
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

char *acl_text(struct cli_call *call, const char *value)
{
    struct buf *text = cli_buf(call);
    struct errmsg e = {""};
    if (input_text_argument(value, text, &e) != 0) {
        (void)cli_error("Cannot read '%s': %s", value, e.text);
        return NULL;
    }
    return cli_string(text);
}

static int set_single(struct cli_call *call, json_t *o, const struct member *m)
{
    const void *at = (const char *)call->values + m->at;
    if (m->type == BOOLEAN) {
        return *(const bool *)at && json_object_set_new(o, m->key, json_true()) != 0;
    }
    const char *value = *(const char *const *)at;
    if (value == NULL) {
        return 0;
    }
    const char *text = m->type == TEXT ? value : acl_text(call, value);
    if (text == NULL) {
        return 1;
    }
    json_error_t error;
    json_t *item = m->type == JSON ? json_loads(text, 0, &error) : json_string(text);
    if (item == NULL && m->type == JSON) {
        struct errmsg e;
        (void)syntax_json_error(slice_str(text), &error, &e);
        return cli_error("%s is not JSON: %s", m->key, e.text);
    }
    if (item == NULL) {
        return cli_error("%s is not valid UTF-8", m->key);
    }
    return json_object_set_new(m->type == CONFIG_TEXT ? config_without(o, m->key) : o, m->key,
                               item) != 0;
}

/* Returns true if new items are added to the list @key without an -append- flag. */
static bool is_merged(struct cli_call *call, const char *key)
{
    const struct acl_values *v = call->values;
    return acl_kind_of(call) == &acl_role || (v->merge_policies && strcmp(key, "Policies") == 0) ||
           (v->merge_roles && strcmp(key, "Roles") == 0) ||
           (v->merge_services && strcmp(key, "ServiceIdentities") == 0) ||
           (v->merge_nodes && strcmp(key, "NodeIdentities") == 0);
}

/* Returns true for the -replace- flags. */
static bool replaces(const struct member *m)
{
    return m->at == AT(new_templates) || m->at == AT(new_template_file);
}

/* Empties the lists that the flags replace. Fails if a flag also appends to such a list. */
static int empty_lists(struct cli_call *call, json_t *o)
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

int acl_set_members(struct cli_call *call, json_t *o)
{
    int rc = empty_lists(call, o);
    for (size_t i = 0; rc == 0 && i < MEMBERS; i++) {
        if (!is_list(&members[i])) {
            rc = set_single(call, o, &members[i]);
        } else if (is_given(call->values, &members[i])) {
            rc = set_list(call, o, &members[i]);
        }
    }
    return rc;
}
