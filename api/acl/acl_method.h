/* Auth methods, by which somebody with a token of another issuer gets one of ours, and binding
 * rules, which say what that one may do (api/consul.md 9.1). The types are jwt and
 * kubernetes. A kubernetes method without signing keys uses TokenReview (token_review.h). */
#ifndef API_ACL_ACL_METHOD_H_
#define API_ACL_ACL_METHOD_H_

#include <jansson.h>

#include "api/acl/jwt.h"
#include "api/endpoints/common.h"
#include "base/text/json.h"

/* Can this auth method, this binding rule, work? 0, or E_INVAL with @e. The second looks its method
 * up in the store. */
int acl_method_check(const struct decode_memory *m, const struct reg_acl *method, struct errmsg *e);
int acl_binding_check(struct api_req *r, const struct reg_acl *binding, struct errmsg *e);

/* Clients may write the names in Config in any case of letters, and expect to read what they wrote.
 * So they are stored as they came and, if that differs, also in Consul's spelling, which is the one
 * that counts. 0, or E_INVAL with @e: one is there twice with two values. */
int acl_method_take_config(const struct decode_memory *m, struct reg_acl *method, struct errmsg *e);
/* Replaces ServiceAccountJWT in the Config of @method with ACL_HIDDEN. */
void acl_method_hide_jwt(struct api_req *r, struct reg_acl *method);
/* Replaces a ServiceAccountJWT of ACL_HIDDEN in the Config of @method with that of the Config
 * @stored, which may be empty. */
void acl_method_keep_jwt(struct api_req *r, struct reg_acl *method, struct slice stored);
/* Config as it came, as one value. */
void acl_method_show_config(struct json *j, const struct reg_acl *method);

/* The Config of a method, the BindVars of a rule; the caller decrefs it. */
json_t *acl_method_config(const struct reg_acl *m);
/* Returns the number of fields in @config that name signing keys. */
unsigned acl_method_key_sources(const json_t *config);
/* The keys that the method knows; the caller frees them. @all: also those of a file or a URL, which
 * must have been fetched (jwks.h). E_INVAL, E_NOTFOUND; E_BUSY: try again. */
int acl_method_keys(struct jwt_keys **out, const json_t *config, bool all, struct errmsg *e);
/* The name that a templated policy is to be filled in with, from BindVars. */
struct slice acl_binding_variable(const struct decode_memory *m, const struct reg_acl *b);

/* Reads a duration from a Config: a string such as "1m", or a number of nanoseconds, which is how
 * Go encodes one. Returns false if @value is neither. */
bool acl_method_duration(const json_t *value, int64_t *ns);

#endif
