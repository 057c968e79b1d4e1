/* Sends 500 requests a second to the example service "hello", without retries, and counts the
 * results. It reports each result to the library.
 *
 *     client-caller PORT PORT PORT
 *
 * For each line on standard input, it prints the counts as JSON. At the end of the input, it
 * finishes its requests, prints the counts and exits.
 *
 * A request times out after 30 s, so that a busy machine causes no failure. After the line
 * "frozen PORT", requests to that port time out after 500 ms. "frozen 0" undoes that. */
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <rollcall.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { INSTANCES = 3, THREADS = 256, RATE = 500, WAIT_MS = 500, WAITS_MAX = 60 };

struct counts {
    unsigned long port;
    atomic_uint succeeded;
    atomic_uint failed_early; /* picked before the first failure was reported */
    atomic_uint failed_late;
};

static struct counts counts[INSTANCES];
static struct rollcall_discovery *hello;
static struct timespec start;
static atomic_uint next_request, failed_picks;
static atomic_ulong frozen_port;
static atomic_bool has_reported_failure, is_stopping;

static bool wait_for(int fd, short events, uint16_t port)
{
    struct pollfd p = {.fd = fd, .events = events};
    for (int n = 0; n < WAITS_MAX; n++) {
        if (poll(&p, 1, WAIT_MS) > 0) {
            return true;
        }
        if (frozen_port == port) {
            break;
        }
    }
    errno = ETIMEDOUT;
    return false;
}

/* Returns true if the instance has sent a complete greeting on the new socket @fd. */
static bool call(int fd, const struct rollcall_instance *i)
{
    static const char request[] = "GET /hello/you HTTP/1.1\r\nHost: hello\r\n\r\n";
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(i->port)};
    if (inet_pton(AF_INET, i->address, &to.sin_addr) != 1 ||
        (connect(fd, (struct sockaddr *)&to, sizeof to) != 0 && errno != EINPROGRESS) ||
        !wait_for(fd, POLLOUT, i->port) ||
        send(fd, request, sizeof request - 1, MSG_NOSIGNAL) < 0) {
        return false;
    }
    char response[512] = "";
    size_t size = 0;
    ssize_t n;
    do {
        const size_t space = sizeof response - 1 - size;
        n = wait_for(fd, POLLIN, i->port) ? recv(fd, response + size, space, 0) : -1;
        size += n > 0 ? (size_t)n : 0;
    } while (n > 0);
    char greeting[64];
    (void)snprintf(greeting, sizeof greeting, "Hello, you! I am hello-%u.\n",
                   i->port); /* It fits. */
    return n == 0 && strstr(response, greeting) != NULL;
}

static struct counts *counts_of(uint16_t port)
{
    for (int n = 0; n < INSTANCES; n++) {
        if (counts[n].port == port) {
            return &counts[n];
        }
    }
    errx(1, "picked the unknown port %u", port);
}

static void send_request(void)
{
    const bool is_late = has_reported_failure;
    const struct rollcall_instance *i;
    struct rollcall_error e;
    if (rollcall_pick(hello, &i, &e) != 0) {
        warnx("%s", e.text);
        failed_picks++;
        return;
    }
    struct counts *of = counts_of(i->port);
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    if (fd < 0) {
        err(1, "cannot create a socket");
    }
    if (call(fd, i)) {
        rollcall_report_call(i, true);
        of->succeeded++;
    } else {
        warn("the call to %s failed", i->id);
        rollcall_report_call(i, false);
        has_reported_failure = true;
        atomic_fetch_add(is_late ? &of->failed_late : &of->failed_early, 1);
    }
    close(fd);
    rollcall_release(i);
}

/* Each request has a fixed time, so a slow response does not reduce the rate. */
static void *send_requests(void *arg)
{
    while (!is_stopping) {
        const unsigned n = next_request++;
        const struct timespec due = {.tv_sec = start.tv_sec + 1 + n / RATE,
                                     .tv_nsec = n % RATE * (1000000000L / RATE)};
        if (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &due, NULL) != 0) {
            errx(1, "cannot wait for the next request");
        }
        send_request();
    }
    return arg;
}

static void print_counts(void)
{
    printf("{\"failed_picks\": %u", failed_picks);
    for (int n = 0; n < INSTANCES; n++) {
        printf(", \"%lu\": {\"succeeded\": %u, \"failed_early\": %u, \"failed_late\": %u}",
               counts[n].port, counts[n].succeeded, counts[n].failed_early, counts[n].failed_late);
    }
    puts("}");
    if (fflush(stdout) != 0) {
        err(1, "cannot print the counts");
    }
}

int main(int argc, char **argv)
{
    if (argc != INSTANCES + 1) {
        errx(2, "usage: client-caller PORT PORT PORT");
    }
    for (int n = 0; n < INSTANCES; n++) {
        counts[n].port = strtoul(argv[n + 1], NULL, 10);
    }
    struct rollcall *c;
    struct rollcall_error e;
    if (rollcall_new(NULL, &c, &e) != 0 ||
        rollcall_discover(c, "hello", NULL, NULL, NULL, &hello, &e) != 0 ||
        rollcall_discovered(hello, 30000, &e) != 0) {
        errx(1, "%s", e.text);
    }
    if (clock_gettime(CLOCK_MONOTONIC, &start) != 0) {
        err(1, "cannot read the clock");
    }
    pthread_t threads[THREADS];
    for (int n = 0; n < THREADS; n++) {
        if (pthread_create(&threads[n], NULL, send_requests, NULL) != 0) {
            errx(1, "cannot start a thread");
        }
    }
    for (char line[64]; fgets(line, sizeof line, stdin) != NULL;) {
        if (strncmp(line, "frozen ", 7) == 0) {
            frozen_port = strtoul(line + 7, NULL, 10);
        }
        print_counts();
    }
    is_stopping = true;
    for (int n = 0; n < THREADS; n++) {
        pthread_join(threads[n], NULL);
    }
    print_counts();
    rollcall_free(c);
    return 0;
}
