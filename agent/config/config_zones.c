/* Everything that is built here lives as long as the configuration. */
#include "agent/config/config_zones.h"

#include <assert.h>

#include "agent/config/config_load.h"
#include "base/text/json.h"

static_assert(CONFIG_ITEMS_MAX < UINT16_MAX, "each subnet can have its own zone ID");

/* Writes the node's Locality as Consul does, without empty members. */
static int zones_finish_locality(struct config *c, struct errmsg *e)
{
    const struct slice region = slice_str(c->locality_region);
    const struct slice zone = slice_str(c->locality_zone);
    if (region.len == 0 && zone.len == 0) {
        return 0;
    }
    struct buf text = BUF_INIT;
    struct json j = json_to(&text);
    json_obj(&j);
    json_put_optional_str(&j, "Region", region);
    json_put_optional_str(&j, "Zone", zone);
    json_obj_end(&j);
    buf_add_char(&text, '\0');
    c->locality_json = buf_ok(&text) ? config_strdup(c, text.p) : NULL;
    buf_fini(&text);
    return c->locality_json != NULL ? 0 : err_set(e, E_NOMEM, "locality: %s", err_text(E_NOMEM));
}

struct slice config_agent_zone(const struct config *c)
{
    struct slice zone = slice_str(c->locality_zone);
    for (size_t i = 0; i < c->node_meta.n && zone.len == 0; i++) {
        if (strcmp(c->node_meta.items[i].key, "zone") == 0) {
            zone = slice_str(c->node_meta.items[i].value);
        }
    }
    return zone;
}

static int zones_parse_subnet(const char *text, struct zone_subnet *out, struct errmsg *e)
{
    struct access_network network;
    if (!access_network_parse(text, &network)) {
        return err_set(e, E_INVAL,
                       "zone_subnets: \"%.64s\" is not a valid CIDR block such as \"10.0.1.0/24\" "
                       "or \"fd00:1::/64\"",
                       text);
    }
    out->bits = network.bits;
    memcpy(out->address, network.address, sizeof out->address);
    zone_map_mask(out->address, out->bits);
    return 0;
}

/* Returns the ID of @zone, and adds it to the *@count @names if it is new. */
static uint16_t zones_intern(struct slice *names, size_t *count, struct slice zone)
{
    size_t i = 0;
    while (i < *count && !slice_eq(names[i], zone)) {
        i++;
    }
    if (i == *count) {
        names[(*count)++] = zone;
    }
    return (uint16_t)(i + 1);
}

static int zones_finish_subnets(struct config *c, struct errmsg *e)
{
    const struct config_map *given = &c->zone_subnets;
    struct zone_subnet *subnets = config_alloc(c, (given->n + 1) * sizeof *subnets);
    struct slice *names = config_alloc(c, (given->n + 1) * sizeof *names);
    size_t n_names = 0;
    for (size_t i = 0; i < given->n; i++) {
        const int rc = zones_parse_subnet(given->items[i].key, &subnets[i], e);
        if (rc != 0) {
            return rc;
        }
        for (size_t k = 0; k < i; k++) {
            if (subnets[k].bits == subnets[i].bits &&
                memcmp(subnets[k].address, subnets[i].address, ZONE_ADDRESS_SIZE) == 0) {
                return err_set(e, E_INVAL,
                               "zone_subnets: \"%.64s\" and \"%.64s\" are the same subnet: remove "
                               "one of them",
                               given->items[k].key, given->items[i].key);
            }
        }
        subnets[i].zone_id = zones_intern(names, &n_names, slice_str(given->items[i].value));
    }
    zone_map_sort(subnets, given->n);
    c->zones.names = names;
    c->zones.subnets = subnets;
    c->zones.n_subnets = given->n;
    return 0;
}

int config_finish_zones(struct config *c, struct errmsg *e)
{
    c->zones.agent_zone = config_agent_zone(c);
    const int rc = zones_finish_locality(c, e);
    return rc != 0 ? rc : zones_finish_subnets(c, e);
}
