/* The stanzas `connect` and `proxy` are stored as they are, since there is no mesh here. A mistyped
 * key is refused all the same, as in Consul: else it would go unnoticed until the file is used
 * there.
 */
#include "agent/config/mesh_keys.h"

#include "agent/config/definition_json.h"

enum { KEYS_MAX = 20 };

static const struct mesh_object {
    const char *name;
    bool list; /* of such objects */
    const char *keys[KEYS_MAX + 1];
} objects[] = {
    {"connect", false, {"native", "sidecar_service"}},
    {"sidecar_service",
     false,
     {"kind", "id", "name", "tags", "address", "tagged_addresses", "meta", "port", "ports",
      "socket_path", "check", "checks", "token", "weights", "enable_tag_override", "proxy",
      "connect", "locality"}},
    {"proxy",
     false,
     {"destination_service_name", "destination_service_id", "local_service_address",
      "local_service_port", "local_service_socket_path", "transparent_proxy", "mode", "config",
      "upstreams", "mesh_gateway", "expose", "envoy_extensions", "access_logs"}},
    {"upstreams",
     true,
     {"destination_type", "destination_namespace", "destination_partition", "destination_peer",
      "destination_name", "datacenter", "local_bind_address", "local_bind_port",
      "local_bind_socket_path", "local_bind_socket_mode", "config", "mesh_gateway"}},
    {"locality", false, {"region", "zone"}},
    {"mesh_gateway", false, {"mode"}},
    {"transparent_proxy", false, {"outbound_listener_port", "dialed_directly"}},
    {"expose", false, {"checks", "port", "paths"}},
    {"paths", true, {"listener_port", "path", "protocol", "local_path_port", "parsed_from_check"}},
};

static const struct mesh_object *find_object(const char *name)
{
    for (size_t i = 0; i < sizeof objects / sizeof objects[0]; i++) {
        if (definition_same_name(objects[i].name, name)) {
            return &objects[i];
        }
    }
    return NULL;
}

bool mesh_key_known(const char *parent, struct suggest *s)
{
    const struct mesh_object *o = find_object(parent);
    for (size_t i = 0; o != NULL && o->keys[i] != NULL; i++) {
        if (definition_same_name(o->keys[i], s->word)) {
            return true;
        }
        suggest_try(s, o->keys[i]);
    }
    return o == NULL;
}

bool mesh_key_is_object(const char *key)
{
    const struct mesh_object *o = find_object(key);
    return o != NULL && !o->list;
}
