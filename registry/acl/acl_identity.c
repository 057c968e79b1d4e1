#include "registry/acl/acl_identity.h"

#include "registry/acl/acl_builtin.h"

struct identity_search {
    struct acl_identities found;
    bool (*accept)(void *arg, struct slice name);
    void *arg;
};

static void identity_add(struct identity_search *search, struct slice name)
{
    if (search->accept != NULL && !search->accept(search->arg, name)) {
        return;
    }
    if (search->found.first.len == 0) {
        search->found.first = name;
    } else if (!slice_ieq(search->found.first, name)) {
        search->found.has_several = true;
    }
}

/* Adds the identities of a token or a role. */
static void identity_add_object(struct identity_search *search, const struct reg_acl *object)
{
    struct slice template;
    struct slice name;
    struct slice datacenters;
    struct rd it = reg_list_iter(object->services);
    while (reg_list_next(&it, &name) && reg_list_next(&it, &datacenters)) {
        identity_add(search, name);
    }
    it = reg_list_iter(object->templates);
    while (reg_list_next(&it, &template) && reg_list_next(&it, &name) &&
           reg_list_next(&it, &datacenters)) {
        if (acl_template(template) == acl_template(SLICE_LIT("builtin/service"))) {
            identity_add(search, name);
        }
    }
}

struct acl_identities acl_identities_of(struct reg_reader *rd,
                                        const struct reg_acl *token,
                                        bool (*accept)(void *arg, struct slice name),
                                        void *arg)
{
    struct identity_search search = {.accept = accept, .arg = arg};
    struct rd it = reg_list_iter(token->roles);
    struct slice id;
    struct reg_acl role;
    identity_add_object(&search, token);
    while (reg_list_next(&it, &id)) {
        if (reg_acl_find(rd, REG_ACL_ROLE, id, &role)) {
            identity_add_object(&search, &role);
        }
    }
    return search.found;
}

struct slice acl_sole_identity(struct reg_reader *rd, const struct reg_acl *token)
{
    const struct acl_identities all = acl_identities_of(rd, token, NULL, NULL);
    return all.has_several ? slice_of(NULL, 0) : all.first;
}
