/* The file is written anew beside the old one and renamed, readable by nobody else. */
#include "agent/reconciler/acl_setup.h"

#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "agent/config/definitions.h"
#include "agent/reconciler/propose.h"
#include "base/clock.h"
#include "base/durable.h"
#include "base/log/log.h"
#include "base/text/text_file.h"
#include "base/rand.h"
#include "registry/acl/acl_alias.h"
#include "registry/acl/acl_book.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_replica.h"
#include "registry/acl/acl_revocation.h"

/* Names in the file, as in Consul's. */
static const char *const names[ACL_OWN_TOKENS] = {
    [ACL_OWN_DEFAULT] = "default",
    [ACL_OWN_AGENT] = "agent",
    [ACL_OWN_RECOVERY] = "agent_recovery",
    [ACL_OWN_REPLICATION] = "replication",
    [ACL_OWN_REGISTRATION] = "config_file_service_registration",
    [ACL_OWN_DNS] = "dns",
};

/* Consul's file and that of an earlier release lack this key, and their programs ignore it. */
static const char fingerprints_key[] = "configured_fingerprints";

/* ---- the file ---- */

/* acl_config.keep */
static int acl_setup_keep_tokens(void *arg, const struct acl_config *c, struct errmsg *e)
{
    const struct acl_setup *s = arg;
    json_t *root = json_pack("{s:{}}", fingerprints_key);
    for (int i = 0; i < ACL_OWN_TOKENS; i++) {
        if (c->given[i]) { /* what the configuration says may change there */
            (void)json_object_set_new(root, names[i], json_string(c->tokens[i])); /* see below */
            (void)json_object_set_new(json_object_get(root, fingerprints_key), names[i],
                                      json_integer((json_int_t)c->configured[i]));
        }
    }
    char *text = json_dumps(root, JSON_INDENT(2));
    json_decref(root);
    struct durable_file file = {.path = s->tokens};
    int rc = text == NULL ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM))
                          : durable_replace(&file, slice_str(text), e);
    if (text != NULL) {
        explicit_bzero(text, strlen(text));
    }
    free(text);
    return rc;
}

/* Implements acl_config.load. A missing file has no tokens. */
static int acl_setup_load_tokens(void *arg, struct acl_own_tokens *out, struct errmsg *e)
{
    const struct acl_setup *s = arg;
    json_error_t fault;
    json_t *root = json_load_file(s->tokens, 0, &fault);
    const bool is_missing = root == NULL && access(s->tokens, F_OK) != 0 && errno == ENOENT;
    int rc =
        is_missing || json_is_object(root)
            ? 0
            : err_set(e, E_INVAL, "cannot read the tokens in \"%s\": %s", s->tokens, fault.text);
    for (int i = 0; rc == 0 && i < ACL_OWN_TOKENS; i++) {
        const struct slice token = slice_str(json_string_value(json_object_get(root, names[i])));
        if (token.len > ACL_SECRET_MAX) {
            rc = err_set(e, E_TOOBIG, "the %s token in \"%s\" is longer than %d bytes", names[i],
                         s->tokens, ACL_SECRET_MAX);
        } else if (token.len > 0) {
            memcpy(out->secrets[i], token.p, token.len);
            out->configured[i] = (uint64_t)json_integer_value(
                json_object_get(json_object_get(root, fingerprints_key), names[i]));
        }
    }
    json_decref(root);
    return rc;
}

/* acl_config.reset: the number in the file. */
static uint64_t acl_setup_reset(void *arg, bool used)
{
    const struct acl_setup *s = arg;
    unsigned long long index = 0;
    if (used) {
        (void)unlink(s->reset); /* it may be gone: then it is as it should be */
        return 0;
    }
    struct buf text = BUF_INIT;
    struct errmsg e;
    struct stat link;
    const int rc = text_file_read(s->reset, 4096, FILE_NO_WAIT, &text, &e);
    buf_add_char(&text, '\0');
    if (rc != 0 && (rc != E_NOTFOUND || lstat(s->reset, &link) == 0)) {
        log_error("acl",
                  "Cannot read the ACL bootstrap reset file. Make it a file that the server's user "
                  "can read, and bootstrap again: path=%s error=\"%s\"",
                  s->reset, e.text);
    } else if (rc == 0 && (!buf_ok(&text) || sscanf(text.p, "%llu", &index) != 1)) {
        log_warn("acl", "The ACL bootstrap reset file does not contain an index: path=%s",
                 s->reset);
    }
    buf_fini(&text);
    return index;
}

static void acl_setup_list_tokens(const struct config *c, const char *out[ACL_OWN_TOKENS])
{
    out[ACL_OWN_DEFAULT] = c->acl_token_default;
    out[ACL_OWN_AGENT] = c->acl_token_agent;
    out[ACL_OWN_RECOVERY] = c->acl_token_recovery;
    out[ACL_OWN_REPLICATION] = c->acl_token_replication;
    out[ACL_OWN_REGISTRATION] = c->acl_token_registration;
    out[ACL_OWN_DNS] = c->acl_token_dns;
}

static bool acl_setup_persists(const struct acl_setup *s, const struct config *c)
{
    return c->acl_persist_tokens && s->tokens[0] != '\0';
}

int acl_setup_check_tokens(struct acl_setup *s, const struct config *c, struct errmsg *e)
{
    const char *tokens[ACL_OWN_TOKENS];
    acl_setup_list_tokens(c, tokens);
    for (int i = 0; i < ACL_OWN_TOKENS; i++) {
        if (slice_str(tokens[i]).len > ACL_SECRET_MAX) {
            return err_set(e, E_TOOBIG, "the token is longer than %d bytes", ACL_SECRET_MAX);
        }
    }
    struct acl_own_tokens persisted;
    const int rc = acl_setup_persists(s, c) ? acl_setup_load_tokens(s, &persisted, e) : 0;
    explicit_bzero(&persisted, sizeof persisted);
    return rc;
}

static bool acl_setup_defines_alias(const void *definitions, struct slice check_id)
{
    return definitions_have_alias(definitions, check_id);
}

/* Passes the tokens of the aliases in a server's files to the probe thread. */
static void acl_setup_alias_tokens(struct acl_setup *s, const struct definitions *all)
{
    for (size_t i = 0; i < all->n; i++) {
        const struct definition *d = &all->items[i];
        for (unsigned k = 0; k < d->n_checks; k++) {
            if (d->checks[k].probe.kind == REG_PROBE_ALIAS &&
                definitions_find_replacement(all, i) == NULL) {
                acl_alias_set_secret(&s->config, d->checks[k].check_id, definition_token(d));
            }
        }
    }
    acl_alias_prune_secrets(&s->config, acl_setup_defines_alias, all);
}

int acl_setup_tokens(struct acl_setup *s, const struct config *c, struct errmsg *e)
{
    const char *tokens[ACL_OWN_TOKENS];
    acl_setup_list_tokens(c, tokens);
    enum acl_own_conflict conflicts[ACL_OWN_TOKENS];
    const int rc = acl_own_reload(&s->config, tokens, acl_setup_persists(s, c), conflicts, e);
    if (c->server) {
        acl_setup_alias_tokens(s, &c->definitions);
    }
    for (int i = 0; i < ACL_OWN_TOKENS; i++) {
        if (conflicts[i] == ACL_OWN_IGNORED_CONFIGURED) {
            log_info("acl",
                     "Ignoring a configured token until it changes, because `rollcall acl "
                     "set-agent-token` has replaced it: type=%s",
                     names[i]);
        } else if (conflicts[i] == ACL_OWN_REPLACED_API) {
            log_warn("acl",
                     "The configured token replaces a token from `rollcall acl set-agent-token`: "
                     "type=%s",
                     names[i]);
        }
    }
    return rc;
}

/* Returns acl.tokens.initial_management, or NULL. */
static const char *acl_setup_management_secret(const struct config *c)
{
    const char *secret = c->acl_management;
    return c->acl_enabled == CONFIG_ON && secret != NULL && secret[0] != '\0' ? secret : NULL;
}

int acl_setup_init(struct acl_setup *s, const struct config *c, const char *dir, struct errmsg *e)
{
    const char *policy = c->acl_default_policy;
    *s = (struct acl_setup){
        .config = {.default_allow = policy == NULL || strcmp(policy, "allow") == 0,
                   .cluster_policy = policy == NULL,
                   .cluster_enables = c->acl_enabled == CONFIG_UNSET,
                   .key_list = c->acl_key_list,
                   .datacenter = c->datacenter,
                   .node = c->node_name}};
    if (c->server && c->primary_datacenter != NULL) {
        s->config.setup_secret = acl_setup_management_secret(c);
    }
    acl_config_init(&s->config);
    s->config.arg = s;
    s->config.keep = acl_setup_keep_tokens;
    s->config.load = acl_setup_load_tokens;
    if (dir != NULL) {
        (void)snprintf(s->reset, sizeof s->reset, "%.*s/acl-bootstrap-reset", PATH_MAX - 64, dir);
        s->config.reset = acl_setup_reset;
        (void)snprintf(s->tokens, sizeof s->tokens, "%.*s/acl-tokens.json", PATH_MAX - 64, dir);
    }
    return acl_setup_tokens(s, c, e);
}

void acl_setup_fini(struct acl_setup *s)
{
    acl_config_fini(&s->config);
}

/* ---- the cluster's part ---- */

struct acl_agreed acl_setup_agreed(const struct reg_cluster_view *v)
{
    struct acl_agreed a = {.all = true, .allow = true};
    for (unsigned i = 0; i < v->n; i++) {
        const struct reg_server *s = &v->servers[i];
        a.told = a.told || (s->configured && s->has_acls);
        a.all = a.all && (!s->configured || s->has_acls);
        a.allow = a.allow && !(s->configured && s->denies);
    }
    a.all = a.all && a.told; /* nobody is not all */
    return a;
}

void acl_setup_tell(const struct config *c, const struct acl_agreed *now, bool others)
{
    if (c->acl_enabled == CONFIG_ON || !(now->on || others)) {
        return;
    }
    if (!now->on && c->acl_enabled == CONFIG_UNSET) {
        log_warn("acl",
                 "ACLs are enabled on other servers but not on this one. Any client of this server "
                 "has full access until all servers enable ACLs or the cluster is bootstrapped. "
                 "Copy the acl settings from the other servers");
        return;
    }
    if (c->acl_enabled == CONFIG_OFF) {
        log_warn("acl",
                 "ACLs are enabled in the cluster but disabled on this server, so any client of "
                 "this server has full access. Remove acl.enabled = false from its configuration "
                 "and restart it");
        return;
    }
    const bool denies = c->acl_default_policy != NULL && strcmp(c->acl_default_policy, "deny") == 0;
    log_warn("acl",
             "acl.enabled is not set, so this server follows the cluster, which has ACLs enabled. "
             "Copy the acl settings from the other servers: default_policy=%s",
             now->told && now->allow && !denies ? "allow" : "deny");
}

static int acl_setup_propose(struct reg_proposer *proposer,
                             const struct reg_acl_op *op,
                             struct errmsg *e)
{
    struct buf cmd = BUF_INIT;
    reg_command_acl(&cmd, op);
    int rc = propose_and_wait(proposer, &cmd, NULL, e);
    buf_fini(&cmd);
    return rc;
}

/* The default policy for servers whose configuration sets none. A leader that has none of its own
 * stores the one that was agreed on before, or that the others have. */
static int acl_setup_write_agreed(const struct config *c,
                                  const struct acl_agreed *known,
                                  struct reg_reader *rd,
                                  struct reg_proposer *proposer,
                                  struct errmsg *e)
{
    struct acl_agreed now;
    reg_read_begin(rd);
    acl_agreed(rd, &now);
    reg_read_end(rd);
    const bool decides = c->acl_enabled == CONFIG_ON && c->acl_default_policy != NULL;
    const bool allow = decides    ? strcmp(c->acl_default_policy, "allow") == 0
                       : now.told ? now.allow
                                  : !known->told || known->allow;
    const struct acl_agreed next = {.all = known->all || now.all, .allow = allow};
    const bool same = now.told && now.allow == next.allow && now.all == next.all;
    if (same || (c->acl_enabled != CONFIG_ON && !known->told)) {
        return 0;
    }
    log_debug("acl", "Storing the cluster-wide ACL settings: default_policy=%s all=%d",
              allow ? "allow" : "deny", next.all);
    struct buf cmd = BUF_INIT;
    acl_agree(&cmd, &now, &next);
    int rc = propose_and_wait(proposer, &cmd, NULL, e);
    buf_fini(&cmd);
    return rc;
}

/* The salt, made if there is none. */
static int acl_setup_salt(struct reg_reader *rd,
                          struct reg_proposer *proposer,
                          char salt[REG_ACL_SALT],
                          struct errmsg *e)
{
    struct reg_acl system;
    for (int i = 0; i < 2; i++) {
        reg_read_begin(rd);
        bool found = reg_acl_find(rd, REG_ACL_SYSTEM, SLICE_LIT("system"), &system);
        if (found) {
            memcpy(salt, system.secret.p, REG_ACL_SALT);
        }
        reg_read_end(rd);
        if (found) {
            return 0;
        }
        rand_bytes(salt, REG_ACL_SALT);
        log_debug("acl", "Storing the token salt: reason=missing");
        const struct reg_acl_op op = {.verb = REG_ACL_INIT,
                                      .object = {.kind = REG_ACL_SYSTEM,
                                                 .id = SLICE_LIT("system"),
                                                 .secret = slice_of(salt, REG_ACL_SALT)}};
        int rc = acl_setup_propose(proposer, &op, e);
        if (rc != 0) {
            return rc;
        }
    }
    return err_set(e, E_UNKNOWN, "the token salt was not stored");
}

/* A token with this secret, unless there is one or it was revoked. @verb: how it is made. */
static int acl_setup_ensure_token(struct reg_reader *rd,
                                  struct reg_proposer *proposer,
                                  enum reg_acl_verb verb,
                                  const char salt[REG_ACL_SALT],
                                  const char *secret,
                                  struct reg_acl *a,
                                  struct errmsg *e)
{
    unsigned char hash[REG_ACL_HASH];
    struct reg_acl other;
    acl_secret_hash(slice_of(salt, REG_ACL_SALT), slice_str(secret), hash);
    reg_read_begin(rd);
    bool found = acl_find_by_secret(rd, slice_str(secret), &other);
    const bool is_revoked =
        !found && verb == REG_ACL_BOOTSTRAP && acl_secret_is_revoked(rd, slice_str(secret));
    reg_read_end(rd);
    if (is_revoked) {
        log_info("acl",
                 "Ignoring acl.tokens.initial_management, because its token was deleted. To create "
                 "a management token, configure a new secret");
    }
    if (found || is_revoked) {
        return 0;
    }
    a->kind = REG_ACL_TOKEN;
    a->secret = slice_of((const char *)hash, sizeof hash);
    a->created_ns = clock_wall_ns();
    struct reg_acl_op op = {.verb = (uint8_t)verb, .object = *a};
    int rc = acl_setup_propose(proposer, &op, e);
    if (rc == E_DENIED) { /* the cluster was bootstrapped before */
        log_warn("acl", "Creating the configured management token, which is missing");
        op.verb = REG_ACL_CREATE;
        rc = acl_setup_propose(proposer, &op, e);
    }
    if (rc == 0) {
        log_info("acl", "Created ACL token: accessor=%.*s", (int)a->id.len, a->id.p);
    }
    return rc;
}

/* Returns true if replication supplies the global tokens. */
static bool acl_setup_belongs_to_primary(const struct config *c, struct reg_reader *rd)
{
    reg_read_begin(rd);
    const bool has_own = acl_origin(rd) == ACL_ORIGIN_OWN;
    reg_read_end(rd);
    return c->primary_datacenter != NULL && (!has_own || c->acl_replace_with_primary);
}

int acl_setup_cluster(const struct config *c,
                      const struct acl_sealer *sealer,
                      const struct acl_agreed *known,
                      bool management,
                      struct reg_reader *rd,
                      struct reg_proposer *proposer,
                      struct errmsg *e)
{
    char salt[REG_ACL_SALT];
    char id[UUID_LEN + 1];
    struct reg_acl anonymous = {.id = SLICE_LIT(ACL_ANONYMOUS_ID),
                                .description = SLICE_LIT("Anonymous Token")};
    /* The policy comes first: a server that sees that the cluster has ACLs must know it. */
    int rc = acl_setup_write_agreed(c, known, rd, proposer, e);
    if (rc != 0) {
        return rc;
    }
    rc = acl_setup_salt(rd, proposer, salt, e);
    if (rc != 0) {
        return rc;
    }
    if (acl_setup_belongs_to_primary(c, rd)) {
        return 0;
    }
    rc = acl_setup_ensure_token(rd, proposer, REG_ACL_CREATE, salt, "anonymous", &anonymous, e);
    const char *secret = acl_setup_management_secret(c);
    if (rc != 0 || !management || secret == NULL) {
        return rc;
    }
    struct buf b = BUF_INIT;
    struct buf sealed = BUF_INIT;
    struct reg_list_builder lb;
    uuid_make(id);
    reg_list_begin(&lb, &b);
    reg_list_add(&lb, SLICE_LIT(ACL_MANAGEMENT_ID));
    struct reg_acl first = {.id = slice_str(id),
                            .description = SLICE_LIT("Initial Management Token"),
                            .policies = reg_list_end(&lb)};
    if (sealer->arg != NULL && sealer->seal(sealer->arg, first.id, slice_str(secret), &sealed) &&
        buf_ok(&sealed)) {
        first.config = buf_slice(&sealed);
    }
    /* With it the cluster has its first token: nobody else may make one without any. */
    rc = acl_setup_ensure_token(rd, proposer, REG_ACL_BOOTSTRAP, salt, secret, &first, e);
    buf_fini(&b);
    buf_fini(&sealed);
    return rc;
}
