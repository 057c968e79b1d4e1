/* A gRPC microservice, as far as its registry looks: it registers itself with a gRPC check, and
 * answers grpc.health.v1.Health/Check, over HTTP/2 without TLS, by nghttp2.
 *
 *     grpc --port 9101
 *
 * Each of its threads serves one connection at a time. On SIGTERM or SIGINT, it drains and
 * deregisters. */
#include <err.h>
#include <getopt.h>
#include <netdb.h>
#include <nghttp2/nghttp2.h>
#include <pthread.h>
#include <rollcall.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { THREADS = 8, DRAIN_MS = 3000 };

static nghttp2_nv field(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
                        strlen(value),
                        NGHTTP2_NV_FLAG_NONE}; /* nghttp2 copies them, and writes to neither */
}

static ssize_t send_bytes(nghttp2_session *s, const uint8_t *p, size_t n, int flags, void *fd)
{
    ssize_t sent = send(*(int *)fd, p, n, MSG_NOSIGNAL);
    (void)s;
    (void)flags;
    return sent < 0 ? NGHTTP2_ERR_CALLBACK_FAILURE : sent;
}

/* A stream that asks for the health of this server is marked. There is one service, so its name is
 * not read. */
static int on_field(nghttp2_session *s,
                    const nghttp2_frame *f,
                    const uint8_t *name,
                    size_t name_len,
                    const uint8_t *value,
                    size_t len,
                    uint8_t flags,
                    void *fd)
{
    static const char check[] = "/grpc.health.v1.Health/Check";
    (void)flags;
    bool is_check = name_len == 5 && memcmp(name, ":path", 5) == 0 && len == sizeof check - 1 &&
                    memcmp(value, check, len) == 0;
    return is_check ? nghttp2_session_set_stream_user_data(s, f->hd.stream_id, fd) : 0;
}

/* HealthCheckResponse{status: SERVING}, behind its frame: not compressed, 2 bytes; then the
 * trailers. */
static ssize_t write_serving(nghttp2_session *s,
                             int32_t id,
                             uint8_t *p,
                             size_t n,
                             uint32_t *flags,
                             nghttp2_data_source *source,
                             void *fd)
{
    static const uint8_t serving[] = {0, 0, 0, 0, 2, 0x08, 1};
    const nghttp2_nv ok = field("grpc-status", "0");
    (void)source;
    (void)fd;
    if (n < sizeof serving || nghttp2_submit_trailer(s, id, &ok, 1) != 0) {
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    memcpy(p, serving, sizeof serving);
    *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
    return sizeof serving;
}

static int on_frame(nghttp2_session *s, const nghttp2_frame *f, void *fd)
{
    const nghttp2_data_provider body = {.read_callback = write_serving};
    const nghttp2_nv head[] = {field(":status", "200"), field("content-type", "application/grpc"),
                               field("grpc-status", "12")}; /* UNIMPLEMENTED */
    (void)fd;
    if ((f->hd.type != NGHTTP2_HEADERS && f->hd.type != NGHTTP2_DATA) ||
        (f->hd.flags & NGHTTP2_FLAG_END_STREAM) == 0) {
        return 0;
    }
    return nghttp2_session_get_stream_user_data(s, f->hd.stream_id) != NULL
               ? nghttp2_submit_response(s, f->hd.stream_id, head, 2, &body)
               : nghttp2_submit_response(s, f->hd.stream_id, head, 3, NULL);
}

static void serve_connection(int fd, const nghttp2_session_callbacks *how)
{
    const nghttp2_settings_entry few = {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 100};
    nghttp2_session *s;
    uint8_t bytes[4096];
    ssize_t n = 0;
    if (nghttp2_session_server_new(&s, how, &fd) != 0) {
        return;
    }
    int rc = nghttp2_submit_settings(s, NGHTTP2_FLAG_NONE, &few, 1);
    while (rc == 0 && n >= 0 && nghttp2_session_send(s) == 0 && nghttp2_session_want_read(s) != 0) {
        n = recv(fd, bytes, sizeof bytes, 0);
        n = n <= 0 ? -1 : nghttp2_session_mem_recv(s, bytes, (size_t)n);
    }
    nghttp2_session_del(s);
}

static void *serve(void *arg)
{
    const int *listener = arg;
    const struct timeval limit = {.tv_sec = 30};
    nghttp2_session_callbacks *how;
    if (nghttp2_session_callbacks_new(&how) != 0) {
        errx(1, "out of memory");
    }
    nghttp2_session_callbacks_set_send_callback(how, send_bytes);
    nghttp2_session_callbacks_set_on_header_callback(how, on_field);
    nghttp2_session_callbacks_set_on_frame_recv_callback(how, on_frame);
    for (;;) {
        int fd = accept(*listener, NULL, NULL);
        if (fd >= 0) {
            setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
            serve_connection(fd, how);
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

int main(int argc, char **argv)
{
    uint16_t port = 9101;
    const char *address = "127.0.0.1";
    const char *own = NULL; /* the listen address, if it differs from the advertised one */
    for (int i = 1; i < argc; i += 2) {
        if (i + 1 < argc && strcmp(argv[i], "--port") == 0) {
            port = (uint16_t)atoi(argv[i + 1]);
        } else if (i + 1 < argc && strcmp(argv[i], "--address") == 0) {
            address = argv[i + 1];
        } else if (i + 1 < argc && strcmp(argv[i], "--listen") == 0) {
            own = argv[i + 1];
        } else {
            printf(
                "usage: grpc [--port 9101] [--address ADVERTISED-ADDRESS] [--listen ADDRESS]\n"
                "Without --address, only this machine can reach the service.\n"
                "The registry: CONSUL_HTTP_ADDR=host:port,host:port (127.0.0.1:8500)\n");
            return strcmp(argv[i], "--help") == 0 ? 0 : 2;
        }
    }
    sigset_t end; /* All threads block these signals, and the main thread waits for them. */
    sigemptyset(&end);
    sigaddset(&end, SIGINT);
    sigaddset(&end, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &end, NULL);

    int listener = listen_on(own != NULL ? own : address, port);
    for (int i = 0; i < THREADS; i++) {
        pthread_t t;
        if (pthread_create(&t, NULL, serve, &listener) != 0) {
            errx(1, "cannot start a thread");
        }
    }
    const struct rollcall_service me = {.size = sizeof me,
                                        .name = "hello-grpc",
                                        .address = address,
                                        .port = port,
                                        .tags = (const char *const[]){"grpc", NULL},
                                        .grpc = "/",
                                        .interval_ms = 2000};
    struct rollcall *c;
    struct rollcall_registration *r;
    struct rollcall_error e;
    if (rollcall_new(NULL, &c, &e) != 0 || rollcall_register(c, &me, &r, &e) != 0) {
        errx(1, "%s", e.text);
    }
    int signal;
    sigwait(&end, &signal);
    rollcall_drain(r, DRAIN_MS); /* The threads keep serving meanwhile. */
    if (rollcall_drained(r, UINT32_MAX, &e) != 0) {
        warnx("%s", e.text);
    }
    rollcall_free(c); /* This deregisters the instance. */
    return 0;
}
