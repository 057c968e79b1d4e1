#include "api/endpoints/key_listing.h"

#include "api/endpoints/common.h"
#include "registry/query/visibility.h"

struct key_listing key_listing_of(const struct api_server *server,
                                  const struct acl *acl,
                                  struct slice prefix)
{
    const bool list_policy = acl != NULL && server->acl->key_list;
    return (struct key_listing){.acl = acl,
                                .prefix_len = prefix.len,
                                .check_each_key = !reg_keys_are_listable(acl, list_policy, prefix)};
}

enum acl_access key_listing_access(const struct api_server *server)
{
    return server->acl->key_list ? ACL_LIST : ACL_READ;
}

bool key_listing_includes(const struct key_listing *listing, struct slice key)
{
    return acl_may(listing->acl, ACL_KEY, key, ACL_READ) &&
           (key.len == listing->prefix_len ||
            reg_keys_are_listable(listing->acl, listing->check_each_key, key));
}

const char *key_listing_denial(struct api_req *r, struct slice prefix)
{
    if (!key_listing_of(r->server, r->acl, prefix).check_each_key ||
        acl_check_any(r->acl, ACL_KEY, ACL_LIST)) {
        return NULL;
    }
    const bool is_folder = prefix.len == 0 || prefix.p[prefix.len - 1] == '/';
    if (!is_folder && acl_may(r->acl, ACL_KEY, prefix, ACL_READ)) {
        return NULL;
    }
    return api_denial_tree(r, prefix, ACL_LIST);
}

const char *key_value_denial(struct api_req *r, const struct reg_kv *entry)
{
    if (reg_kv_value_is_visible(r->reader, r->acl, entry)) {
        return NULL;
    }
    return handler_printf(r, "%s. Reading an earlier value of a key requires write permission",
                          api_denial(r, ACL_KEY, entry->key, ACL_WRITE));
}
