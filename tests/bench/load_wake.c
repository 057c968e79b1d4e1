/* The time that the kernel needs to deliver one response on each of many connections.
 *
 * One thread for each core writes the responses and does nothing else, while this thread reads them
 * as the watchers of load_watch.c do. No server can wake that many watchers sooner. */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tests/bench/load.h"

enum { RESPONSE_MAX = 8192, WRITERS_MAX = 16, EVENTS = 256, PAUSE_US = 500000 };

struct writer {
    pthread_t thread;
    const int *sockets;
    unsigned count;
    size_t length;
};

static void *writer_run(void *arg)
{
    static const char response[RESPONSE_MAX];
    const struct writer *writer = arg;
    for (unsigned i = 0; i < writer->count; i++) {
        (void)load_send(writer->sockets[i], response, writer->length); /* the reader times out */
    }
    return NULL;
}

/* Stores the accepted sockets in @sockets, and adds their other ends to @epoll. */
static bool wake_connect(const struct load_options *o, int epoll, int *sockets)
{
    const int one = 1;
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(o->port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    const int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool ok = listener >= 0 &&
              setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one) == 0 &&
              bind(listener, (const struct sockaddr *)&address, sizeof address) == 0 &&
              listen(listener, 1) == 0;
    for (unsigned i = 0; ok && i < o->connections; i++) {
        struct epoll_event event = {.events = EPOLLIN, .data.fd = load_connect(o->port)};
        ok = event.data.fd >= 0 && epoll_ctl(epoll, EPOLL_CTL_ADD, event.data.fd, &event) == 0;
        sockets[i] = ok ? accept(listener, NULL, NULL) : -1;
        ok = sockets[i] >= 0;
    }
    return ok;
}

static bool wake_receive(int epoll, size_t bytes)
{
    while (bytes > 0) {
        char response[RESPONSE_MAX];
        struct epoll_event events[EVENTS];
        const int ready = epoll_wait(epoll, events, EVENTS, LOAD_STUCK_MS);
        if (ready <= 0) {
            return false;
        }
        for (int i = 0; i < ready; i++) {
            const ssize_t received = recv(events[i].data.fd, response, sizeof response, 0);
            bytes -= received > 0 ? (size_t)received : 0;
        }
    }
    return true;
}

static void wake_round(const struct load_options *o, int epoll, const int *sockets, struct tally *t)
{
    struct writer writers[WRITERS_MAX];
    const uint64_t begin_ns = load_now_ns();
    for (unsigned i = 0; i < o->threads; i++) {
        const unsigned first = o->connections * i / o->threads;
        writers[i] = (struct writer){.sockets = sockets + first,
                                     .count = o->connections * (i + 1) / o->threads - first,
                                     .length = (size_t)o->length};
        if (pthread_create(&writers[i].thread, NULL, writer_run, &writers[i]) != 0) {
            abort();
        }
    }
    if (!wake_receive(epoll, (size_t)o->length * o->connections)) {
        tally_fail(t, "some responses did not arrive");
    }
    histogram_add(&t->latency, load_now_ns() - begin_ns);
    t->ops++;
    for (unsigned i = 0; i < o->threads; i++) {
        (void)pthread_join(writers[i].thread, NULL); /* the thread exists */
    }
}

int load_wake(const struct load_options *o)
{
    static struct tally tally;
    int *sockets = calloc(o->connections, sizeof *sockets);
    const int epoll = epoll_create1(EPOLL_CLOEXEC);
    if (o->length <= 0 || o->length > RESPONSE_MAX || sockets == NULL || epoll < 0 ||
        !wake_connect(o, epoll, sockets)) {
        tally_fail(&tally, "cannot open %u connections for %ld bytes", o->connections, o->length);
    }
    for (unsigned round = 0; round < o->rounds && tally.errors == 0; round++) {
        (void)usleep(PAUSE_US); /* watchers have been idle too */
        wake_round(o, epoll, sockets, &tally);
    }
    load_print(&tally, 0, -1, "");
    free(sockets);
    return 0;
}
