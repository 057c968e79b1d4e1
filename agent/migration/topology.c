/* Finds the servers and the other datacenters of the followed Consul, for the status. */
#include "agent/migration/migrator_private.h"
#include "base/clock.h"

enum { TOPOLOGY_INTERVAL_MS = 5000, NAMES_MAX = 256, NAME_SIZE_MAX = 256 };

static void topology_add(struct reg_list_builder *list, struct slice name)
{
    if (list->n < NAMES_MAX && name.len <= NAME_SIZE_MAX) {
        reg_list_add(list, name);
    }
}

/* Each server registers the service `consul` on its node. */
static struct reg_list topology_servers(const struct mirror *mirror, struct buf *storage)
{
    const struct slice hint = SLICE_LIT("\"consul\"");
    struct reg_list_builder list;
    struct buf name = BUF_INIT;
    reg_list_begin(&list, storage);
    for (size_t i = 0; i < mirror->nodes.len; i++) {
        const struct rj_value *node = &mirror->nodes.items[i];
        if (memmem(node->raw.p, node->raw.len, hint.p, hint.len) != NULL &&
            mirror_member_lists(node, "Services", "ID", "consul")) {
            topology_add(&list, mirror_member_text(node, "Node", &name));
        }
    }
    buf_fini(&name);
    return reg_list_end(&list);
}

static struct reg_list topology_datacenters(const struct migrator *m,
                                            const json_t *names,
                                            struct buf *storage)
{
    struct reg_list_builder list;
    reg_list_begin(&list, storage);
    for (size_t i = 0; i < json_array_size(names); i++) {
        const char *name = json_string_value(json_array_get(names, i));
        if (name != NULL && strcasecmp(name, m->options.datacenter) != 0) {
            topology_add(&list, slice_str(name));
        }
    }
    return reg_list_end(&list);
}

void topology_update(struct migrator *m)
{
    struct buf datacenters = BUF_INIT;
    struct buf servers = BUF_INIT;
    struct buf encoded = BUF_INIT;
    struct errmsg ignored;
    json_t *names = NULL;
    int status;
    if (m->topology_ms != 0 && clock_mono_ms() < m->topology_ms + TOPOLOGY_INTERVAL_MS) {
        return;
    }
    m->topology_ms = clock_mono_ms();
    (void)consul_api_inspect(m, CONSUL_ANY_SERVER, "/v1/catalog/datacenters", &status, &names,
                             &ignored); /* after an error, the last topology remains */
    migration_topology_encode(
        &encoded,
        &(struct migration_topology){.primary = slice_str(m->consul_primary),
                                     .datacenters = topology_datacenters(m, names, &datacenters),
                                     .servers = topology_servers(&m->mirror, &servers)});
    const bool has_changed = names != NULL && buf_ok(&datacenters) && buf_ok(&servers) &&
                             buf_ok(&encoded) &&
                             !slice_eq(buf_slice(&encoded), buf_slice(&m->topology));
    if (has_changed) {
        const struct buf previous = m->topology;
        m->topology = encoded;
        encoded = previous;
    }
    json_decref(names);
    buf_fini(&encoded);
    buf_fini(&servers);
    buf_fini(&datacenters);
}
