/* A secondary datacenter has the primary's salt, so a global token has the same hash in both. */
#include "registry/acl/acl_replica.h"

#include "registry/acl/acl_book.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_salts.h"

enum acl_origin acl_origin_of(const struct reg_acl *system)
{
    if (system->create_index == 0) {
        return ACL_ORIGIN_NONE;
    }
    return system->name.len > 0 ? ACL_ORIGIN_PRIMARY : ACL_ORIGIN_OWN;
}

enum acl_origin acl_origin(struct reg_reader *reader)
{
    struct reg_acl system;
    return reg_acl_find(reader, REG_ACL_SYSTEM, SLICE_LIT("system"), &system)
               ? acl_origin_of(&system)
               : ACL_ORIGIN_NONE;
}

bool acl_is_global(const struct reg_acl *object)
{
    return object->kind == REG_ACL_POLICY || object->kind == REG_ACL_ROLE ||
           (object->kind == REG_ACL_TOKEN && !object->local);
}

void acl_content_hash(const struct reg_acl *a, unsigned char hash[REG_ACL_HASH])
{
    struct reg_acl content = *a;
    struct buf record = BUF_INIT;
    content.create_index = content.modify_index = 0;
    content.secret = slice_of(NULL, 0);
    content.config = a->kind == REG_ACL_TOKEN ? slice_of(NULL, 0) : a->config; /* a seal */
    reg_acl_encode(&record, &content);
    acl_secret_hash(slice_of(NULL, 0), buf_slice(&record), hash);
    buf_fini(&record);
}

bool acl_is_new(struct reg_reader *reader)
{
    struct reg_acl system;
    return reg_acl_find(reader, REG_ACL_SYSTEM, SLICE_LIT("system"), &system) &&
           acl_origin_of(&system) == ACL_ORIGIN_OWN && reg_restored_index(reader) == 0 &&
           reg_index(reader, REG_W_ACL_TOKENS, slice_of(NULL, 0)) <= system.create_index;
}

int64_t acl_ancestry(struct reg_reader *reader)
{
    struct reg_acl anonymous;
    return reg_acl_find(reader, REG_ACL_TOKEN, SLICE_LIT(ACL_ANONYMOUS_ID), &anonymous)
               ? anonymous.created_ns
               : 0;
}

bool acl_find_by_secret(struct reg_reader *reader, struct slice secret, struct reg_acl *out)
{
    struct acl_salts salts;
    unsigned char hash[REG_ACL_HASH];
    acl_salts_read(reader, &salts);
    for (unsigned i = 0; secret.len > 0 && i < salts.count; i++) {
        acl_secret_hash(acl_salts_get(&salts, i), secret, hash);
        if (reg_acl_find_secret(reader, hash, out)) {
            return true;
        }
    }
    return false;
}

bool acl_secret_is_local(struct reg_reader *reader, struct slice secret)
{
    struct reg_acl token;
    return acl_find_by_secret(reader, secret, &token) && token.local;
}
