/* Two tables: those who were seen, by hash of the secret; and the compiled rules, by their content.
 *
 *     secret ─ SHA-256 with the salt ─► acl_who ─► acl_view ◄─ acl_who
 *
 * A change of a policy, a role or this server's own tokens makes all entries old at once (a
 * generation), one of a token only its own. An old entry is made anew when it is asked for; if it
 * may still do the same it stays, so that whoever waits under it need not be disturbed. */
#include "registry/acl/acl_book.h"

#include <assert.h>
#include <stdlib.h>

#include <openssl/crypto.h>
#include <openssl/evp.h>

#include "base/log/log.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_grant.h"
#include "registry/acl/acl_identity.h"
#include "registry/acl/acl_replica.h"
#include "registry/acl/acl_salts.h"

enum { BUCKETS_MAX = 1024 };

struct acl_view {
    struct hash_node node;
    struct acl *acl;
    uint64_t serial;
    unsigned refs;
};

struct acl_book {
    struct reg_reader *rd;
    struct acl_config *config;
    EVP_MD *sha256;
    EVP_MD_CTX *md;
    struct reg_sub policies;
    struct reg_sub roles;
    unsigned generation;
    bool moved;
    struct acl_mode mode;
    unsigned salted; /* the generation that the salt and the mode are of */
    struct acl_salts salts;
    unsigned own_version;
    char *own; /* this server's default token, in ACL_SECRET_MAX + 1 bytes */
    uint64_t serials;
    struct hash_table who;
    struct hash_table views;
};

/* Whom we know may have other rights by now. */
static void age(struct acl_book *b)
{
    b->generation++;
    b->moved = true;
}

/* ---- secrets ---- */

static void digest(EVP_MD_CTX *ctx,
                   const EVP_MD *sha256,
                   struct slice salt,
                   struct slice secret,
                   unsigned char hash[REG_ACL_HASH])
{
    unsigned n;
    if (EVP_DigestInit_ex2(ctx, sha256, NULL) != 1 ||
        EVP_DigestUpdate(ctx, salt.p, salt.len) != 1 ||
        EVP_DigestUpdate(ctx, secret.p, secret.len) != 1 ||
        EVP_DigestFinal_ex(ctx, hash, &n) != 1) {
        log_fatal("registry", "Cannot hash: the cryptographic library failed");
    }
}

void acl_secret_hash(struct slice salt, struct slice secret, unsigned char hash[REG_ACL_HASH])
{
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    if (ctx == NULL) {
        log_fatal("registry", "Out of memory");
    }
    digest(ctx, EVP_sha256(), salt, secret, hash);
    EVP_MD_CTX_free(ctx);
}

static void load_system(struct acl_book *b)
{
    if (b->salted == b->generation) {
        return;
    }
    b->salted = b->generation;
    reg_read_begin(b->rd);
    b->mode = acl_mode(b->rd, b->config);
    acl_salts_read(b->rd, &b->salts);
    reg_read_end(b->rd);
}

struct acl_mode acl_book_mode(struct acl_book *b)
{
    load_system(b);
    return b->mode;
}

static void book_hash_current(struct acl_book *b,
                              struct slice secret,
                              unsigned char hash[REG_ACL_HASH])
{
    load_system(b);
    if (b->md == NULL) { /* where nobody has a token, 2 MiB of the library are never touched */
        b->sha256 = EVP_MD_fetch(NULL, "SHA256", NULL);
        b->md = EVP_MD_CTX_new();
        if (b->sha256 == NULL || b->md == NULL) {
            log_fatal("registry", "Cannot hash: the cryptographic library failed");
        }
    }
    digest(b->md, b->sha256, acl_salts_get(&b->salts, 0), secret, hash);
}

/* Replaces @hash if the token of @secret was hashed with an earlier salt. */
static void book_hash_earlier(struct acl_book *b,
                              struct slice secret,
                              unsigned char hash[REG_ACL_HASH])
{
    struct reg_acl token;
    if (b->salts.count < 2) {
        return;
    }
    reg_read_begin(b->rd);
    if (acl_find_by_secret(b->rd, secret, &token) && token.secret.len == REG_ACL_HASH) {
        memcpy(hash, token.secret.p, REG_ACL_HASH);
    }
    reg_read_end(b->rd);
}

bool acl_book_hash(struct acl_book *b, struct slice secret, unsigned char hash[REG_ACL_HASH])
{
    book_hash_current(b, secret, hash);
    book_hash_earlier(b, secret, hash);
    return b->salts.count > 0;
}

/* ---- shared rules ---- */

/* @acl is taken over. NULL without memory. */
static struct acl_view *view_get(struct acl_book *b, struct acl *acl)
{
    uint64_t hash = acl_hash(acl);
    HASH_TABLE_MATCHES(node, &b->views, hash) {
        struct acl_view *v = container_of(node, struct acl_view, node);
        if (acl_same(v->acl, acl)) {
            acl_free(acl);
            v->refs++;
            return v;
        }
    }
    struct acl_view *v = calloc(1, sizeof *v);
    if (v == NULL) {
        acl_free(acl);
        return NULL;
    }
    *v = (struct acl_view){.acl = acl, .serial = ++b->serials, .refs = 1};
    hash_table_insert(&b->views, &v->node, hash);
    return v;
}

static void view_put(struct acl_book *b, struct acl_view *v)
{
    if (--v->refs > 0) {
        return;
    }
    hash_table_remove(&b->views, &v->node);
    acl_free(v->acl);
    free(v);
}

/* ---- those who were seen ---- */

/* The table's comparison does not run in constant time, so it gets only two bytes of @hash. */
static uint64_t table_hash(const unsigned char hash[REG_ACL_HASH])
{
    return hash[0] | (unsigned)hash[1] << 8;
}

static struct acl_who *look_up(struct acl_book *b, const unsigned char hash[REG_ACL_HASH])
{
    HASH_TABLE_MATCHES(node, &b->who, table_hash(hash)) {
        struct acl_who *w = container_of(node, struct acl_who, node);
        if (CRYPTO_memcmp(w->hash, hash, REG_ACL_HASH) == 0) {
            return w;
        }
    }
    return NULL;
}

struct acl_who *acl_who_ref(struct acl_who *w)
{
    w->refs++;
    return w;
}

void acl_who_unref(struct acl_who *w)
{
    if (w == NULL || --w->refs > 0) {
        return;
    }
    assert(!w->kept);
    reg_watch_remove(reg_reader_watch(w->book->rd), &w->sub);
    view_put(w->book, w->shared);
    free(w->service);
    free(w);
}

static void forget(struct acl_book *b, struct acl_who *w)
{
    hash_table_remove(&b->who, &w->node);
    w->kept = false;
    acl_who_unref(w);
}

/* Forget whom nobody refers to. */
static void purge(struct acl_book *b)
{
    struct hash_cursor cursor = {0};
    for (struct hash_node *node; (node = hash_table_next(&b->who, &cursor)) != NULL;) {
        struct acl_who *w = container_of(node, struct acl_who, node);
        if (w->refs == 1) {
            forget(b, w);
        }
    }
}

static void keep(struct acl_book *b, struct acl_who *w)
{
    if (b->who.len >= ACL_BOOK_MAX) {
        purge(b);
    }
    if (b->who.len >= ACL_BOOK_MAX) {
        return;
    }
    hash_table_insert(&b->who, &acl_who_ref(w)->node, table_hash(w->hash));
    w->kept = true;
}

static void on_token(struct reg_sub *sub)
{
    struct acl_who *w = container_of(sub, struct acl_who, sub);
    w->touched = true;
    w->book->moved = true;
}

/* ---- finding out ---- */

/* What is known of somebody while the store is read. */
struct found {
    struct acl_rules rules;
    int64_t expires_ns;
    char accessor[UUID_LEN + 1];
    char *service; /* from malloc(), or NULL */
};

static int read_token(struct acl_book *b, const unsigned char hash[REG_ACL_HASH], struct found *f)
{
    struct reg_acl token;
    struct errmsg e;
    int rc = E_NOTFOUND;
    reg_read_begin(b->rd);
    if (reg_acl_find_secret(b->rd, hash, &token)) {
        rc = acl_grant(b->rd, &token, slice_str(b->config->datacenter), &f->rules, &e);
        const struct slice service = acl_sole_identity(b->rd, &token);
        f->service = service.len > 0 ? strndup(service.p, service.len) : NULL;
        f->expires_ns = token.expires_ns;
        acl_known_add(b->config->used, &token);
        memcpy(f->accessor, token.id.p, token.id.len < UUID_LEN ? token.id.len : UUID_LEN);
    }
    reg_read_end(b->rd);
    if (rc == E_CORRUPT) {
        log_warn("acl", "A token cannot be used: accessor=%s error=%s", f->accessor, e.text);
    }
    return rc;
}

/* The agent's recovery token opens the agent's routes of this node, whatever the store says. */
static bool is_recovery(struct acl_book *b, struct slice secret, struct found *f)
{
    char room[ACL_SECRET_MAX + 1];
    struct slice own = acl_own_get(b->config, ACL_OWN_RECOVERY, room);
    bool is = own.len > 0 && own.len == secret.len && CRYPTO_memcmp(own.p, secret.p, own.len) == 0;
    OPENSSL_cleanse(room, sizeof room);
    if (is) {
        acl_rules_add(&f->rules, ACL_AGENT, false, slice_str(b->config->node), ACL_WRITE);
        acl_rules_add(&f->rules, ACL_NODE, true, slice_of(NULL, 0), ACL_READ);
        memcpy(f->accessor, "agent-recovery", sizeof "agent-recovery");
    }
    return is;
}

static struct acl_who *who_new(struct acl_book *b, const unsigned char *hash, const struct found *f)
{
    struct acl *acl = acl_new(&f->rules, acl_book_mode(b).allow);
    struct acl_view *v = acl == NULL ? NULL : view_get(b, acl);
    struct acl_who *w = v == NULL ? NULL : calloc(1, sizeof *w);
    if (w == NULL) {
        if (v != NULL) {
            view_put(b, v);
        }
        return NULL;
    }
    w->acl = v->acl;
    w->view = v->serial;
    w->acl_hash = v->node.hash;
    w->shared = v;
    w->expires_ns = f->expires_ns;
    w->book = b;
    w->refs = 1;
    w->generation = b->generation;
    memcpy(w->accessor, f->accessor, sizeof w->accessor);
    memcpy(w->hash, hash, REG_ACL_HASH);
    w->anonymous = strcmp(w->accessor, ACL_ANONYMOUS_ID) == 0;
    w->sub = (struct reg_sub){.touched = on_token};
    list_init(&w->sub.link);
    if (reg_watch_add(reg_reader_watch(b->rd), &w->sub, REG_W_ACL_TOKEN, slice_str(w->accessor)) !=
        0) {
        acl_who_unref(w);
        return NULL;
    }
    return w;
}

/* Look into the store. @secret may be empty where it is not at hand: then no token but one of the
 * store can be meant. */
static int make(struct acl_book *b,
                const unsigned char hash[REG_ACL_HASH],
                struct slice secret,
                struct acl_who **out)
{
    struct found f = {.rules = ACL_RULES_INIT};
    int rc = read_token(b, hash, &f);
    if (rc == E_NOTFOUND && (is_recovery(b, secret, &f) || slice_is(secret, "anonymous"))) {
        rc = 0; /* before the first leader there is no anonymous token in the store */
        if (f.accessor[0] == '\0') {
            memcpy(f.accessor, ACL_ANONYMOUS_ID, UUID_LEN);
        }
    }
    *out = rc == 0 ? who_new(b, hash, &f) : NULL;
    if (*out != NULL) {
        (*out)->service = f.service;
    } else {
        free(f.service);
    }
    acl_rules_fini(&f.rules);
    return rc == 0 && *out == NULL ? E_NOMEM : rc;
}

static bool is_fresh(const struct acl_book *b, const struct acl_who *w)
{
    return !w->touched && w->generation == b->generation;
}

/* A secret can return with another accessor, and an entry watches only its own accessor. */
static bool who_is_same(const struct acl_who *a, const struct acl_who *b)
{
    return a->view == b->view && a->expires_ns == b->expires_ns &&
           strcmp(a->accessor, b->accessor) == 0 &&
           strcmp(a->service != NULL ? a->service : "", b->service != NULL ? b->service : "") == 0;
}

/* Who has this hash, as of now: the one remembered if it may still do the same. */
static int find(struct acl_book *b,
                const unsigned char hash[REG_ACL_HASH],
                struct slice secret,
                int64_t now_ns,
                struct acl_who **out)
{
    struct acl_who *was = look_up(b, hash);
    if (was != NULL && is_fresh(b, was)) {
        *out = acl_who_ref(was);
        return 0;
    }
    struct acl_who *now;
    int rc = make(b, hash, secret, &now);
    if (was != NULL && rc == 0 && who_is_same(now, was)) {
        was->touched = false;
        was->generation = b->generation;
        acl_who_unref(now);
        *out = acl_who_ref(was);
        return 0;
    }
    if (was != NULL && rc == 0) {
        now->changed_ns = now->view == was->view ? was->changed_ns : now_ns;
    }
    if (was != NULL) {
        forget(b, was);
    }
    if (rc == 0) {
        keep(b, now);
        *out = now;
    }
    return rc;
}

static int unless_expired(int rc, int64_t now_ns, struct acl_who **out)
{
    if (rc == 0 && (*out)->expires_ns != 0 && (*out)->expires_ns <= now_ns) {
        acl_who_unref(*out);
        rc = E_NOTFOUND;
    }
    if (rc != 0) {
        *out = NULL;
    }
    return rc;
}

/* Take over this server's own tokens. Whoever came in by one of them that was replaced must not
 * stay. */
static void sync_own(struct acl_book *b)
{
    unsigned version = atomic_load(&b->config->version);
    if (version != b->own_version) {
        b->own_version = version;
        (void)acl_own_get(b->config, ACL_OWN_DEFAULT, b->own);
        age(b);
    }
}

/* Once a second at most: many requests bring the same token. */
static void note_use(struct acl_book *b, struct acl_who *w, int64_t now_s)
{
    if (w->used_s != now_s) {
        w->used_s = now_s;
        acl_used_note(b->config->used, slice_str(w->accessor), now_s);
    }
}

int acl_book_find(struct acl_book *b, struct slice secret, int64_t now_ns, struct acl_who **out)
{
    unsigned char hash[REG_ACL_HASH];
    sync_own(b);
    if (secret.len == 0) {
        secret = b->own[0] != '\0' ? slice_str(b->own) : SLICE_LIT("anonymous");
    }
    book_hash_current(b, secret, hash); /* without a salt nothing is found */
    const struct acl_who *cached = look_up(b, hash);
    if (cached == NULL || !is_fresh(b, cached)) {
        book_hash_earlier(b, secret, hash);
    }
    const int rc = unless_expired(find(b, hash, secret, now_ns, out), now_ns, out);
    if (rc == 0) {
        note_use(b, *out, now_ns / 1000000000);
    }
    return rc;
}

int acl_book_find_hash(struct acl_book *b,
                       const unsigned char hash[REG_ACL_HASH],
                       int64_t now_ns,
                       struct acl_who **out)
{
    return unless_expired(find(b, hash, slice_of(NULL, 0), now_ns, out), now_ns, out);
}

int acl_book_again(struct acl_book *b, struct acl_who *w, int64_t now_ns, struct acl_who **out)
{
    sync_own(b);
    if (w->kept && is_fresh(b, w)) {
        *out = acl_who_ref(w);
        return unless_expired(0, now_ns, out);
    }
    /* The recovery token is not known by its hash alone: who waits under it asks anew. */
    struct slice secret = w->anonymous ? SLICE_LIT("anonymous") : slice_of(NULL, 0);
    return unless_expired(find(b, w->hash, secret, now_ns, out), now_ns, out);
}

bool acl_book_holds(struct acl_book *b, struct acl_who *w, int64_t now_ns)
{
    struct acl_who *now;
    bool same = acl_book_again(b, w, now_ns, &now) == 0 && who_is_same(now, w);
    acl_who_unref(now);
    return same;
}

bool acl_book_moved(struct acl_book *b)
{
    bool moved = b->moved;
    b->moved = false;
    return moved;
}

/* ---- the book ---- */

static void on_policies(struct reg_sub *sub)
{
    age(container_of(sub, struct acl_book, policies));
}

static void on_roles(struct reg_sub *sub)
{
    age(container_of(sub, struct acl_book, roles));
}

struct acl_book *acl_book_new(struct reg_reader *rd, struct acl_config *c)
{
    struct acl_book *b = calloc(1, sizeof *b);
    if (b == NULL) {
        return NULL;
    }
    b->rd = rd;
    b->config = c;
    b->generation = 1;
    b->who.buckets_max = BUCKETS_MAX;
    b->policies = (struct reg_sub){.touched = on_policies};
    b->roles = (struct reg_sub){.touched = on_roles};
    list_init(&b->policies.link);
    list_init(&b->roles.link);
    b->own = OPENSSL_secure_zalloc(ACL_SECRET_MAX + 1);
    struct reg_watch *w = reg_reader_watch(rd);
    if (b->own == NULL ||
        reg_watch_add(w, &b->policies, REG_W_ACL_POLICIES, slice_of(NULL, 0)) != 0 ||
        reg_watch_add(w, &b->roles, REG_W_ACL_ROLES, slice_of(NULL, 0)) != 0) {
        acl_book_free(b);
        return NULL;
    }
    return b;
}

void acl_book_free(struct acl_book *b)
{
    if (b == NULL) {
        return;
    }
    purge(b);
    assert(b->who.len == 0);
    hash_table_fini(&b->who);
    hash_table_fini(&b->views);
    reg_watch_remove(reg_reader_watch(b->rd), &b->policies);
    reg_watch_remove(reg_reader_watch(b->rd), &b->roles);
    EVP_MD_CTX_free(b->md);
    EVP_MD_free(b->sha256);
    OPENSSL_secure_free(b->own);
    free(b);
}
