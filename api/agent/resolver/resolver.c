/* The first rule that applies decides:
 *
 *   1. The caller's address has a record with the ID, with or without an address suffix.
 *   2. The caller's address has deregistered the ID. Nothing is found, so that a late request does
 *      not affect another host.
 *   3. A record is stored under exactly this ID, on the agent's node or else on another server.
 *   4. The ID is "web@10.0.0.7", and that address has a record "web".
 *   5. Exactly one record has the ID with an address suffix.
 *
 * Without cluster ownership, only the agent's node is searched.
 *
 * The store does not record the removal of a check with a default ID such as "service:web". If the
 * caller's address has its own instance with the check's service ID, a default ID therefore skips
 * rules 3 and 5. */
#include "api/agent/resolver/resolver.h"

#include "registry/acl.h"
#include "registry/catalog/maintenance.h"

enum { CANDIDATES_MAX = 8 }; /* listed after the ID of the instance that was found */

/* Returns the permissions that a record at the caller's address must satisfy, or NULL. */
static const struct acl *resolver_writer(const struct resolver_caller *caller)
{
    return caller->is_write ? caller->acl : NULL;
}

static bool resolver_may_write(const struct resolver_caller *caller, struct slice service)
{
    return acl_may(caller->acl, ACL_SERVICE, service, ACL_WRITE);
}

static bool resolver_was_deregistered(struct reg_reader *reader,
                                      const struct resolver_caller *caller,
                                      struct slice service_id)
{
    return caller->cluster_owned && reg_owned_departed(reader, caller->address, service_id);
}

/* ---- Instances ---- */

/* Applies rule 3. A local instance that the caller may not write yields to a writable one. */
static bool resolver_exact_service(struct reg_reader *reader,
                                   const struct resolver_caller *caller,
                                   struct slice id,
                                   struct reg_service *out)
{
    const bool is_local =
        reg_service_find(reader, caller->node, id, out) && reg_origin_is_agent(out->origin);
    if (!caller->cluster_owned || (is_local && resolver_may_write(caller, out->name))) {
        return is_local;
    }
    struct reg_service remote;
    if (reg_owned_find(reader, id, caller->acl, &remote) &&
        (!is_local || resolver_may_write(caller, remote.name))) {
        *out = remote;
        return true;
    }
    return is_local;
}

/* Applies rule 4. The first host that registers an ID is stored without a suffix. */
static bool resolver_service_by_suffix(struct reg_reader *reader,
                                       const struct resolver_caller *caller,
                                       struct slice id,
                                       struct reg_service *out)
{
    const struct shared_id parts = shared_id_parse(id);
    return reg_owned_find_at(reader, parts.address, parts.plain, caller->acl, out);
}

/* Applies rule 5. */
static bool resolver_sole_service(struct reg_reader *reader,
                                  struct slice id,
                                  struct reg_service *out)
{
    struct shared_id_iter it;
    struct reg_service second;
    shared_id_search(reader, &it, id, SHARED_ID_SUFFIXED);
    const bool is_sole = shared_id_next(&it, out) && !shared_id_next(&it, &second);
    shared_id_end(&it);
    return is_sole;
}

/* Returns true, and appends the candidates, if @found is one of several instances with @id. */
static bool resolver_is_ambiguous(struct reg_reader *reader,
                                  const struct resolver_caller *caller,
                                  struct slice id,
                                  const struct reg_service *found,
                                  struct buf *candidates)
{
    if (!caller->cluster_owned || !slice_eq(found->id, id) || found->origin != REG_ORIGIN_CLUSTER ||
        reg_same_ip(found->address, caller->address)) {
        return false;
    }
    struct shared_id_iter it;
    struct reg_service other;
    shared_id_search(reader, &it, id, SHARED_ID_SUFFIXED);
    const bool is_ambiguous = shared_id_next(&it, &other);
    if (is_ambiguous) {
        shared_id_append(candidates, (struct shared_id){id, found->address});
    }
    unsigned count = 0;
    for (bool more = is_ambiguous; more; more = shared_id_next(&it, &other)) {
        /* The caller must be allowed to read the instance that the listed ID selects. */
        if (!reg_owned_find(reader, other.id, NULL, &other) ||
            !acl_may(caller->acl, ACL_SERVICE, other.name, ACL_READ)) {
            continue;
        }
        if (count++ == CANDIDATES_MAX) {
            buf_add_str(candidates, " ...");
            break;
        }
        buf_add_str(candidates, ", ");
        buf_add_slice(candidates, other.id);
    }
    shared_id_end(&it);
    return is_ambiguous;
}

enum target_match resolver_find_service(struct reg_reader *reader,
                                        const struct resolver_caller *caller,
                                        struct slice id,
                                        struct reg_service *out,
                                        struct buf *candidates)
{
    if (caller->cluster_owned &&
        reg_owned_find_at(reader, caller->address, id, resolver_writer(caller), out)) {
        return TARGET_OWN;
    }
    if (resolver_was_deregistered(reader, caller, id)) {
        return TARGET_MISSING;
    }
    if (resolver_exact_service(reader, caller, id, out)) {
        const bool is_ambiguous =
            candidates != NULL && resolver_is_ambiguous(reader, caller, id, out, candidates);
        return is_ambiguous ? TARGET_AMBIGUOUS : TARGET_OTHER_HOST;
    }
    if (caller->cluster_owned && (resolver_service_by_suffix(reader, caller, id, out) ||
                                  resolver_sole_service(reader, id, out))) {
        return TARGET_OTHER_HOST;
    }
    return TARGET_MISSING;
}

/* ---- Checks ---- */

static bool resolver_may_write_check(const struct resolver_caller *caller,
                                     const struct reg_check *check)
{
    return check->service_name.len > 0 ? resolver_may_write(caller, check->service_name)
                                       : acl_may(caller->acl, ACL_NODE, check->node, ACL_WRITE);
}

/* Applies rule 3, like resolver_exact_service(). */
static bool resolver_exact_check(struct reg_reader *reader,
                                 const struct resolver_caller *caller,
                                 struct slice id,
                                 struct reg_check *out)
{
    const bool is_local =
        reg_check_find(reader, caller->node, id, out) && reg_check_is_local(reader, out);
    if (!caller->cluster_owned || (is_local && resolver_may_write_check(caller, out))) {
        return is_local;
    }
    struct reg_check remote;
    if (reg_owned_find_check(reader, id, caller->acl, &remote) &&
        (!is_local || resolver_may_write(caller, remote.service_name))) {
        *out = remote;
        return true;
    }
    return is_local;
}

static bool resolver_has_own(struct reg_reader *reader,
                             const struct resolver_caller *caller,
                             struct slice service_id)
{
    struct reg_iter it;
    struct reg_service own;
    /* A registrar or NAT has no instance at all, and its heartbeats need only this lookup. */
    reg_owned_at(reader, &it, caller->address);
    const bool has_any = reg_instances_next(&it, &own);
    reg_iter_end(&it);
    return has_any && reg_owned_find_at(reader, caller->address, service_id, caller->acl, &own);
}

/* Returns true if @id is "service:" and @service_id, with or without a further ":". */
static bool resolver_is_default_id(struct slice id, struct slice service_id)
{
    const struct slice prefix = SLICE_LIT("service:");
    if (!slice_starts(id, prefix) || !slice_starts(slice_from(id, prefix.len), service_id)) {
        return false;
    }
    const struct slice rest = slice_from(id, prefix.len + service_id.len);
    return rest.len == 0 || rest.p[0] == ':';
}

/* Applies rule 4. A caller that rule 2 stops has no other ID for a check without a suffix. */
static bool resolver_check_by_suffix(struct reg_reader *reader,
                                     const struct resolver_caller *caller,
                                     struct slice id,
                                     struct reg_check *out)
{
    const struct shared_id parts = shared_id_parse(id);
    return caller->cluster_owned && parts.address.len > 0 &&
           reg_owned_find_check_at(reader, parts.address, parts.plain, caller->acl, out);
}

/* Applies rule 5, and sets *@service_id to the ID of the check's instance without its suffix. */
static bool resolver_sole_check(struct reg_reader *reader,
                                const struct resolver_caller *caller,
                                struct slice id,
                                struct reg_check *out,
                                struct slice *service_id)
{
    if (!caller->cluster_owned) {
        return false;
    }
    struct shared_id_iter it;
    struct reg_check check;
    struct reg_service service;
    unsigned count = 0;
    shared_id_search(reader, &it, id, SHARED_ID_SUFFIXED);
    while (count < 2 && shared_id_next_check(&it, &check, &service)) {
        /* The suffix of a check also separates different instances that use one check ID. */
        const struct slice plain = shared_id_plain(service.id, service.address);
        if (plain.len < service.id.len) {
            *out = check;
            *service_id = plain;
            count++;
        }
    }
    shared_id_end(&it);
    return count == 1 && (!caller->removes_check || !resolver_has_own(reader, caller, *service_id));
}

/* Rule 2 applies to the check's ID, and to the ID of the instance of a matching check. */
enum target_match resolver_find_check(struct reg_reader *reader,
                                      const struct resolver_caller *caller,
                                      struct slice id,
                                      struct reg_check *out)
{
    if (caller->cluster_owned &&
        reg_owned_find_check_at(reader, caller->address, id, resolver_writer(caller), out)) {
        return TARGET_OWN;
    }
    struct slice service_id;
    if (resolver_exact_check(reader, caller, id, out)) {
        service_id = out->service_id;
    } else if (resolver_check_by_suffix(reader, caller, id, out)) {
        return TARGET_OTHER_HOST;
    } else if (!resolver_sole_check(reader, caller, id, out, &service_id)) {
        return TARGET_MISSING;
    }
    const bool is_default = resolver_is_default_id(id, service_id);
    /* "service:web" has no tombstone, unlike "service:web:2", so its heartbeats save that read. */
    const bool may_have_tombstone = !is_default || id.len > strlen("service:") + service_id.len;
    const bool means_own =
        caller->cluster_owned &&
        (resolver_was_deregistered(reader, caller, service_id) ||
         (may_have_tombstone && reg_owned_check_departed(reader, caller->address, id, out)) ||
         (is_default && resolver_has_own(reader, caller, service_id)));
    return means_own ? TARGET_MISSING : TARGET_OTHER_HOST;
}

struct slice resolver_check_id(struct reg_reader *reader,
                               const struct resolver_caller *caller,
                               struct slice id,
                               struct shared_id_text *storage)
{
    struct reg_check check;
    if (resolver_find_check(reader, caller, id, &check) != TARGET_MISSING) {
        return check.check_id;
    }
    if (!resolver_exact_check(reader, caller, id, &check)) {
        return id;
    }
    const struct slice suffixed =
        shared_id_format((struct shared_id){id, caller->address}, storage);
    return suffixed.len > 0 ? suffixed : id;
}
