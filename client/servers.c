/* A server's id is a hash of its address and the client's seed. The list is kept in the order of
 * ids, which is therefore random, and stays the same when a look-up brings the same addresses in
 * another order. */
#include "client/servers.h"

#include <assert.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/net/http_environment.h"
#include "base/net/localhost.h"
#include "client/fail.h"
#include "client/resolver.h"

/* ---- reading the list of the user ---- */

/* No error quotes the whole address, because it may contain a password. */
static int read_name(struct http_address *out, struct slice s, bool https, struct rollcall_error *e)
{
    struct errmsg why;
    if (http_address_parse(out, s, https, &why) != 0 || http_environment_user(out, &why) != 0) {
        return fail(e, ROLLCALL_EINVAL, "%s", why.text);
    }
    return 0;
}

static int read_names(struct servers *s,
                      const char *addresses,
                      bool https,
                      struct rollcall_error *e)
{
    const char *p = addresses;
    while (*p != '\0') {
        size_t skip = strspn(p, ", \t");
        size_t n = strcspn(p + skip, ", \t");
        if (n > 0) {
            if (s->n_names == SERVERS_NAMES_MAX) {
                return fail(e, ROLLCALL_EINVAL, "more than %d server addresses", SERVERS_NAMES_MAX);
            }
            int rc = read_name(&s->names[s->n_names], slice_of(p + skip, n), https, e);
            if (rc != 0) {
                return rc;
            }
            s->n_names++;
        }
        p += skip + n;
    }
    return s->n_names > 0 ? 0 : fail(e, ROLLCALL_EINVAL, "no server address is configured");
}

/* ---- the list of servers ---- */

static void add_server(struct servers *s, const struct http_address *name, const struct addrinfo *a)
{
    struct server new = {.address_len = a->ai_addrlen, .name = name};
    if (a->ai_addrlen > sizeof new.address || s->n == SERVERS_MAX) {
        return;
    }
    memcpy(&new.address, a->ai_addr, a->ai_addrlen);
    new.id = hash64_mix(hash64(s->seed, slice_of((const char *)&new.address, a->ai_addrlen)));
    /* Proxies compare the Host header as text, so it omits the scheme's default port. */
    const bool default_port = strcmp(name->port, name->https ? "443" : "80") == 0;
    (void)snprintf(new.host, sizeof new.host,
                   strchr(name->host, ':') != NULL ? "[%s]%s%s" : "%s%s%s", name->host,
                   default_port ? "" : ":", default_port ? "" : name->port); /* fits */
    if (name->host[0] == '/') { /* it has no name that a server would know */
        (void)snprintf(new.host, sizeof new.host, "localhost");
    }
    assert(s->n < SERVERS_MAX);
    unsigned i = s->n;
    while (i > 0 && s->list[i - 1].id > new.id) {
        i--;
    }
    if (i > 0 && s->list[i - 1].id == new.id) {
        return; /* two names for one server */
    }
    memmove(&s->list[i + 1], &s->list[i], (s->n - i) * sizeof new);
    s->list[i] = new;
    s->n++;
}

/* Put @found in the place of what @name stood for before. */
static void replace_servers(void *arg,
                            const struct http_address *name,
                            const struct addrinfo *found)
{
    struct servers *s = arg;
    unsigned kept = 0;
    (void)pthread_mutex_lock(&s->lock);
    for (unsigned i = 0; i < s->n; i++) {
        if (s->list[i].name != name) {
            s->list[kept++] = s->list[i];
        }
    }
    s->n = kept;
    for (const struct addrinfo *a = found; a != NULL; a = a->ai_next) {
        add_server(s, name, a);
    }
    (void)pthread_mutex_unlock(&s->lock);
}

/* Adds the server of address @i. Returns false if it has a host name, which needs a lookup. */
static bool add_literal(struct servers *s, unsigned i)
{
    const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    if (s->names[i].host[0] == '/') {
        struct sockaddr_un at = {.sun_family = AF_UNIX};
        memcpy(at.sun_path, s->names[i].host, strlen(s->names[i].host)); /* it fits */
        const struct addrinfo one = {.ai_addr = (struct sockaddr *)&at, .ai_addrlen = sizeof at};
        replace_servers(s, &s->names[i], &one);
        return true;
    }
    if (getaddrinfo(localhost_fallback(s->names[i].host), s->names[i].port, &hints, &found) != 0) {
        return false;
    }
    replace_servers(s, &s->names[i], found);
    freeaddrinfo(found);
    return true;
}

/* ---- the interface ---- */

int servers_init(struct servers *s,
                 const char *addresses,
                 bool https,
                 uint64_t seed,
                 struct rollcall_error *e)
{
    *s = (struct servers){.seed = seed, .lock = PTHREAD_MUTEX_INITIALIZER};
    int rc = read_names(s, addresses, https, e);
    if (rc != 0) {
        return rc;
    }
    bool names = false;
    for (unsigned i = 0; i < s->n_names; i++) {
        names |= !add_literal(s, i);
    }
    s->resolver = names ? resolver_start(s->names, s->n_names, replace_servers, s) : NULL;
    return names && s->resolver == NULL ? fail(e, ROLLCALL_ENOMEM, "cannot start a thread") : 0;
}

void servers_fini(struct servers *s, uint64_t deadline_ms)
{
    if (s->resolver != NULL) {
        resolver_stop(s->resolver, deadline_ms);
    }
    (void)pthread_mutex_destroy(&s->lock);
}

static bool server_is_on_host(const struct server *server, struct ip host)
{
    if (server->address.any.sa_family == AF_UNIX) {
        return true;
    }
    const struct ip ip = sockaddr_ip(&server->address);
    if (host.len == IPV4_LEN && ip_is_loopback(host) && ip.len == IPV4_LEN) {
        return ip_equal(ip, host);
    }
    return ip_is_loopback(ip) || ip_equal(ip, host);
}

/* Sets @used to the servers that are not on @host, and returns their number. If @host is NULL or
 * fewer than two would remain, it selects all servers. */
static unsigned servers_except(const struct servers *s,
                               const struct ip *host,
                               const struct server *used[SERVERS_MAX])
{
    unsigned n = 0;
    for (unsigned i = 0; host != NULL && i < s->n; i++) {
        if (!server_is_on_host(&s->list[i], *host)) {
            used[n++] = &s->list[i];
        }
    }
    if (n >= 2) {
        return n;
    }
    for (unsigned i = 0; i < s->n; i++) {
        used[i] = &s->list[i];
    }
    return s->n;
}

static unsigned servers_in_use(const struct servers *s, const struct server *used[SERVERS_MAX])
{
    return servers_except(s, s->avoids_host ? &s->host : NULL, used);
}

uint64_t servers_skip_host(struct servers *s, uint64_t id, struct ip host)
{
    const struct server *used[SERVERS_MAX];
    (void)pthread_mutex_lock(&s->lock);
    const unsigned n = servers_except(s, &host, used);
    unsigned i = 0;
    while (i < n && used[i]->id < id) {
        i++;
    }
    const uint64_t next = n > 0 ? used[i % n]->id : id;
    if (next != id) {
        s->at = next;
    }
    (void)pthread_mutex_unlock(&s->lock);
    return next;
}

void servers_avoid_host(struct servers *s, struct ip host)
{
    (void)pthread_mutex_lock(&s->lock);
    s->avoids_host = true;
    s->host = host;
    (void)pthread_mutex_unlock(&s->lock);
}

bool servers_are_a_cluster(const struct servers *s)
{
    return s->n_names >= 3;
}

bool servers_are_loopback(struct servers *s)
{
    bool is_resolved[SERVERS_NAMES_MAX] = {false};
    bool all = true;
    (void)pthread_mutex_lock(&s->lock);
    for (unsigned i = 0; i < s->n; i++) {
        is_resolved[s->list[i].name - s->names] = true;
        all = all && ip_is_loopback(sockaddr_ip(&s->list[i].address));
    }
    (void)pthread_mutex_unlock(&s->lock);
    for (unsigned i = 0; i < s->n_names; i++) {
        all = all && is_resolved[i];
    }
    return all;
}

void servers_start_with(struct servers *s, uint64_t position)
{
    (void)pthread_mutex_lock(&s->lock);
    for (unsigned i = 0; i < s->n; i++) {
        if (s->list[i].name == &s->names[position % s->n_names] &&
            s->list[i].address.any.sa_family == AF_INET) {
            s->at = s->list[i].id;
        }
    }
    (void)pthread_mutex_unlock(&s->lock);
}

static const struct server *current(const struct servers *s)
{
    const struct server *used[SERVERS_MAX];
    const unsigned n = servers_in_use(s, used);
    for (unsigned i = 0; i < n; i++) {
        if (used[i]->id >= s->at) {
            return used[i];
        }
    }
    return n > 0 ? used[0] : NULL;
}

bool servers_current(struct servers *s, struct server *out)
{
    (void)pthread_mutex_lock(&s->lock);
    const struct server *now = current(s);
    if (now != NULL) {
        *out = *now;
    }
    (void)pthread_mutex_unlock(&s->lock);
    return now != NULL;
}

bool servers_find(struct servers *s, uint64_t id, struct server *out)
{
    bool found = false;
    (void)pthread_mutex_lock(&s->lock);
    for (unsigned i = 0; i < s->n && !found; i++) {
        if (s->list[i].id == id) {
            *out = s->list[i];
            found = true;
        }
    }
    (void)pthread_mutex_unlock(&s->lock);
    return found;
}

void servers_failed(struct servers *s, uint64_t id)
{
    (void)pthread_mutex_lock(&s->lock);
    const struct server *now = current(s);
    if (now != NULL && now->id == id) {
        s->at = id + 1;
    }
    (void)pthread_mutex_unlock(&s->lock);
    if (s->resolver != NULL) {
        resolver_refresh(s->resolver);
    }
}

unsigned servers_count(struct servers *s)
{
    const struct server *used[SERVERS_MAX];
    (void)pthread_mutex_lock(&s->lock);
    const unsigned n = servers_in_use(s, used);
    (void)pthread_mutex_unlock(&s->lock);
    return n > 0 ? n : 1;
}
