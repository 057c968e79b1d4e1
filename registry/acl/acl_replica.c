/* A secondary datacenter has the primary's salt, so a secret has the same hash in both. */
#include "registry/acl/acl_replica.h"

#include "registry/acl/acl_book.h"

enum acl_origin acl_origin(struct reg_reader *reader)
{
    struct reg_acl system;
    if (!reg_acl_find(reader, REG_ACL_SYSTEM, SLICE_LIT("system"), &system) ||
        system.create_index == 0) {
        return ACL_ORIGIN_NONE;
    }
    return system.name.len > 0 ? ACL_ORIGIN_PRIMARY : ACL_ORIGIN_OWN;
}

bool acl_find_by_secret(struct reg_reader *reader, struct slice secret, struct reg_acl *out)
{
    struct reg_acl system;
    unsigned char hash[REG_ACL_HASH];
    if (secret.len == 0 || !reg_acl_find(reader, REG_ACL_SYSTEM, SLICE_LIT("system"), &system)) {
        return false;
    }
    acl_secret_hash(system.secret, secret, hash);
    return reg_acl_find_secret(reader, hash, out);
}

bool acl_secret_is_local(struct reg_reader *reader, struct slice secret)
{
    struct reg_acl token;
    return acl_find_by_secret(reader, secret, &token) && token.local;
}
