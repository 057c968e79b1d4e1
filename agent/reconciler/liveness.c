#include "agent/reconciler/liveness.h"

#include <stdio.h>
#include <string.h>

#include "base/net/host.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/owned.h"

enum {
    TCP_TIMEOUT_MS = 2000, /* long enough for one retransmission of the SYN */
    UDP_TIMEOUT_MS = 1000,
    DISCARD_PORT = 9
};

/* Returns the TCP port that @check connects to at the address of @s, or 0 if there is none. */
static uint16_t checked_port(const struct reg_check *check, const struct reg_service *s)
{
    const uint8_t kind = check->probe.kind;
    struct slice target = check->probe.target;
    struct url url = {.port = 0};
    int rc = E_INVAL;
    if (kind == REG_PROBE_HTTP) {
        rc = url_parse(target, &url, NULL);
    } else if (kind == REG_PROBE_TCP || kind == REG_PROBE_GRPC || kind == REG_PROBE_H2PING) {
        const char *slash = target.len == 0 ? NULL : memchr(target.p, '/', target.len);
        target.len = slash == NULL ? target.len : (size_t)(slash - target.p);
        rc = url_hostport_split(target, &url.host, &url.port, NULL);
    }
    const bool own =
        rc == 0 && (slice_ieq(url.host, host_of(s->address)) || reg_same_ip(url.host, s->address));
    return own ? url.port : 0;
}

/* Returns true if a critical TTL check may have been reported as failing, or has not been due. */
static bool awaits_expiry(const struct reg_check *check, bool has_outputs)
{
    return has_outputs && !slice_starts(check->output, SLICE_LIT("TTL expired"));
}

static void choose_probe(struct liveness *out, struct slice address, uint16_t port)
{
    const bool ipv6 = memchr(address.p, ':', address.len) != NULL;
    const int length = snprintf(out->target, sizeof out->target, ipv6 ? "[%.*s]:%d" : "%.*s:%d",
                                (int)address.len, address.p, port != 0 ? port : DISCARD_PORT);
    if (length > 0 && (size_t)length < sizeof out->target) {
        out->state = port != 0 ? LIVENESS_PROBE_TCP : LIVENESS_PROBE_HOST;
    }
}

void liveness_read(struct liveness *out,
                   struct reg_reader *reader,
                   const struct reg_service *s,
                   bool has_outputs)
{
    struct reg_iter it;
    struct reg_check check;
    uint16_t port = s->port > 0 && s->port <= UINT16_MAX ? (uint16_t)s->port : 0;
    bool responds = false;
    bool has_ttl = false;
    *out = (struct liveness){.state = LIVENESS_UNKNOWN};
    reg_instance_checks(reader, &it, s->node, s->id);
    while (reg_checks_next(&it, &check)) {
        const bool ttl = check.probe.kind == REG_PROBE_TTL;
        const bool critical = reg_status_of(check.status) == REG_CRITICAL;
        const uint16_t own_port = checked_port(&check, s);
        if (!critical && (ttl || own_port != 0 || check.probe.kind == REG_PROBE_SCRIPT)) {
            responds = true;
        }
        if (reg_is_operator_maintenance(&check) ||
            (ttl && critical && awaits_expiry(&check, has_outputs))) {
            out->exempt = true;
        }
        out->is_critical = out->is_critical || critical;
        has_ttl = has_ttl || ttl;
        port = port != 0 ? port : own_port;
    }
    reg_iter_end(&it);
    if (responds) {
        out->state = LIVENESS_RESPONDS;
    } else if (port == 0 && has_ttl) {
        out->state = LIVENESS_SILENT;
    } else if (s->address.len > 0) {
        choose_probe(out, host_of(s->address), port);
    }
}

static enum liveness_state next_state(enum liveness_state state, const struct reg_remote_probe *p)
{
    if (p->code == 0 || (state == LIVENESS_PROBE_HOST && p->refused)) {
        return LIVENESS_RESPONDS;
    }
    if (p->code != E_CONN) {
        return LIVENESS_UNKNOWN;
    }
    return state == LIVENESS_PROBE_TCP && p->refused ? LIVENESS_PROBE_UDP : LIVENESS_SILENT;
}

/* Returns true if a reply will arrive in @replies. */
static bool submit_probe(struct liveness *instance,
                         struct reg_remote_prober *prober,
                         struct queue *replies)
{
    const bool udp = instance->state == LIVENESS_PROBE_UDP;
    if (instance->state < LIVENESS_PROBE_TCP) {
        return false;
    }
    instance->probe = (struct reg_remote_probe){.reply.to = replies,
                                                .op = REG_REMOTE_ADDRESS,
                                                .query = slice_str(instance->target),
                                                .udp = udp,
                                                .timeout_ms = udp ? UDP_TIMEOUT_MS : TCP_TIMEOUT_MS,
                                                .response = BUF_INIT};
    list_init(&instance->probe.reply.link);
    if (prober->submit(prober, &instance->probe) != 0) {
        instance->state = LIVENESS_UNKNOWN;
        return false;
    }
    return true;
}

void liveness_probe(struct liveness *instances, size_t count, struct reg_remote_prober *prober)
{
    struct queue replies;
    struct list arrived;
    size_t pending = 0;
    queue_init(&replies, count + 1, NULL, NULL);
    list_init(&arrived);
    for (size_t i = 0; i < count; i++) {
        pending += submit_probe(&instances[i], prober, &replies);
    }
    while (pending > 0) {
        pending -= queue_wait(&replies, &arrived);
        for (struct list *link; (link = list_pop(&arrived)) != NULL;) {
            struct liveness *instance = container_of(link, struct liveness, probe.reply.link);
            instance->state = next_state(instance->state, &instance->probe);
            buf_fini(&instance->probe.response);
            pending += submit_probe(instance, prober, &replies);
        }
    }
    queue_fini(&replies);
}
