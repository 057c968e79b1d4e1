/* troubleshoot ports: can a server's ports be reached from here? */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/net/http_address.h"
#include "base/net/http_environment.h"
#include "base/net/http_socket.h"
#include "base/thread.h"
#include "cli/command.h"

enum { PORTS_AT_ONCE = 64 };

/* Those that a server listens on, unless its configuration says otherwise. */
static const char default_ports[] = "8500,8501,8600,8300";

struct ports_values {
    const char *host, *ports;
};

static const struct flag ports_flags[] = {
    {"host", FLAG_STRING, offsetof(struct ports_values, host), "name",
     "Host name or address of the server. The default is the host in the CONSUL_HTTP_ADDR "
     "environment variable."},
    {"ports", FLAG_STRING, offsetof(struct ports_values, ports), "numbers",
     "Comma-separated list of ports. The default is 8500, 8501, 8600 and 8300."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

struct knock {
    const char *host;
    char port[8];
    bool open;
    bool begun; /* @thread is to be joined */
    pthread_t thread;
};

static void *knock_once(void *arg)
{
    struct knock *k = arg;
    const struct http_target to = {.host = k->host, .port = k->port, .progress_s = 1};
    struct http_socket s;
    struct errmsg unused; /* it is closed, whatever the reason */
    k->open = http_socket_open(&s, &to, &unused) == 0;
    if (k->open) {
        http_socket_close(&s);
    }
    return NULL;
}

/* "8500,8600" into @out. Returns how many; 0: something else stands there. */
static size_t parse_ports(const char *text, const char *host, struct knock out[PORTS_AT_ONCE])
{
    size_t n = 0;
    for (;; n++) {
        text += strspn(text, " ");
        size_t len = strspn(text, "0123456789");
        long port = len > 0 && len < 6 ? atol(text) : 0;
        if (n == PORTS_AT_ONCE || port < 1 || port > 65535) {
            return 0;
        }
        out[n] = (struct knock){.host = host};
        (void)snprintf(out[n].port, sizeof out[n].port, "%ld", port); /* it fits */
        text += len;
        text += strspn(text, " ");
        if (*text != ',') {
            return *text == '\0' ? n + 1 : 0;
        }
        text++;
    }
}

static int ports_run(struct cli_call *call)
{
    const struct ports_values *v = call->values;
    const char *given = v->host != NULL ? v->host : http_environment("HTTP_ADDR");
    struct http_address to;
    struct errmsg e;
    struct knock knocks[PORTS_AT_ONCE];
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (given == NULL || given[0] == '\0') {
        return cli_error("-host is required. or set environment variable CONSUL_HTTP_ADDR");
    }
    if (http_address_parse(&to, slice_str(given), false, &e) != 0) {
        return cli_error("%s", e.text);
    }
    if (to.host[0] == '/') {
        return cli_error("-host is required: %s is not a network host", given);
    }
    size_t n = parse_ports(v->ports == NULL ? default_ports : v->ports, to.host, knocks);
    if (n == 0) {
        return cli_error(
            "-ports: expected at most %d comma-separated ports from 1 to 65535, such as 8500,8600",
            (int)PORTS_AT_ONCE);
    }
    for (size_t i = 0; i < n; i++) { /* side by side, as one that is filtered takes seconds */
        knocks[i].begun = thread_start(&knocks[i].thread, NULL, knock_once, &knocks[i]);
        if (!knocks[i].begun) {
            (void)knock_once(&knocks[i]); /* one after the other, then */
        }
    }
    struct buf out = BUF_INIT;
    for (size_t i = 0; i < n; i++) {
        if (knocks[i].begun) {
            (void)pthread_join(knocks[i].thread, NULL); /* ours, and joined once */
        }
        buf_printf(&out, "TCP: Port %s on %s is %s.\n", knocks[i].port, to.host,
                   knocks[i].open ? "open" : "closed, unreachable, or the connection timed out");
    }
    int status = cli_print(&out);
    buf_fini(&out);
    return status;
}

const struct cli_command cli_troubleshoot_ports = {
    .name = "troubleshoot ports",
    .args = "[options]",
    .synopsis = "Check which TCP ports of a server are reachable",
    .help =
        "Connects to TCP ports of a server and reports which of them are open. The command does "
        "not need a local agent.",
    .example = "rollcall troubleshoot ports -host=10.0.0.1 -ports=8300,8500",
    .flags = ports_flags,
    .values_size = sizeof(struct ports_values),
    .run = ports_run,
};
