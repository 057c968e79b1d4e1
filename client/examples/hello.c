/* An HTTP microservice that registers itself: its address, a health check, a route for gateways.
 *
 *     hello --port 9001
 *
 * It responds to GET /hello/<name>. Each of its threads serves one connection at a time. On SIGTERM
 * or SIGINT, it drains, deregisters, and finishes its running requests. */
#include <err.h>
#include <getopt.h>
#include <netdb.h>
#include <pthread.h>
#include <rollcall.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { THREADS = 8, REQUEST_MAX = 8192 };

struct hello {
    int listener;
    const char *id;
    atomic_bool is_stopping;
};

/* Returns true if the connection stays open. That of a health check does, so that a registry with
 * check_connection_watch notices at once when this process exits. */
static bool answer(int fd, const char *id)
{
    char request[REQUEST_MAX + 1];
    size_t len = 0;
    while (len < REQUEST_MAX) {
        ssize_t n = recv(fd, request + len, REQUEST_MAX - len, 0);
        if (n <= 0) {
            return false; /* The client has closed the connection, or is too slow. */
        }
        len += (size_t)n;
        request[len] = '\0';
        if (strstr(request, "\r\n\r\n") != NULL) {
            break;
        }
    }
    char name[64] = "";
    char body[256] = "ok\n";
    const char *status = "200 OK";
    if (sscanf(request, "GET /hello/%63[^ ?]", name) == 1) {
        snprintf(body, sizeof body, "Hello, %s! I am %s.\n", name, id);
    } else if (strncmp(request, "GET /health ", 12) != 0) {
        status = "404 Not Found";
        snprintf(body, sizeof body, "Ask for /hello/<name>\n");
    }
    const bool stays_open = strncmp(request, "GET /health HTTP/1.1", 20) == 0 &&
                            strstr(request, "Connection: close") == NULL;
    char reply[512];
    int n = snprintf(reply, sizeof reply,
                     "HTTP/1.1 %s\r\nContent-Type: text/plain\r\nContent-Length: %zu\r\n"
                     "Connection: %s\r\n\r\n%s",
                     status, strlen(body), stays_open ? "keep-alive" : "close", body);
    (void)send(fd, reply, (size_t)n, MSG_NOSIGNAL); /* The client may have disconnected. */
    return stays_open;
}

static void *serve(void *arg)
{
    const struct hello *h = arg;
    while (!h->is_stopping) {
        const struct timeval limit = {.tv_sec = 5};
        int fd = accept(h->listener, NULL, NULL);
        if (fd >= 0) {
            setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
            while (answer(fd, h->id) && !h->is_stopping) {
            }
            close(fd);
        }
    }
    return NULL;
}

/* Returns a listening socket, or exits. Only this machine can connect to a loopback @address. */
static int listen_on(const char *address, uint16_t port)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    const int on = 1;
    struct addrinfo *at;
    char text[8];
    snprintf(text, sizeof text, "%u", port);
    if (getaddrinfo(address, text, &hints, &at) != 0) {
        errx(1, "%s is not a valid address", address);
    }
    int fd = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        bind(fd, at->ai_addr, at->ai_addrlen) != 0 || listen(fd, 128) != 0) {
        err(1, "%s port %u", address, port);
    }
    freeaddrinfo(at);
    return fd;
}

static void log_line(void *arg, const char *line)
{
    fprintf(stderr, "%s: %s\n", (const char *)arg, line);
}

int main(int argc, char **argv)
{
    static const struct option options[] = {
        {"port", required_argument, NULL, 'p'},   {"address", required_argument, NULL, 'a'},
        {"listen", required_argument, NULL, 'l'}, {"drain-ms", required_argument, NULL, 'd'},
        {"help", no_argument, NULL, 'h'},         {NULL, 0, NULL, 0}};
    uint16_t port = 9001;
    uint32_t drain_ms = 3000;
    const char *address = "127.0.0.1";
    const char *own = NULL; /* the listen address, if it differs from the advertised one */
    for (int o; (o = getopt_long(argc, argv, "", options, NULL)) != -1;) {
        if (o == 'p') {
            port = (uint16_t)atoi(optarg);
        } else if (o == 'a') {
            address = optarg;
        } else if (o == 'l') {
            own = optarg;
        } else if (o == 'd') {
            drain_ms = (uint32_t)atoi(optarg);
        } else {
            printf(
                "usage: hello [--port 9001] [--address ADVERTISED-ADDRESS] [--listen ADDRESS]\n"
                "             [--drain-ms 3000]\n"
                "Without --address, only this machine can reach the service.\n"
                "The registry: CONSUL_HTTP_ADDR=host:port,host:port (127.0.0.1:8500)\n");
            return o == 'h' ? 0 : 2;
        }
    }
    sigset_t end; /* All threads block these signals, and the main thread waits for them. */
    sigemptyset(&end);
    sigaddset(&end, SIGINT);
    sigaddset(&end, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &end, NULL);

    char id[32];
    snprintf(id, sizeof id, "hello-%u", port);
    struct hello h = {.listener = listen_on(own != NULL ? own : address, port), .id = id};
    pthread_t threads[THREADS];
    for (int i = 0; i < THREADS; i++) {
        if (pthread_create(&threads[i], NULL, serve, &h) != 0) {
            errx(1, "cannot start a thread");
        }
    }

    const struct rollcall_options how = {.size = sizeof how, .log = log_line, .log_arg = id};
    const struct rollcall_service me = {
        .size = sizeof me,
        .name = "hello",
        .id = id,
        .address = address,
        .port = port,
        .http = "/health",
        .interval_ms = 2000,
        .ttl_ms = 15000,
        .routes = (const char *const[]){"hello GET /hello/{name} auth=none", NULL},
    };
    struct rollcall *c;
    struct rollcall_registration *r;
    struct rollcall_error e;
    if (rollcall_new(&how, &c, &e) != 0 || rollcall_register(c, &me, &r, &e) != 0) {
        errx(1, "%s", e.text);
    }
    int signal;
    sigwait(&end, &signal);
    rollcall_drain(r, drain_ms); /* The threads keep serving meanwhile. */
    if (rollcall_drained(r, UINT32_MAX, &e) != 0) {
        warnx("%s", e.text);
    }
    rollcall_free(c); /* This deregisters the instance. */
    h.is_stopping = true;
    shutdown(h.listener, SHUT_RDWR); /* This closes the port, and interrupts accept(). */
    for (int i = 0; i < THREADS; i++) {
        pthread_join(threads[i], NULL);
    }
    return 0;
}
