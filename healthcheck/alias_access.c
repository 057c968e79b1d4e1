/* The permissions are looked up for each result. While an alias fails, one timer repeats the
 * evaluation. That covers every event that can change them without a watch for each: a change of a
 * token, role or policy, an expiry, a new token of the agent, and the loss of its connection.
 *
 * A disconnected client agent copies nothing. It cannot know of a revocation, and its outputs reach
 * the catalog later. While it reconnects, a new output can also arrive before the revocation. */
#include "healthcheck/alias_access.h"

#include <openssl/crypto.h>

#include "base/clock.h"
#include "healthcheck/alias_fetch.h"
#include "registry/acl/acl_alias.h"
#include "registry/acl/acl_book.h"
#include "registry/acl/acl_salts.h"
#include "registry/cache/cache.h"
#include "registry/client_agent.h"
#include "registry/query/visibility.h"

#define REVIEW_INTERVAL_NS ((uint64_t)1000000000)

/* The texts must not name the check's service, which the token may be unable to see. */
#define HIDDEN "Aliased check failing. Its name and output are hidden, because "
static const char no_permission[] = HIDDEN
    "the token of this alias cannot read them. Give the token service:read on the aliased "
    "service and node:read on its node, or register the alias again with another token.";
static const char invalid_token[] = HIDDEN
    "the token of this alias was deleted, has expired or cannot be used. Register the alias "
    "again with a valid token.";
static const char no_token[] = HIDDEN
    "no token is stored for this alias. Register the alias again with a token that can read "
    "them.";
static const char unconfirmed[] = HIDDEN
    "this agent cannot confirm the token of this alias with the servers. If this lasts, see "
    "the agent's log.";
static const char lax_agent[] = HIDDEN
    "this agent allows more than the servers. Give it the same acl.enabled and "
    "acl.default_policy as the servers.";

static void access_on_review(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    hc_changes_mark(&container_of(timer, struct hc, alias_review)->changes, HC_TOPIC_ALIASES);
}

int hc_alias_access_open(struct hc *hc)
{
    hc_timer_init(&hc->alias_review, access_on_review);
    if (hc->options.acl == NULL) {
        return 0;
    }
    hc->alias_tokens = acl_book_new(hc->reader, hc->options.acl);
    return hc->alias_tokens == NULL ? E_NOMEM : 0;
}

void hc_alias_access_stop(struct hc *hc)
{
    hc_schedule_clear(&hc->loop.schedule, &hc->alias_review);
}

void hc_alias_access_close(struct hc *hc)
{
    acl_book_free(hc->alias_tokens);
    hc->alias_tokens = NULL;
}

static struct acl_mode access_mode(struct hc *hc)
{
    return hc->alias_tokens != NULL ? acl_book_mode(hc->alias_tokens)
                                    : (struct acl_mode){.on = false};
}

/* ---- the token ---- */

static bool access_is_from_file(const struct hc_check *check)
{
    struct reg_reader *reader = check->hc->reader;
    struct reg_check stored;
    reg_read_begin(reader);
    const bool is_from_file =
        reg_check_find(reader, check->node, check->id, &stored) && stored.origin == REG_ORIGIN_FILE;
    reg_read_end(reader);
    return is_from_file;
}

/* Copies the secret that this process has for @check, which may be empty. Returns false if it has
 * none. */
static bool access_find_secret(const struct hc_check *check, char secret[ACL_SECRET_MAX + 1])
{
    const struct hc *hc = check->hc;
    const bool is_from_file = access_is_from_file(check);
    /* On a server, the API can replace the alias of a file. */
    if (hc->options.acl == NULL || (!is_from_file && !hc_is_client_agent(hc)) ||
        !acl_alias_find_secret(hc->options.acl, check->id, secret)) {
        return false;
    }
    if (secret[0] == '\0' && is_from_file) {
        (void)acl_own_get(hc->options.acl, ACL_OWN_REGISTRATION, secret); /* it fills @secret */
    }
    return true;
}

/* Returns true if the servers have reported that no token has @secret. Otherwise fetches it. */
static bool access_fetch_missing_token(struct hc_check *check, struct slice secret)
{
    struct reg_reader *reader = check->hc->reader;
    struct acl_salts salts;
    unsigned char hash[REG_ACL_HASH];
    bool is_cached = false;
    reg_read_begin(reader);
    acl_salts_read(reader, &salts);
    if (salts.count > 0) { /* a fetch tries the last salt after all others have failed */
        acl_secret_hash(acl_salts_get(&salts, salts.count - 1), secret, hash);
        is_cached =
            reg_cache_contains(reader, REG_CACHE_TOKEN, slice_of((const char *)hash, sizeof hash));
    }
    reg_read_end(reader);
    if (!is_cached) {
        hc_alias_fetch_token(check, secret);
    }
    return is_cached;
}

/* Finds the token of @secret, or else the default token if @secret is empty. Returns NULL and a
 * reference in *@token, or a denial. */
static const char *access_find_token(struct hc_check *check,
                                     struct slice secret,
                                     struct acl_who **token)
{
    const int rc = acl_book_find(check->hc->alias_tokens, secret, clock_wall_ns(), token);
    if (rc == E_NOTFOUND && hc_is_client_agent(check->hc) && secret.len > 0) {
        return access_fetch_missing_token(check, secret) ? invalid_token : unconfirmed;
    }
    return rc == 0 ? NULL : invalid_token;
}

void hc_alias_access_prepare(struct hc_check *check)
{
    char secret[ACL_SECRET_MAX + 1];
    struct acl_who *token = NULL;
    if (hc_is_client_agent(check->hc) && access_mode(check->hc).on &&
        access_find_secret(check, secret)) {
        (void)access_find_token(check, slice_str(secret), &token); /* only the fetch matters */
        acl_who_unref(token);
        OPENSSL_cleanse(secret, sizeof secret);
    }
}

/* ---- the decision ---- */

/* Without AliasNode, an alias has the view of the agent endpoints. */
static bool access_may_read(const struct acl *acl,
                            const struct reg_probe *probe,
                            const struct hc_alias_cause *cause)
{
    const struct slice instance = cause->instance_name;
    const struct reg_check named[] = {
        {.node = cause->node, .service_name = cause->service_name},
        {.node = cause->node, .service_name = instance}, /* a renamed instance has another name */
    };
    for (size_t i = 0; i < sizeof named / sizeof named[0]; i++) {
        if (!(probe->alias_node.len > 0 ? reg_check_is_visible(acl, &named[i])
                                        : reg_check_is_visible_on_any_node(acl, &named[i]))) {
            return false;
        }
    }
    return true;
}

/* Returns a denial if a client agent cannot apply the servers' ACLs to a check of @node. */
static const char *access_agent_denial(struct hc *hc, struct slice node, struct slice secret)
{
    const struct acl_mode mode = access_mode(hc);
    reg_read_begin(hc->reader);
    const bool is_lax = acl_mode_is_laxer(hc->reader, mode);
    const bool knows_mode = reg_cache_contains(hc->reader, REG_CACHE_SYSTEM, slice_of(NULL, 0));
    reg_read_end(hc->reader);
    if (is_lax && !slice_ieq(node, hc->node)) { /* its own settings apply to its own node */
        return lax_agent;
    }
    /* After a crash, the agent learns only from the servers that the cluster has ACLs. */
    const bool has_token = secret.len > 0 && !slice_is(secret, "anonymous");
    const bool may_have_acls = mode.on || (!knows_mode && has_token);
    struct reg_client *client = hc->options.client;
    return may_have_acls && !client->status(client).connected ? unconfirmed : NULL;
}

/* Decides with ACLs enabled. @secret is NULL if this process has none for @check. */
static const char *access_token_denial(struct hc_check *check,
                                       const struct reg_probe *probe,
                                       const struct hc_alias_cause *cause,
                                       const char *secret)
{
    struct hc *hc = check->hc;
    const unsigned char *hash = hc_is_client_agent(hc) ? NULL : acl_alias_find_hash(probe);
    struct acl_who *token = NULL;
    const char *denial = NULL;
    if (secret != NULL && secret[0] == '\0' && !hc_is_client_agent(hc)) {
        return NULL; /* a server needs no token for its files */
    }
    if (secret == NULL && hash != NULL) {
        const int rc = acl_book_find_hash(hc->alias_tokens, hash, clock_wall_ns(), &token);
        denial = rc == 0 ? NULL : invalid_token;
    } else {
        denial = access_find_token(check, slice_str(secret != NULL ? secret : "anonymous"), &token);
    }
    if (denial == NULL && !access_may_read(token->acl, probe, cause)) {
        denial = secret != NULL || hash != NULL ? no_permission : no_token;
    }
    acl_who_unref(token);
    return denial;
}

const char *hc_alias_access_denial(struct hc_check *check,
                                   const struct reg_probe *probe,
                                   const struct hc_alias_cause *cause)
{
    struct hc *hc = check->hc;
    char secret[ACL_SECRET_MAX + 1] = "";
    if (hc->options.acl == NULL && !hc_is_client_agent(hc)) {
        return NULL;
    }
    const bool has_secret = access_find_secret(check, secret);
    reg_reader_sync(hc->reader); /* updates the mode */
    const char *denial =
        hc_is_client_agent(hc) ? access_agent_denial(hc, cause->node, slice_str(secret)) : NULL;
    reg_reader_sync(hc->reader); /* a connection that has just become ready has updated tokens */
    if (denial == NULL && access_mode(hc).on) {
        denial = access_token_denial(check, probe, cause, has_secret ? secret : NULL);
    }
    OPENSSL_cleanse(secret, sizeof secret);
    if (!heap_is_set(&hc->alias_review.node)) {
        hc_schedule_set(&hc->loop.schedule, &hc->alias_review, hc_loop_now() + REVIEW_INTERVAL_NS);
    }
    return denial;
}
