/* A datacenter without ACLs stores the salt last, with the round that leaves no difference,
 * so no token works before all policies have arrived. Any other stores it first. Each of its tokens
 * then works before and after it is replaced by the primary's copy. */
#include "cluster/federation/acl_adoption.h"

#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_replica.h"
#include "registry/acl/acl_salts.h"
#include "registry/snapshot/snapshot.h"

#define REPLACE_HINT \
    "To replace all its policies, roles and global tokens, set acl.replace_with_primary = true"

struct token_survey {
    bool has_local;
    bool has_global; /* other than the anonymous token */
    bool has_own;    /* a global token was created after the last restore */
};

static struct token_survey adoption_survey(struct reg_reader *reader)
{
    struct token_survey survey = {.has_local = false};
    const uint64_t restored_index = reg_restored_index(reader);
    struct reg_iter tokens;
    struct reg_acl token;
    reg_acls(reader, &tokens, REG_ACL_TOKEN);
    while (reg_acls_next(&tokens, &token)) {
        const bool is_global = !token.local && !slice_is(token.id, ACL_ANONYMOUS_ID);
        survey.has_local = survey.has_local || token.local;
        survey.has_global = survey.has_global || is_global;
        survey.has_own = survey.has_own ||
                         (is_global && restored_index != 0 && token.create_index > restored_index);
    }
    reg_iter_end(&tokens);
    return survey;
}

static bool adoption_is_related(struct reg_reader *reader, const struct acl_diff_plan *plan)
{
    const int64_t ancestry = acl_ancestry(reader);
    return plan->ancestry == 0 || ancestry == 0 || plan->ancestry == ancestry;
}

/* Returns why the global tokens must not be replaced by those of an unrelated primary, or NULL. */
static const char *adoption_ancestry_conflict(struct reg_reader *reader,
                                              const struct acl_diff_plan *plan)
{
    if (acl_origin(reader) == ACL_ORIGIN_NONE) {
        return "the primary lacks the ACLs that this datacenter has from Consul; move the primary "
               "too";
    }
    return plan->primary_is_new ? "the primary is new and lacks the ACLs of this datacenter; "
                                  "restore the primary's snapshot"
                                : NULL;
}

/* Returns why local tokens would stop working, or NULL. */
static const char *adoption_salt_conflict(const struct acl_salts *salts, struct slice salt)
{
    for (unsigned i = 0; i < salts->count; i++) {
        if (slice_eq(acl_salts_get(salts, i), salt)) {
            return NULL;
        }
    }
    return salts->count < ACL_SALTS_MAX ? NULL : "the limit of earlier salts is reached";
}

static void adoption_add_salt(struct acl_diff_plan *plan, const char *primary, bool is_first)
{
    struct buf others = BUF_INIT;
    if (is_first) {
        /* An object of the next round may replace a token that this round would delete. */
        plan->commands.len -= plan->wanted.len > 0 ? plan->deletions_size : 0;
        others = plan->commands;
        plan->commands = (struct buf)BUF_INIT;
    }
    acl_diff_plan_add(plan, REG_ACL_REPLICATE,
                      (struct reg_acl){.kind = REG_ACL_SYSTEM,
                                       .id = SLICE_LIT("system"),
                                       .name = slice_str(primary),
                                       .secret = plan->salt});
    buf_add_slice(&plan->commands, buf_slice(&others));
    buf_fini(&others);
}

int acl_adoption_plan(struct reg_reader *reader,
                      const struct federation_settings *settings,
                      struct acl_diff_plan *plan,
                      struct errmsg *e)
{
    struct acl_salts salts;
    struct reg_acl anonymous;
    acl_salts_read(reader, &salts);
    const enum acl_origin origin = acl_origin(reader);
    const bool has_salt = salts.count > 0 && slice_eq(acl_salts_get(&salts, 0), plan->salt);
    const bool is_adopted = has_salt && origin == ACL_ORIGIN_PRIMARY;
    const bool is_related = adoption_is_related(reader, plan);
    if (is_adopted && is_related) {
        return 0;
    }
    /* The tokens of an incomplete first replication do not work yet. */
    const bool is_first = acl_find_by_secret(reader, SLICE_LIT("anonymous"), &anonymous);
    const struct token_survey survey = settings->replaces_own_acls
                                           ? (struct token_survey){.has_local = false}
                                           : adoption_survey(reader);
    const bool has_own =
        origin == ACL_ORIGIN_OWN || (origin == ACL_ORIGIN_NONE && is_first && survey.has_own);
    if (has_own && !has_salt && !settings->replaces_own_acls) {
        return err_set(e, E_EXISTS,
                       "this datacenter has its own tokens, which replication would "
                       "invalidate. " REPLACE_HINT);
    }
    const char *why =
        survey.has_global && !is_related ? adoption_ancestry_conflict(reader, plan) : NULL;
    if (why != NULL) {
        return err_set(e, E_EXISTS, "%s. " REPLACE_HINT, why);
    }
    why = survey.has_local && !has_salt ? adoption_salt_conflict(&salts, plan->salt) : NULL;
    if (why != NULL) {
        return err_set(e, E_EXISTS,
                       "the primary's new salt would invalidate local tokens: %s. To accept the "
                       "loss, set acl.replace_with_primary = true",
                       why);
    }
    if (!is_adopted && (is_first || plan->is_complete)) {
        adoption_add_salt(plan, settings->primary_datacenter, is_first);
    }
    return buf_ok(&plan->commands) ? 0 : E_NOMEM;
}
