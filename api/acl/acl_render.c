/* Objects of the ACLs as answers show them (docs/internals/consul.md 9.1). Links are shown with the names
 * that they have now, which the store knows. */
#include "api/acl/acl_body.h"

#include "api/acl/acl_method.h"
#include "base/date.h"
#include "registry/acl/acl_builtin.h"

static void render_links(struct json *j,
                         struct reg_reader *rd,
                         const char *key,
                         enum reg_acl_kind kind,
                         struct reg_list ids)
{
    struct rd it = reg_list_iter(ids);
    struct slice id;
    bool any = false;
    while (reg_list_next(&it, &id)) {
        struct reg_acl to;
        const struct acl_builtin_policy *builtin =
            kind == REG_ACL_POLICY ? acl_builtin_policy(id) : NULL;
        if (builtin == NULL && !reg_acl_find(rd, kind, id, &to)) {
            continue;
        }
        if (!any) {
            json_key(j, key);
            json_arr(j);
            any = true;
        }
        json_obj(j);
        json_key(j, "ID");
        json_str(j, id);
        json_key(j, "Name");
        json_str(j, builtin != NULL ? slice_str(builtin->name) : to.name);
        json_obj_end(j);
    }
    if (any) {
        json_arr_end(j);
    }
}

/* "a,b" as an array; nothing when it is empty. */
static void render_datacenters(struct json *j, struct slice s)
{
    if (s.len == 0) {
        return;
    }
    json_key(j, "Datacenters");
    json_arr(j);
    for (size_t from = 0; from <= s.len;) {
        const char *comma = from < s.len ? memchr(s.p + from, ',', s.len - from) : NULL;
        size_t to = comma == NULL ? s.len : (size_t)(comma - s.p);
        json_str(j, slice_of(s.p + from, to - from));
        from = to + 1;
    }
    json_arr_end(j);
}

static void render_identities(struct json *j, const struct reg_acl *a)
{
    struct slice name;
    struct slice dc;
    struct slice template;
    struct rd it = reg_list_iter(a->services);
    for (bool first = true; reg_list_next(&it, &name) && reg_list_next(&it, &dc); first = false) {
        if (first) {
            json_key(j, "ServiceIdentities");
            json_arr(j);
        }
        json_obj(j);
        json_key(j, "ServiceName");
        json_str(j, name);
        render_datacenters(j, dc);
        json_obj_end(j);
    }
    if (reg_list_count(a->services) > 0) {
        json_arr_end(j);
    }
    it = reg_list_iter(a->nodes);
    for (bool first = true; reg_list_next(&it, &name) && reg_list_next(&it, &dc); first = false) {
        if (first) {
            json_key(j, "NodeIdentities");
            json_arr(j);
        }
        json_obj(j);
        json_key(j, "NodeName");
        json_str(j, name);
        json_key(j, "Datacenter");
        json_str(j, dc);
        json_obj_end(j);
    }
    if (reg_list_count(a->nodes) > 0) {
        json_arr_end(j);
    }
    it = reg_list_iter(a->templates);
    for (bool first = true;
         reg_list_next(&it, &template) && reg_list_next(&it, &name) && reg_list_next(&it, &dc);
         first = false) {
        if (first) {
            json_key(j, "TemplatedPolicies");
            json_arr(j);
        }
        json_obj(j);
        json_key(j, "TemplateName");
        json_str(j, template);
        if (name.len > 0) {
            json_key(j, "TemplateVariables");
            json_obj(j);
            json_key(j, "Name");
            json_str(j, name);
            json_obj_end(j);
        }
        render_datacenters(j, dc);
        json_obj_end(j);
    }
    if (reg_list_count(a->templates) > 0) {
        json_arr_end(j);
    }
}

static void put_slice(struct json *j, const char *key, struct slice s)
{
    json_key(j, key);
    json_str(j, s);
}

static void put_slice_if(struct json *j, const char *key, struct slice s)
{
    if (s.len > 0) {
        put_slice(j, key, s);
    }
}

static void put_date(struct json *j, const char *key, int64_t ns)
{
    json_key(j, key);
    json_date(j, ns);
}

/* Of what somebody wrote, not of when. */
static void put_hash(struct json *j, const struct reg_acl *a)
{
    struct reg_acl content = *a;
    struct buf b = BUF_INIT;
    unsigned char hash[REG_ACL_HASH];
    content.create_index = content.modify_index = 0;
    content.secret = slice_of(NULL, 0);
    content.config = a->kind == REG_ACL_TOKEN ? slice_of(NULL, 0) : a->config; /* a seal */
    reg_acl_encode(&b, &content);
    acl_secret_hash(slice_of(NULL, 0), buf_slice(&b), hash);
    buf_fini(&b);
    json_key(j, "Hash");
    json_base64(j, slice_of((const char *)hash, sizeof hash));
}

static void put_indexes(struct json *j, const struct reg_acl *a)
{
    json_put_u64(j, "CreateIndex", a->create_index);
    json_put_u64(j, "ModifyIndex", a->modify_index);
}

void acl_render_token(struct json *j,
                      struct reg_reader *rd,
                      const struct reg_acl *a,
                      struct slice secret)
{
    put_slice(j, "AccessorID", a->id);
    put_slice_if(j, "SecretID",
                 slice_is(a->id, ACL_ANONYMOUS_ID) ? SLICE_LIT("anonymous") : secret);
    put_slice_if(j, "Name", a->name);
    put_slice(j, "Description", a->description);
    render_links(j, rd, "Policies", REG_ACL_POLICY, a->policies);
    render_links(j, rd, "Roles", REG_ACL_ROLE, a->roles);
    render_identities(j, a);
    json_put_bool(j, "Local", a->local);
    put_slice_if(j, "AuthMethod", a->method);
    if (a->expires_ns != 0) {
        put_date(j, "ExpirationTime", a->expires_ns);
    }
    put_date(j, "CreateTime", a->created_ns);
    put_hash(j, a);
    put_indexes(j, a);
}

static void render_policy(struct json *j, const struct reg_acl *a, bool brief)
{
    put_slice(j, "ID", a->id);
    put_slice(j, "Name", a->name);
    put_slice(j, "Description", a->description);
    if (!brief) {
        put_slice(j, "Rules", a->rules);
    }
    if (reg_list_count(a->datacenters) > 0) {
        struct rd it = reg_list_iter(a->datacenters);
        struct slice dc;
        json_key(j, "Datacenters");
        json_arr(j);
        while (reg_list_next(&it, &dc)) {
            json_str(j, dc);
        }
        json_arr_end(j);
    } else if (brief) {
        json_key(j, "Datacenters");
        json_nil(j);
    }
    put_hash(j, a);
    put_indexes(j, a);
}

static void render_method(struct json *j, const struct reg_acl *a, bool brief)
{
    put_slice(j, "Name", a->id);
    put_slice(j, "Type", a->type);
    put_slice_if(j, "DisplayName", a->name);
    put_slice_if(j, "Description", a->description);
    if (a->ttl_ns != 0) {
        json_put_duration(j, "MaxTokenTTL", a->ttl_ns);
    }
    put_slice_if(j, "TokenLocality", a->locality);
    put_slice_if(j, "TokenNameFormat", a->bind_name);
    if (!brief) {
        json_key(j, "Config");
        acl_method_show_config(j, a);
    }
    put_indexes(j, a);
}

static void render_binding(struct json *j, const struct reg_acl *a)
{
    put_slice(j, "ID", a->id);
    put_slice(j, "Description", a->description);
    put_slice(j, "AuthMethod", a->method);
    put_slice(j, "Selector", a->selector);
    put_slice(j, "BindType", a->type);
    put_slice(j, "BindName", a->bind_name);
    if (a->config.len > 0) {
        json_key(j, "BindVars");
        json_raw(j, a->config);
    }
    put_indexes(j, a);
}

void acl_render(struct json *j,
                struct reg_reader *rd,
                const struct reg_acl *a,
                struct slice secret,
                bool brief)
{
    json_obj(j);
    switch ((enum reg_acl_kind)a->kind) {
        case REG_ACL_TOKEN:
            acl_render_token(j, rd, a, secret);
            break;
        case REG_ACL_POLICY:
            render_policy(j, a, brief);
            break;
        case REG_ACL_ROLE:
            put_slice(j, "ID", a->id);
            put_slice(j, "Name", a->name);
            put_slice(j, "Description", a->description);
            render_links(j, rd, "Policies", REG_ACL_POLICY, a->policies);
            render_identities(j, a);
            put_hash(j, a);
            put_indexes(j, a);
            break;
        case REG_ACL_METHOD:
            render_method(j, a, brief);
            break;
        case REG_ACL_BINDING:
            render_binding(j, a);
            break;
        case REG_ACL_SYSTEM:
        case REG_ACL_KINDS:
            break;
    }
    json_obj_end(j);
}
