/* Limits are those of the parts that will work with the values: DNS, and the prober, whose parser
 * of targets is asked. A duration below a millisecond was meant in another unit: numbers in JSON
 * count nanoseconds. */
#include "api/json/advice.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "api/json/decode.h"
#include "api/json/registration.h"
#include "base/duration.h"
#include "base/net/host.h"
#include "base/net/url.h"
#include "registry/catalog/call_policy.h"
#include "registry/catalog/connection_watch.h"
#include "registry/catalog/warmup.h"
#include "registry/selection/candidate.h"
#include "registry/zones/zone.h"

enum { LABEL_MAX = 63, PORT_MAX = 65535, SHOWN_MAX = 64, SENTENCE_MAX = 448 };

#define MS INT64_C(1000000)
#define SECOND (1000 * MS)

/* What a user wrote, fit to be quoted. */
struct shown {
    char text[SHOWN_MAX + 4];
};

static struct shown show(struct slice s)
{
    struct shown out = {""};
    size_t n = s.len < SHOWN_MAX ? s.len : SHOWN_MAX;
    for (size_t i = 0; i < n; i++) {
        bool plain = s.p[i] >= ' ' && s.p[i] <= '~' && strchr("\"\\=", s.p[i]) == NULL;
        out.text[i] = plain ? s.p[i] : '?';
    }
    memcpy(out.text + n, s.len > n ? "..." : "", s.len > n ? 4 : 1);
    return out;
}

static void say(struct advice *a, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void say(struct advice *a, const char *fmt, ...)
{
    static const char more[] = "and more";
    char sentence[SENTENCE_MAX];
    size_t len = strlen(a->text);
    va_list args;
    va_start(args, fmt);
    (void)vsnprintf(sentence, sizeof sentence, fmt, args); /* what is quoted is short: it fits */
    va_end(args);
    if (a->full) {
        return;
    }
    a->full = len + 2 + strlen(sentence) + 2 + sizeof more > sizeof a->text;
    (void)snprintf(a->text + len, sizeof a->text - len, "%s%s", len > 0 ? "; " : "",
                   a->full ? more : sentence);
}

/* ---- names and addresses ---- */

static void judge_address(struct advice *a, const char *field, struct slice address)
{
    const bool is_url = address.len > 0 && memmem(address.p, address.len, "://", 3) != NULL;
    if (!is_url && host_of(address).len < address.len) {
        say(a, "%s \"%s\" is more than a host: many clients append the Port to it, so use \"%s\"",
            field, show(address).text, show(host_of(address)).text);
    } else if (address.len > 0 && !host_is_valid(host_of(address))) {
        say(a, "%s \"%s\" is not a valid IP address or host name: use a value such as \"10.0.0.5\"",
            field, show(address).text);
    }
}

static void judge_port(struct advice *a, const char *field, int32_t port)
{
    if (port < 0 || port > PORT_MAX) {
        say(a, "%s %d is not a valid port, so DNS returns port 0: use a value from 1 to %d", field,
            port, PORT_MAX);
    }
}

void advise_node(struct advice *a, const struct reg_node *n)
{
    if (!host_is_labels(n->name)) {
        say(a, "Node \"%s\" is not a valid DNS name: use letters, digits, '-' and '.'",
            show(n->name).text);
    }
    judge_address(a, "Address of the node", n->address);
    struct rd it = reg_list_iter(n->tagged);
    struct slice name;
    struct slice address;
    while (reg_list_next(&it, &name) && reg_list_next(&it, &address)) {
        if (!slice_eq(address, n->address)) {
            judge_address(a, "TaggedAddresses of the node", address);
        }
    }
}

/* ---- services ---- */

void advise_weights(struct advice *a, const struct define_weights *w)
{
    if (w != NULL && w->passing == 0) {
        say(a,
            "Weights.Passing 0 counts as 1: to stop traffic to an instance, use maintenance mode");
    }
}

static void judge_boolean(struct advice *a, const struct reg_service *s, const char *key)
{
    const struct slice value = reg_map_value(s->meta, key);
    if (value.len > 0 && !slice_is(value, "true") && !slice_is(value, "false")) {
        say(a, "Meta %s \"%s\" has no effect: use true or false", key, show(value).text);
    }
}

static void judge_zone(struct advice *a, const struct reg_service *s)
{
    const struct reg_node no_node = {.name = {NULL, 0}};
    judge_boolean(a, s, ZONE_AWARE_KEY);
    if (zone_instance_opts_in(s) && s->origin == REG_ORIGIN_CLUSTER &&
        zone_of_instance(s, &no_node).len == 0) {
        say(a,
            "This zone-aware instance has no zone of its own and uses the zone of its owning "
            "server, which can change: set Locality.Zone or Meta zone");
    }
}

static void judge_call_policy(struct advice *a, const struct reg_service *s)
{
    struct call_policy policy;
    const struct call_policy_faults faults = call_policy_read(s->meta, &policy);
    if (faults.timeout) {
        say(a, "Meta " CALL_TIMEOUT_KEY " \"%s\" sets no timeout: use a duration from 1ms to 24h",
            show(reg_map_value(s->meta, CALL_TIMEOUT_KEY)).text);
    }
    if (faults.retries) {
        say(a, "Meta " CALL_RETRIES_KEY " \"%s\" allows no retry: use a number from 0 to %d",
            show(reg_map_value(s->meta, CALL_RETRIES_KEY)).text, CALL_RETRIES_MAX);
    }
    if (faults.retry_on) {
        say(a,
            "Meta " CALL_RETRY_ON_KEY
            " \"%s\" allows no retry: list unavailable, cancelled, "
            "deadline-exceeded, internal or resource-exhausted, with commas",
            show(reg_map_value(s->meta, CALL_RETRY_ON_KEY)).text);
    }
}

void advise_meta(struct advice *a, const struct reg_service *s)
{
    struct slice warmup;
    if (reg_map_get(s->meta, "warmup", &warmup) && warmup.len > 0 && reg_warmup_ns(s) == 0) {
        say(a, "Meta warmup \"%s\" has no effect: use a duration from 1s to 1h, such as 60s",
            show(warmup).text);
    }
    bool is_watched;
    if (!reg_connection_watch(s, &is_watched)) {
        say(a, "Meta " REG_CONNECTION_WATCH_KEY " \"%s\" has no effect: use true or false",
            show(reg_map_value(s->meta, REG_CONNECTION_WATCH_KEY)).text);
    }
    judge_boolean(a, s, FAIL_OPEN_KEY);
    judge_zone(a, s);
    judge_call_policy(a, s);
}

void advise_service(struct advice *a, const struct reg_service *s)
{
    if (!host_is_labels(s->name) || memchr(s->name.p, '.', s->name.len) != NULL) {
        say(a,
            "Name \"%s\" is not a valid DNS label: use letters, digits and '-', at most %d "
            "characters",
            show(s->name).text, LABEL_MAX);
    }
    judge_address(a, "Address", s->address);
    judge_port(a, "Port", s->port);
    advise_meta(a, s);
    struct rd it = reg_list_iter(s->tagged);
    struct slice name;
    struct slice packed;
    while (reg_list_next(&it, &name) && reg_list_next(&it, &packed)) {
        struct slice address;
        int32_t port;
        if (!decode_addr_split(packed, &address, &port)) {
            continue;
        }
        if (!slice_eq(address, s->address)) {
            judge_address(a, "TaggedAddresses", address);
        }
        if (port != s->port) {
            judge_port(a, "Port of TaggedAddresses", port);
        }
    }
}

/* ---- checks ---- */

static struct shown duration_text(int64_t ns)
{
    struct buf b = BUF_INIT;
    duration_format(&b, ns);
    struct shown out = show(buf_slice(&b));
    buf_fini(&b);
    return out;
}

/* @least: what a shorter one counts as; 0: any will do that is meant as it stands. */
static void judge_duration(struct advice *a,
                           const struct reg_check *c,
                           const char *field,
                           int64_t ns,
                           int64_t least)
{
    if (ns > 0 && ns < MS) {
        say(a,
            "%s of check \"%s\" is %s, because a number means nanoseconds: use a string such as "
            "\"10s\"",
            field, show(c->check_id).text, duration_text(ns).text);
    } else if (ns > 0 && ns < least) {
        say(a, "%s of check \"%s\" is %s, so the minimum of %s applies", field,
            show(c->check_id).text, duration_text(ns).text, duration_text(least).text);
    }
}

static bool is_hostport(struct slice target)
{
    struct slice host;
    uint16_t port;
    return url_hostport_split(target, &host, &port, NULL) == 0 && port > 0;
}

/* Neither is quoted: a URL may hold a password. */
static void judge_target(struct advice *a, const struct reg_check *c)
{
    struct slice target = c->probe.target;
    const char *field = NULL;
    struct url u;
    switch ((enum reg_probe_kind)c->probe.kind) {
        case REG_PROBE_HTTP:
            if (url_parse(target, &u, NULL) != 0 || u.port == 0) {
                say(a,
                    "HTTP of check \"%s\" is not a complete URL, so the check can never pass: use "
                    "a value such as \"http://10.0.0.5:8080/health\"",
                    show(c->check_id).text);
            }
            return;
        case REG_PROBE_TCP:
            field = "TCP";
            break;
        case REG_PROBE_UDP:
            field = "UDP";
            break;
        case REG_PROBE_H2PING:
            field = "H2PING";
            break;
        case REG_PROBE_GRPC: {
            const char *slash = memchr(target.p, '/', target.len); /* behind it: the service */
            target.len = slash == NULL ? target.len : (size_t)(slash - target.p);
            field = "GRPC";
            break;
        }
        case REG_PROBE_DOCKER:
            say(a,
                "DockerContainerID of check \"%s\": Docker checks are not supported, use a script",
                show(c->check_id).text);
            return;
        case REG_PROBE_NONE:
        case REG_PROBE_TTL:
        case REG_PROBE_ALIAS:
        case REG_PROBE_SCRIPT:
        case REG_PROBE_OS_SERVICE:
            return;
    }
    if (field != NULL && !is_hostport(target)) {
        say(a,
            "%s of check \"%s\" is not of the form host:port, so the check can never pass: use a "
            "value such as \"10.0.0.5:8080\"",
            field, show(c->check_id).text);
    }
}

void advise_check(struct advice *a, const struct reg_check *c)
{
    const struct reg_probe *p = &c->probe;
    judge_target(a, c);
    judge_duration(a, c, "Interval", p->interval_ns, p->kind == REG_PROBE_ALIAS ? 0 : SECOND);
    judge_duration(a, c, "Timeout", p->timeout_ns, 0);
    judge_duration(a, c, "TTL", p->ttl_ns, 0);
    judge_duration(a, c, "DeregisterCriticalServiceAfter", p->deregister_after_ns,
                   a->reap_min_ns > 0 ? a->reap_min_ns : 60 * SECOND);
    if (p->deregister_after_ns > 0 && c->service_id.len == 0) {
        say(a,
            "DeregisterCriticalServiceAfter of check \"%s\" has no effect without a service: set "
            "ServiceID",
            show(c->check_id).text);
    }
    if (!slice_is(c->status, "passing") && !slice_is(c->status, "warning") &&
        !slice_is(c->status, "critical")) {
        say(a, "Status \"%s\" of check \"%s\" is not valid: use passing, warning or critical",
            show(c->status).text, show(c->check_id).text);
    }
}

/* ---- ids and hosts ---- */

void advise_shared_id(struct advice *a, struct slice asked, struct slice other, struct slice listed)
{
    if (listed.len > 0) {
        say(a, "the ID \"%s\" is also in use at %s: this instance is listed as \"%s\"",
            show(asked).text, show(other).text, show(listed).text);
    } else {
        say(a,
            "the ID \"%s\" was in use at %s, and that instance was replaced: give instances on "
            "different hosts different IDs",
            show(asked).text, show(other).text);
    }
}

void advise_doubtful_id(struct advice *a, struct slice id, struct slice other)
{
    say(a,
        "the ID \"%s\" is also in use at %s, so it is ambiguous: give each instance its own ID, or "
        "deregister \"%s@%s\" if that instance no longer exists",
        show(id).text, show(other).text, show(id).text, show(other).text);
}

void advise_shared_endpoint(struct advice *a,
                            const struct reg_check *c,
                            const struct reg_service *other)
{
    say(a,
        "check \"%s\" cannot distinguish this service from \"%s\" (ID \"%s\"), which has the same "
        "address, port and check target: deregister that instance if it is stale, or use a "
        "separate target",
        show(c->check_id).text, show(other->name).text, show(other->id).text);
}

void advise_client_address(struct advice *a, struct slice client, bool is_forwarded)
{
    say(a,
        "the service has no Address, so it is listed at \"%s\", %s: if other hosts cannot reach "
        "it there, as behind a proxy, NAT or a container bridge, set Address",
        show(client).text, is_forwarded ? "from X-Forwarded-For" : "the source of the connection");
}

void advise_rewritten_target(struct advice *a,
                             const struct reg_check *c,
                             struct slice host,
                             struct slice address)
{
    say(a, "check \"%s\" probes \"%s\" instead of \"%s\", because a server runs it",
        show(c->check_id).text, show(address).text, show(host).text);
}

void advise_far_target(struct advice *a,
                       const struct reg_check *c,
                       const struct reg_service *s,
                       struct slice node)
{
    struct define_target target;
    if (define_check_target(c, &target) && url_is_loopback(target.host) &&
        !url_is_loopback(host_of(s->address))) {
        say(a,
            "check \"%s\" targets \"%s\", which refers to the server \"%s\" because that server "
            "runs the check: use \"%s\" instead",
            show(c->check_id).text, show(target.host).text, show(node).text,
            show(host_of(s->address)).text);
    }
}
