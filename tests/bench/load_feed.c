/* Readers of the feed (docs/reference/feed.md): how long after its sending each change is at each of them.
 *
 * Instances of so many services are registered anew, at a rate, each with the time in its Meta. The
 * readers, one after the other, follow these services. Every time that a reader finds counts once.
 * They stay until the end of the input, so that the server can be looked at after the result.
 */
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "tests/bench/load.h"

enum { FEED_EVENTS = 256, FEED_WRITERS = 256, FEED_INSTANCES = 2000, MARK = 5, DIGITS = 19 };

struct feed_reader {
    int fd;
    unsigned kept; /* bytes of a time that came in two pieces */
    char rest[MARK + DIGITS];
};

struct feed_run {
    const struct load_options *o;
    unsigned services;
    uint64_t begin_ns, end_ns;
    uint64_t sent; /* changes, once the writer has ended */
    uint64_t bytes;
    struct tally tally;
    char in[sizeof(((struct feed_reader *)0)->rest) + 256 * 1024];
};

/* Count the times in the @n bytes of run->in that are new to @r. */
static void feed_scan(struct feed_run *run, struct feed_reader *r, size_t n)
{
    static const char mark[] = "\"t\":\"";
    const uint64_t now_ns = load_now_ns();
    const char *at = run->in;
    const char *end = run->in + n;
    const char *found;
    while ((found = memmem(at, (size_t)(end - at), mark, MARK)) != NULL &&
           (size_t)(end - found) >= MARK + DIGITS) {
        const uint64_t sent_ns = strtoull(found + MARK, NULL, 10);
        if (sent_ns >= run->begin_ns && now_ns > sent_ns) {
            histogram_add(&run->tally.latency, now_ns - sent_ns);
            run->tally.ops++;
        }
        at = found + MARK + DIGITS;
    }
    const size_t left = (size_t)(end - at);
    r->kept = left < sizeof r->rest - 1 ? (unsigned)left : (unsigned)sizeof r->rest - 1;
    memcpy(r->rest, end - r->kept, r->kept);
}

static void feed_receive(struct feed_run *run, struct feed_reader *r)
{
    memcpy(run->in, r->rest, r->kept);
    ssize_t n = recv(r->fd, run->in + r->kept, 256 * 1024, 0);
    if (n > 0) {
        run->bytes += load_now_ns() >= run->begin_ns ? (uint64_t)n : 0;
        feed_scan(run, r, r->kept + (size_t)n);
    } else if (n == 0 || errno != EAGAIN) {
        tally_fail(&run->tally, "a stream ended");
        (void)close(r->fd);
        r->fd = -1;
    }
}

static bool feed_change(int fd, unsigned service, unsigned instance)
{
    char body[400];
    char request[600];
    char answers[4096];
    const int n = snprintf(body, sizeof body,
                           "{\"Node\":\"bench\",\"Address\":\"10.0.0.1\",\"Service\":{\"Service\":"
                           "\"s%u\",\"ID\":\"s%u-%u\",\"Port\":80,\"Tags\":[\"v1\"],\"Meta\":{"
                           "\"t\":\"%019llu\"}}}",
                           service, service, instance, (unsigned long long)load_now_ns());
    const int all = snprintf(request, sizeof request,
                             "PUT /v1/catalog/register HTTP/1.1\r\nHost: 127.0.0.1\r\n"
                             "Content-Length: %d\r\n\r\n%s",
                             n, body);
    while (recv(fd, answers, sizeof answers, MSG_DONTWAIT) > 0) {
    }
    return load_send(fd, request, (size_t)all);
}

static void *feed_write(void *arg)
{
    struct feed_run *run = arg;
    int fds[FEED_WRITERS];
    for (unsigned i = 0; i < FEED_WRITERS; i++) {
        fds[i] = load_connect(run->o->port);
    }
    uint64_t next_ns = run->begin_ns;
    for (uint64_t n = 0; next_ns < run->end_ns; n++) {
        const struct timespec at = {.tv_sec = (time_t)(next_ns / 1000000000U),
                                    .tv_nsec = (long)(next_ns % 1000000000U)};
        (void)clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &at, NULL);
        run->sent += feed_change(fds[n % FEED_WRITERS], (unsigned)(n % run->services),
                                 (unsigned)(n / run->services % FEED_INSTANCES));
        next_ns += (uint64_t)(1e9 / run->o->rate);
    }
    (void)sleep(1); /* for the last answers */
    for (unsigned i = 0; i < FEED_WRITERS; i++) {
        (void)close(fds[i]);
    }
    return NULL;
}

static bool feed_open(struct feed_run *run, int epoll, struct feed_reader *r, unsigned service)
{
    char request[200];
    struct epoll_event e = {.events = EPOLLIN, .data.ptr = r};
    const int n =
        snprintf(request, sizeof request,
                 "GET /v1/x/feed?service=s%u HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n", service);
    r->fd = load_connect(run->o->port);
    return r->fd >= 0 && load_send(r->fd, request, (size_t)n) &&
           epoll_ctl(epoll, EPOLL_CTL_ADD, r->fd, &e) == 0;
}

static void feed_turns(struct feed_run *run, int epoll, uint64_t until_ns)
{
    struct epoll_event events[FEED_EVENTS];
    while (load_now_ns() < until_ns) {
        const int n = epoll_wait(epoll, events, FEED_EVENTS, 100);
        for (int i = 0; i < n; i++) {
            feed_receive(run, events[i].data.ptr);
        }
    }
}

int load_feed(const struct load_options *o)
{
    const struct rlimit files = {.rlim_cur = o->connections + FEED_WRITERS + 100U,
                                 .rlim_max = o->connections + FEED_WRITERS + 100U};
    struct feed_run *run = calloc(1, sizeof *run);
    struct feed_reader *all = calloc(o->connections, sizeof *all);
    const int epoll = epoll_create1(EPOLL_CLOEXEC);
    pthread_t writer;
    if (run == NULL || all == NULL || epoll < 0) {
        abort();
    }
    (void)setrlimit(RLIMIT_NOFILE, &files); /* when refused, connecting says so */
    run->o = o;
    run->services = o->rounds;
    run->begin_ns = UINT64_MAX;
    for (unsigned i = 0; i < o->connections; i++) {
        if (!feed_open(run, epoll, &all[i], i % run->services)) {
            tally_fail(&run->tally, "connect: %s", strerror(errno));
        }
    }
    feed_turns(run, epoll, load_now_ns() + (uint64_t)(o->warm_s * 1e9));
    run->begin_ns = load_now_ns();
    run->end_ns = run->begin_ns + (uint64_t)(o->seconds * 1e9);
    const double cpu = load_cpu_s(o->server);
    if (pthread_create(&writer, NULL, feed_write, run) != 0) {
        abort();
    }
    feed_turns(run, epoll, run->end_ns + 1000000000U);
    (void)pthread_join(writer, NULL);
    char more[100];
    (void)snprintf(more, sizeof more, ",\"changes\":%llu,\"bytes\":%llu",
                   (unsigned long long)run->sent, (unsigned long long)run->bytes);
    load_print(&run->tally, o->seconds, load_cpu_s(o->server) - cpu, more);
    (void)fflush(stdout);
    while (getchar() != EOF) {
    }
    for (unsigned i = 0; i < o->connections; i++) {
        (void)close(all[i].fd);
    }
    (void)close(epoll);
    free(all);
    free(run);
    return 0;
}
