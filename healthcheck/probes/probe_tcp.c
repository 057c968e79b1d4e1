/* TCP checks: connect, with TCPUseTLS also shake hands, close. After Consul's CheckTCP. And checks
 * inside of Docker containers, which this program cannot run: they are critical and say so. */
#include "base/list.h"
#include "healthcheck/probes/probe_conn.h"

static void on_open(struct hc_conn *c)
{
    struct hc_probe *probe = container_of(c, struct hc_probe, conn);
    hc_probe_note(probe, "connected");
    buf_add_str(&probe->output, "TCP connect ");
    buf_add_slice(&probe->output, probe->def->target);
    buf_add_str(&probe->output, ": Success");
    hc_probe_finish(probe, REG_PASSING);
}

static void on_data(struct hc_conn *c, struct slice data)
{
    (void)c; /* cannot come: on_open closes */
    (void)data;
}

static void on_end(struct hc_conn *c, int status)
{
    (void)status; /* the text says it */
    struct hc_probe *probe = container_of(c, struct hc_probe, conn);
    hc_probe_fail(probe, c->error.text);
}

static void tcp_start(struct hc_probe *probe)
{
    struct hc_conn_options options = {
        .use_tls = probe->def->use_tls,
        .tls = {.skip_verify = probe->def->tls_skip_verify, .name = probe->def->tls_server_name},
        .deadline_ns = probe->deadline_ns,
    };
    struct errmsg e;
    if (url_hostport_split(probe->def->target, &options.host, &options.port, &e) != 0) {
        err_prefix(&e, "dial tcp");
        hc_probe_note(probe, "not a valid host:port");
        hc_probe_fail(probe, e.text);
        return;
    }
    options.zone = url_zone_split(&options.host);
    if (options.tls.name.len == 0) { /* an empty name would match every certificate */
        options.tls.name = options.host.len > 0 ? options.host : SLICE_LIT("localhost");
    }
    static const struct hc_protocol protocol = {
        .on_open = on_open, .on_data = on_data, .on_end = on_end};
    hc_probe_connect(probe, &protocol, &options);
}

const struct hc_probe_kind hc_probe_tcp = {.start = tcp_start};

static void docker_start(struct hc_probe *probe)
{
    hc_probe_fail(probe, "Checks of type \"docker\" are not supported by this agent");
}

const struct hc_probe_kind hc_probe_docker = {.start = docker_start, .local = true};
