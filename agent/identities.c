/* DNS over TLS shows the certificate of HTTPS, and asks for none: resolvers have none, and what it
 * answers is answered on the port beside it, too. */
#include "agent/identities.h"

#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "base/log/problems.h"
#include "base/tls/check_verify.h"
#include "base/tls/tls_expiry.h"
#include "base/tls/tls_self_check.h"

enum {
    DAY_S = 86400,
    RENEWED_S = 10, /* a file that is younger may have just come */
    RENEWAL_TRIES = 20,
    RENEWAL_NS = 100 * 1000000 /* between two of them */
};

static struct tls_settings dns_settings(const struct config *c)
{
    struct tls_settings s = c->https;
    s.alpn = "dot";
    s.verify_incoming = false;
    return s;
}

static struct tls_settings identities_xds_settings(const struct config *c)
{
    struct tls_settings s = c->https;
    s.alpn = "h2,http/1.1"; /* whatever http_config.http2 says */
    return s;
}

static struct tls_settings rpc_settings(const struct config *c)
{
    struct tls_settings s = c->rpc;
    s.alike = c->server;
    return s;
}

/* Targets see the certificate that servers see, and must be of the same authorities. */
static struct tls_settings checks_settings(const struct config *c)
{
    struct tls_settings s = c->rpc;
    s.peer_name = NULL;
    s.verify_outgoing = true;
    s.any_cipher = true;
    s.verify = check_verify_chain;
    return s;
}

static bool is_new(const char *path)
{
    struct stat st;
    return path != NULL && stat(path, &st) == 0 && time(NULL) - st.st_mtime < RENEWED_S;
}

/* Who renews a certificate writes it, and then its key. A start in between waits for both, as it is
 * not tried again after a wrong configuration. */
static int open_one(struct tls_identity **out,
                    const char *name,
                    const struct tls_settings *s,
                    struct errmsg *e)
{
    const struct timespec rest = {.tv_nsec = RENEWAL_NS};
    int rc = tls_identity_new(out, s, e);
    for (int i = 0; rc == E_INVAL && i < RENEWAL_TRIES; i++) {
        if (!is_new(s->cert_file) && !is_new(s->key_file)) {
            break;
        }
        (void)nanosleep(&rest, NULL); /* a shorter one does no harm */
        rc = tls_identity_new(out, s, e);
    }
    if (rc != 0) {
        err_prefix(e, "tls.%s", name);
    }
    return rc;
}

int identities_open(struct identities *all, const struct config *c, struct errmsg *e)
{
    const struct tls_settings dns = dns_settings(c);
    const struct tls_settings xds = identities_xds_settings(c);
    const struct tls_settings checks = checks_settings(c);
    const struct tls_settings rpc = rpc_settings(c);
    *all = (struct identities){.config = c};
    int rc = open_one(&all->rpc, "internal_rpc", &rpc, e);
    if (rc == 0 && c->port_https > 0) {
        rc = open_one(&all->https, "https", &c->https, e);
    }
    if (rc == 0 && c->port_dns_tls > 0) {
        rc = open_one(&all->dns, "https", &dns, e);
    }
    if (rc == 0 && c->port_xds_tls > 0) {
        rc = open_one(&all->xds, "https", &xds, e);
    }
    if (rc == 0 && c->agent_tls_for_checks) {
        rc = open_one(&all->checks, "internal_rpc", &checks, e);
    }
    if (rc != 0) {
        identities_close(all);
    }
    return rc;
}

/* Calls @apply for each open identity with its settings in @c. Returns the first error. */
static int for_each_identity(struct identities *all,
                             const struct config *c,
                             int (*apply)(struct tls_identity *,
                                          const struct tls_settings *,
                                          struct errmsg *),
                             struct errmsg *e)
{
    const struct tls_settings dns = dns_settings(c);
    const struct tls_settings xds = identities_xds_settings(c);
    const struct tls_settings checks = checks_settings(c);
    const struct tls_settings rpc = rpc_settings(c);
    const struct {
        const char *name;
        struct tls_identity *identity;
        const struct tls_settings *settings;
    } rows[] = {{"internal_rpc", all->rpc, &rpc},
                {"internal_rpc", all->checks, &checks},
                {"https", all->https, &c->https},
                {"https", all->dns, &dns},
                {"https", all->xds, &xds}};
    int first = 0;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct errmsg why = {""};
        bool off = rows[i].identity == NULL || (i > 1 && c->https.cert_file == NULL);
        int rc = off ? 0 : apply(rows[i].identity, rows[i].settings, &why);
        if (rc != 0 && first == 0) {
            first = err_set(e, rc, "tls.%s: %s", rows[i].name, why.text);
        }
    }
    return first;
}

int identities_check(struct identities *all, const struct config *c, struct errmsg *e)
{
    return for_each_identity(all, c, tls_identity_check, e);
}

/* The subject of CONDITION_CANNOT_RECONNECT for files of internal_rpc that were not loaded. */
#define REFUSED_FILES SLICE_LIT("changed_files")

static void identities_clear_refusal(const char *port)
{
    if (strcmp(port, "internal_rpc") == 0) {
        problem_clear(CONDITION_CANNOT_RECONNECT, REFUSED_FILES);
    }
}

static void identities_clear_problems(const char *port)
{
    problem_clear(CONDITION_CERTIFICATE_UNREADABLE, slice_str(port));
    identities_clear_refusal(port);
}

int identities_set(struct identities *all, const struct config *c, struct errmsg *e)
{
    static const char *const ports[] = {"internal_rpc", "checks", "https", "dns_tls", "xds_tls"};
    const int rc = for_each_identity(all, c, tls_identity_set, e);
    for (size_t i = 0; rc == 0 && i < sizeof ports / sizeof *ports; i++) {
        identities_clear_problems(ports[i]);
    }
    return rc;
}

static void refresh_one(struct tls_identity *i, const char *name)
{
    struct errmsg e = {""};
    bool changed = false;
    int rc = i == NULL ? 0 : tls_identity_refresh(i, &changed, &e);
    if (rc == E_UNSUPPORTED && strcmp(name, "internal_rpc") == 0) {
        problem_clear(CONDITION_CERTIFICATE_UNREADABLE, slice_str(name));
        problem_report(FROM_COMPONENT, CONDITION_CANNOT_RECONNECT, REFUSED_FILES,
                       "A restart would load changed certificates with which this agent cannot "
                       "connect; keeping the previous ones for %s: %s",
                       name, e.text);
    } else if (rc != 0) {
        identities_clear_refusal(name);
        problem_report(
            FROM_COMPONENT, CONDITION_CERTIFICATE_UNREADABLE, slice_str(name),
            "Failed to reload changed certificates, keeping the previous ones for %s: %s", name,
            e.text);
    } else if (changed) {
        identities_clear_problems(name);
        log_info("agent.tls", "Reloaded certificates: port=%s", name);
    }
}

static int64_t ends_s(struct tls_identity *i)
{
    return i == NULL ? INT64_MAX : tls_identity_ends_s(i);
}

/* Everything that expires at one port. */
struct port_expiry {
    const char *port;
    int64_t own_s;
    struct tls_expiry chain;
    struct tls_expiry crl;
};

static struct port_expiry port_expiry_read(struct tls_identity *i, const char *port)
{
    /* The chain is read first, so that it never seems to expire before the certificate itself. */
    const struct tls_expiry chain = tls_chain_expiry(i);
    return (struct port_expiry){port, ends_s(i), chain, tls_crl_expiry(i)};
}

/* Nearer expiries are problems (agent/status/). */
static void log_distant_expiry(const struct config_certificates *c, const struct port_expiry *p)
{
    const int64_t days = p->chain.left_s / DAY_S;
    if (c->enabled && days < c->info_days && days >= c->warning_days && days >= c->critical_days) {
        log_info("agent.tls", "%s expires soon: port=%s days=%lld subject=\"%s\"",
                 p->chain.left_s < p->own_s ? "A CA certificate" : "The certificate", p->port,
                 (long long)days, p->chain.name);
    }
}

/* The series begins with the first certificate: 0 would mean that one has ended. */
static void measure_end(const struct config *c, const char *name, const char *help, int64_t left_s)
{
    const struct metric_spec spec = {
        METRIC_GAUGE,
        name,
        help,
        {{"datacenter", c->datacenter}, {"node", c->node_name}},
    };
    if (c->certificates.enabled && left_s != INT64_MAX) {
        metrics_gauge_set(metrics_declare(&spec), (double)left_s);
    }
}

static int64_t least(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static void measure_ends(struct identities *all,
                         const struct port_expiry *rpc,
                         const struct port_expiry *https)
{
    measure_end(all->config, "consul.agent.tls.cert.expiry",
                "Seconds until the first of the agent's certificates expires.",
                least(rpc->own_s, https->own_s));
    measure_end(
        all->config, "rollcall.tls.chain_expiry",
        "Seconds until a certificate, intermediate or CA that the agent depends on expires.",
        least(rpc->chain.left_s, https->chain.left_s));
    /* A series cannot be removed, and must not stay negative when the last CRL is. */
    const int64_t crl_s = least(rpc->crl.left_s, https->crl.left_s);
    all->had_crl = all->had_crl || crl_s != INT64_MAX;
    measure_end(all->config, "rollcall.tls.crl_expiry",
                "Seconds until the next update of a certificate revocation list is due.",
                all->had_crl ? least(crl_s, INT32_MAX) : INT64_MAX);
}

/* A certificate that the server port refuses would also break the clients of the other ports. */
static void refresh_after_rpc(struct identities *all, struct tls_identity *i, const char *name)
{
    if (i != NULL && !tls_identity_holds_back(all->rpc, i)) {
        refresh_one(i, name);
    }
}

void identities_reread(struct identities *all)
{
    refresh_one(all->rpc, "internal_rpc");
    refresh_after_rpc(all, all->checks, "checks");
    refresh_after_rpc(all, all->https, "https");
    refresh_after_rpc(all, all->dns, "dns_tls");
    refresh_after_rpc(all, all->xds, "xds_tls");
}

struct tls_identity *identities_find_https(const struct identities *all,
                                           const struct config *c,
                                           const char **port)
{
    /* DNS is last, because it never verifies clients. */
    const struct {
        const char *port;
        struct tls_identity *identity;
    } rows[] = {{"https", all->https}, {"xds_tls", all->xds}, {"dns_tls", all->dns}};
    for (size_t i = 0; !c->https.automatic && i < sizeof rows / sizeof rows[0]; i++) {
        if (rows[i].identity != NULL) {
            *port = rows[i].port;
            return rows[i].identity;
        }
    }
    *port = "https";
    return NULL;
}

void identities_refresh(struct identities *all)
{
    const struct config *c = all->config;
    uint64_t now_ms = clock_mono_ms();
    identities_reread(all);
    /* The other identities use the same files. An automatic certificate always expires soon. */
    const struct port_expiry rpc =
        port_expiry_read(c->rpc.automatic ? NULL : all->rpc, "internal_rpc");
    const char *port;
    struct tls_identity *identity = identities_find_https(all, c, &port);
    const struct port_expiry https = port_expiry_read(identity, port);
    const struct config_certificates *limits = &all->config->certificates;
    measure_ends(all, &rpc, &https);
    if (now_ms >= all->warn_ms) {
        all->warn_ms = now_ms + DAY_S * 1000;
        log_distant_expiry(limits, &rpc);
        log_distant_expiry(limits, &https);
    }
}

void identities_close(struct identities *all)
{
    tls_identity_free(all->https);
    tls_identity_free(all->dns);
    tls_identity_free(all->xds);
    tls_identity_free(all->checks);
    tls_identity_free(all->rpc);
    *all = (struct identities){.rpc = NULL};
}
