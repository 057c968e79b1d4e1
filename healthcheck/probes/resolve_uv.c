/* A lookup is three nested iterations, each of which continues from a callback:
 *
 *   sources      /etc/hosts and DNS, in the order of nsswitch.conf
 *   candidates   the name itself and the name in each search domain (glibc's resolv/res_query.c)
 *   attempts     each name server, `attempts` times (resolv/res_send.c)
 *
 * A resolver library is not used, because the search and failover rules of c-ares differ from
 * glibc's and between its versions. getaddrinfo() itself blocks and cannot be canceled.
 *
 * Each lookup first checks whether the files have changed. A changed resolv.conf restarts the
 * lookups in progress, because their name servers may be gone. */
#include "healthcheck/probes/resolve_uv.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <resolv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/list.h"
#include "base/log/log.h"
#include "base/net/url.h"
#include "healthcheck/probes/loop_uv.h"
#include "healthcheck/probes/resolve_config.h"
#include "healthcheck/probes/resolve_exchange_uv.h"
#include "healthcheck/probes/resolve_sort.h"

enum { FILE_SIZE_MAX = 16 << 20 }; /* the rest of a file is ignored */

struct cached_file {
    const char *path;
    struct stat status; /* zero if the file does not exist */
    char *text;
    size_t size;
};

struct hc_resolver {
    struct hc_loop *loop;
    struct cached_file resolv_conf;
    struct cached_file nsswitch;
    struct cached_file hosts;
    struct cached_file aliases; /* its path is NULL without HOSTALIASES */
    char hostname[HOST_NAME_MAX + 1];
    struct hc_resolv_conf conf; /* points into `resolv_conf` and `hostname` */
    unsigned rotation;
    struct list jobs;
    unsigned n_jobs;
};

/* The reason why a candidate has no addresses. */
enum failure {
    FAILURE_NO_NAME,
    FAILURE_NO_DATA,
    FAILURE_INVALID_NAME,
    FAILURE_SERVFAIL,
    FAILURE_REJECTED, /* any other error response */
    FAILURE_TIMEOUT,
    FAILURE_UNREACHABLE,
    FAILURE_NO_ATTEMPTS,
};

enum search_phase {
    PHASE_NAME_FIRST, /* the name itself, before the search list */
    PHASE_DOMAINS,
    PHASE_NAME_LAST, /* the name itself, as the last candidate */
};

struct search {
    char name[URL_HOST_MAX + 1];
    enum search_phase phase;
    unsigned next_domain;
    bool name_queried;     /* without a search domain */
    bool failure_is_final; /* later candidates do not replace `failure` */
    enum failure failure;  /* for the error message */
    int error;             /* the errno value for FAILURE_UNREACHABLE */
};

/* The progress of the current candidate through the name servers. */
struct attempts {
    unsigned first_server;
    unsigned index; /* from 0 to `limit` */
    unsigned limit;
    bool tcp;
    enum failure failure;
};

struct hc_lookup_job {
    struct list link;
    struct hc_resolver *resolver;
    struct hc_lookup *request;
    struct hc_timer start;
    enum hc_host_source sources[HC_HOST_SOURCES_MAX];
    unsigned next_source;
    struct search search;
    struct attempts attempts;
    struct hc_exchange exchange;
    uint16_t port;
    char host[URL_HOST_MAX + 1];
};

bool hc_addr_literal(struct slice host, uint16_t port, struct hc_addrs *out)
{
    const bool is_any = slice_is(host, "::"); /* as in Go, it also reaches an IPv4 listener */
    const struct slice text = host.len == 0 ? SLICE_LIT("127.0.0.1") : slice_before_nul(host);
    out->a[0] = out->a[1] = (union hc_addr){.v6 = {0}};
    out->n = host.len <= IP_TEXT_SIZE && sockaddr_parse(text, port, &out->a[0]);
    out->n += is_any && sockaddr_parse(SLICE_LIT("0.0.0.0"), port, &out->a[1]);
    return out->n > 0;
}

static struct slice file_text(const struct cached_file *file)
{
    return file->text == NULL ? SLICE_LIT("") : slice_of(file->text, file->size);
}

static bool same_version(const struct stat *a, const struct stat *b)
{
    return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_size == b->st_size &&
           a->st_ctim.tv_sec == b->st_ctim.tv_sec && a->st_ctim.tv_nsec == b->st_ctim.tv_nsec;
}

/* Reads at most @size bytes of the file into @text. Returns their number, or -1 with errno. */
static ssize_t file_read_text(const char *path, char *text, size_t size)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) {
        return errno == EACCES || errno == EPERM ? 0 : -1; /* glibc treats it as empty */
    }
    const ssize_t count = read(fd, text, size);
    (void)close(fd); /* nothing was written */
    return count;
}

/* Reads the file again if it has changed, and returns whether it did. A missing file is empty.
 * After an error, the previous text remains and the next call tries again. */
static bool file_refresh(struct cached_file *file)
{
    struct stat status;
    if (file->path == NULL || stat(file->path, &status) != 0 || !S_ISREG(status.st_mode)) {
        status = (struct stat){0};
    }
    if (same_version(&status, &file->status)) {
        return false;
    }
    const size_t size = status.st_size < FILE_SIZE_MAX ? (size_t)status.st_size : FILE_SIZE_MAX;
    char *text = NULL;
    ssize_t count = 0;
    if (size > 0) {
        text = malloc(size);
        count = text == NULL ? -1 : file_read_text(file->path, text, size);
    }
    if (count < 0) {
        free(text);
        return false;
    }
    free(file->text);
    file->text = text;
    file->size = (size_t)count;
    file->status = status;
    return true;
}

static void parse_resolv_conf(struct hc_resolver *resolver)
{
    if (gethostname(resolver->hostname, sizeof resolver->hostname) != 0) {
        resolver->hostname[0] = '\0';
    }
    const struct hc_resolv_environment environment = {
        .localdomain = secure_getenv("LOCALDOMAIN"),
        .res_options = secure_getenv("RES_OPTIONS"),
        .hostname = resolver->hostname,
    };
    hc_resolv_conf_parse(&resolver->conf, file_text(&resolver->resolv_conf), &environment);
}

static void job_free(struct hc_lookup_job *job)
{
    struct hc_resolver *resolver = job->resolver;
    hc_exchange_stop(&job->exchange);
    hc_schedule_clear(&resolver->loop->schedule, &job->start);
    list_remove(&job->link);
    assert(resolver->n_jobs > 0);
    resolver->n_jobs--;
    job->request->job = NULL;
    free(job);
}

/* Delivers @count addresses and frees @job. */
static void job_succeed(struct hc_lookup_job *job, union hc_addr *addrs, unsigned count)
{
    struct hc_lookup *lookup = job->request;
    for (unsigned i = 0; i < count; i++) {
        sockaddr_set_port(&addrs[i], job->port);
    }
    hc_addrs_sort(addrs, count);
    lookup->addrs.n = count < HC_ADDRS_MAX ? count : HC_ADDRS_MAX;
    memcpy(lookup->addrs.a, addrs, lookup->addrs.n * sizeof *addrs);
    job_free(job);
    lookup->done(lookup, 0); /* our last touch of the request */
}

/* Delivers the error of the search, in the words of Go's resolver, and frees @job. */
static void job_fail(struct hc_lookup_job *job)
{
    struct hc_lookup *lookup = job->request;
    struct errmsg *e = &lookup->error;
    int status = E_IO;
    switch (job->search.failure) {
        case FAILURE_NO_NAME:
        case FAILURE_NO_DATA:
        case FAILURE_INVALID_NAME:
            status = err_set(e, E_NOTFOUND, "lookup %s: no such host", job->host);
            break;
        case FAILURE_SERVFAIL:
        case FAILURE_REJECTED:
            status = err_set(e, E_IO, "lookup %s: server misbehaving", job->host);
            break;
        case FAILURE_TIMEOUT:
            /* Not E_TIMEOUT, which a probe reports as the expiry of its own timeout. */
            status = err_set(e, E_IO, "lookup %s: i/o timeout", job->host);
            break;
        case FAILURE_NO_ATTEMPTS:
            status =
                err_set(e, E_IO, "lookup %s: DNS is disabled by the option attempts:0", job->host);
            break;
        case FAILURE_UNREACHABLE:
            status = err_set(e, E_IO, "lookup %s: cannot reach a name server: %s", job->host,
                             uv_strerror(-job->search.error));
            break;
    }
    job_free(job);
    lookup->done(lookup, status); /* our last touch of the request */
}

static void query_server(struct hc_lookup_job *job)
{
    const struct hc_resolv_conf *conf = &job->resolver->conf;
    struct attempts *attempts = &job->attempts;
    const unsigned server = (attempts->first_server + attempts->index) % conf->n_servers;
    if (attempts->tcp) { /* the current pass through the servers is the last */
        attempts->limit = ((attempts->index / conf->n_servers) + 1) * conf->n_servers;
    }
    hc_exchange_start(&job->exchange, &conf->servers[server], attempts->tcp,
                      hc_resolv_conf_timeout_ms(conf, server));
}

/* Starts to query the name in @domain, which may be empty. Returns false if the combined name is
 * invalid. */
static bool query_candidate(struct hc_lookup_job *job, struct slice domain)
{
    struct hc_resolver *resolver = job->resolver;
    const struct hc_resolv_conf *conf = &resolver->conf;
    char candidate[NS_MAXDNAME];
    const int length = snprintf(candidate, sizeof candidate, "%s%s%.*s", job->search.name,
                                domain.len > 0 ? "." : "", (int)domain.len, domain.p);
    if (length < 0 || (size_t)length >= sizeof candidate ||
        !hc_exchange_prepare(&job->exchange, candidate, conf)) {
        return false;
    }
    job->attempts = (struct attempts){
        .first_server = conf->rotate ? resolver->rotation++ % conf->n_servers : 0,
        .limit = conf->attempts * conf->n_servers,
        .tcp = conf->use_vc,
        .failure = FAILURE_UNREACHABLE,
    };
    query_server(job);
    return true;
}

/* Keeps the failure that the error message reports: that of the name itself if it was queried
 * first, else the last one. No later NXDOMAIN hides a server's failure or an existing name. */
static void search_record(struct search *search, enum failure failure)
{
    if (!search->failure_is_final) {
        search->failure = failure;
        search->failure_is_final = search->phase == PHASE_NAME_FIRST ||
                                   failure == FAILURE_NO_DATA || failure == FAILURE_SERVFAIL;
    }
}

/* Queries the name itself as the last candidate, if it is due. Returns whether it started to. */
static bool search_name_last(struct hc_lookup_job *job)
{
    const struct hc_resolv_conf *conf = &job->resolver->conf;
    const bool forbidden =
        conf->no_tld_query && conf->n_search > 0 && strchr(job->search.name, '.') == NULL;
    job->search.phase = PHASE_NAME_LAST;
    return !job->search.name_queried && !forbidden && query_candidate(job, SLICE_LIT(""));
}

/* Queries the next search domain or else the name itself. Returns false if neither remains. */
static bool search_next_domain(struct hc_lookup_job *job)
{
    const struct hc_resolv_conf *conf = &job->resolver->conf;
    struct search *search = &job->search;
    search->phase = PHASE_DOMAINS;
    if (search->next_domain < conf->n_search) {
        struct slice domain = conf->search[search->next_domain++];
        if (slice_starts(domain, SLICE_LIT("."))) {
            domain = slice_from(domain, 1);
        }
        search->name_queried = search->name_queried || domain.len == 0;
        if (query_candidate(job, domain)) {
            return true;
        }
        search_record(search, FAILURE_INVALID_NAME); /* which ends the search list */
    }
    return search_name_last(job);
}

/* Continues after a candidate has failed. Returns false if the search is over. */
static bool search_continue(struct hc_lookup_job *job, enum failure failure)
{
    search_record(&job->search, failure);
    switch (job->search.phase) {
        case PHASE_NAME_FIRST:
            return search_next_domain(job);
        case PHASE_DOMAINS:
            if (failure == FAILURE_NO_NAME || failure == FAILURE_NO_DATA ||
                failure == FAILURE_SERVFAIL) {
                return search_next_domain(job);
            }
            return failure != FAILURE_UNREACHABLE && search_name_last(job);
        case PHASE_NAME_LAST:
            break;
    }
    return false;
}

/* Sets the name to search for, which HOSTALIASES can replace. Returns false if it is invalid. */
static bool search_set_name(struct hc_lookup_job *job)
{
    struct cached_file *aliases = &job->resolver->aliases;
    struct slice name = slice_str(job->host);
    if (name.len == 0 || res_hnok(job->host) == 0) {
        return false;
    }
    if (strchr(job->host, '.') == NULL) {
        (void)file_refresh(aliases); /* the text is used either way */
        const struct slice alias = hc_host_alias_find(file_text(aliases), name);
        name = alias.len > 0 ? alias : name;
    }
    if (name.len >= sizeof job->search.name) {
        return false;
    }
    memcpy(job->search.name, name.p, name.len);
    job->search.name[name.len] = '\0';
    return true;
}

/* Queries the first candidate. Returns false if there is none. */
static bool search_start(struct hc_lookup_job *job)
{
    const struct hc_resolv_conf *conf = &job->resolver->conf;
    struct search *search = &job->search;
    if (!search_set_name(job)) {
        return false;
    }
    if (conf->attempts == 0) {
        search->failure = FAILURE_NO_ATTEMPTS;
        return false;
    }
    unsigned dots = 0;
    bool absolute = false;
    for (const char *c = search->name; *c != '\0'; c++) {
        absolute = *c == '.';
        dots += absolute ? 1 : 0;
    }
    if (!absolute && dots < conf->ndots) {
        return search_next_domain(job);
    }
    search->phase = absolute ? PHASE_NAME_LAST : PHASE_NAME_FIRST;
    search->name_queried = true;
    return query_candidate(job, SLICE_LIT(""));
}

static void find_in_hosts(struct hc_lookup_job *job, struct hc_addrs *addrs)
{
    /* These entries apply in a container without /etc/hosts (RFC 6761, section 6.3). */
    static const char builtin[] = "127.0.0.1 localhost\n::1 localhost\n";
    (void)file_refresh(&job->resolver->hosts); /* the text is used either way */
    hc_hosts_find(file_text(&job->resolver->hosts), slice_str(job->host), addrs);
    if (addrs->n == 0) {
        hc_hosts_find(slice_str(builtin), slice_str(job->host), addrs);
    }
}

/* Tries the remaining sources. @job may be freed on return. */
static void job_next_source(struct hc_lookup_job *job)
{
    while (job->next_source < HC_HOST_SOURCES_MAX) {
        const enum hc_host_source source = job->sources[job->next_source++];
        if (source == HC_SOURCE_DNS && search_start(job)) {
            return;
        }
        struct hc_addrs addrs = {0};
        if (source == HC_SOURCE_FILES) {
            find_in_hosts(job, &addrs);
        }
        if (addrs.n > 0) {
            job_succeed(job, addrs.a, addrs.n);
            return;
        }
    }
    job_fail(job);
}

static void on_candidate_failed(struct hc_lookup_job *job, enum failure failure)
{
    if (!search_continue(job, failure)) {
        job_next_source(job);
    }
}

static void on_answered(struct hc_lookup_job *job)
{
    const struct hc_dns_response *a = &job->exchange.responses[HC_QUERY_A];
    const struct hc_dns_response *aaaa = &job->exchange.responses[HC_QUERY_AAAA];
    const unsigned rcode = a->rcode == ns_r_noerror ? aaaa->rcode : a->rcode;
    if (a->addrs.n + aaaa->addrs.n > 0) {
        union hc_addr addrs[HC_SORTED_ADDRS_MAX];
        memcpy(addrs, a->addrs.a, a->addrs.n * sizeof *addrs);
        memcpy(addrs + a->addrs.n, aaaa->addrs.a, aaaa->addrs.n * sizeof *addrs);
        job_succeed(job, addrs, a->addrs.n + aaaa->addrs.n);
    } else if (a->has_answers || aaaa->has_answers) { /* a CNAME without addresses */
        job->search.failure = FAILURE_NO_DATA;
        job_next_source(job);
    } else if (rcode == ns_r_noerror || rcode == ns_r_nxdomain) {
        on_candidate_failed(job, rcode == ns_r_noerror ? FAILURE_NO_DATA : FAILURE_NO_NAME);
    } else {
        on_candidate_failed(job, rcode == ns_r_servfail ? FAILURE_SERVFAIL : FAILURE_REJECTED);
    }
}

static void on_exchange_done(struct hc_exchange *exchange, enum hc_exchange_result result)
{
    struct hc_lookup_job *job = container_of(exchange, struct hc_lookup_job, exchange);
    struct attempts *attempts = &job->attempts;
    /* The last error response decides how the search continues, also if later servers time out. */
    switch (result) {
        case HC_EXCHANGE_ANSWERED:
            on_answered(job);
            return;
        case HC_EXCHANGE_TRUNCATED:
            attempts->tcp = true;
            attempts->failure = FAILURE_UNREACHABLE;
            query_server(job);
            return;
        case HC_EXCHANGE_REJECTED:
            attempts->failure =
                exchange->rcode == ns_r_servfail ? FAILURE_SERVFAIL : FAILURE_REJECTED;
            break;
        case HC_EXCHANGE_TIMEOUT:
            if (attempts->failure == FAILURE_UNREACHABLE) {
                attempts->failure = FAILURE_TIMEOUT;
            }
            break;
        case HC_EXCHANGE_SOCKET_ERROR:
            job->search.error = exchange->error;
            if (attempts->tcp && exchange->error == ECONNRESET) { /* the server was reached */
                attempts->failure = FAILURE_REJECTED;
            }
            break;
    }
    if (++attempts->index < attempts->limit) {
        query_server(job);
    } else {
        on_candidate_failed(job, attempts->failure);
    }
}

static void on_start(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_lookup_job *job = container_of(timer, struct hc_lookup_job, start);
    union hc_addr addr;
    if (hc_addr_parse_numeric(slice_str(job->host), &addr)) {
        job_succeed(job, &addr, 1);
        return;
    }
    (void)file_refresh(&job->resolver->nsswitch); /* the text is used either way */
    hc_nsswitch_parse(file_text(&job->resolver->nsswitch), job->sources);
    job->next_source = 0;
    job->search = (struct search){.failure = FAILURE_NO_NAME};
    job_next_source(job);
}

static void follow_resolv_conf(struct hc_resolver *resolver)
{
    if (!file_refresh(&resolver->resolv_conf)) {
        return;
    }
    parse_resolv_conf(resolver);
    for (struct list *link = resolver->jobs.next; link != &resolver->jobs; link = link->next) {
        struct hc_lookup_job *job = container_of(link, struct hc_lookup_job, link);
        hc_exchange_stop(&job->exchange);
        hc_schedule_set(&resolver->loop->schedule, &job->start, 0);
    }
    log_info("agent", "Reloaded /etc/resolv.conf for health checks");
}

int hc_lookup_start(struct hc_resolver *resolver,
                    struct hc_lookup *lookup,
                    struct slice host,
                    uint16_t port)
{
    assert(owner_is_here(&resolver->loop->owner));
    assert(host.len <= URL_HOST_MAX);
    follow_resolv_conf(resolver);
    if (resolver->n_jobs >= HC_LOOKUPS_MAX) {
        return E_FULL;
    }
    struct hc_lookup_job *job = calloc(1, sizeof *job);
    if (job == NULL) {
        return E_NOMEM;
    }
    job->resolver = resolver;
    job->request = lookup;
    job->port = port;
    memcpy(job->host, host.p, host.len);
    hc_exchange_init(&job->exchange, resolver->loop);
    job->exchange.done = on_exchange_done;
    hc_timer_init(&job->start, on_start);
    hc_schedule_set(&resolver->loop->schedule, &job->start, 0);
    list_push(&resolver->jobs, &job->link);
    resolver->n_jobs++;
    lookup->job = job;
    lookup->addrs.n = 0;
    return 0;
}

void hc_lookup_cancel(struct hc_lookup *lookup)
{
    if (lookup->job != NULL) {
        job_free(lookup->job);
    }
}

int hc_resolver_new(struct hc_resolver **out, struct hc_loop *loop, struct errmsg *e)
{
    struct hc_resolver *resolver = calloc(1, sizeof *resolver);
    if (resolver == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    resolver->loop = loop;
    resolver->resolv_conf.path = "/etc/resolv.conf";
    resolver->nsswitch.path = "/etc/nsswitch.conf";
    resolver->hosts.path = "/etc/hosts";
    resolver->aliases.path = secure_getenv("HOSTALIASES");
    list_init(&resolver->jobs);
    (void)file_refresh(&resolver->resolv_conf); /* without the file, the defaults apply */
    parse_resolv_conf(resolver);
    *out = resolver;
    return 0;
}

void hc_resolver_free(struct hc_resolver *resolver)
{
    if (resolver == NULL) {
        return;
    }
    assert(resolver->n_jobs == 0);
    free(resolver->resolv_conf.text);
    free(resolver->nsswitch.text);
    free(resolver->hosts.text);
    free(resolver->aliases.text);
    free(resolver);
}
