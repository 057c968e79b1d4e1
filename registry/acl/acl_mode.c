/* What was agreed on is a record beside the one with the salt, of the same kind, so servers of
 * versions that do not know it replicate it, and have it in their snapshots. */
#include "registry/acl/acl_mode.h"

bool acl_record_enables(const struct reg_acl *record)
{
    return record->kind == REG_ACL_SYSTEM &&
           (slice_is(record->id, "system") ? record->create_index != 0
                                           : slice_is(record->id, "settings") && record->local);
}

void acl_agreed(struct reg_reader *rd, struct acl_agreed *out)
{
    struct reg_acl a;
    *out = (struct acl_agreed){0};
    if (reg_acl_find(rd, REG_ACL_SYSTEM, SLICE_LIT("system"), &a)) {
        out->on = acl_record_enables(&a);
    }
    if (reg_acl_find(rd, REG_ACL_SYSTEM, SLICE_LIT("settings"), &a)) {
        out->told = true;
        out->all = a.local;
        out->on = out->on || acl_record_enables(&a);
        out->allow = slice_is(a.type, "allow");
    }
}

struct acl_mode acl_mode(struct reg_reader *rd, const struct acl_config *c)
{
    struct acl_agreed agreed;
    acl_agreed(rd, &agreed);
    struct acl_mode m = {.on = !c->cluster_enables || agreed.on, .allow = c->default_allow};
    if (c->cluster_enables) { /* "allow" without "enabled" is no wish to open a closed cluster */
        m.allow = agreed.told && agreed.allow && (c->cluster_policy || c->default_allow);
    } else if (c->cluster_policy && agreed.told) {
        m.allow = agreed.allow; /* else Consul's default */
    }
    return m;
}

bool acl_mode_is_laxer(struct reg_reader *rd, struct acl_mode mode)
{
    struct acl_agreed servers;
    acl_agreed(rd, &servers);
    return servers.on && (!mode.on || (mode.allow && servers.told && !servers.allow));
}

void acl_agree(struct buf *cmd, const struct acl_agreed *was, const struct acl_agreed *now)
{
    static const char unused[REG_ACL_SALT]; /* snapshots want one in all records of this kind */
    const struct reg_acl_op op = {
        .verb = was->told ? REG_ACL_UPDATE : REG_ACL_CREATE,
        .object = {.kind = REG_ACL_SYSTEM,
                   .id = SLICE_LIT("settings"),
                   .local = now->all,
                   .type = now->allow ? SLICE_LIT("allow") : SLICE_LIT("deny"),
                   .secret = slice_of(unused, sizeof unused)}};
    reg_command_acl(cmd, &op);
}
