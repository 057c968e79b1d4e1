/* c-ares tells which sockets it wants watched; each gets a uv_poll of its own. Its time-outs hang
 * on one timer of the schedule. c-ares cannot cancel one query: a given-up look-up leaves its job
 * behind, without a request, until c-ares is done with it; so the jobs are what is counted and
 * bounded.
 *
 * c-ares may answer inside ares_getaddrinfo() (names from /etc/hosts). A job therefore only notes
 * the answer, and its timer, due at once, delivers it.
 *
 * c-ares reads /etc/resolv.conf once for each channel. When that file is another one than then, a
 * new channel takes the place of the old one, and what was under way is asked again: the name
 * servers of before may be gone. */
#include "healthcheck/probes/resolve_ares.h"

#include <ares.h>
#include <arpa/inet.h>
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/list.h"
#include "base/log/log.h"
#include "base/net/url.h"
#include "healthcheck/probes/loop_uv.h"

/* What tells one content of a file from another. */
struct edition {
    struct timespec modified;
    ino_t inode;
    off_t size; /* -1: there is no such file */
};

struct hc_resolver {
    struct hc_loop *loop;
    ares_channel channel;
    struct edition conf; /* of /etc/resolv.conf, when the channel was made */
    bool renewing;       /* the old channel ends */
    struct hc_timer timer;
    struct list polls;
    struct list jobs;
    unsigned n_jobs;
};

struct hc_lookup_job {
    struct list link;
    struct hc_resolver *resolver;
    struct hc_lookup *request; /* NULL: given up */
    struct hc_timer deliver;
    int status;
    bool again; /* the channel ended before there was an answer */
    uint16_t port;
    char host[URL_HOST_MAX + 1];
};

/* A socket of c-ares. */
struct poll {
    uv_poll_t handle;
    struct list link;
    struct hc_resolver *resolver;
    ares_socket_t fd;
};

void hc_addr_text(const union hc_addr *addr, char out[HC_ADDR_TEXT])
{
    char ip[INET6_ADDRSTRLEN] = "";
    if (addr->any.sa_family == AF_INET6) {
        (void)inet_ntop(AF_INET6, &addr->v6.sin6_addr, ip, sizeof ip); /* fits by its constant */
        (void)snprintf(out, HC_ADDR_TEXT, "[%s]:%u", ip, (unsigned)ntohs(addr->v6.sin6_port));
    } else {
        (void)inet_ntop(AF_INET, &addr->v4.sin_addr, ip, sizeof ip); /* as above */
        (void)snprintf(out, HC_ADDR_TEXT, "%s:%u", ip, (unsigned)ntohs(addr->v4.sin_port));
    }
}

bool hc_addr_literal(struct slice host, uint16_t port, struct hc_addrs *out)
{
    char text[INET6_ADDRSTRLEN + 1];
    if (host.len == 0) {
        host = SLICE_LIT("127.0.0.1");
    }
    if (host.len >= sizeof text) {
        return false;
    }
    memcpy(text, host.p, host.len);
    text[host.len] = '\0';
    union hc_addr *addr = &out->a[0];
    *addr = (union hc_addr){.v6 = {0}};
    out->n = 1;
    if (inet_pton(AF_INET, text, &addr->v4.sin_addr) == 1) {
        addr->v4.sin_family = AF_INET;
        addr->v4.sin_port = htons(port);
        return true;
    }
    if (inet_pton(AF_INET6, text, &addr->v6.sin6_addr) == 1) {
        addr->v6.sin6_family = AF_INET6;
        addr->v6.sin6_port = htons(port);
        return true;
    }
    out->n = 0;
    return false;
}

/* Wake c-ares when it next wants to look at its time-outs. */
static void resolver_set_timer(struct hc_resolver *resolver)
{
    struct timeval max = {.tv_sec = HC_LOOKUP_TRY_MS / 1000};
    struct timeval tv;
    if (resolver->n_jobs == 0) {
        hc_schedule_clear(&resolver->loop->schedule, &resolver->timer);
        return;
    }
    const struct timeval *t = ares_timeout(resolver->channel, &max, &tv);
    uint64_t wait = (uint64_t)t->tv_sec * 1000000000 + (uint64_t)t->tv_usec * 1000;
    hc_schedule_set(&resolver->loop->schedule, &resolver->timer, hc_loop_now() + wait);
}

static void on_timeout(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_resolver *resolver = container_of(timer, struct hc_resolver, timer);
    ares_process_fd(resolver->channel, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
    resolver_set_timer(resolver);
}

static void on_poll(uv_poll_t *handle, int status, int events)
{
    struct poll *poll = container_of(handle, struct poll, handle);
    struct hc_resolver *resolver = poll->resolver;
    bool both = status < 0; /* let c-ares find the error itself */
    ares_process_fd(resolver->channel, both || (events & UV_READABLE) ? poll->fd : ARES_SOCKET_BAD,
                    both || (events & UV_WRITABLE) ? poll->fd : ARES_SOCKET_BAD);
    resolver_set_timer(resolver); /* @p may be closed by now */
}

static void on_poll_closed(uv_handle_t *handle)
{
    free(container_of(handle, struct poll, handle));
}

static void poll_close(struct poll *poll)
{
    list_remove(&poll->link);
    uv_close((uv_handle_t *)&poll->handle, on_poll_closed);
}

/* c-ares opened, closed or wants to watch @fd. Without memory the socket goes unwatched, and the
 * look-up times out. */
static void on_socket(void *arg, ares_socket_t fd, int readable, int writable)
{
    struct hc_resolver *resolver = arg;
    struct poll *found = NULL;
    for (struct list *i = resolver->polls.next; i != &resolver->polls && found == NULL;
         i = i->next) {
        struct poll *poll = container_of(i, struct poll, link);
        found = poll->fd == fd ? poll : NULL;
    }
    if (!readable && !writable) {
        if (found != NULL) {
            poll_close(found);
        }
        return;
    }
    if (found == NULL) {
        found = calloc(1, sizeof *found);
        if (found == NULL) {
            return;
        }
        if (uv_poll_init(&resolver->loop->uv, &found->handle, fd) != 0) {
            free(found);
            return;
        }
        found->resolver = resolver;
        found->fd = fd;
        list_push(&resolver->polls, &found->link);
    }
    (void)uv_poll_start(&found->handle, (readable ? UV_READABLE : 0) | (writable ? UV_WRITABLE : 0),
                        on_poll); /* fails only for a closing handle */
}

static void job_free(struct hc_lookup_job *job)
{
    struct hc_resolver *resolver = job->resolver;
    hc_schedule_clear(&resolver->loop->schedule, &job->deliver);
    list_remove(&job->link);
    assert(resolver->n_jobs > 0);
    resolver->n_jobs--;
    free(job);
}

static void on_deliver(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_lookup_job *job = container_of(timer, struct hc_lookup_job, deliver);
    struct hc_lookup *lookup = job->request;
    int status = job->status;
    job_free(job);
    if (lookup != NULL) {
        lookup->job = NULL;
        lookup->done(lookup, status); /* our last touch of the request */
    }
}

static void lookup_take_addresses(struct hc_lookup *lookup, const struct ares_addrinfo *ai)
{
    for (const struct ares_addrinfo_node *n = ai->nodes; n != NULL; n = n->ai_next) {
        if (lookup->addrs.n == HC_ADDRS_MAX) {
            return;
        }
        union hc_addr *addr = &lookup->addrs.a[lookup->addrs.n];
        if (n->ai_family == AF_INET && n->ai_addrlen >= sizeof addr->v4) {
            memcpy(&addr->v4, n->ai_addr, sizeof addr->v4);
            lookup->addrs.n++;
        } else if (n->ai_family == AF_INET6 && n->ai_addrlen >= sizeof addr->v6) {
            memcpy(&addr->v6, n->ai_addr, sizeof addr->v6);
            lookup->addrs.n++;
        }
    }
}

static void on_answer(void *arg, int status, int timeouts, struct ares_addrinfo *ai)
{
    (void)timeouts;
    struct hc_lookup_job *job = arg;
    struct hc_lookup *lookup = job->request;
    if (status == ARES_SUCCESS && lookup != NULL) {
        lookup_take_addresses(lookup, ai);
    }
    if (ai != NULL) {
        ares_freeaddrinfo(ai);
    }
    if (status == ARES_EDESTRUCTION) {
        if (lookup != NULL && job->resolver->renewing) {
            job->again = true;
        } else {
            job_free(job);
        }
        return;
    }
    if (lookup != NULL && lookup->addrs.n > 0) {
        job->status = 0;
    } else if (lookup != NULL && status == ARES_ETIMEOUT) {
        job->status = err_set(&lookup->error, E_TIMEOUT, "lookup %s: i/o timeout", job->host);
    } else if (lookup != NULL && (status == ARES_ENOTFOUND || status == ARES_ENODATA ||
                                  status == ARES_EBADNAME || status == ARES_SUCCESS)) {
        job->status = err_set(&lookup->error, E_NOTFOUND, "lookup %s: no such host", job->host);
    } else if (lookup != NULL) {
        job->status =
            err_set(&lookup->error, E_IO, "lookup %s: %s", job->host, ares_strerror(status));
    }
    hc_schedule_set(&job->resolver->loop->schedule, &job->deliver, 0);
}

static void job_ask(struct hc_lookup_job *job)
{
    const struct ares_addrinfo_hints hints = {
        .ai_family = AF_UNSPEC,
        .ai_socktype = SOCK_STREAM,
        .ai_flags = ARES_AI_NUMERICSERV,
    };
    char service[6];
    (void)snprintf(service, sizeof service, "%u", (unsigned)job->port);
    job->again = false;
    ares_getaddrinfo(job->resolver->channel, job->host, service, &hints, on_answer, job);
}

/* ---- the channel ---- */

static struct edition edition_now(void)
{
    struct stat st;
    return stat("/etc/resolv.conf", &st) != 0
               ? (struct edition){.size = -1}
               : (struct edition){.modified = st.st_mtim, .inode = st.st_ino, .size = st.st_size};
}

static bool edition_eq(const struct edition *a, const struct edition *b)
{
    return a->modified.tv_sec == b->modified.tv_sec && a->modified.tv_nsec == b->modified.tv_nsec &&
           a->inode == b->inode && a->size == b->size;
}

/* Returns c-ares' status. */
static int channel_new(struct hc_resolver *resolver, ares_channel *out)
{
    struct ares_options o = {
        .timeout = HC_LOOKUP_TRY_MS,
        .tries = HC_LOOKUP_TRIES,
        .sock_state_cb = on_socket,
        .sock_state_cb_data = resolver,
    };
    int mask = ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_SOCK_STATE_CB;
#ifdef ARES_OPT_QUERY_CACHE /* later versions remember answers, unless told for how long: 0 s */
    mask |= ARES_OPT_QUERY_CACHE;
#endif
    return ares_init_options(out, &o, mask);
}

static void resolver_renew(struct hc_resolver *resolver, const struct edition *conf)
{
    ares_channel channel;
    resolver->conf = *conf; /* also after a failure: the next change tries again */
    if (channel_new(resolver, &channel) != ARES_SUCCESS) {
        log_warn(
            "agent",
            "/etc/resolv.conf changed but cannot be loaded, keeping the previous name servers");
        return;
    }
    resolver->renewing = true;
    ares_destroy(resolver->channel); /* its sockets close, its jobs are marked */
    resolver->renewing = false;
    while (!list_empty(&resolver->polls)) {
        poll_close(container_of(resolver->polls.next, struct poll, link));
    }
    resolver->channel = channel;
    struct list *at = resolver->jobs.next;
    while (at != &resolver->jobs) {
        struct hc_lookup_job *job = container_of(at, struct hc_lookup_job, link);
        at = at->next;
        if (job->again) {
            job_ask(job); /* frees no job: the channel lives */
        }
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
    const struct edition conf = edition_now();
    if (!edition_eq(&conf, &resolver->conf)) {
        resolver_renew(resolver, &conf);
    }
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
    hc_timer_init(&job->deliver, on_deliver);
    list_push(&resolver->jobs, &job->link);
    resolver->n_jobs++;
    lookup->job = job;
    lookup->addrs.n = 0;
    job_ask(job);
    resolver_set_timer(resolver);
    return 0;
}

void hc_lookup_cancel(struct hc_lookup *lookup)
{
    if (lookup->job != NULL) {
        lookup->job->request = NULL;
        lookup->job = NULL;
    }
}

int hc_resolver_new(struct hc_resolver **out, struct hc_loop *loop, struct errmsg *e)
{
    struct hc_resolver *resolver = calloc(1, sizeof *resolver);
    if (resolver == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    resolver->loop = loop;
    list_init(&resolver->polls);
    list_init(&resolver->jobs);
    hc_timer_init(&resolver->timer, on_timeout);
    resolver->conf = edition_now(); /* first: a change while the channel reads it is seen later */
    int rc = ares_library_init(ARES_LIB_INIT_ALL);
    if (rc == ARES_SUCCESS) {
        rc = channel_new(resolver, &resolver->channel);
        if (rc != ARES_SUCCESS) {
            ares_library_cleanup();
        }
    }
    if (rc != ARES_SUCCESS) {
        free(resolver);
        return err_set(e, rc == ARES_ENOMEM ? E_NOMEM : E_IO, "resolver: %s", ares_strerror(rc));
    }
    *out = resolver;
    return 0;
}

void hc_resolver_free(struct hc_resolver *resolver)
{
    if (resolver == NULL) {
        return;
    }
    ares_destroy(resolver->channel);       /* ends every query of c-ares and closes its sockets */
    while (!list_empty(&resolver->jobs)) { /* answered, but not yet delivered */
        struct hc_lookup_job *job = container_of(resolver->jobs.next, struct hc_lookup_job, link);
        assert(job->request == NULL);
        job_free(job);
    }
    while (!list_empty(&resolver->polls)) {
        poll_close(container_of(resolver->polls.next, struct poll, link));
    }
    hc_schedule_clear(&resolver->loop->schedule, &resolver->timer);
    ares_library_cleanup();
    free(resolver);
}
