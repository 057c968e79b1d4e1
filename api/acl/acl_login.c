/* A login: who signed the bearer token, is it for us and of now, which binding rules take it, and
 * what do they give? A key file is read anew for each login, so that its issuer may change keys. */
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "api/acl/acl_claims.h"
#include "api/acl/acl_method.h"
#include "api/acl/acl_write.h"
#include "api/acl/handlers.h"
#include "api/acl/jwks.h"
#include "api/acl/jwt.h"
#include "api/acl/review_queue.h"
#include "base/clock.h"
#include "base/duration.h"
#include "base/text/json_emit.h"
#include "base/text/json_member.h"
#include "registry/acl/acl_builtin.h"

#define SECOND_NS INT64_C(1000000000)
enum {
    WAITS_MAX = 3,  /* fetches or reviews that one login waits for */
    META_MAX = 4096 /* bytes; it stays with a token that anybody with a bearer token may make */
};

/* ---- logging in ---- */

struct login_body {
    struct slice method;
    struct slice bearer;
    struct reg_list meta;
    uint64_t arrived_ns; /* monotonic */
    unsigned waits;      /* fetches or reviews that this login has waited for */
    const struct review_result *review; /* NULL before the first review */
    struct slice reviewed_config;       /* the method's Config for that review */
};

/* Returns a leeway of the method in nanoseconds. Zero or no value selects @otherwise, and a
 * negative value disables the leeway. */
static int64_t leeway(const json_t *config, const char *key, int64_t otherwise)
{
    int64_t ns = 0;
    if (!acl_method_duration(json_object_get(config, key), &ns) || ns == 0) {
        return otherwise;
    }
    return ns < 0 ? 0 : ns;
}

/* Returns a claim, or NULL if it is missing or null. */
static const json_t *find_claim(const json_t *claims, const char *name)
{
    const json_t *value = json_object_get(claims, name);
    return json_is_null(value) ? NULL : value;
}

static bool has_issuer(const json_t *claims, const char *expected)
{
    const char *issuer = json_string_value(json_object_get(claims, "iss"));
    return issuer != NULL && strcmp(issuer, expected) == 0;
}

static bool has_text(const json_t *v, const char *text)
{
    for (size_t i = 0; i < json_array_size(v); i++) {
        if (has_text(json_array_get(v, i), text)) { /* one level: strings hold none */
            return true;
        }
    }
    const char *s = json_string_value(v);
    return s != NULL && strcmp(s, text) == 0;
}

/* Unix seconds. What is no number is 0, and nothing is beyond the year 33658. */
static int64_t seconds_of(const json_t *v)
{
    double s = json_number_value(v);
    return s > 1e12 ? INT64_C(1000000000000) : s > 0 ? (int64_t)s : 0;
}

/* When the token ends. One that does not say so is good for a moment after it began, as in Consul:
 * else whoever gets hold of it could log in for ever. */
static int64_t end_of(const json_t *config, const json_t *claims)
{
    const json_t *exp = find_claim(claims, "exp");
    int64_t begins = seconds_of(json_object_get(claims, "nbf"));
    int64_t made = seconds_of(json_object_get(claims, "iat"));
    return exp != NULL ? seconds_of(exp) + leeway(config, "ExpirationLeeway", 0) / SECOND_NS
                       : (begins > made ? begins : made) +
                             leeway(config, "ExpirationLeeway", 150 * SECOND_NS) / SECOND_NS;
}

/* One for somebody else must not open this door: who is handed it there could come in as its owner.
 * Without BoundAudiences it may name none; Kubernetes' accounts name the cluster's API, by one of
 * two names. */
static bool is_for_us(const struct reg_acl *method, const json_t *config, const json_t *claims)
{
    const json_t *bound = json_object_get(config, "BoundAudiences");
    const json_t *aud = find_claim(claims, "aud");
    const char *issuer = json_string_value(json_object_get(claims, "iss"));
    if (json_array_size(bound) == 0) {
        const bool has_none = aud == NULL || (json_is_array(aud) && json_array_size(aud) == 0);
        return has_none || (slice_is(method->type, "kubernetes") &&
                            ((issuer != NULL && has_text(aud, issuer)) ||
                             has_text(aud, "https://kubernetes.default.svc")));
    }
    for (size_t i = 0; i < json_array_size(bound); i++) {
        const char *a = json_string_value(json_array_get(bound, i));
        if (a != NULL && has_text(aud, a)) {
            return true;
        }
    }
    return false;
}

/* Checks the time claims (RFC 7519, section 4.1). Returns the reason for a rejection, or NULL. */
static const char *check_lifetime(const json_t *config, const json_t *claims, int64_t now_s)
{
    const json_t *exp = find_claim(claims, "exp");
    const json_t *nbf = find_claim(claims, "nbf");
    const json_t *iat = find_claim(claims, "iat");
    const int64_t skew_s = leeway(config, "ClockSkewLeeway", 60 * SECOND_NS) / SECOND_NS;
    if (exp == NULL && nbf == NULL && iat == NULL) {
        return find_claim(claims, "kubernetes.io/serviceaccount/secret.name") != NULL
                   ? "tokens from a Kubernetes Secret never expire and are not supported; use a "
                     "projected service account token"
                   : "it has none of the claims exp, nbf and iat";
    }
    if ((exp != NULL && !json_is_number(exp)) || (nbf != NULL && !json_is_number(nbf)) ||
        (iat != NULL && !json_is_number(iat))) {
        return "one of its claims exp, nbf and iat is not a number";
    }
    if (end_of(config, claims) + skew_s < now_s) {
        return "it has expired";
    }
    /* Kubernetes extends exp of a mounted token to a year, and relies on its API to reject the
     * token of a deleted pod. warnafter is the expiration time that was requested. */
    const int64_t warn_after_s =
        seconds_of(json_object_get(json_object_get(claims, "kubernetes.io"), "warnafter"));
    if (warn_after_s != 0 &&
        warn_after_s + leeway(config, "ExpirationLeeway", 0) / SECOND_NS + skew_s < now_s) {
        return "it has expired (kubernetes.io.warnafter); read the pod's token file again";
    }
    const int64_t latest_s = now_s + skew_s + leeway(config, "NotBeforeLeeway", 0) / SECOND_NS;
    if (seconds_of(nbf) > latest_s || seconds_of(iat) > latest_s) {
        return "it is not valid yet";
    }
    return NULL;
}

/* Is the token for us, and of now? NULL, or what speaks against it. */
static const char *judge(const struct reg_acl *method,
                         const json_t *config,
                         const json_t *claims,
                         int64_t now_ns)
{
    const char *issuer = json_string_value(json_object_get(config, "BoundIssuer"));
    const char *discovered = json_string_value(json_object_get(config, "OIDCDiscoveryURL"));
    if (!is_for_us(method, config, claims)) {
        return "its audience (aud) does not match BoundAudiences";
    }
    if (issuer != NULL && issuer[0] != '\0' && !has_issuer(claims, issuer)) {
        return "its issuer (iss) does not match BoundIssuer";
    }
    if (discovered != NULL && discovered[0] != '\0' && !has_issuer(claims, discovered)) {
        return "its issuer (iss) does not match OIDCDiscoveryURL";
    }
    return check_lifetime(config, claims, now_ns / SECOND_NS);
}

/* What the binding rules give, as lists under way. */
struct gifts {
    struct buf b[5];
    struct reg_list_builder lists[5];
    unsigned n;
    const char *invalid_type; /* the BindType of a rule that computed an invalid identity name */
    struct slice invalid_name;
};
enum { GIFT_SERVICE, GIFT_NODE, GIFT_ROLE, GIFT_POLICY, GIFT_TEMPLATE };

static void give(struct gifts *g, int to, struct slice s)
{
    reg_list_add(&g->lists[to], s);
}

/* One rule that takes the claims. What it names and nobody has is passed over, as in Consul. */
static bool apply(struct api_req *r,
                  const struct reg_acl *b,
                  const struct acl_claims *c,
                  struct gifts *g)
{
    struct decode_memory m = handler_memory(r);
    struct buf *name = api_buf(r);
    struct buf *variable = api_buf(r);
    struct reg_acl to;
    if (acl_claims_fill(c, b->bind_name, false, name) != 0 ||
        acl_claims_fill(c, acl_binding_variable(&m, b), false, variable) != 0) {
        return false;
    }
    struct slice n = buf_slice(name);
    const struct acl_template *t = acl_template(n);
    if (slice_is(b->type, "role") && reg_acl_find_name(r->reader, REG_ACL_ROLE, n, &to)) {
        give(g, GIFT_ROLE, to.id);
    } else if (slice_is(b->type, "policy") && acl_builtin_policy(n) != NULL) {
        give(g, GIFT_POLICY, slice_str(acl_builtin_policy(n)->id));
    } else if (slice_is(b->type, "policy") &&
               reg_acl_find_name(r->reader, REG_ACL_POLICY, n, &to)) {
        give(g, GIFT_POLICY, to.id);
    } else if (slice_is(b->type, "templated-policy") && t != NULL &&
               acl_template_takes(t, buf_slice(variable))) {
        give(g, GIFT_TEMPLATE, n);
        give(g, GIFT_TEMPLATE, buf_slice(variable));
        give(g, GIFT_TEMPLATE, slice_of(NULL, 0));
    } else if (slice_is(b->type, "service") || slice_is(b->type, "node")) {
        bool node = slice_is(b->type, "node");
        if (!acl_identity_name_ok(n)) {
            g->invalid_type = node ? "node" : "service";
            g->invalid_name = n;
            return true;
        }
        give(g, node ? GIFT_NODE : GIFT_SERVICE, n);
        give(g, node ? GIFT_NODE : GIFT_SERVICE, node ? handler_datacenter(r) : slice_of(NULL, 0));
    } else {
        return true;
    }
    g->n++;
    return true;
}

/* All binding rules of the method, in the reader's bracket. */
static void apply_all(struct api_req *r,
                      struct slice method,
                      const struct acl_claims *c,
                      struct gifts *g)
{
    struct decode_memory m = handler_memory(r);
    struct reg_iter it;
    struct reg_acl b;
    struct errmsg ignored;
    reg_acls(r->reader, &it, REG_ACL_BINDING);
    while (reg_acls_next(&it, &b)) {
        if (!slice_ieq(b.method, method)) {
            continue;
        }
        const struct filter *f =
            b.selector.len == 0 ? NULL : filter_parse(&m, b.selector, &c->type, &ignored);
        if (b.selector.len == 0 || (f != NULL && filter_match(f, c))) {
            (void)apply(r, &b, c, g); /* one that cannot be filled in gives nothing */
        }
    }
    reg_iter_end(&it);
}

static struct slice describe(struct api_req *r, struct reg_list meta)
{
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    struct rd it = reg_list_iter(meta);
    struct slice k;
    struct slice v;
    buf_add_str(b, "token created via login");
    if (reg_list_count(meta) > 0) {
        buf_add_str(b, ": ");
        json_obj(&j);
        while (reg_list_next(&it, &k) && reg_list_next(&it, &v)) {
            json_emit(&j, "?:?", J(k), J(v));
        }
        json_obj_end(&j);
    }
    return buf_slice(b);
}

/* Returns the signature algorithms that the method accepts, as jwt_verify() expects them. The
 * caller releases the list. Kubernetes chooses the algorithm by the type of its signing key. */
static json_t *algorithms_of(const struct reg_acl *method, const json_t *config)
{
    json_t *configured = json_object_get(config, "JWTSupportedAlgs");
    return json_array_size(configured) == 0 && slice_is(method->type, "kubernetes")
               ? json_pack("[ssss]", "RS256", "ES256", "ES384", "ES512")
               : json_incref(configured);
}

/* Verify the bearer and turn it into claims. The config is the caller's to release. @e says what
 * speaks against it; E_DENIED: no key knows it; E_BUSY: the keys are unavailable. */
static int take_bearer(struct api_req *r,
                       const struct reg_acl *method,
                       const json_t *config,
                       struct slice bearer,
                       struct acl_claims *c,
                       struct errmsg *e)
{
    struct decode_memory m = handler_memory(r);
    struct jwt_keys *keys = NULL;
    json_t *claims = NULL;
    if (acl_method_keys(&keys, config, true, e) != 0) {
        return E_BUSY;
    }
    json_t *algorithms = algorithms_of(method, config);
    int rc = jwt_verify(keys, bearer, algorithms, &claims, e);
    json_decref(algorithms);
    const char *why = rc != 0 ? NULL : judge(method, config, claims, clock_wall_ns());
    rc = why != NULL ? err_set(e, E_INVAL, "%s", why) : rc;
    rc = rc == 0 ? acl_claims_take(&m, method, config, claims, c, e) : rc;
    json_decref(claims);
    jwt_keys_free(keys);
    return rc;
}

/* When a token of a login at @method that is made now ends; 0: never. */
static int64_t expiry_of(const struct reg_acl *method)
{
    int64_t end_ns;
    return method->ttl_ns == 0                                                ? 0
           : __builtin_add_overflow(clock_wall_ns(), method->ttl_ns, &end_ns) ? INT64_MAX
                                                                              : end_ns;
}

static void make_token(struct api_req *r,
                       const struct login_body *in,
                       const struct reg_acl *method,
                       const struct acl_claims *c,
                       struct gifts *g)
{
    struct buf *name = api_buf(r);
    if (acl_claims_name(c, method, false, name) != 0) {
        buf_reset(name); /* a name is no reason to keep anybody out */
    }
    struct reg_acl a = {.local = !slice_is(method->locality, "global") || acl_is_replica(r),
                        .name = buf_slice(name),
                        .description = describe(r, in->meta),
                        .method = method->id,
                        .expires_ns = expiry_of(method)};
    a.services = reg_list_end(&g->lists[GIFT_SERVICE]);
    a.nodes = reg_list_end(&g->lists[GIFT_NODE]);
    a.roles = reg_list_end(&g->lists[GIFT_ROLE]);
    a.policies = reg_list_end(&g->lists[GIFT_POLICY]);
    a.templates = reg_list_end(&g->lists[GIFT_TEMPLATE]);
    acl_make_token(r, REG_ACL_CREATE, method->create_index, &a, slice_of(NULL, 0));
}

static void login(struct api_req *r);

/* Like take_bearer(), but fetches the issuer's keys if necessary. Returns E_AGAIN if the request is
 * suspended; login() then runs again. A JWT is rejected for an unknown key only after a successful
 * fetch that began after the request arrived, because the issuer may have just added the key. */
static int verify_bearer(struct api_req *r,
                         const struct reg_acl *method,
                         const json_t *config,
                         struct acl_claims *c,
                         struct errmsg *e)
{
    struct login_body *in = r->user;
    struct jwks_source source;
    struct jwks_status keys;
    if (!jwks_source_of(config, &source)) {
        return take_bearer(r, method, config, in->bearer, c, e);
    }
    jwks_status(&source, &keys);
    if (in->waits > 0 || !keys.refresh_due) {
        int rc = take_bearer(r, method, config, in->bearer, c, e);
        if (rc != E_DENIED && rc != E_BUSY) {
            return rc;
        }
        if (in->waits > 0 && keys.failed) {
            return err_set(e, E_BUSY, "cannot fetch the issuer's signing keys: %.300s",
                           keys.error.text);
        }
        if (keys.fetched_ns >= in->arrived_ns && !keys.failed) {
            return rc;
        }
    }
    if (in->waits++ < WAITS_MAX && jwks_await(r, &source, &keys, login)) {
        return E_AGAIN;
    }
    return err_set(e, E_BUSY, "the issuer's signing keys are being fetched; try again");
}

/* Like verify_bearer(), but asks the Kubernetes API server. Returns the errors of token_review(),
 * or E_AGAIN. A review is repeated if the method's Config has changed in the meantime. */
static int review_bearer(struct api_req *r,
                         const struct reg_acl *method,
                         const json_t *config,
                         struct acl_claims *c,
                         struct errmsg *e)
{
    struct login_body *in = r->user;
    if (in->review != NULL && slice_eq(in->reviewed_config, method->config)) {
        const struct decode_memory m = handler_memory(r);
        *e = in->review->error;
        return in->review->status != 0
                   ? in->review->status
                   : acl_claims_take(&m, method, config, in->review->claims, c, e);
    }
    if (json_member_text(config, "Host")[0] == '\0') {
        return err_set(e, E_UNSUPPORTED,
                       "the auth method has no signing keys and no Kubernetes API server; update "
                       "it with Host, CACert and ServiceAccountJWT, or with JWKSURL");
    }
    const struct slice token = jwt_trim(in->bearer);
    const char *issuer = json_member_text(config, "BoundIssuer");
    json_t *claims = jwt_unverified_claims(token);
    const char *why = claims == NULL ? "failed to parse and validate JWT"
                      : issuer[0] != '\0' && !has_issuer(claims, issuer)
                          ? "its issuer (iss) does not match BoundIssuer"
                          : NULL;
    json_decref(claims);
    if (why != NULL) {
        return err_set(e, E_DENIED, "%s", why);
    }
    in->reviewed_config = method->config;
    in->review = in->waits++ < WAITS_MAX ? review_queue_submit(r, method, token, login) : NULL;
    return in->review != NULL ? E_AGAIN : err_set(e, E_BUSY, REVIEW_QUEUE_BUSY);
}

static void refuse_bearer(struct api_req *r, int rc, const struct errmsg *e)
{
    if (rc == E_UNSUPPORTED) {
        api_reply_error(r, 500, "%s", e->text);
        return;
    }
    if (rc == E_BUSY) {
        api_set_header(r, "Retry-After", SLICE_LIT("1"));
        api_reply_error(r, 503, "%s", e->text);
        return;
    }
    struct buf *text = api_buf(r);
    buf_printf(text, "Permission denied: the bearer token was rejected: %.400s", e->text);
    buf_add_char(text, '\0');
    api_reply_denied(r, buf_ok(text) ? text->p : "Permission denied");
}

static void login(struct api_req *r)
{
    const struct login_body *in = r->user;
    struct buf *keep = api_buf(r);
    struct reg_acl method;
    struct acl_claims c;
    struct gifts g = {.n = 0};
    reg_read_begin(r->reader);
    bool found = reg_acl_find(r->reader, REG_ACL_METHOD, in->method, &method);
    if (found) {
        reg_acl_encode(keep, &method);
    }
    reg_read_end(r->reader);
    if (!found || reg_acl_decode(buf_slice(keep), &method) != 0) {
        api_reply_denied(r, "ACL not found: the auth method does not exist");
        return;
    }
    if (method.local) {
        api_reply_denied(r,
                         "Permission denied: this auth method was imported from Consul, and "
                         "Rollcall does not support its type or Config; update or replace it");
        return;
    }
    json_t *config = acl_method_config(&method);
    struct errmsg e;
    const bool reviews = slice_is(method.type, "kubernetes") && acl_method_key_sources(config) == 0;
    int rc = reviews ? review_bearer(r, &method, config, &c, &e)
                     : verify_bearer(r, &method, config, &c, &e);
    if (rc != 0 && rc != E_AGAIN) {
        refuse_bearer(r, rc, &e);
    }
    json_decref(config);
    if (rc != 0) {
        return;
    }
    for (int i = 0; i < 5; i++) {
        reg_list_begin(&g.lists[i], &g.b[i]);
    }
    reg_read_begin(r->reader);
    apply_all(r, method.id, &c, &g);
    reg_read_end(r->reader);
    if (reviews && g.invalid_type != NULL) { /* as in Consul; other methods skip the rule */
        api_reply_error(r, 500, "computed \"%s\" bind name for bind target is invalid: \"%.*s\"",
                        g.invalid_type, SLICE_ARGS(g.invalid_name));
    } else if (g.n > 0) {
        make_token(r, in, &method, &c, &g);
    } else {
        api_reply_denied(
            r, "Permission denied: no binding rule of this auth method matches the bearer token");
    }
    for (int i = 0; i < 5; i++) {
        buf_fini(&g.b[i]);
    }
}

void acl_login(struct api_req *r)
{
    static const struct decode_field fields[] = {
        DECODE_FIELD("AuthMethod", STR, struct login_body, method),
        DECODE_FIELD("BearerToken", STR, struct login_body, bearer),
        DECODE_FIELD("Meta", MAP, struct login_body, meta),
    };
    static const struct decode_object object = {
        "ACLLoginParams", sizeof(struct login_body), fields, 3, false, false};
    struct login_body *in = api_alloc(r, sizeof *in);
    if (!handler_decode(r, &object, in)) {
        return;
    }
    if (in->meta.raw.len > META_MAX) {
        api_reply_error(r, 400, "Meta is longer than %d bytes", META_MAX);
        return;
    }
    in->arrived_ns = clock_mono_ns();
    r->user = in;
    api_await_fresh(r, false, login);
}
