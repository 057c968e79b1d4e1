/* The rules for listing keys and reading their values (registry/query/visibility.h), applied to
 * requests. */
#ifndef API_ENDPOINTS_KEY_LISTING_H_
#define API_ENDPOINTS_KEY_LISTING_H_

#include "api/http/endpoint.h"

/* A listing of the keys below a prefix, as one token sees it. The pointers are borrowed. */
struct key_listing {
    const struct acl *acl;
    size_t prefix_len;
    bool check_each_key; /* the token cannot list the whole prefix */
};

struct key_listing key_listing_of(const struct api_server *server,
                                  const struct acl *acl,
                                  struct slice prefix);

/* Return true if the listing includes @key, which starts with the listing's prefix. A key that
 * equals the prefix needs only key:read, because the request already names it. */
bool key_listing_includes(const struct key_listing *listing, struct slice key);

/* Return the text of a 403 response if the caller cannot list any key at all and @prefix is not the
 * name of a single readable key, or else NULL. */
const char *key_listing_denial(struct api_req *r, struct slice prefix);

/* Return the text of a 403 response if the caller cannot see the value of @entry, which r->reader
 * has returned, or else NULL. */
const char *key_value_denial(struct api_req *r, const struct reg_kv *entry);

/* Returns the access that a listing of keys requires. ACLs must be on. */
enum acl_access key_listing_access(const struct api_server *server);

#endif
