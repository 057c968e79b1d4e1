/* A service and a caller on one libuv event loop, which never blocks.
 *
 *     uv --port 9201
 *
 * The service "front" forwards GET /hello/<name> to an instance of the service "hello", and
 * responds to GET /motd with the key "front/motd". Its TTL check passes only while the loop runs.
 * On SIGTERM or SIGINT, it drains, deregisters, and finishes its running requests. */
#include <err.h>
#include <rollcall.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <uv.h>

enum { TICK_MS = 100, DRAIN_MS = 3000, TIMEOUT_MS = 5000, REQUESTS_MAX = 512, MESSAGE_MAX = 8192 };

/* Passes the result of an asynchronous call from the library's thread to the loop. */
struct completion {
    uv_async_t wake;
    struct rollcall_result result; /* protected by completion_mutex */
};

struct message {
    char text[MESSAGE_MAX + 1]; /* ends with a NUL */
    size_t size;
    uv_write_t write;
};

/* One connection with one request. The `data` of each handle points to this struct. */
struct request {
    uv_tcp_t client, upstream;
    uv_timer_t timer;
    struct completion read_key;
    int open_handles;
    uv_connect_t connect;
    const struct rollcall_instance *instance; /* not NULL during a call to "hello" */
    struct message in, out;
};

static enum { SERVING, DRAINING, STOPPING } state;
static struct rollcall *registry;
static struct rollcall_registration *registration;
static struct rollcall_discovery *hello;
static struct completion deregistration;
static uv_mutex_t completion_mutex;
static uv_tcp_t listener;
static int request_count;

/* Runs on the library's thread. uv_async_send() is the only libuv call that may use a handle
 * there. The mutex keeps the loop from freeing the handle before that call has returned. */
static void on_done(void *arg, const struct rollcall_result *result)
{
    struct completion *c = arg;
    uv_mutex_lock(&completion_mutex);
    c->result = *result;
    uv_async_send(&c->wake);
    uv_mutex_unlock(&completion_mutex);
}

static struct rollcall_result result_of(const struct completion *c)
{
    uv_mutex_lock(&completion_mutex);
    const struct rollcall_result result = c->result;
    uv_mutex_unlock(&completion_mutex);
    return result;
}

/* ---- responses ---- */

static void on_closed(uv_handle_t *handle)
{
    struct request *r = handle->data;
    if (--r->open_handles == 0) {
        free(r);
        request_count--;
    }
}

static void close_once(void *handle)
{
    if (!uv_is_closing(handle)) {
        uv_close(handle, on_closed);
    }
}

static void close_request(struct request *r)
{
    close_once(&r->client);
    close_once(&r->upstream);
    close_once(&r->timer);
    close_once(&r->read_key.wake);
}

static void on_client_timeout(uv_timer_t *timer)
{
    close_request(timer->data);
}

static void on_response_written(uv_write_t *write, int status)
{
    (void)status;
    close_request(write->handle->data);
}

static int write_message(struct message *m, uv_tcp_t *to, uv_write_cb written)
{
    const uv_buf_t buffer = uv_buf_init(m->text, (unsigned)m->size);
    return uv_write(&m->write, (uv_stream_t *)to, &buffer, 1, written);
}

static void send_response(struct request *r)
{
    uv_timer_start(&r->timer, on_client_timeout, TIMEOUT_MS, 0);
    if (write_message(&r->out, &r->client, on_response_written) != 0) {
        close_request(r);
    }
}

/* Responds with the first 4,096 bytes of @text. */
static void respond(struct request *r, const char *status, const char *text)
{
    r->out.size = (size_t)snprintf(r->out.text, sizeof r->out.text,
                                   "HTTP/1.1 %s\r\nContent-Type: text/plain\r\n"
                                   "Connection: close\r\n\r\n%.4096s\n",
                                   status, text);
    send_response(r);
}

/* Reads into the rest of a message. If the message is full, the read fails with UV_ENOBUFS. */
static void on_allocate(uv_handle_t *handle, size_t suggested_size, uv_buf_t *buffer)
{
    struct request *r = handle->data;
    struct message *m = handle == (uv_handle_t *)&r->client ? &r->in : &r->out;
    (void)suggested_size;
    *buffer = uv_buf_init(m->text + m->size, (unsigned)(MESSAGE_MAX - m->size));
}

/* ---- calls to "hello" ---- */

/* Reports the result of the call, and responds. Does nothing if the call has already ended. */
static void end_call(struct request *r, bool succeeded)
{
    if (r->instance == NULL) {
        return;
    }
    rollcall_report_call(r->instance, succeeded);
    rollcall_release(r->instance);
    r->instance = NULL;
    close_once(&r->upstream);
    if (succeeded) {
        send_response(r);
    } else {
        respond(r, "502 Bad Gateway", "the call to hello failed");
    }
}

static void on_call_timeout(uv_timer_t *timer)
{
    end_call(timer->data, false);
}

static void on_upstream_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *buffer)
{
    struct request *r = stream->data;
    (void)buffer;
    if (n >= 0) {
        r->out.size += (size_t)n;
    } else {
        end_call(r, n == UV_EOF && r->out.size > 0 && strncmp(r->out.text, "HTTP/1.1 5", 10) != 0);
    }
}

/* A failed write needs no callback, because the read then fails too. */
static void on_connected(uv_connect_t *connect, int status)
{
    struct request *r = connect->handle->data;
    if (status != 0 || write_message(&r->in, &r->upstream, NULL) != 0 ||
        uv_read_start(connect->handle, on_allocate, on_upstream_read) != 0) {
        end_call(r, false);
    }
}

static void call_hello(struct request *r)
{
    struct rollcall_error e;
    if (rollcall_try_pick(hello, &r->instance, &e) != 0) {
        respond(r, "503 Service Unavailable", e.text);
        return;
    }
    const struct rollcall_instance *i = r->instance;
    struct sockaddr_storage to;
    uv_timer_start(&r->timer, on_call_timeout, TIMEOUT_MS, 0);
    if ((uv_ip4_addr(i->address, i->port, (struct sockaddr_in *)&to) != 0 &&
         uv_ip6_addr(i->address, i->port, (struct sockaddr_in6 *)&to) != 0) ||
        uv_tcp_connect(&r->connect, &r->upstream, (struct sockaddr *)&to, on_connected) != 0) {
        end_call(r, false);
    }
}

/* ---- reads of a key ---- */

static void on_key_read(uv_async_t *wake)
{
    struct request *r = wake->data;
    const struct rollcall_result result = result_of(&r->read_key);
    if (result.code == 0) {
        respond(r, "200 OK", result.value->data);
        rollcall_value_free(result.value);
    } else {
        respond(r, result.code == ROLLCALL_ENOTFOUND ? "404 Not Found" : "503 Service Unavailable",
                result.error.text);
    }
}

/* @r must stay allocated until on_done() has run, so only the library's time limit applies. */
static void read_key(struct request *r)
{
    struct rollcall_error e;
    uv_timer_stop(&r->timer);
    if (rollcall_get_async(registry, "front/motd", on_done, &r->read_key, &e) != 0) {
        respond(r, "503 Service Unavailable", e.text);
    }
}

/* ---- requests ---- */

static void on_client_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *buffer)
{
    struct request *r = stream->data;
    (void)buffer;
    if (n < 0) {
        close_request(r);
        return;
    }
    r->in.size += (size_t)n;
    if (strstr(r->in.text, "\r\n\r\n") == NULL) {
        return;
    }
    uv_read_stop(stream);
    if (strncmp(r->in.text, "GET /hello/", 11) == 0) {
        call_hello(r);
    } else if (strncmp(r->in.text, "GET /motd ", 10) == 0) {
        read_key(r);
    } else {
        respond(r, "404 Not Found", "request /hello/<name> or /motd");
    }
}

static void on_connection(uv_stream_t *server, int status)
{
    if (status != 0) {
        warnx("cannot accept a connection: %s", uv_strerror(status));
        return;
    }
    struct request *r = calloc(1, sizeof *r);
    if (r == NULL) {
        errx(1, "out of memory");
    }
    uv_tcp_init(server->loop, &r->client);
    uv_tcp_init(server->loop, &r->upstream);
    uv_timer_init(server->loop, &r->timer);
    uv_async_init(server->loop, &r->read_key.wake, on_key_read);
    r->client.data = r->upstream.data = r->timer.data = r->read_key.wake.data = r;
    r->open_handles = 4;
    request_count++;
    uv_timer_start(&r->timer, on_client_timeout, TIMEOUT_MS, 0);
    if (uv_accept(server, (uv_stream_t *)&r->client) != 0 || request_count > REQUESTS_MAX ||
        uv_read_start((uv_stream_t *)&r->client, on_allocate, on_client_read) != 0) {
        close_request(r);
    }
}

/* ---- start and stop ---- */

static void on_deregistered(uv_async_t *wake)
{
    const struct rollcall_result result = result_of(&deregistration);
    if (result.code != 0) {
        warnx("%s", result.error.text);
    }
    uv_close((uv_handle_t *)wake, NULL);
}

/* Closes the port and deregisters. The loop exits when that and the last request have finished. */
static void stop(uv_loop_t *loop)
{
    struct rollcall_error e;
    state = STOPPING;
    uv_close((uv_handle_t *)&listener, NULL);
    uv_async_init(loop, &deregistration.wake, on_deregistered);
    if (rollcall_deregister_async(registration, on_done, &deregistration, &e) != 0) {
        warnx("%s", e.text);
        uv_close((uv_handle_t *)&deregistration.wake, NULL);
    }
}

static void on_tick(uv_timer_t *timer)
{
    struct rollcall_error e;
    if (rollcall_heartbeat(registration, &e) != 0) {
        errx(1, "%s", e.text);
    }
    if (state != DRAINING) {
        return;
    }
    const int code = rollcall_drained(registration, 0, &e);
    if (code == ROLLCALL_ETIMEOUT) {
        return;
    }
    if (code != 0) {
        warnx("%s", e.text);
    }
    uv_timer_stop(timer);
    stop(timer->loop);
}

static void on_signal(uv_signal_t *handle, int number)
{
    (void)handle;
    (void)number;
    if (state == SERVING) {
        state = DRAINING;
        rollcall_drain(registration, DRAIN_MS);
    }
}

static void handle_signal(uv_loop_t *loop, uv_signal_t *handle, int number)
{
    if (uv_signal_init(loop, handle) != 0 || uv_signal_start(handle, on_signal, number) != 0) {
        errx(1, "cannot handle signal %d", number);
    }
    uv_unref((uv_handle_t *)handle); /* The handle must not keep the loop running. */
}

static void listen_on(uv_loop_t *loop, const char *address, uint16_t port)
{
    struct sockaddr_in at;
    uv_tcp_init(loop, &listener);
    int code = uv_ip4_addr(address, port, &at);
    code = code != 0 ? code : uv_tcp_bind(&listener, (struct sockaddr *)&at, 0);
    code = code != 0 ? code : uv_listen((uv_stream_t *)&listener, 128, on_connection);
    if (code != 0) {
        errx(1, "cannot listen on %s port %u: %s", address, port, uv_strerror(code));
    }
}

static void log_line(void *arg, const char *line)
{
    (void)arg;
    warnx("%s", line);
}

int main(int argc, char **argv)
{
    struct rollcall_service me = {
        .size = sizeof me, .name = "front", .address = "127.0.0.1", .port = 9201, .ttl_ms = 15000};
    for (int i = 1; i < argc; i += 2) {
        if (i + 1 < argc && strcmp(argv[i], "--port") == 0) {
            me.port = (uint16_t)strtoul(argv[i + 1], NULL, 10);
        } else if (i + 1 < argc && strcmp(argv[i], "--address") == 0) {
            me.address = argv[i + 1];
        } else {
            puts("usage: uv [--port 9201] [--address 127.0.0.1]");
            return strcmp(argv[i], "--help") == 0 ? 0 : 2;
        }
    }
    uv_loop_t *loop = uv_default_loop();
    if (loop == NULL || uv_mutex_init(&completion_mutex) != 0) {
        errx(1, "cannot create the event loop");
    }
    uv_signal_t sigterm, sigint;
    handle_signal(loop, &sigterm, SIGTERM);
    handle_signal(loop, &sigint, SIGINT);
    (void)signal(SIGPIPE, SIG_IGN); /* It fails only for an invalid signal. */
    listen_on(loop, me.address, me.port);

    /* None of these calls waits for a server. */
    const struct rollcall_options options = {.size = sizeof options, .log = log_line};
    struct rollcall_error e;
    if (rollcall_new(&options, &registry, &e) != 0 ||
        rollcall_discover(registry, "hello", NULL, NULL, NULL, &hello, &e) != 0 ||
        rollcall_register(registry, &me, &registration, &e) != 0) {
        errx(1, "%s", e.text);
    }
    uv_timer_t tick;
    uv_timer_init(loop, &tick);
    uv_timer_start(&tick, on_tick, 0, TICK_MS);
    uv_run(loop, UV_RUN_DEFAULT);
    rollcall_free(registry);
    return 0;
}
