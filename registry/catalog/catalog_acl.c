/* Each public function opens one read transaction, in which the static functions run. */
#include "registry/catalog/catalog_acl.h"

#include "registry/query/query.h"

/* Requires write access to a name of the request. */
static const char *catalog_need(const struct catalog_caller *caller,
                                enum acl_resource resource,
                                struct slice name)
{
    const bool allowed = acl_may(caller->acl, resource, name, ACL_WRITE);
    return allowed ? NULL : caller->deny(caller->arg, resource, name, false);
}

/* Requires write access to a name from the store. */
static const char *catalog_need_stored(const struct catalog_caller *caller,
                                       enum acl_resource resource,
                                       struct slice name)
{
    const bool allowed = acl_may(caller->acl, resource, name, ACL_WRITE);
    return allowed ? NULL : caller->deny(caller->arg, resource, name, true);
}

/* Requires write access to the stored service @name, or to @node if @name is empty. */
static const char *catalog_need_owner(const struct catalog_caller *caller,
                                      struct slice node,
                                      struct slice name)
{
    return name.len > 0 ? catalog_need_stored(caller, ACL_SERVICE, name)
                        : catalog_need(caller, ACL_NODE, node);
}

/* Returns the name of an instance, or an empty slice if it does not exist. */
static struct slice catalog_instance_name(struct reg_reader *rd, struct slice node, struct slice id)
{
    struct reg_service stored;
    return id.len > 0 && reg_service_find(rd, node, id, &stored) ? stored.name : slice_of(NULL, 0);
}

/* A known ID with another name renames its node, which deletes the old node with its entries. */
static const char *catalog_node_denial(const struct catalog_caller *caller,
                                       const struct reg_node *node)
{
    struct reg_node stored;
    const char *denial = catalog_need(caller, ACL_NODE, node->name);
    if (denial != NULL || node->id.len == 0 ||
        !reg_node_find_id(caller->reader, node->id, &stored)) {
        return denial;
    }
    return catalog_need_stored(caller, ACL_NODE, stored.name);
}

static const char *catalog_service_denial(const struct catalog_caller *caller,
                                          struct slice node,
                                          const struct reg_service *service)
{
    struct reg_service stored;
    const char *denial = catalog_need(caller, ACL_SERVICE, service->name);
    if (denial != NULL || !reg_service_find(caller->reader, node, service->id, &stored)) {
        return denial;
    }
    return catalog_need_stored(caller, ACL_SERVICE, stored.name);
}

static const char *catalog_replaced_check_denial(const struct catalog_caller *caller,
                                                 struct slice node,
                                                 struct slice check_id)
{
    struct reg_check stored;
    if (check_id.len == 0 || !reg_check_find(caller->reader, node, check_id, &stored)) {
        return NULL;
    }
    return catalog_need_owner(caller, node, stored.service_name);
}

static const char *catalog_check_denial(const struct catalog_caller *caller,
                                        struct slice node,
                                        const struct reg_check *check)
{
    const char *denial = catalog_replaced_check_denial(caller, node, check->check_id);
    if (denial != NULL) {
        return denial;
    }
    return catalog_need_owner(caller, node,
                              catalog_instance_name(caller->reader, node, check->service_id));
}

static bool catalog_changes_node(struct reg_reader *rd, const struct reg_register *c)
{
    struct reg_node stored;
    return (c->flags & REG_REG_NODE) != 0 &&
           !(reg_node_find(rd, c->node.name, &stored) && reg_node_same(&stored, &c->node));
}

const char *catalog_acl_register(const struct catalog_caller *caller, const struct reg_register *c)
{
    if (caller->acl == NULL) {
        return NULL;
    }
    const bool has_service = (c->flags & REG_REG_SERVICE) != 0;
    const char *denial = NULL;
    reg_read_begin(caller->reader);
    if (catalog_changes_node(caller->reader, c) || (!has_service && c->n_checks == 0)) {
        denial = catalog_node_denial(caller, &c->node);
    }
    if (denial == NULL && has_service) {
        denial = catalog_service_denial(caller, c->node.name, &c->service);
    }
    for (unsigned i = 0; denial == NULL && i < c->n_checks; i++) {
        const struct reg_check *check = &c->checks[i];
        const bool of_this_service = has_service && slice_eq(check->service_id, c->service.id);
        denial = of_this_service
                     ? catalog_replaced_check_denial(caller, c->node.name, check->check_id)
                     : catalog_check_denial(caller, c->node.name, check);
    }
    reg_read_end(caller->reader);
    return denial;
}

const char *catalog_acl_deregister(const struct catalog_caller *caller,
                                   const struct reg_deregister *c)
{
    if (acl_may(caller->acl, ACL_NODE, c->node, ACL_WRITE)) {
        return NULL;
    }
    struct reg_check check;
    reg_read_begin(caller->reader);
    struct slice service = catalog_instance_name(caller->reader, c->node, c->service_id);
    if (c->service_id.len == 0 && c->check_id.len > 0 &&
        reg_check_find(caller->reader, c->node, c->check_id, &check)) {
        service = check.service_name;
    }
    const char *denial = catalog_need_owner(caller, c->node, service);
    reg_read_end(caller->reader);
    return denial;
}

/* Sets *@replaces if @c uses the ID of another service or of its check. Both results must come from
 * one read of the state. With two reads, an ID that is deregistered between them would be
 * replaceable without a permission check. */
static const char *catalog_replacement_denial(const struct catalog_caller *caller,
                                              const struct reg_register *c,
                                              bool *replaces)
{
    struct reg_service service;
    struct reg_check check;
    const char *denial = NULL;
    *replaces = (c->flags & REG_REG_SERVICE) != 0 &&
                reg_service_find(caller->reader, c->node.name, c->service.id, &service) &&
                !slice_ieq(service.name, c->service.name);
    if (*replaces) {
        denial = catalog_need_stored(caller, ACL_SERVICE, service.name);
    }
    for (unsigned i = 0; denial == NULL && i < c->n_checks; i++) {
        if (reg_check_find(caller->reader, c->node.name, c->checks[i].check_id, &check) &&
            !slice_eq(check.service_id, c->checks[i].service_id)) {
            *replaces = true;
            denial = catalog_need_owner(caller, c->node.name, check.service_name);
        }
    }
    return denial;
}

const char *catalog_acl_ids(const struct catalog_caller *caller, struct reg_register *c)
{
    if (caller->acl == NULL) {
        return NULL;
    }
    bool replaces = false;
    const uint64_t index = reg_published_index(caller->store); /* at most that of the read */
    reg_read_begin(caller->reader);
    const char *denial = catalog_replacement_denial(caller, c, &replaces);
    reg_read_end(caller->reader);
    if (!replaces) {
        c->flags |= REG_REG_FREE_IDS;
    } else {
        c->flags |= REG_REG_FREE_IDS | REG_REG_REPLACE_AUTHORIZED;
        c->authorized_index = index;
    }
    return denial;
}

const char *catalog_acl_node(const struct catalog_caller *caller, const struct reg_node *node)
{
    reg_read_begin(caller->reader);
    const char *denial = catalog_node_denial(caller, node);
    reg_read_end(caller->reader);
    return denial;
}

const char *catalog_acl_service(const struct catalog_caller *caller,
                                struct slice node,
                                const struct reg_service *service)
{
    reg_read_begin(caller->reader);
    const char *denial = catalog_service_denial(caller, node, service);
    reg_read_end(caller->reader);
    return denial;
}

const char *catalog_acl_check(const struct catalog_caller *caller,
                              struct slice node,
                              const struct reg_check *check)
{
    reg_read_begin(caller->reader);
    const char *denial = catalog_check_denial(caller, node, check);
    reg_read_end(caller->reader);
    return denial;
}

const char *catalog_acl_replace_check(const struct catalog_caller *caller,
                                      struct slice node,
                                      struct slice check_id)
{
    reg_read_begin(caller->reader);
    const char *denial = catalog_replaced_check_denial(caller, node, check_id);
    reg_read_end(caller->reader);
    return denial;
}
