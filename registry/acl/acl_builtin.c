/* The texts are policies as anybody could write them, and take the same way as those. */
#include "registry/acl/acl_builtin.h"

#include <string.h>

enum { NAME_MAX = 256 };

#define SEES_CATALOG                              \
    "service_prefix \"\" { policy = \"read\" }\n" \
    "node_prefix \"\" { policy = \"read\" }\n"

const struct acl_builtin_policy acl_builtin_policies[ACL_BUILTIN_POLICIES] = {
    {"00000000-0000-0000-0000-000000000002", "builtin/global-read-only",
     "A built-in policy that grants read-only access to all Consul features",
     "acl = \"read\"\nkeyring = \"read\"\noperator = \"read\"\nmesh = \"read\"\npeering = "
     "\"read\"\n"
     "agent_prefix \"\" { policy = \"read\" }\nevent_prefix \"\" { policy = \"read\" }\n"
     "key_prefix \"\" { policy = \"read\" }\nquery_prefix \"\" { policy = \"read\" }\n"
     "session_prefix \"\" { policy = \"read\" }\n" SEES_CATALOG},
    {ACL_MANAGEMENT_ID, "global-management",
     "A built-in policy that grants read and write access to all Consul features",
     "\nacl = \"write\"\nagent_prefix \"\" {\n\tpolicy = \"write\"\n}\nevent_prefix \"\" "
     "{\n\tpolicy = "
     "\"write\"\n}\nkey_prefix \"\" {\n\tpolicy = \"write\"\n}\nkeyring = \"write\"\nnode_prefix "
     "\"\" "
     "{\n\tpolicy = \"write\"\n}\noperator = \"write\"\nmesh = \"write\"\npeering = "
     "\"write\"\nquery_prefix \"\" {\n\tpolicy = "
     "\"write\"\n}\nservice_prefix \"\" {\n\tpolicy = \"write\"\n\tintentions = "
     "\"write\"\n}\nsession_prefix \"\" {\n\tpolicy = \"write\"\n}"},
};

const struct acl_builtin_policy *acl_builtin_policy(struct slice id_or_name)
{
    for (size_t i = 0; i < ACL_BUILTIN_POLICIES; i++) {
        const struct acl_builtin_policy *p = &acl_builtin_policies[i];
        if (slice_ieq(id_or_name, slice_str(p->id)) || slice_ieq(id_or_name, slice_str(p->name))) {
            return p;
        }
    }
    return NULL;
}

const struct acl_template acl_templates[ACL_TEMPLATES] = {
    {"00000000-0000-0000-0000-000000000003", "builtin/service",
     "Allows an instance of one service to register itself and to discover other services.",
     "service \"{{.Name}}\" { policy = \"write\" }\n"
     "service \"{{.Name}}-sidecar-proxy\" { policy = \"write\" }\n" SEES_CATALOG,
     true},
    {"00000000-0000-0000-0000-000000000004", "builtin/node",
     "Allows an agent to register its own node and to read all services.",
     "node \"{{.Name}}\" { policy = \"write\" }\nservice_prefix \"\" { policy = \"read\" }\n",
     true},
    {"00000000-0000-0000-0000-000000000005", "builtin/dns",
     "Allows the DNS interface to read nodes, services and prepared queries.",
     "query_prefix \"\" { policy = \"read\" }\n" SEES_CATALOG, false},
    {"00000000-0000-0000-0000-000000000006", "builtin/nomad-server",
     "Allows a Nomad server to register any service and to create tokens for those services.",
     "acl = \"write\"\nagent_prefix \"\" { policy = \"read\" }\nnode_prefix \"\" { policy = "
     "\"read\" }\n"
     "service_prefix \"\" { policy = \"write\" }\n",
     false},
    {"00000000-0000-0000-0000-000000000008", "builtin/api-gateway",
     "Allows one gateway to register itself and to discover its upstream services.",
     "mesh = \"read\"\nservice \"{{.Name}}\" { policy = \"write\" }\n" SEES_CATALOG, true},
    {"00000000-0000-0000-0000-000000000009", "builtin/nomad-client",
     "Allows a Nomad client to register any service and to read the KV store.",
     "agent_prefix \"\" { policy = \"read\" }\nnode_prefix \"\" { policy = \"read\" }\n"
     "service_prefix \"\" { policy = \"write\" }\nkey_prefix \"\" { policy = \"read\" }\n",
     false},
};

const struct acl_template *acl_template(struct slice id_or_name)
{
    for (size_t i = 0; i < ACL_TEMPLATES; i++) {
        const struct acl_template *t = &acl_templates[i];
        if (slice_is(id_or_name, t->id) || slice_is(id_or_name, t->name)) {
            return t;
        }
    }
    return NULL;
}

bool acl_template_takes(const struct acl_template *t, struct slice name)
{
    return t->needs_name ? acl_identity_name_ok(name) : name.len == 0;
}

void acl_template_render(const struct acl_template *t, struct slice name, struct buf *out)
{
    static const char variable[] = "{{.Name}}";
    const char *at = t->text;
    for (const char *hit; (hit = strstr(at, variable)) != NULL; at = hit + sizeof variable - 1) {
        buf_add(out, at, (size_t)(hit - at));
        buf_add_slice(out, name);
    }
    buf_add_str(out, at);
}

static bool is_plain(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9');
}

bool acl_identity_name_ok(struct slice name)
{
    bool ok = name.len > 0 && name.len <= NAME_MAX && is_plain(name.p[0]) &&
              is_plain(name.p[name.len - 1]);
    for (size_t i = 0; ok && i < name.len; i++) {
        ok = is_plain(name.p[i]) || name.p[i] == '-' || name.p[i] == '_';
    }
    return ok;
}
