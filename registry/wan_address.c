/* The tagged address of an instance has a NUL and its port after the address. */
#include "registry/wan_address.h"

#include <string.h>

void wan_address_of_node(struct reg_node *node)
{
    struct slice address;
    if (reg_map_get(node->tagged, "wan", &address)) {
        node->address = address;
    }
}

void wan_address_of_instance(struct reg_service *instance)
{
    struct slice value;
    if (!reg_map_get(instance->tagged, "wan", &value) || value.len == 0) {
        return;
    }
    const char *end = memchr(value.p, '\0', value.len);
    instance->address = slice_of(value.p, end == NULL ? value.len : (size_t)(end - value.p));
    int32_t port = 0;
    for (size_t i = instance->address.len + 1; i < value.len && port <= UINT16_MAX; i++) {
        port = value.p[i] >= '0' && value.p[i] <= '9' ? port * 10 + (value.p[i] - '0') : INT32_MAX;
    }
    if (port > 0 && port <= UINT16_MAX) {
        instance->port = port;
    }
}

struct reg_list wan_address_families(struct reg_list tagged, struct buf *storage)
{
    static const char *const names[][2] = {{"lan_ipv4", "wan_ipv4"}, {"lan_ipv6", "wan_ipv6"}};
    struct reg_list_builder map;
    struct slice value;
    buf_reset(storage);
    reg_list_begin(&map, storage);
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (reg_map_get(tagged, names[i][1], &value) || reg_map_get(tagged, names[i][0], &value)) {
            reg_list_add(&map, slice_str(names[i][0]));
            reg_list_add(&map, value);
        }
    }
    const struct reg_list families = reg_list_end(&map);
    return buf_ok(storage) ? families : tagged;
}
