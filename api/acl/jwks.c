#include "api/acl/jwks.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/net/http_client.h"
#include "base/net/url.h"

enum {
    SET_MAX = 256 * 1024, /* bytes */
    SETS_MAX = 32,        /* kept; the one that was asked for least lately makes room */
    FRESH_MS = 600 * 1000,
    PAUSE_MS = 10 * 1000, /* between two tries: anybody may bring a token that no key knows */
    PROGRESS_S = 5
};

struct kept {
    char *name;        /* what it was fetched by; NULL: free */
    char *set;         /* NULL: it was never fetched */
    struct errmsg why; /* the last try failed */
    bool under_way;
    uint64_t tried_ms;
    uint64_t used_ms;
};

static struct {
    pthread_mutex_t lock;
    struct kept items[SETS_MAX];
} all = {.lock = PTHREAD_MUTEX_INITIALIZER};

static const char *text_of(const json_t *config, const char *name)
{
    const char *text = json_string_value(json_object_get(config, name));
    return text == NULL ? "" : text;
}

static bool is_http(const char *url)
{
    return strncasecmp(url, "http://", 7) == 0 || strncasecmp(url, "https://", 8) == 0;
}

bool jwks_source_of(const json_t *config, struct jwks_source *s)
{
    const char *issuer = text_of(config, "OIDCDiscoveryURL");
    s->discovery = issuer[0] != '\0';
    s->url = s->discovery ? issuer : text_of(config, "JWKSURL");
    s->ca = text_of(config, s->discovery ? "OIDCDiscoveryCACert" : "JWKSCACert");
    return is_http(s->url);
}

/* ---- what is kept; under the lock ---- */

static char *name_of(const struct jwks_source *s)
{
    struct buf b = BUF_INIT;
    buf_printf(&b, "%d %s ", s->discovery, s->url);
    buf_add_str(&b, s->ca);
    buf_add_char(&b, '\0');
    if (!buf_ok(&b)) {
        log_fatal("acl", "Out of memory for the name of a JWKS source");
    }
    return b.p;
}

/* The place of @s, made unless it is there. NULL: all places are being fetched for. */
static struct kept *place_of(const struct jwks_source *s)
{
    char *name = name_of(s);
    struct kept *free_one = NULL;
    struct kept *found = NULL;
    for (struct kept *k = all.items; found == NULL && k < all.items + SETS_MAX; k++) {
        found = k->name != NULL && strcmp(k->name, name) == 0 ? k : NULL;
        if (!k->under_way && (free_one == NULL || k->used_ms < free_one->used_ms)) {
            free_one = k;
        }
    }
    if (found == NULL && free_one != NULL) {
        free(free_one->name);
        free(free_one->set);
        *free_one = (struct kept){.name = name};
        name = NULL;
        found = free_one;
    }
    free(name);
    if (found != NULL) {
        found->used_ms = clock_mono_ms();
    }
    return found;
}

bool jwks_due(const struct jwks_source *s, bool refused)
{
    (void)pthread_mutex_lock(&all.lock);
    const struct kept *k = place_of(s);
    uint64_t age = k == NULL || k->tried_ms == 0 ? UINT64_MAX : clock_mono_ms() - k->tried_ms;
    bool due =
        k != NULL && !k->under_way && age >= (k->set != NULL && !refused ? FRESH_MS : PAUSE_MS);
    (void)pthread_mutex_unlock(&all.lock);
    return due;
}

int jwks_add(const struct jwks_source *s, struct jwt_keys *keys, struct errmsg *e)
{
    struct errmsg why;
    (void)pthread_mutex_lock(&all.lock);
    const struct kept *k = place_of(s);
    int rc;
    if (k != NULL && k->set != NULL) {
        rc = jwt_keys_add_set(keys, slice_str(k->set), &why);
        rc = rc == 0 ? 0 : err_set(e, rc, "invalid signing keys from the issuer: %.300s", why.text);
    } else if (k == NULL || k->under_way) {
        rc = err_set(e, E_BUSY, "the issuer's signing keys are being fetched; try again");
    } else {
        rc = err_set(e, E_NOTFOUND, "cannot fetch the issuer's signing keys: %.300s", k->why.text);
    }
    (void)pthread_mutex_unlock(&all.lock);
    return rc;
}

/* ---- fetching ---- */

static int take(void *arg, struct slice piece)
{
    struct buf *body = arg;
    buf_add_slice(body, piece);
    return !buf_ok(body) ? E_NOMEM : body->len > SET_MAX ? E_TOOBIG : 0;
}

/* Authorities are read from files: a text gets one that lives in memory only. */
static int authorities(const char *pem, char path[64], struct errmsg *e)
{
    path[0] = '\0';
    if (pem[0] == '\0') {
        return -1;
    }
    int fd = memfd_create("authorities", MFD_CLOEXEC);
    size_t n = strlen(pem);
    if (fd < 0 || write(fd, pem, n) != (ssize_t)n) {
        err_set(e, E_IO, "out of memory for the CA certificates");
    }
    (void)snprintf(path, 64, "/proc/self/fd/%d", fd); /* it fits */
    return fd;
}

static int get_from(const struct http_flag_values *to,
                    const char *target,
                    struct buf *body,
                    struct errmsg *e)
{
    struct http_client client;
    struct http_answer a = {.status = 0};
    const struct http_transfer t = {.take = take, .arg = body};
    int rc = http_client_init(&client, to, e);
    if (rc != 0) {
        return rc;
    }
    client.progress_s = PROGRESS_S;
    rc = http_transfer(&client, "GET", target, &t, &a, e);
    buf_fini(&a.body);
    http_client_fini(&client);
    return rc;
}

/* The text at @url, without following redirects. */
static int get(const char *url, const char *ca, struct buf *body, struct errmsg *e)
{
    struct url u;
    int rc = url_parse(slice_str(url), &u, e);
    if (rc != 0) {
        return rc;
    }
    struct buf address = BUF_INIT;
    struct buf target = BUF_INIT;
    char path[64];
    int fd = authorities(ca, path, e);
    const struct tls_settings tls = {.ca_file = path, .verify_outgoing = true, .any_cipher = true};
    struct tls_identity *identity = NULL;
    buf_printf(&address, u.ipv6 ? "%s://[%.*s]:%u" : "%s://%.*s:%u", u.tls ? "https" : "http",
               (int)u.host.len, u.host.p, (unsigned)u.port);
    buf_add_char(&address, '\0');
    url_target(&target, &u);
    buf_add_char(&target, '\0');
    rc = !buf_ok(&address) || !buf_ok(&target) ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM))
         : u.tls                               ? tls_identity_new(&identity, &tls, e)
                                               : 0;
    if (rc == 0) {
        const struct http_flag_values to = {
            .address = address.p, .token = "", .plain = true, .tls = identity};
        rc = get_from(&to, target.p, body, e);
    }
    tls_identity_free(identity);
    if (fd >= 0) {
        (void)close(fd); /* it goes with that */
    }
    buf_fini(&address);
    buf_fini(&target);
    return rc;
}

/* The issuer's document must name the very issuer that was asked, or another one could speak for it
 * (OpenID Connect Discovery 4.3). */
static int find_set(const struct jwks_source *s, struct buf *url, struct errmsg *e)
{
    struct buf at = BUF_INIT;
    struct buf document = BUF_INIT;
    size_t n = strlen(s->url);
    buf_printf(&at, "%.*s/.well-known/openid-configuration", (int)(n - (s->url[n - 1] == '/')),
               s->url);
    buf_add_char(&at, '\0');
    int rc =
        buf_ok(&at) ? get(at.p, s->ca, &document, e) : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    json_t *root =
        rc == 0 ? json_loadb(document.p == NULL ? "" : document.p, document.len, 0, NULL) : NULL;
    if (rc == 0 && strcmp(text_of(root, "issuer"), s->url) != 0) {
        rc = err_set(e, E_INVAL, "the OIDC discovery document names a different issuer, \"%.100s\"",
                     text_of(root, "issuer"));
    } else if (rc == 0 && !is_http(text_of(root, "jwks_uri"))) {
        rc = err_set(e, E_INVAL, "the OIDC discovery document has no jwks_uri");
    }
    buf_add_str(url, text_of(root, "jwks_uri"));
    json_decref(root);
    buf_fini(&at);
    buf_fini(&document);
    return rc;
}

static int fetch(const struct jwks_source *s, struct buf *set, struct errmsg *e)
{
    struct buf url = BUF_INIT;
    int rc = s->discovery ? find_set(s, &url, e) : 0;
    buf_add_str(&url, s->discovery ? "" : s->url);
    buf_add_char(&url, '\0');
    rc = rc == 0 && !buf_ok(&url) ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM)) : rc;
    rc = rc == 0 ? get(url.p, s->ca, set, e) : rc;
    buf_add_char(set, '\0');
    struct jwt_keys *keys = jwt_keys_new();
    if (rc == 0 && (keys == NULL || !buf_ok(set))) {
        rc = err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    rc = rc == 0 ? jwt_keys_add_set(keys, slice_str(set->p), e) : rc;
    jwt_keys_free(keys);
    buf_fini(&url);
    return rc;
}

int jwks_fetch(const struct jwks_source *s, struct errmsg *e)
{
    struct buf set = BUF_INIT;
    (void)pthread_mutex_lock(&all.lock);
    struct kept *k = place_of(s);
    bool mine = k != NULL && !k->under_way;
    if (mine) {
        k->under_way = true; /* so the place stays */
    }
    (void)pthread_mutex_unlock(&all.lock);
    if (!mine) {
        return err_set(e, E_BUSY, "the issuer's signing keys are being fetched; try again");
    }
    int rc = fetch(s, &set, e);
    (void)pthread_mutex_lock(&all.lock);
    k->under_way = false;
    k->tried_ms = clock_mono_ms();
    if (rc == 0) { /* what was kept stays while the issuer does not answer */
        free(k->set);
        k->set = set.p;
        set = (struct buf)BUF_INIT;
    } else {
        k->why = *e;
    }
    (void)pthread_mutex_unlock(&all.lock);
    if (rc != 0) {
        log_warn("acl", "Cannot fetch the signing keys for an auth method: url=\"%s\" error=\"%s\"",
                 s->url, e->text);
    }
    buf_fini(&set);
    return rc;
}
