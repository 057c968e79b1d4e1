/* An instance is a responder, the sockets that bring it queries, and the relay to the recursors. It
 * stops the sockets first, then the relay, for which queries of theirs wait. */
#include "dns/dns.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "dns/forward/confirm_uv.h"
#include "dns/forward/datacenters_uv.h"
#include "dns/tcp_uv.h"
#include "dns/udp_uv.h"

struct dns {
    struct dns_responder responder;
    struct dns_udp *udp;
    struct dns_tcp *tcp;
    struct dns_tcp *tls; /* NULL: off */
    struct dns_tcp *tunnels; /* NULL until the first one, unless there are no sockets */
    uv_loop_t *loop;
    uv_timer_t trim; /* it runs from the end of dns_start(), and counts in @n_open */
    struct dns_relay *relay;
    struct dns_datacenters datacenters;
    struct dns_sockets sockets; /* `udp` and the others own the descriptors */
    unsigned n_open;            /* sockets not yet closed */
    void (*on_stopped)(void *arg);
    void *arg;
};

static void on_all_closed(void *arg)
{
    struct dns *dns = arg;
    void (*cb)(void *) = dns->on_stopped;
    void *cb_arg = dns->arg;
    dns_responder_fini(&dns->responder);
    free(dns);
    if (cb != NULL) {
        cb(cb_arg);
    }
}

static void dns_close_forwarder(void *arg)
{
    struct dns *dns = arg;
    if (dns->responder.forwarder != NULL) {
        dns_forwarder_close(dns->responder.forwarder, on_all_closed, dns);
    } else {
        dns_datacenters_close(&dns->datacenters, on_all_closed, dns);
    }
}

static void on_relay_closed(void *arg)
{
    struct dns *dns = arg;
    if (dns->responder.confirm != NULL) {
        dns_confirm_close(dns->responder.confirm, dns_close_forwarder, dns);
    } else {
        dns_close_forwarder(dns);
    }
}

static void on_socket_stopped(void *arg)
{
    struct dns *dns = arg;
    if (--dns->n_open > 0) {
        return;
    }
    dns_relay_close(dns->relay, on_relay_closed, dns);
}

static void dns_on_trim(uv_timer_t *timer)
{
    dns_cache_trim(container_of(timer, struct dns, trim)->responder.cache);
}

static void dns_on_trim_closed(uv_handle_t *handle)
{
    on_socket_stopped(container_of((uv_timer_t *)handle, struct dns, trim));
}

/* An instance without queries must also release the memory that other caches need. */
static void dns_start_trim(struct dns *dns)
{
    enum { TRIM_MS = 10000 };
    (void)uv_timer_init(dns->loop, &dns->trim); /* these never fail */
    (void)uv_timer_start(&dns->trim, dns_on_trim, TRIM_MS, TRIM_MS);
    uv_unref((uv_handle_t *)&dns->trim);
    dns->n_open++;
}

static int refuse_itself(const char *recursor, struct errmsg *e)
{
    return err_set(e, E_INVAL, "recursors: \"%s\" is this server's own DNS address", recursor);
}

int dns_options_check(const struct dns_options *options, struct errmsg *e)
{
    struct dns_recursors rs;
    int rc = dns_recursors_init(&rs, options, e);
    for (unsigned i = 0; rc == 0 && options->address != NULL && i < rs.n; i++) {
        if (dns_would_bind(options->address, options->port, &rs.addr[i])) {
            rc = refuse_itself(options->settings.recursors.items[i], e);
        }
    }
    return rc;
}

/* A recursor that is this very server is refused: we would ask ourselves. */
static int recursors_of(const struct dns *dns,
                        const struct dns_options *options,
                        struct dns_recursors *rs,
                        struct errmsg *e)
{
    int rc = dns_recursors_init(rs, options, e);
    for (unsigned i = 0; rc == 0 && dns->sockets.udp >= 0 && i < rs->n; i++) {
        if (dns_sockets_are(&dns->sockets, &rs->addr[i])) {
            rc = refuse_itself(options->settings.recursors.items[i], e);
        }
    }
    return rc;
}

static int relay_open(struct dns *dns,
                      uv_loop_t *loop,
                      const struct dns_options *options,
                      struct errmsg *e)
{
    struct dns_recursors rs;
    int rc = recursors_of(dns, options, &rs, e);
    if (rc != 0) {
        return rc;
    }
    uint64_t seed;
    rand_bytes(&seed, sizeof(seed));
    dns->relay = dns_relay_new(loop, &rs, seed);
    return dns->relay != NULL ? 0 : err_set(e, E_NOMEM, "dns: out of memory");
}

static void sockets_stop(struct dns *dns)
{
    if (dns->udp != NULL) {
        dns_udp_stop(dns->udp, on_socket_stopped, dns);
    }
    if (dns->tcp != NULL) {
        dns_tcp_stop(dns->tcp, on_socket_stopped, dns);
    }
    if (dns->tls != NULL) {
        dns_tcp_stop(dns->tls, on_socket_stopped, dns);
    }
    if (dns->tunnels != NULL) {
        dns_tcp_stop(dns->tunnels, on_socket_stopped, dns);
    }
}

static int dns_start_tunnels(struct dns *dns)
{
    const int rc = dns_tcp_start_for_tunnels(&dns->tunnels, dns->loop, &dns->responder, dns->relay);
    dns->n_open += rc == 0;
    return rc;
}

int dns_adopt_tunnel(struct dns *dns, struct reg_tunnel *tunnel)
{
    const int rc = dns->tunnels == NULL ? dns_start_tunnels(dns) : 0;
    return rc == 0 ? dns_tcp_adopt(dns->tunnels, tunnel) : rc;
}

/* Hand the sockets to the loop. On an error all are closed, and @dns is freed with the last one. */
static int sockets_start(struct dns *dns, uv_loop_t *loop, struct tls_identity *tls)
{
    const struct dns_sockets *sockets = &dns->sockets;
    struct dns_responder *responder = &dns->responder;
    if (sockets->udp < 0) {
        const int started = dns_start_tunnels(dns);
        if (started != 0) {
            dns_relay_close(dns->relay, on_relay_closed, dns);
        }
        return started;
    }
    int rc = dns_udp_start(&dns->udp, loop, sockets, responder, dns->relay);
    int rc_tcp = dns_tcp_start(&dns->tcp, loop, sockets->tcp, NULL, responder, dns->relay);
    int rc_tls = sockets->tls < 0
                     ? 0
                     : dns_tcp_start(&dns->tls, loop, sockets->tls, tls, responder, dns->relay);
    rc = rc != 0 ? rc : rc_tcp != 0 ? rc_tcp : rc_tls;
    dns->n_open =
        (dns->udp != NULL ? 1u : 0) + (dns->tcp != NULL ? 1u : 0) + (dns->tls != NULL ? 1u : 0);
    if (rc != 0 && dns->n_open > 0) {
        sockets_stop(dns);
    } else if (rc != 0) {
        dns->n_open = 1; /* none runs */
        on_socket_stopped(dns);
    }
    return rc;
}

static void sockets_close(const struct dns_sockets *sockets)
{
    if (sockets->udp >= 0) {
        (void)close(sockets->udp); /* nothing was sent through them */
        (void)close(sockets->tcp);
    }
    if (sockets->tls >= 0) {
        (void)close(sockets->tls);
    }
}

/* Open all sockets of the instance; on an error none stays open. */
static int sockets_open(struct dns_sockets *sockets,
                        const struct dns_options *options,
                        struct errmsg *e)
{
    int rc = dns_sockets_open(sockets, options->address, options->port, options->udp_fd, e);
    if (rc != 0 || options->tls == NULL) {
        return rc;
    }
    rc = dns_sockets_open_tls(sockets, options->address, options->tls_port, e);
    if (rc != 0) {
        sockets_close(sockets);
    }
    return rc;
}

int dns_start(struct dns **out,
              uv_loop_t *loop,
              struct reg_reader *reader,
              const struct dns_options *options,
              struct errmsg *e)
{
    struct dns *dns = calloc(1, sizeof(*dns));
    if (dns == NULL) {
        return err_set(e, E_NOMEM, "dns: out of memory");
    }
    uint64_t seed;
    rand_bytes(&seed, sizeof(seed));
    int rc = dns_responder_init(&dns->responder, reader, options, seed, e);
    if (rc != 0) {
        goto err_after_alloc;
    }
    dns->sockets = (struct dns_sockets){.udp = -1, .tcp = -1, .tls = -1};
    rc = options->address == NULL ? 0 : sockets_open(&dns->sockets, &dns->responder.zone.options, e);
    if (rc != 0) {
        goto err_after_responder;
    }
    rc = relay_open(dns, loop, options, e);
    if (rc != 0) {
        goto err_after_sockets;
    }
    if (options->read_barrier != NULL) {
        dns->responder.confirm = dns_confirm_new(loop, options->read_barrier);
    }
    if (options->client != NULL) {
        const struct tunnel_source server = {.client = options->client};
        dns->responder.forwarder = dns_forwarder_new(loop, &server, options->acl);
    }
    dns->loop = loop;
    dns->datacenters = (struct dns_datacenters){.loop = loop, .federation = options->federation};
    dns->responder.datacenters = &dns->datacenters;
    if ((options->read_barrier != NULL && dns->responder.confirm == NULL) ||
        (options->client != NULL && dns->responder.forwarder == NULL)) {
        sockets_close(&dns->sockets);
        dns_relay_close(dns->relay, on_relay_closed, dns); /* frees @dns */
        return err_set(e, E_NOMEM, "dns: out of memory");
    }
    const uint16_t port = dns->sockets.port;
    rc = sockets_start(dns, loop, options->tls);
    if (rc != 0) { /* @dns frees itself when the sockets are closed */
        return err_set(e, rc, "dns: cannot serve port %u: %s", (unsigned)port, err_text(rc));
    }
    dns_start_trim(dns);
    *out = dns;
    return 0;

err_after_sockets:
    sockets_close(&dns->sockets);
err_after_responder:
    dns_responder_fini(&dns->responder);
err_after_alloc:
    free(dns);
    return rc;
}

uint16_t dns_port(const struct dns *dns)
{
    return dns->sockets.port;
}

int dns_accepts(const struct dns *dns, const struct dns_options *options, struct errmsg *e)
{
    struct dns_recursors rs;
    return recursors_of(dns, options, &rs, e);
}

void dns_change(struct dns *dns, const struct dns_options *options)
{
    struct dns_recursors rs;
    if (recursors_of(dns, options, &rs, NULL) == 0) { /* it was, for dns_accepts() */
        dns_relay_change(dns->relay, &rs);
        dns_responder_change(&dns->responder, options);
    }
}

void dns_stop(struct dns *dns, void (*cb)(void *arg), void *arg)
{
    assert(owner_is_here(&dns->responder.owner));
    dns->on_stopped = cb;
    dns->arg = arg;
    uv_close((uv_handle_t *)&dns->trim, dns_on_trim_closed);
    sockets_stop(dns);
}

void dns_stats(const struct dns *dns, struct dns_stats *out)
{
    *out = dns->responder.stats;
}
