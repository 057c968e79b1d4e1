/* A small HTTP gateway: GET /hello/you goes to an instance of service "hello", each in turn.
 *
 *     gateway --port 9000 hello other-service
 *
 * It reports each result to the library, which then avoids an instance that refuses connections or
 * does not respond. While no registry server responds, it uses the last known instances. It routes
 * only the first request of a connection. */
#include <err.h>
#include <getopt.h>
#include <netdb.h>
#include <poll.h>
#include <pthread.h>
#include <rollcall.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { THREADS = 32, TRIES = 16, HEAD_MAX = 8192, QUIET_MS = 10000 };

struct gateway {
    int listener;
    char **names; /* of services, ended by NULL */
    struct rollcall_discovery *services[64];
};

static void refuse(int client, const char *status)
{
    char reply[256];
    int n = snprintf(reply, sizeof reply,
                     "HTTP/1.1 %s\r\nContent-Length: 0\r\nConnection: close\r\n\r\n", status);
    (void)send(client, reply, (size_t)n, MSG_NOSIGNAL); /* The client may have disconnected. */
}

static int dial(const struct rollcall_instance *i)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *to;
    char port[8];
    snprintf(port, sizeof port, "%u", i->port);
    if (getaddrinfo(i->address, port, &hints, &to) != 0) {
        return -1;
    }
    int fd = socket(to->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd >= 0 && connect(fd, to->ai_addr, to->ai_addrlen) != 0) {
        close(fd);
        fd = -1;
    }
    freeaddrinfo(to);
    return fd;
}

/* Copies bytes in both directions until one side closes, or both are idle for QUIET_MS. Returns
 * false if the instance has not responded although the client was still waiting. */
static bool relay(int client, int instance)
{
    struct pollfd p[2] = {{.fd = client, .events = POLLIN}, {.fd = instance, .events = POLLIN}};
    char bytes[16384];
    bool has_responded = false;
    while (poll(p, 2, QUIET_MS) > 0) {
        for (int i = 0; i < 2; i++) {
            if (p[i].revents == 0) {
                continue;
            }
            ssize_t n = recv(p[i].fd, bytes, sizeof bytes, 0);
            if (n <= 0) {
                return has_responded || p[i].fd == client;
            }
            has_responded = has_responded || p[i].fd == instance;
            if (send(p[1 - i].fd, bytes, (size_t)n, MSG_NOSIGNAL) != n) {
                return has_responded;
            }
        }
    }
    return has_responded;
}

/* Forwards a request to the next instance that accepts a connection, and reports the result. After
 * a reported failure, the next pick returns another instance. A request is never sent twice. */
static void forward(struct rollcall_discovery *d, int client, const char *head, ssize_t size)
{
    const struct rollcall_instance *to;
    for (int i = 0; i < TRIES && rollcall_pick(d, &to, NULL) == 0; i++) {
        const int fd = dial(to);
        const bool succeeded =
            fd >= 0 && send(fd, head, (size_t)size, MSG_NOSIGNAL) == size && relay(client, fd);
        rollcall_report_call(to, succeeded);
        rollcall_release(to);
        if (fd >= 0) {
            if (!succeeded) {
                refuse(client, "502 Bad Gateway");
            }
            close(fd);
            return;
        }
    }
    refuse(client, "503 Service Unavailable");
}

static void handle(struct gateway *g, int client)
{
    char head[HEAD_MAX + 1];
    char name[64];
    ssize_t n = recv(client, head, HEAD_MAX, 0);
    head[n > 0 ? n : 0] = '\0';
    if (sscanf(head, "%*15[A-Z] /%63[^/? ]", name) != 1) {
        refuse(client, "400 Bad Request");
        return;
    }
    for (size_t i = 0; g->names[i] != NULL; i++) {
        if (strcmp(g->names[i], name) == 0) {
            forward(g->services[i], client, head, n);
            return;
        }
    }
    refuse(client, "404 Not Found");
}

static void *serve(void *arg)
{
    struct gateway *g = arg;
    for (;;) {
        const struct timeval limit = {.tv_sec = 5};
        int fd = accept(g->listener, NULL, NULL);
        if (fd >= 0) {
            setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
            handle(g, fd);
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
        bind(fd, at->ai_addr, at->ai_addrlen) != 0 || listen(fd, 512) != 0) {
        err(1, "%s port %u", address, port);
    }
    freeaddrinfo(at);
    return fd;
}

int main(int argc, char **argv)
{
    static const struct option options[] = {{"port", required_argument, NULL, 'p'},
                                            {"listen", required_argument, NULL, 'l'},
                                            {"help", no_argument, NULL, 'h'},
                                            {NULL, 0, NULL, 0}};
    char hello[] = "hello";
    char *usual[] = {hello, NULL};
    uint16_t port = 9000;
    const char *address = "127.0.0.1";
    for (int o; (o = getopt_long(argc, argv, "", options, NULL)) != -1;) {
        if (o == 'p') {
            port = (uint16_t)atoi(optarg);
        } else if (o == 'l') {
            address = optarg;
        } else {
            printf(
                "usage: gateway [--port 9000] [--listen 127.0.0.1] [SERVICE...]   (hello)\n"
                "The registry: CONSUL_HTTP_ADDR=host:port,host:port (127.0.0.1:8500)\n");
            return o == 'h' ? 0 : 2;
        }
    }
    struct gateway g = {.names = optind < argc ? argv + optind : usual};
    struct rollcall *c;
    struct rollcall_error e;
    if (rollcall_new(NULL, &c, &e) != 0) {
        errx(1, "%s", e.text);
    }
    for (size_t i = 0; g.names[i] != NULL; i++) {
        if (i == 64 ||
            rollcall_discover(c, g.names[i], NULL, NULL, NULL, &g.services[i], &e) != 0) {
            errx(1, "%s", i == 64 ? "more than 64 services" : e.text);
        }
    }
    g.listener = listen_on(address, port);
    for (int i = 1; i < THREADS; i++) {
        pthread_t t;
        if (pthread_create(&t, NULL, serve, &g) != 0) {
            errx(1, "cannot start a thread");
        }
    }
    serve(&g); /* The gateway is not registered, so a signal may kill it. */
    return 0;
}
