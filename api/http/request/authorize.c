/* A secret that nobody has may be that of a token which another server has just made, and one that
 * somebody has may have been deleted there: before the one is refused, or the other changes
 * anything, the store catches up with the leader's, once. A write of a key saves that round trip:
 * its command carries the index of this store, and the leader refuses it if the ACLs are newer.
 *
 * Denials name the token by its accessor, what was missing, and the rule that would grant it. Where
 * the name comes from the store and not from the request, only those are told who may see it. */
#include "api/http/request/authorize.h"

#include <stdio.h>

#include <openssl/crypto.h>

#include "api/http/request/missing_rules.h"
#include "registry/acl/acl_denial.h"
#include "registry/acl/acl_replica.h"

struct slice authorize_token(const struct http_field *fields, unsigned n)
{
    struct slice token = http_field_find(fields, n, "X-Consul-Token");
    if (token.len > 0) {
        return token;
    }
    struct slice bearer = http_field_find(fields, n, "Authorization");
    if (!slice_ieq(slice_of(bearer.p, bearer.len < 7 ? bearer.len : 7), SLICE_LIT("bearer "))) {
        return slice_of(NULL, 0);
    }
    size_t from = 7;
    while (from < bearer.len && bearer.p[from] == ' ') {
        from++;
    }
    size_t to = from;
    while (to < bearer.len && bearer.p[to] != ' ') {
        to++;
    }
    return slice_of(bearer.p + from, to - from);
}

int64_t authorize_now_ns(struct api_loop *a)
{
    return loop_moment(a)->wall_s * INT64_C(1000000000);
}

void authorize_view(const struct acl_who *w, char out[AUTHORIZE_VIEW])
{
    /* Whoever brings no token is not told that something was left out. */
    uint64_t v = w->view << 1 | w->anonymous;
    memcpy(out, &v, AUTHORIZE_VIEW);
}

/* ---- denials ---- */

/* Returns the text of the denial of @rule, which is Consul's, because clients compare it. If the
 * caller may know the name in @rule, the text has that name, and the response suggests @rule. */
static const char *denial(struct api_req *r, const struct acl_rule *rule, bool shows_name)
{
    struct buf *b = api_buf(r);
    acl_denial_format(b, r->who, rule->resource, shows_name ? &rule->name : NULL, rule->access);
    if (shows_name) {
        api_suggest_rule(r, rule);
    }
    buf_add_char(b, '\0');
    return buf_ok(b) ? b->p : "Permission denied";
}

const char *api_denial(struct api_req *r,
                       enum acl_resource resource,
                       struct slice name,
                       enum acl_access need)
{
    if (acl_may(r->acl, resource, name, need)) {
        return NULL;
    }
    return denial(r, &(struct acl_rule){.resource = resource, .name = name, .access = need}, true);
}

const char *api_denial_tree(struct api_req *r, struct slice prefix, enum acl_access need)
{
    const struct acl_rule rule = {
        .resource = ACL_KEY, .prefix = true, .name = prefix, .access = need};
    return denial(r, &rule, true);
}

bool api_reads_any(const struct api_req *r, enum acl_resource resource)
{
    return r->acl == NULL || acl_check_any(r->acl, resource, ACL_READ);
}

const char *api_denial_any(struct api_req *r, enum acl_resource resource)
{
    if (api_reads_any(r, resource)) {
        return NULL;
    }
    const struct acl_rule rule = missing_rules_of_list(r, resource);
    return denial(r, &rule, true);
}

void api_suggest_nodes(struct api_req *r)
{
    (void)api_denial_any(r, ACL_NODE); /* the caller has its own text */
}

const char *api_denial_stored(struct api_req *r,
                              enum acl_resource resource,
                              struct slice name,
                              enum acl_access need)
{
    if (acl_may(r->acl, resource, name, need)) {
        return NULL;
    }
    return denial(r, &(struct acl_rule){.resource = resource, .name = name, .access = need},
                  acl_may(r->acl, resource, name, ACL_READ));
}

/* Returns true if r->on_denied has taken over @r, which can then start again. */
static bool authorize_defers_denial(struct request *r)
{
    bool (*on_denied)(struct request *r) = r->on_denied;
    if (on_denied == NULL || r->intercept != NULL || r->proposed_ns != 0 || r->exchange == NULL ||
        r->has_responded || r->wait.type != NULL || r->long_read != NULL || r->read.index > 0 ||
        request_is_upload(r)) {
        return false;
    }
    r->on_denied = NULL;
    return on_denied(r);
}

void api_reply_denied(struct api_req *pub, const char *text)
{
    struct request *r = request_of(pub);
    if (authorize_defers_denial(r)) {
        return;
    }
    if (pub->error_prefix != NULL) {
        api_reply_error(pub, 403, "%s", text);
        return;
    }
    request_fail(r, 403, text);
}

bool api_allowed(struct api_req *r,
                 enum acl_resource resource,
                 struct slice name,
                 enum acl_access need)
{
    const char *text = api_denial(r, resource, name, need);
    if (text != NULL) {
        api_reply_denied(r, text);
    }
    return text == NULL;
}

bool api_find_allowed(struct api_resource *res, const char *denial)
{
    if (denial != NULL) {
        *res = (struct api_resource){.status = 403, .error = denial};
    }
    return denial == NULL;
}

bool api_acl_is_unchanged(struct api_req *r)
{
    loop_sync(request_of(r)->loop);
    return authorize_holds(request_of(r));
}

/* ---- at the door ---- */

bool authorize_endpoint(struct request *own)
{
    struct api_req *r = &own->pub;
    const struct slice none = {NULL, 0};
    const char *denial_text;
    enum acl_access need = r->method == API_GET ? ACL_READ : ACL_WRITE;
    switch (r->endpoint->authorize) {
        case AUTHORIZE_OPEN:
        case AUTHORIZE_OWN:
            return true;
        case AUTHORIZE_SERVICES:
            denial_text = api_denial_any(r, ACL_SERVICE);
            if (denial_text != NULL) {
                if (missing_rules_list_needs(r, ACL_NODE)) {
                    api_suggest_nodes(r);
                }
                api_reply_denied(r, denial_text);
            }
            return denial_text == NULL;
        case AUTHORIZE_AGENT:
            return api_allowed(r, ACL_AGENT, slice_str(r->server->node), need);
        case AUTHORIZE_OPERATOR:
            return api_allowed(r, ACL_OPERATOR, none, need);
        case AUTHORIZE_KEYRING:
            return api_allowed(r, ACL_KEYRING, none, need);
        case AUTHORIZE_ACL:
            return api_allowed(r, ACL_ACL, none, need);
        case AUTHORIZE_MANAGE:
        case AUTHORIZE_UNSET:
            break;
    }
    return api_allowed(r, ACL_ACL, none, ACL_WRITE);
}

/* The text for a token that nobody has. */
static const char *unknown_text(struct request *r)
{
    struct reg_acl system;
    reg_read_begin(r->pub.reader);
    const bool begun = !reg_acl_find(r->pub.reader, REG_ACL_SYSTEM, SLICE_LIT("system"), &system) ||
                       system.create_index != 0;
    reg_read_end(r->pub.reader);
    if (!begun && r->pub.server->primary_datacenter != NULL) {
        return "ACL not found: this datacenter has not replicated the ACLs of the primary "
               "datacenter yet; see /v1/acl/replication. To restore a snapshot "
               "while primary_datacenter is unreachable, set acl.tokens.initial_management on "
               "the servers and use that token";
    }
    return begun ? "ACL not found"
                 : "ACL system must be bootstrapped before making any requests that require "
                   "authorization: ACL not found";
}

/* Returns true if @r sets up a secondary datacenter with the configured management secret. Such a
 * datacenter has no tokens before its first replication. */
static bool authorize_is_setup(const struct request *r)
{
    const char *secret = r->pub.server->acl->setup_secret;
    const bool is_migration =
        slice_starts(slice_str(r->pub.endpoint->pattern), SLICE_LIT("/v1/operator/migration"));
    const bool is_restore =
        r->pub.method == API_PUT && (strcmp(r->pub.endpoint->pattern, "/v1/snapshot") == 0 ||
                                     strcmp(r->pub.endpoint->pattern, "/v1/snapshot/dry-run") == 0);
    if (secret == NULL || (!is_migration && !is_restore) || r->pub.token.len != strlen(secret) ||
        CRYPTO_memcmp(secret, r->pub.token.p, r->pub.token.len) != 0) {
        return false;
    }
    reg_read_begin(r->pub.reader);
    const bool is_setup = acl_origin(r->pub.reader) == ACL_ORIGIN_NONE;
    reg_read_end(r->pub.reader);
    return is_setup;
}

/* False: nobody has this token. */
static bool find_who(struct request *r, int *rc)
{
    struct api_loop *a = r->loop;
    loop_sync(a);
    *rc = measure_token_lookup(a->measure, a->book, r->pub.token, authorize_now_ns(a), &r->pub.who);
    r->pub.acl = *rc == 0 ? r->pub.who->acl : a->nobody;
    if (*rc == E_NOTFOUND && authorize_is_setup(r)) {
        r->pub.acl = NULL;
        *rc = 0;
    }
    return *rc != E_NOTFOUND;
}

/* @rc: what came of looking for who asks. False: the request was answered. */
static bool may_enter(struct request *r, int rc)
{
    if (rc == 0 || r->pub.endpoint->authorize == AUTHORIZE_OPEN) {
        return authorize_endpoint(r);
    }
    if (rc == E_NOTFOUND) {
        api_reply_denied(&r->pub, unknown_text(r));
    } else {
        api_reply_error(&r->pub, 500, "The rules of this token cannot be used: %s", err_text(rc));
    }
    return false;
}

bool authorize_upload(struct request *r)
{
    int rc;
    if (!loop_has_acls(r->loop)) {
        return true;
    }
    bool known = find_who(r, &rc);
    const char *text =
        known ? api_denial(&r->pub, ACL_ACL, slice_of(NULL, 0), ACL_WRITE) : unknown_text(r);
    if (text != NULL) {
        request_abort(r, 403, text);
        return false;
    }
    acl_who_unref(r->pub.who); /* looked for again when all is there */
    r->pub.who = NULL;
    r->pub.acl = NULL;
    return true;
}

static void enter(struct request *r, int rc)
{
    if (may_enter(r, rc)) {
        r->next(r);
    }
}

bool authorize_holds(const struct request *r)
{
    struct api_loop *a = r->loop;
    return r->pub.who == NULL ? !loop_has_acls(a)
                              : acl_book_holds(a->book, r->pub.who, authorize_now_ns(a));
}

bool authorize_again(struct request *r)
{
    int rc;
    struct acl_who *was = r->pub.who;
    loop_sync(r->loop);
    if (authorize_holds(r)) {
        return true;
    }
    (void)find_who(r, &rc);
    acl_who_unref(was);
    return may_enter(r, rc);
}

/* Must the state be that of now, to decide what @r may do? Else a server that was away, and does
 * not know yet which tokens were deleted meanwhile, would let them change what all others have, or
 * tell them the join secret. */
static bool is_weighty(const struct request *r)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    bool changes = r->pub.method != API_GET && (endpoint->flags & API_HARMLESS) == 0;
    return (changes && endpoint->authorize != AUTHORIZE_OPEN) ||
           endpoint->authorize == AUTHORIZE_KEYRING;
}

/* Servers must be managed also when nobody leads: then this store is all that can be asked. */
static bool manages_servers(const struct request *r)
{
    enum api_authorize authorize = r->pub.endpoint->authorize;
    return authorize == AUTHORIZE_AGENT || authorize == AUTHORIZE_OPERATOR ||
           authorize == AUTHORIZE_KEYRING;
}

/* Does @r ask for the join secret of a server that has never seen its cluster? */
static bool tells_secret_early(const struct request *r)
{
    return r->pub.endpoint->authorize == AUTHORIZE_KEYRING && !read_barrier_filled(r->loop);
}

/* Where the cluster decides whether there are ACLs, a store that is behind may not know it yet. */
static void on_settled(struct request *r, int status)
{
    struct api_loop *a = r->loop;
    a->settled = status == 0;
    loop_sync(a);
    if (loop_has_acls(a)) {
        authorize_request(r, r->next);
    } else if (status == 0 || (manages_servers(r) && !tells_secret_early(r))) {
        r->next(r);
    } else {
        read_barrier_refuse(r, status);
    }
}

/* ACLs are off, as far as the store knows. True: that is as good as certain. */
static bool is_settled(struct request *r)
{
    struct api_loop *a = r->loop;
    if (a->book == NULL || !is_weighty(r) || r->pub.endpoint->authorize == AUTHORIZE_AGENT) {
        return true; /* `join` is what makes a server that is alone learn of the others */
    }
    a->settled = (a->settled && loop_moment(a)->known_leader) || read_barrier_open(a, false);
    return a->settled;
}

static void enter_open(struct request *r)
{
    static const struct wait_type type = {.resume = on_settled, .cancel = request_dequeue};
    if (is_settled(r)) {
        r->next(r);
        return;
    }
    read_barrier_wait(r, false, &type);
}

static void on_read_barrier(struct request *r, int status)
{
    int rc;
    const bool is_known = r->pub.who != NULL || r->pub.acl == NULL; /* see authorize_is_setup() */
    if (status != 0 && is_known && !manages_servers(r)) {
        read_barrier_refuse(r, status);
        return;
    }
    acl_who_unref(r->pub.who);
    if (!find_who(r, &rc) && status != 0 && r->pub.endpoint->authorize != AUTHORIZE_OPEN) {
        read_barrier_refuse(
            r, status); /* the token may be newer than this store, which may be empty */
    } else {
        enter(r, rc);
    }
}

/* Who asks makes no difference: scripts that wait for a leader must not wait here. */
static bool is_for_everybody(const struct request *r)
{
    return r->pub.endpoint->authorize == AUTHORIZE_OPEN && (r->pub.endpoint->flags & API_ACL) == 0;
}

/* Returns true for a stale read on a server that has lost the leader. Such a read does not wait for
 * a leader, even if its token is unknown. */
static bool is_stale_read_without_leader(struct request *r)
{
    return r->pub.method == API_GET && !is_weighty(r) && api_allows_stale(&r->pub) &&
           reg_proposer_status(r->loop->server->proposer).contact.state == REG_CONTACT_LOST;
}

static const struct wait_type barrier_wait = {.resume = on_read_barrier, .cancel = request_dequeue};

/* Sends the response if the leader has confirmed the ACLs, or if this server is busy. Otherwise
 * nothing was written, and the response may be wrong: the request restarts after a barrier. */
static void on_tentative_response(struct request *r, struct answer *answer)
{
    const bool is_final = r->acl_index == 0 || r->exchange == NULL || answer->status == 503;
    r->acl_index = 0;
    if (is_final) {
        request_respond(r, answer);
        return;
    }
    answer_unref(answer);
    r->missing_rules = NULL;
    read_barrier_wait(r, false, &barrier_wait);
}

/* Returns true if the leader can confirm the ACLs of this follower when it receives the command. */
static bool can_authorize_tentatively(const struct request *r)
{
    const struct api_server *server = r->pub.server;
    return (r->pub.endpoint->flags & API_ONE_PROPOSAL) != 0 && server->client == NULL &&
           r->intercept == NULL &&
           reg_proposer_status(server->proposer).contact.state == REG_CONTACT_OK;
}

/* Returns true for a write at a leader with a lease. Its store has every acknowledged change
 * of the ACLs, so the write need not wait for the entries that are being applied. */
static bool is_write_under_lease(const struct request *r)
{
    struct reg_read_barrier *barrier = r->pub.server->read_barrier;
    return r->pub.method != API_GET && barrier != NULL &&
           reg_proposer_status(r->pub.server->proposer).leads &&
           barrier->freshness(barrier).age_ms == 0;
}

void authorize_request(struct request *r, void (*go_on)(struct request *r))
{
    int rc;
    r->next = go_on;
    if (!r->loop->acl_mode.on) {
        enter_open(r);
        return;
    }
    const uint64_t index = reg_published_index(r->pub.server->store); /* before the token is read */
    bool known = find_who(r, &rc) || is_for_everybody(r);
    if ((known && !is_weighty(r)) || read_barrier_open(r->loop, false) ||
        (known && is_write_under_lease(r))) {
        enter(r, rc);
    } else if (is_stale_read_without_leader(r)) {
        on_read_barrier(r, E_NOTLEADER);
    } else if (known && index != 0 && can_authorize_tentatively(r)) {
        r->acl_index = index;
        r->intercept = on_tentative_response;
        enter(r, rc);
    } else {
        read_barrier_wait(r, false, &barrier_wait);
    }
}
