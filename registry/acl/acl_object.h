/* Tokens, policies, roles, auth methods and binding rules as they are stored.
 *
 * All are one kind of record, of which each uses the fields it needs. Keyed by an id: of a token
 * the accessor, of an auth method its name; policies and roles also by a name that is unique in any
 * case of letters. Of a token's secret a salted hash is kept, by which it is found, and perhaps a
 * seal that only who has the servers' key can open (struct acl_sealer): nobody who has the state, a
 * snapshot or the log can use a token. Links to what is no more count for nothing. */
#ifndef REGISTRY_ACL_OBJECT_H_
#define REGISTRY_ACL_OBJECT_H_

#include "registry/query/query.h"

enum reg_acl_kind {
    REG_ACL_TOKEN = 1,
    REG_ACL_POLICY,
    REG_ACL_ROLE,
    REG_ACL_METHOD,
    REG_ACL_BINDING,
    REG_ACL_SYSTEM, /* "system": @secret is the salt, @create_index that of the bootstrap or 0,
                     * @name the primary datacenter of a replica (acl_replica.h),
                     * @rules the earlier salts (acl_salts.h);
                     * "settings": @type is the default policy, @local: all servers had ACLs on
                     * (acl_mode.h) */
    REG_ACL_KINDS
};

enum { REG_ACL_SALT = 16, REG_ACL_HASH = 32 };

struct reg_acl {
    uint8_t kind; /* enum reg_acl_kind */
    bool local;   /* token. Method: it was imported with an invalid Config, and refuses logins */
    struct slice id;
    struct slice name; /* policy, role, token; method: DisplayName */
    struct slice description;
    struct slice secret;         /* token: SHA-256 of salt and secret */
    struct slice rules;          /* policy */
    struct slice method;         /* token: the method that made it; binding rule: its method */
    struct slice type;           /* method: "jwt"; binding rule: BindType */
    struct slice selector;       /* binding rule */
    struct slice bind_name;      /* binding rule; method: TokenNameFormat */
    struct slice config;         /* method: Config, binding rule: BindVars; JSON text. Token: its
                                  * secret, sealed, or empty */
    struct slice locality;       /* method: TokenLocality */
    struct reg_list datacenters; /* policy; absent: all */
    struct reg_list policies;    /* token, role: ids */
    struct reg_list roles;       /* token: ids */
    struct reg_list services;    /* token, role: name and datacenters (with commas) of each */
    struct reg_list nodes;       /* token, role: name and datacenter of each */
    struct reg_list templates;   /* token, role: template, name to fill in, datacenters of each */
    int64_t created_ns;          /* token: unix time */
    int64_t expires_ns;          /* token: unix time; 0: never */
    int64_t ttl_ns;              /* method: MaxTokenTTL */
    uint64_t create_index;
    uint64_t modify_index;
};

enum reg_acl_verb {
    REG_ACL_CREATE = 1, /* it must not exist */
    REG_ACL_UPDATE,    /* it must exist; what cannot change is kept: secret, times, method, local */
    REG_ACL_DELETE,    /* only kind and id; a method takes its tokens and binding rules along */
    REG_ACL_BOOTSTRAP, /* the first token; @reset: the index of the bootstrap that is given up */
    REG_ACL_INIT,      /* kind SYSTEM, with a salt; nothing if there is one */
    /* Stores an object of the primary datacenter, and deletes those that have its name or secret */
    REG_ACL_REPLICATE
};

struct reg_acl_op {
    uint8_t verb; /* enum reg_acl_verb */
    /* BOOTSTRAP: the reset index. CREATE: the create index that the token's auth method must have.
     * DELETE: the create index that the object must have. UPDATE: the modify index that it must
     * have. These three accept any index if it is 0.
     * REPLICATE: see acl_local_deletion.h. */
    uint64_t reset;
    struct reg_acl object;
};

#define REG_ACL_CONFLICT \
    "The object was changed after it was read: read it again, and repeat the update"

/* Append the command; decode its body: 0 or E_CORRUPT. */
void reg_command_acl(struct buf *b, const struct reg_acl_op *c);
int reg_acl_op_decode(struct slice body, struct reg_acl_op *c);
/* The stored form. Decoding: 0 or E_CORRUPT, views into @s. */
void reg_acl_encode(struct buf *b, const struct reg_acl *a);
int reg_acl_decode(struct slice s, struct reg_acl *a);

/* Look-ups between reg_read_begin() and reg_read_end(); views die with the latter. */
bool reg_acl_find(struct reg_reader *rd,
                  enum reg_acl_kind kind,
                  struct slice id,
                  struct reg_acl *out);
bool reg_acl_find_name(struct reg_reader *rd,
                       enum reg_acl_kind kind,
                       struct slice name,
                       struct reg_acl *out);
/* The token with this hash of its secret. */
bool reg_acl_find_secret(struct reg_reader *rd,
                         const unsigned char hash[REG_ACL_HASH],
                         struct reg_acl *out);
/* All of a kind, policies and roles by name, others by id; go on with reg_acls_next(). */
void reg_acls(struct reg_reader *rd, struct reg_iter *it, enum reg_acl_kind kind);
bool reg_acls_next(struct reg_iter *it, struct reg_acl *out);
/* The key under which changes of a kind are announced, and its index kept. */
enum reg_watch_kind reg_acl_watch(enum reg_acl_kind kind);

#endif
