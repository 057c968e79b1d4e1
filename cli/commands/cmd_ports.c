/* troubleshoot ports: tests whether the ports of a server are reachable. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/net/http_address.h"
#include "base/net/http_environment.h"
#include "base/net/http_socket.h"
#include "base/thread.h"
#include "cli/command.h"

enum { PORTS_MAX = 64 };

/* The default ports of a server. */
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

struct port_probe {
    const char *host;
    char port[8];
    bool open;
    bool started; /* `thread` must be joined */
    pthread_t thread;
};

static void *port_probe_run(void *arg)
{
    struct port_probe *k = arg;
    const struct http_target to = {.host = k->host, .port = k->port, .progress_s = 1};
    struct http_socket s;
    struct errmsg unused; /* every failure counts as a closed port */
    k->open = http_socket_open(&s, &to, &unused) == 0;
    if (k->open) {
        http_socket_close(&s);
    }
    return NULL;
}

/* Parses a list such as "8500,8600". Returns the number of ports, or 0 if it is invalid. */
static size_t parse_ports(const char *text, const char *host, struct port_probe out[PORTS_MAX])
{
    size_t n = 0;
    for (;; n++) {
        text += strspn(text, " ");
        size_t len = strspn(text, "0123456789");
        long port = len > 0 && len < 6 ? strtol(text, NULL, 10) : 0;
        if (n == PORTS_MAX || port < 1 || port > 65535) {
            return 0;
        }
        out[n] = (struct port_probe){.host = host};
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
    struct port_probe probes[PORTS_MAX];
    if (given == NULL || given[0] == '\0') {
        return cli_error("-host is required. or set environment variable CONSUL_HTTP_ADDR");
    }
    if (http_address_parse(&to, slice_str(given), false, &e) != 0) {
        return cli_error("%s", e.text);
    }
    if (to.host[0] == '/') {
        return cli_error("-host is required: %s is not a network host", given);
    }
    size_t n = parse_ports(v->ports == NULL ? default_ports : v->ports, to.host, probes);
    if (n == 0) {
        return cli_error(
            "-ports: expected at most %d comma-separated ports from 1 to 65535, such as 8500,8600",
            (int)PORTS_MAX);
    }
    for (size_t i = 0; i < n; i++) { /* in parallel, because a filtered port takes seconds */
        probes[i].started = thread_start(&probes[i].thread, NULL, port_probe_run, &probes[i]);
        if (!probes[i].started) {
            (void)port_probe_run(&probes[i]); /* without a thread */
        }
    }
    for (size_t i = 0; i < n; i++) {
        if (probes[i].started) {
            (void)pthread_join(probes[i].thread, NULL); /* it cannot fail */
        }
        buf_printf(&call->out, "TCP: Port %s on %s is %s.\n", probes[i].port, to.host,
                   probes[i].open ? "open" : "closed, unreachable, or the connection timed out");
    }
    return cli_flush(call);
}

const struct cli_command cli_troubleshoot_ports = {
    .name = "troubleshoot ports",
    .synopsis = "Check which TCP ports of a server are reachable",
    .help =
        "Connects to TCP ports of a server and reports which of them are open. The command does "
        "not need a local agent.",
    .example = "rollcall troubleshoot ports -host=10.0.0.1 -ports=8300,8500",
    .flags = ports_flags,
    .values_size = sizeof(struct ports_values),
    .run = ports_run,
};
