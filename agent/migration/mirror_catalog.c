/* Compares the catalogs node by node. A Rollcall member is exported to Consul, and any other node
 * is mirrored from it. A host that is being moved is both.
 *
 * Consul has no change feed, so its whole catalog is read after each change. Only a node whose
 * signature has changed is converted: that is a hash of its text and, for an export, of its indexes
 * in Rollcall. An exported node is settled only when Consul lists it without a difference. */
#include "agent/migration/migrator_private.h"
#include "base/clock.h"
#include "base/hash.h"

#define CATALOG_PATH "/v1/internal/ui/nodes"
/* No node has this name, so the response is empty, but it has the index of the whole catalog. */
#define CATALOG_INDEX_PATH "/v1/internal/ui/node/" MIGRATION_NODE_SUFFIX

enum direction { FROM_CONSUL = 1, TO_CONSUL };

struct catalog_pass {
    struct mirror_pass *pass;
    struct migrator *m;
    struct errmsg *e;
    struct hash_map seen;      /* the nodes that Consul has, by catalog_key() */
    struct hash_map settled;   /* the signatures for the next pass */
    struct hash_map contested; /* the next mirror.contested */
    struct node_content want;
    struct node_content have;
    struct export_pass export;
    struct hash_map locality_offsets; /* in `localities`, by catalog_key() */
    struct buf localities;            /* as buf_put_bytes() writes them */
};

static uint64_t catalog_key(enum direction direction, struct slice name)
{
    return reg_watch_key(direction == TO_CONSUL ? REG_W_AGENT : REG_W_NODE, name);
}

static uint64_t catalog_hash_number(uint64_t hash, uint64_t number)
{
    return hash64(hash, slice_of((const char *)&number, sizeof number));
}

/* The role of one node, and the indexes that change with it. */
struct local_node {
    bool is_member;
    bool is_moving;
    bool exists;
    uint64_t version; /* of the node in Rollcall */
};

static struct local_node catalog_examine(const struct catalog_pass *c, struct slice name)
{
    struct reg_reader *reader = c->m->reader;
    struct reg_node node;
    reg_read_begin(reader);
    const struct local_node local = {
        .is_member = migration_is_member(reader, name),
        .is_moving = migration_is_moving(&c->m->state, name),
        .exists = reg_node_find(reader, name, &node),
        .version = catalog_hash_number(hash64_mix(reg_index(reader, REG_W_NODE, name)),
                                       reg_index(reader, REG_W_NODE_CHECKS, name))};
    reg_read_end(reader);
    return local;
}

/* Returns true, and keeps the signature, if the node has not changed since the last pass. */
static bool catalog_is_settled(struct catalog_pass *c, uint64_t key, uint64_t signature)
{
    const uint64_t *known = hash_map_find(&c->m->mirror.settled_nodes, key);
    if (known == NULL || *known != signature) {
        return false;
    }
    (void)hash_map_put(&c->settled, key, signature); /* without memory, it is compared again */
    return true;
}

static int catalog_load(struct catalog_pass *c,
                        struct node_content *content,
                        enum node_view view,
                        struct slice name)
{
    reg_read_begin(c->m->reader);
    const int rc = node_content_load(content, view, c->m->reader, name);
    reg_read_end(c->m->reader);
    return rc == 0 ? 0 : err_set(c->e, rc, "%s", err_text(rc));
}

/* ---- from Consul ---- */

static int on_mirror_put(void *arg, const struct reg_register *change)
{
    struct catalog_pass *c = arg;
    reg_command_register(&c->pass->commands, change);
    return mirror_add_command(c->pass, c->e);
}

static int on_mirror_remove(void *arg, const struct reg_deregister *change)
{
    struct catalog_pass *c = arg;
    reg_command_deregister(&c->pass->commands, change);
    return mirror_add_command(c->pass, c->e);
}

/* The catalog keeps the ID and the agent's records of a node, so another node with its name has to
 * replace it. */
static int catalog_apply(struct catalog_pass *c)
{
    static const struct node_content nothing;
    const struct node_changes changes = {on_mirror_put, on_mirror_remove, c};
    const bool is_replaced =
        c->have.has_agent && (!c->want.has_agent || !slice_ieq(c->have.node.id, c->want.node.id));
    const int rc =
        is_replaced ? on_mirror_remove(c, &(struct reg_deregister){.node = c->have.node.name}) : 0;
    return rc != 0 ? rc
                   : node_content_compare(&c->want, is_replaced ? &nothing : &c->have, &changes);
}

static bool catalog_has_definitions(const struct rj_value *node)
{
    struct rj_value check;
    struct slice name;
    struct rj_value field;
    for (struct rj_iter checks = mirror_member_items(node, "Checks");
         rj_next(&checks, NULL, &check);) {
        const struct rj_value definition = mirror_member(&check, "Definition");
        if (definition.type == RJ_OBJECT) {
            struct rj_iter fields = rj_iter(&definition);
            if (rj_next(&fields, &name, &field)) {
                return true;
            }
        }
    }
    return false;
}

/* Neither CATALOG_PATH nor a snapshot of Consul 1.16 has the Locality of a node. The take-over
 * reads it, so that a hand-back can return it. */
static int catalog_read_localities(struct catalog_pass *c)
{
    struct http_answer response;
    struct buf name = BUF_INIT;
    struct rj_iter nodes;
    struct rj_value node;
    int rc = consul_api_get(c->m, "/v1/catalog/nodes", &response, c->e);
    if (rc != 0) {
        return rc;
    }
    rc = mirror_open_list(buf_slice(&response.body), &nodes, c->e);
    while (rc == 0 && rj_next(&nodes, NULL, &node)) {
        const struct rj_value locality = mirror_member(&node, "Locality");
        if (locality.type == RJ_OBJECT) {
            const uint64_t key = catalog_key(FROM_CONSUL, mirror_member_text(&node, "Node", &name));
            (void)hash_map_put(&c->locality_offsets, key, c->localities.len); /* see `failed` */
            buf_put_bytes(&c->localities, locality.raw);
            rc = !c->locality_offsets.failed && buf_ok(&c->localities)
                     ? 0
                     : err_set(c->e, E_NOMEM, "%s", err_text(E_NOMEM));
        }
    }
    buf_fini(&name);
    buf_fini(&response.body);
    return rc;
}

static struct slice catalog_locality(const struct catalog_pass *c, uint64_t key)
{
    const uint64_t *offset = hash_map_find(&c->locality_offsets, key);
    if (offset == NULL) {
        return slice_of(NULL, 0);
    }
    struct rd text = rd_of(slice_from(buf_slice(&c->localities), *offset));
    return rd_bytes(&text);
}

static int catalog_mirror_node(struct catalog_pass *c,
                               struct slice name,
                               const struct rj_value *node)
{
    const bool is_final = c->pass->mode == MIRROR_FINAL;
    const uint64_t key = catalog_key(FROM_CONSUL, name);
    const struct slice text = node->raw;
    const struct local_node local = catalog_examine(c, name);
    /* Only the mirror writes this node, so Rollcall's indexes do not matter. */
    const uint64_t signature = hash64(hash64(HASH64_INIT, text), catalog_locality(c, key)) +
                               (is_final && catalog_has_definitions(node)) +
                               (local.is_moving ? 2 : 0);
    if (c->pass->mode == MIRROR_REMOVE) {
        return 0;
    }
    if (local.is_member) {
        mirror_examine_member(c->pass, name, node, &c->contested);
        return 0;
    }
    (void)hash_map_put(&c->seen, key, 0); /* `failed` is sticky */
    if (local.exists && catalog_is_settled(c, key, signature)) {
        return 0;
    }
    if (node_content_parse(&c->want, is_final ? NODE_VIEW_STORED : NODE_VIEW_MIRRORED, text,
                           c->e) != 0) {
        err_prefix(c->e, "cannot mirror the node %.*s", SLICE_ARGS(name));
        mirror_note_difference(c->pass, c->e);
        return 0;
    }
    c->want.node.locality = catalog_locality(c, key);
    /* A peer's node has no content. A moving host fails only because its agent has stopped. */
    if (c->want.exists && (!local.is_moving || c->want.is_alive)) {
        int rc = catalog_load(c, &c->have, NODE_VIEW_STORED, name);
        rc = rc == 0 ? catalog_apply(c) : rc;
        if (rc != 0) {
            return rc;
        }
    }
    /* Without memory, the next pass compares the node again. */
    (void)hash_map_put(&c->settled, key, signature);
    return 0;
}

/* ---- to Consul ---- */

/* @text is empty if Consul lacks the node. */
static void catalog_export_node(struct catalog_pass *c, struct slice name, struct slice text)
{
    static const struct node_content nothing;
    const uint64_t key = catalog_key(TO_CONSUL, name);
    const struct local_node local = catalog_examine(c, name);
    const uint64_t signature = hash64(local.version, text);
    const bool is_shared = slice_is(name, MIGRATION_SHARED_NODE);
    (void)hash_map_put(&c->seen, key, 0); /* `failed` is sticky */
    if (c->pass->mode == MIRROR_REMOVE ||
        !(is_shared || local.is_member || (local.is_moving && local.exists))) {
        export_remove_node(&c->export, name);
        return;
    }
    if (text.len > 0 && catalog_is_settled(c, key, signature)) {
        return;
    }
    int rc = is_shared ? node_content_shared(&c->want)
                       : catalog_load(c, &c->want, NODE_VIEW_EXPORTED, name);
    if (rc == 0 && text.len > 0) {
        rc = node_content_parse(&c->have, NODE_VIEW_EXPORTED, text, c->e);
    }
    if (rc != 0) {
        err_prefix(c->e, "cannot export the node %.*s", SLICE_ARGS(name));
        mirror_note_difference(c->pass, c->e);
    } else if (c->want.exists && export_node(&c->export, &c->want,
                                             text.len > 0 ? &c->have : &nothing, local.version)) {
        (void)hash_map_put(&c->settled, key, signature); /* as above */
    }
}

/* ---- the pass ---- */

bool mirror_is_exported(const struct rj_value *node, struct slice *name)
{
    struct slice original = *name;
    if (!migration_strip_suffix(&original) ||
        !mirror_member_lists(node, "Checks", "CheckID", MIGRATION_HEALTH_CHECK)) {
        return false;
    }
    *name = original;
    return true;
}

static int catalog_compare_consul_nodes(struct catalog_pass *c, enum direction direction)
{
    const struct mirror *mirror = &c->m->mirror;
    struct buf text = BUF_INIT;
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < mirror->nodes.len; i++) {
        const struct rj_value *node = &mirror->nodes.items[i];
        struct slice name = mirror_member_text(node, "Node", &text);
        if (name.len == 0) {
            rc = err_set(c->e, E_PROTO, "Consul has listed a node without a name");
        } else if (!mirror_is_exported(node, &name)) {
            rc = direction == FROM_CONSUL ? catalog_mirror_node(c, name, node) : 0;
        } else if (direction == TO_CONSUL) {
            catalog_export_node(c, name, node->raw);
        }
    }
    buf_fini(&text);
    return rc;
}

/* Lists the nodes that Consul lacks: those to remove from Rollcall, or those to export. */
static int catalog_list_missing(struct catalog_pass *c, enum direction direction, struct buf *names)
{
    struct reg_reader *reader = c->m->reader;
    struct reg_iter all;
    struct reg_node node;
    reg_read_begin(reader);
    reg_nodes(reader, &all);
    while (reg_nodes_next(&all, &node)) {
        const bool is_ours =
            migration_is_member(reader, node.name) ||
            (c->pass->mode != MIRROR_REMOVE && migration_is_moving(&c->m->state, node.name));
        if (is_ours == (direction == TO_CONSUL) &&
            hash_map_find(&c->seen, catalog_key(direction, node.name)) == NULL) {
            buf_put_bytes(names, node.name);
        }
    }
    reg_iter_end(&all);
    reg_read_end(reader);
    if (direction == TO_CONSUL &&
        hash_map_find(&c->seen, catalog_key(direction, SLICE_LIT(MIGRATION_SHARED_NODE))) == NULL) {
        buf_put_bytes(names, SLICE_LIT(MIGRATION_SHARED_NODE));
    }
    return buf_ok(names) && !c->seen.failed ? 0 : err_set(c->e, E_NOMEM, "%s", err_text(E_NOMEM));
}

static int catalog_compare(struct catalog_pass *c, enum direction direction)
{
    struct buf missing = BUF_INIT;
    int rc = catalog_compare_consul_nodes(c, direction);
    if (rc == 0) {
        rc = catalog_list_missing(c, direction, &missing);
    }
    for (struct rd names = rd_of(buf_slice(&missing)); rc == 0 && rd_left(&names) > 0;) {
        const struct slice name = rd_bytes(&names);
        if (direction == FROM_CONSUL) {
            rc = on_mirror_remove(c, &(struct reg_deregister){.node = name});
        } else if (c->pass->mode != MIRROR_REMOVE) {
            catalog_export_node(c, name, slice_of(NULL, 0));
        }
    }
    buf_fini(&missing);
    return rc != 0 ? rc : mirror_flush(c->pass, c->e);
}

/* Takes ownership of @response. Consul has at least its servers, so an empty list means that the
 * token was not applied. */
static int catalog_keep(struct mirror *mirror, const struct http_answer *response, struct errmsg *e)
{
    struct rj_iter nodes;
    struct rj_value node;
    buf_fini(&mirror->catalog);
    mirror->catalog = response->body;
    mirror->nodes.len = 0;
    int rc = mirror_open_list(buf_slice(&mirror->catalog), &nodes, e);
    while (rc == 0 && rj_next(&nodes, NULL, &node)) {
        rc = vector_push(&mirror->nodes, &node) ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    if (rc == 0 && mirror->nodes.len == 0) {
        rc = err_set(e, E_DENIED, "Consul has listed no nodes; check its ACLs and the token");
    }
    mirror->catalog_index = rc == 0 ? response->index : 0;
    mirror->export.has_written = false;
    return rc;
}

/* A follower that reads its own state spares Consul's leader from encoding the whole catalog. It
 * may lag by one pass, except after an export and before a take-over. */
static int catalog_fetch(const struct mirror_pass *pass, struct errmsg *e)
{
    struct migrator *m = pass->migrator;
    struct mirror *mirror = &m->mirror;
    struct http_answer response;
    const uint64_t previous = MAX(mirror->leader_index, mirror->catalog_index);
    int rc = consul_api_index(m, CATALOG_INDEX_PATH, &mirror->leader_index, e);
    if (rc != 0) {
        return rc;
    }
    if (mirror->leader_index != 0 && mirror->leader_index == mirror->catalog_index) {
        mirror->export.has_written = false;
        return 0;
    }
    const bool may_lag =
        pass->mode == MIRROR_BOTH_WAYS && previous != 0 && !mirror->export.has_written;
    const uint64_t needed = may_lag ? previous : mirror->leader_index;
    rc = consul_api_get(m, CATALOG_PATH "?stale", &response, e);
    if (rc == 0 && (needed == 0 || response.index < needed)) {
        buf_fini(&response.body);
        rc = consul_api_get(m, CATALOG_PATH, &response, e);
    }
    return rc != 0 ? rc : catalog_keep(mirror, &response, e);
}

static uint64_t catalog_signature(const struct mirror_pass *pass)
{
    static const enum reg_watch_kind kinds[] = {REG_W_NODES, REG_W_INSTANCES, REG_W_CHECKS};
    const struct migrator *m = pass->migrator;
    uint64_t hash = catalog_hash_number(hash64(HASH64_INIT, m->state.moving), pass->mode);
    reg_read_begin(m->reader);
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        hash = catalog_hash_number(hash, reg_index(m->reader, kinds[i], slice_of(NULL, 0)));
    }
    reg_read_end(m->reader);
    return catalog_hash_number(hash, m->mirror.catalog_index);
}

int mirror_catalog(struct mirror_pass *pass, struct errmsg *e)
{
    struct catalog_pass c = {.pass = pass, .m = pass->migrator, .e = e};
    struct mirror *mirror = &c.m->mirror;
    int rc = catalog_fetch(pass, e);
    if (rc != 0 && pass->mode != MIRROR_REMOVE) {
        return rc;
    }
    if (rc != 0) { /* the local nodes can be removed without Consul */
        mirror_note_difference(pass, e);
    }
    const uint64_t signature = catalog_signature(pass);
    if (signature == mirror->catalog_signature) {
        return 0;
    }
    const unsigned differences = pass->differences;
    const unsigned rejections = pass->rejections;
    rc = pass->mode == MIRROR_FINAL ? catalog_read_localities(&c) : 0;
    rc = rc == 0 ? catalog_compare(&c, FROM_CONSUL) : rc;
    if (rc != 0 || pass->rejections > rejections) {
        hash_map_clear(&c.settled); /* a batch has failed after its nodes were noted */
    }
    if (rc == 0 && (pass->mode == MIRROR_BOTH_WAYS || pass->mode == MIRROR_REMOVE)) {
        export_pass_begin(&c.export, pass);
        rc = catalog_compare(&c, TO_CONSUL);
        export_pass_end(&c.export);
    }
    const bool is_equal = rc == 0 && pass->differences == differences &&
                          !mirror->export.has_written && c.contested.len == 0;
    mirror->catalog_signature = is_equal ? signature : 0;
    mirror->catalog_index = rc == E_PROTO ? 0 : mirror->catalog_index;
    hash_map_fini(&mirror->settled_nodes);
    mirror->settled_nodes = c.settled;
    hash_map_fini(&mirror->contested);
    mirror->contested = c.contested;
    hash_map_fini(&c.seen);
    hash_map_fini(&c.locality_offsets);
    buf_fini(&c.localities);
    node_content_fini(&c.want);
    node_content_fini(&c.have);
    return rc;
}
