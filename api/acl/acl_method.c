/* What is misspelt in a method or a binding rule would only show when somebody logs in, or not at
 * all: so it is refused when it is written. */
#include "api/acl/acl_method.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "api/acl/acl_claims.h"
#include "api/acl/jwks.h"
#include "api/acl/token_review.h"
#include "api/endpoints/acl_secret.h"
#include "api/json/weak_decode.h"
#include "base/duration.h"
#include "base/text/json_member.h"
#include "base/text/text_file.h"
#include "registry/acl/acl_builtin.h"

#define SECOND_NS INT64_C(1000000000)
enum { KEY_FILE_MAX = 256 * 1024 };

/* ---- auth methods ---- */

static bool is_type(const struct reg_acl *m)
{
    return slice_is(m->type, "jwt") || slice_is(m->type, "kubernetes");
}

json_t *acl_method_config(const struct reg_acl *m)
{
    return json_loadb(m->config.p == NULL ? "" : m->config.p, m->config.len, 0, NULL);
}

static const char duration_noun[] = "a duration such as \"1m\"";

static const struct member {
    const char *name;
    json_type type;
    const char *noun;
} members[] = {
    {"JWTValidationPubKeys", JSON_ARRAY, "a list of strings"},
    {"JWKSURL", JSON_STRING, "a string"},
    {"JWKSCACert", JSON_STRING, "a string"},
    {"JWTSupportedAlgs", JSON_ARRAY, "a list of strings"},
    {"BoundIssuer", JSON_STRING, "a string"},
    {"BoundAudiences", JSON_ARRAY, "a list of strings"},
    {"ClaimMappings", JSON_OBJECT, "an object of strings"},
    {"ListClaimMappings", JSON_OBJECT, "an object of strings"},
    {"ExpirationLeeway", JSON_STRING, duration_noun},
    {"NotBeforeLeeway", JSON_STRING, duration_noun},
    {"ClockSkewLeeway", JSON_STRING, duration_noun},
    {"OIDCDiscoveryURL", JSON_STRING, "a string"},
    {"OIDCDiscoveryCACert", JSON_STRING, "a string"},
    {"Host", JSON_STRING, "a string"},
    {"CACert", JSON_STRING, "a string"},
    {"ServiceAccountJWT", JSON_STRING, "a string"},
};

bool acl_method_duration(const json_t *value, int64_t *ns)
{
    if (json_is_integer(value)) {
        *ns = json_integer_value(value);
        return true;
    }
    return json_is_string(value) && duration_parse(slice_str(json_string_value(value)), ns) == 0;
}

static bool is_unset(const json_t *value)
{
    return json_is_null(value) || json_is_false(value) ||
           (json_is_string(value) && json_string_length(value) == 0) ||
           (json_is_array(value) && json_array_size(value) == 0);
}

/* Consul's Go client has one Config structure for the types jwt and oidc, and sends all of its
 * fields. Returns true for a field that only the type oidc uses. */
static bool is_oidc_field(const char *name)
{
    static const char *const names[] = {"OIDCClientID",        "OIDCClientSecret",
                                        "OIDCClientAssertion", "OIDCClientUsePKCE",
                                        "OIDCScopes",          "OIDCACRValues",
                                        "AllowedRedirectURIs", "VerboseOIDCLogging",
                                        "OIDCLogoutURL",       "OIDCPostLogoutRedirectURIs"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (strcasecmp(names[i], name) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_valid_value(const struct member *member, json_t *value)
{
    int64_t ns;
    if (json_is_null(value)) {
        return true;
    }
    if (member->noun == duration_noun) {
        return acl_method_duration(value, &ns) || (json_is_string(value) && is_unset(value));
    }
    json_t *converted = weak_decode(value, member->type);
    const bool valid = json_equal(converted, value);
    json_decref(converted);
    return valid;
}

static const struct member *find_member(const char *name)
{
    for (size_t i = 0; i < sizeof members / sizeof members[0]; i++) {
        if (strcasecmp(members[i].name, name) == 0) {
            return &members[i];
        }
    }
    return NULL;
}

/* Add Consul's spelling of each member that has another. */
static int spell(json_t *config, const json_t *given, struct errmsg *e)
{
    const char *name;
    json_t *value;
    json_object_foreach((json_t *)(uintptr_t)given, name, value)
    {
        const struct member *member = find_member(name);
        json_t *spelt = member == NULL ? value : json_object_get(config, member->name);
        if (spelt != NULL && !json_equal(spelt, value)) {
            return err_set(e, E_INVAL, "Invalid Auth Method: Config sets %s twice", member->name);
        }
        if (spelt == NULL && json_object_set(config, member->name, value) != 0) {
            return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
        }
    }
    return 0;
}

/* Converts the values that Consul converts, so that every release applies them at a login. Returns
 * true if @config has changed. */
static bool method_convert_values(json_t *config)
{
    bool changed = false;
    for (void *at = json_object_iter(config); at != NULL; at = json_object_iter_next(config, at)) {
        const struct member *member = find_member(json_object_iter_key(at));
        json_t *value = json_object_iter_value(at);
        if (member != NULL && !is_valid_value(member, value)) {
            const json_type type = member->noun == duration_noun ? JSON_INTEGER : member->type;
            changed |= json_object_iter_set_new(config, at, weak_decode(value, type)) == 0;
        }
    }
    return changed;
}

int acl_method_take_config(const struct decode_memory *m, struct reg_acl *method, struct errmsg *e)
{
    method->config = method->config.len == 0 ? SLICE_LIT("{}") : method->config;
    json_t *given = acl_method_config(method);
    const bool converted = method_convert_values(given);
    json_t *config = json_copy(given);
    int rc = json_is_object(config) ? spell(config, given, e) : 0;
    if (converted || json_object_size(config) > json_object_size(given)) {
        char *text = json_dumps(config, JSON_COMPACT);
        size_t n = text == NULL ? 0 : strlen(text);
        char *kept = m->alloc(m->arg, n + 1);
        memcpy(kept, text == NULL ? "" : text, n + 1);
        method->config = slice_of(kept, n);
        free(text);
    }
    json_decref(config);
    json_decref(given);
    return rc;
}

/* Sets each spelling of ServiceAccountJWT to @jwt. With @only_hidden, other values than ACL_HIDDEN
 * stay. The Config becomes empty if memory is exhausted. */
static void method_replace_jwt(struct api_req *r,
                               struct reg_acl *method,
                               struct slice jwt,
                               bool only_hidden)
{
    json_t *config = acl_method_config(method);
    bool is_changed = config == NULL && !only_hidden;
    bool ok = true;
    for (void *at = json_object_iter(config); at != NULL; at = json_object_iter_next(config, at)) {
        const struct slice value = slice_str(json_string_value(json_object_iter_value(at)));
        if (strcasecmp(json_object_iter_key(at), "ServiceAccountJWT") == 0 && value.len > 0 &&
            (!only_hidden || slice_eq(value, ACL_HIDDEN))) {
            is_changed = true;
            ok = ok && json_object_iter_set_new(config, at, json_stringn(jwt.p, jwt.len)) == 0;
        }
    }
    if (is_changed) {
        char *text = ok ? json_dumps(config, JSON_COMPACT) : NULL;
        method->config = api_copy(r, slice_str(text));
        free(text);
    }
    json_decref(config);
}

void acl_method_hide_jwt(struct api_req *r, struct reg_acl *method)
{
    method_replace_jwt(r, method, ACL_HIDDEN, false);
}

void acl_method_keep_jwt(struct api_req *r, struct reg_acl *method, struct slice stored)
{
    json_t *config = acl_method_config(&(struct reg_acl){.config = stored});
    method_replace_jwt(r, method, slice_str(json_member_text(config, "ServiceAccountJWT")), true);
    json_decref(config);
}

void acl_method_show_config(struct json *j, const struct reg_acl *method)
{
    json_t *all = acl_method_config(method);
    json_t *shown = json_copy(all);
    const char *name;
    json_t *value;
    json_object_foreach(all, name, value)
    {
        const struct member *member = find_member(name);
        if (member != NULL && strcmp(member->name, name) != 0) {
            (void)json_object_del(shown, member->name); /* the same, as we spell it */
        }
    }
    char *text = json_is_object(shown) ? json_dumps(shown, JSON_COMPACT) : NULL;
    json_raw(j, text == NULL ? SLICE_LIT("{}") : slice_str(text));
    free(text);
    json_decref(shown);
    json_decref(all);
}

static bool is_file(const char *url)
{
    return strncmp(url, "file:///", 8) == 0;
}

static int add_file(struct jwt_keys *keys, const char *url, struct errmsg *e)
{
    struct buf text = BUF_INIT;
    struct errmsg why;
    int rc = text_file_read(url + 7, KEY_FILE_MAX, FILE_NO_WAIT, &text, &why);
    if (rc == 0) {
        rc = jwt_keys_add_set(keys, buf_slice(&text), &why);
    } else if (rc != E_INVAL && rc != E_TOOBIG) {
        rc = err_set(&why, E_NOTFOUND, "the file cannot be read");
    } else {
        rc = E_INVAL;
    }
    buf_fini(&text);
    return rc == 0 ? 0 : err_set(e, rc, "JWKSURL: %.300s", why.text);
}

int acl_method_keys(struct jwt_keys **out, const json_t *config, bool all, struct errmsg *e)
{
    const json_t *pems = json_object_get(config, "JWTValidationPubKeys");
    const char *url = json_string_value(json_object_get(config, "JWKSURL"));
    struct jwks_source source;
    struct jwt_keys *keys = jwt_keys_new();
    int rc = keys == NULL ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM)) : 0;
    for (size_t i = 0; rc == 0 && i < json_array_size(pems); i++) {
        struct errmsg why;
        const char *pem = json_string_value(json_array_get(pems, i));
        rc = jwt_keys_add_pem(keys, slice_str(pem), &why);
        rc = rc == 0 ? 0 : err_set(e, rc, "JWTValidationPubKeys: %.300s", why.text);
    }
    if (rc == 0 && all && jwks_source_of(config, &source)) {
        rc = jwks_add(&source, keys, e);
    } else if (rc == 0 && all && url != NULL && is_file(url)) {
        rc = add_file(keys, url, e);
    }
    if (rc != 0) {
        jwt_keys_free(keys);
        return rc;
    }
    *out = keys;
    return 0;
}

/* What is misspelt, or of another type, would not be heeded: without BoundIssuer, say, anybody's
 * tokens would do. */
static int check_members(const json_t *config, struct errmsg *e)
{
    const char *name;
    json_t *value;
    json_object_foreach((json_t *)(uintptr_t)config, name, value)
    {
        const struct member *member = find_member(name);
        if (member == NULL && is_oidc_field(name) && is_unset(value)) {
            continue;
        }
        if (member == NULL) {
            return err_set(e, E_INVAL, "Config has an unknown field \"%.64s\"", name);
        }
        if (!is_valid_value(member, value)) {
            return err_set(e, E_INVAL, "Config: %s must be %s", member->name, member->noun);
        }
    }
    return 0;
}

unsigned acl_method_key_sources(const json_t *config)
{
    const char *url = json_string_value(json_object_get(config, "JWKSURL"));
    const char *issuer = json_string_value(json_object_get(config, "OIDCDiscoveryURL"));
    unsigned n = json_array_size(json_object_get(config, "JWTValidationPubKeys")) > 0 ? 1 : 0;
    n += url != NULL && url[0] != '\0' ? 1 : 0;
    n += issuer != NULL && issuer[0] != '\0' ? 1 : 0;
    return n;
}

/* Where the keys come from. */
static int check_source(const struct reg_acl *m, const json_t *config, struct errmsg *e)
{
    struct jwks_source source;
    const unsigned n = acl_method_key_sources(config);
    bool jwt = slice_is(m->type, "jwt");
    if (!jwt && n == 0) {
        return token_review_check(config, e);
    }
    if (jwt ? n != 1 : n > 1) {
        return err_set(e, E_INVAL,
                       "%s one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be "
                       "set for type \"%.*s\"",
                       jwt ? "exactly" : "at most", (int)m->type.len, m->type.p);
    }
    if (jwks_source_of(config, &source) || source.url[0] == '\0' ||
        (!source.discovery && is_file(source.url))) {
        return 0;
    }
    return err_set(e, E_INVAL,
                   source.discovery
                       ? "Config: OIDCDiscoveryURL must begin with https:// or http://"
                       : "Config: JWKSURL must begin with https://, http:// or file:///");
}

static int check_config(const struct reg_acl *m, const json_t *config, struct errmsg *e)
{
    struct jwt_keys *keys = NULL;
    int rc = check_members(config, e);
    rc = rc == 0 ? check_source(m, config, e) : rc;
    rc = rc == 0 ? acl_method_keys(&keys, config, false, e) : rc;
    jwt_keys_free(keys);
    return rc == 0 ? 0 : E_INVAL;
}

/* Can tokens be named by it? */
static int check_names(const struct decode_memory *memory,
                       const struct reg_acl *m,
                       const json_t *config,
                       struct errmsg *e)
{
    struct acl_claims c;
    struct buf unused = BUF_INIT;
    int rc = acl_claims_take(memory, m, config, NULL, &c, e);
    if (rc == 0 && acl_claims_name(&c, m, true, &unused) != 0) {
        rc = err_set(e, E_INVAL,
                     "TokenNameFormat is longer than %d bytes, or uses a ${...} variable that this "
                     "auth method does not define",
                     REG_NAME_MAX);
    }
    buf_fini(&unused);
    return rc;
}

int acl_method_check(const struct decode_memory *memory, const struct reg_acl *m, struct errmsg *e)
{
    if (!is_type(m)) {
        return err_set(e, E_INVAL, "Invalid Auth Method: Type should be one of: [jwt kubernetes]");
    }
    if (m->locality.len > 0 && !slice_is(m->locality, "local") &&
        !slice_is(m->locality, "global")) {
        return err_set(e, E_INVAL,
                       "Invalid Auth Method: TokenLocality should be one of 'local' or 'global'");
    }
    if (m->ttl_ns != 0 && m->ttl_ns < 60 * SECOND_NS) {
        return err_set(e, E_INVAL, "MaxTokenTTL must be at least 1m0s");
    }
    json_t *config = acl_method_config(m);
    struct errmsg why = {"Config must be an object"};
    int rc = json_is_object(config) ? check_config(m, config, &why) : E_INVAL;
    rc = rc == 0 ? check_names(memory, m, config, &why) : rc;
    json_decref(config);
    return rc == 0 ? 0 : err_set(e, E_INVAL, "Invalid Auth Method: %.400s", why.text);
}

/* ---- binding rules ---- */

static bool binds(const struct reg_acl *b)
{
    static const char *const types[] = {"service", "node", "role", "policy", "templated-policy"};
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        if (slice_is(b->type, types[i])) {
            return true;
        }
    }
    return false;
}

struct slice acl_binding_variable(const struct decode_memory *m, const struct reg_acl *b)
{
    json_t *vars = acl_method_config(b);
    const char *name = json_string_value(json_object_get(vars, "Name"));
    char *copy = m->alloc(m->arg, name == NULL ? 1 : strlen(name) + 1);
    if (name != NULL) {
        memcpy(copy, name, strlen(name) + 1);
    }
    json_decref(vars);
    return slice_str(copy);
}

int acl_binding_check(struct api_req *r, const struct reg_acl *b, struct errmsg *e)
{
    struct reg_acl method;
    struct acl_claims c;
    struct decode_memory m = handler_memory(r);
    struct buf *name = api_buf(r);
    struct buf *unused = api_buf(r);
    if (b->type.len == 0 || b->bind_name.len == 0) {
        return err_set(e, E_INVAL, "no Bind%s is set", b->type.len == 0 ? "Type" : "Name");
    }
    if (!binds(b)) {
        return err_set(e, E_INVAL, "unknown BindType \"%.*s\"", (int)b->type.len, b->type.p);
    }
    reg_read_begin(r->reader);
    int rc = reg_acl_find(r->reader, REG_ACL_METHOD, b->method, &method) ? 0 : E_NOTFOUND;
    json_t *config = rc == 0 ? acl_method_config(&method) : NULL;
    rc = rc == 0 ? acl_claims_take(&m, &method, config, NULL, &c, e) : rc;
    reg_read_end(r->reader);
    json_decref(config);
    if (rc == 0 && b->selector.len > 0 && filter_parse(&m, b->selector, &c.type, e) == NULL) {
        struct errmsg why = *e;
        return err_set(e, E_INVAL, "Selector is invalid: %.400s", why.text);
    }
    if (rc == 0 && (acl_claims_fill(&c, b->bind_name, true, name) != 0 ||
                    acl_claims_fill(&c, acl_binding_variable(&m, b), true, unused) != 0)) {
        return err_set(
            e, E_INVAL,
            "invalid BindName: it uses a ${...} variable that this auth method does not define");
    }
    if (rc == 0 && (slice_is(b->type, "service") || slice_is(b->type, "node")) &&
        !acl_identity_name_ok(buf_slice(name))) {
        return err_set(e, E_INVAL, "invalid BindName");
    }
    return rc;
}
