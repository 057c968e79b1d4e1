/* The record "system" has the current salt in `secret`, and the earlier ones side by side in
 * `rules`. */
#include "registry/acl/acl_salts.h"

struct slice acl_salts_get(const struct acl_salts *salts, unsigned position)
{
    return slice_of(salts->salt[position], REG_ACL_SALT);
}

static void acl_salts_add_each(struct acl_salts *salts, struct slice bytes)
{
    for (size_t at = 0; at + REG_ACL_SALT <= bytes.len && salts->count < ACL_SALTS_MAX;
         at += REG_ACL_SALT) {
        const struct slice salt = slice_of(bytes.p + at, REG_ACL_SALT);
        unsigned position = 0;
        while (position < salts->count && !slice_eq(acl_salts_get(salts, position), salt)) {
            position++;
        }
        if (position == salts->count) {
            memcpy(salts->salt[salts->count++], salt.p, REG_ACL_SALT);
        }
    }
}

void acl_salts_add(struct acl_salts *salts, const struct reg_acl *system)
{
    acl_salts_add_each(salts, system->secret);
    acl_salts_add_each(salts, system->rules);
}

void acl_salts_assign(const struct acl_salts *salts, struct reg_acl *system)
{
    const struct slice all =
        slice_of((const char *)salts->salt, (size_t)salts->count * REG_ACL_SALT);
    system->secret = acl_salts_get(salts, 0);
    system->rules = slice_from(all, REG_ACL_SALT);
}

void acl_salts_read(struct reg_reader *reader, struct acl_salts *out)
{
    struct reg_acl system;
    *out = (struct acl_salts){.count = 0};
    if (reg_acl_find(reader, REG_ACL_SYSTEM, SLICE_LIT("system"), &system)) {
        acl_salts_add(out, &system);
    }
}
