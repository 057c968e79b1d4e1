/* jansson refuses strings that are no UTF-8, and every set is checked, so a body that is there is
 * whole. */
#include "client/service.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/net/host.h"
#include "client/fail.h"
#include "client/ownership.h"
#include "client/route.h"

enum { TAGS_MAX = 64, PORTS_MAX = 64, CHECK_TIMEOUT_MS = 5000 };
enum { WARMUP_MIN_MS = 1000, WARMUP_MAX_MS = 3600000 };

/* The caller's struct as this version knows it: fields that it does not have are zero. */
static int take_struct(struct rollcall_service *out,
                       const struct rollcall_service *from,
                       struct rollcall_error *e)
{
    if (from->size < sizeof from->size) {
        return fail(e, ROLLCALL_EINVAL, "the size field of the service is not set");
    }
    *out = (struct rollcall_service){.size = 0};
    memcpy(out, from, from->size < sizeof *out ? from->size : sizeof *out);
    return 0;
}

static bool key_good(const char *key, size_t n)
{
    static const char reserved[] = "consul-";
    for (size_t i = 0; i < n; i++) {
        char c = key[i];
        if (!((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
              c == '-' || c == '_')) {
            return false;
        }
    }
    return n > 0 && n <= SERVICE_META_KEY_MAX && strncmp(key, reserved, sizeof reserved - 1) != 0;
}

static int add_meta(json_t *meta, const char *key, const char *value, struct rollcall_error *e)
{
    if (json_object_get(meta, key) != NULL) {
        return fail(e, ROLLCALL_EINVAL, "meta \"%s\": given twice", key);
    }
    if (json_object_size(meta) == SERVICE_META_MAX) {
        return fail(e, ROLLCALL_EINVAL,
                    "the service has more than %d meta entries, where each route and the warm-up "
                    "count as one; remove some, or join several routes in one line with ';'",
                    SERVICE_META_MAX);
    }
    if (strlen(value) > SERVICE_META_VALUE_MAX ||
        json_object_set_new(meta, key, json_string(value)) != 0) {
        return fail(e, ROLLCALL_EINVAL,
                    "meta \"%s\": the value is longer than %d bytes or is not valid UTF-8", key,
                    SERVICE_META_VALUE_MAX);
    }
    return 0;
}

/* Split @pair at @separator into a key with @prefix before it, and a value. */
static int add_pair(json_t *meta,
                    const char *pair,
                    char separator,
                    const char *prefix,
                    struct rollcall_error *e)
{
    const char *at = strchr(pair, separator);
    char key[SERVICE_META_KEY_MAX + 1];
    int n = at == NULL ? -1 : snprintf(key, sizeof key, "%s%.*s", prefix, (int)(at - pair), pair);
    if (n <= 0 || (size_t)n >= sizeof key || (size_t)n == strlen(prefix) ||
        !key_good(key, (size_t)n)) {
        return fail(e, ROLLCALL_EINVAL,
                    "\"%s\": expected a name of letters, digits, '-' and '_' (at most %d "
                    "characters, not starting with consul-) before the first '%c'",
                    pair, SERVICE_META_KEY_MAX, separator);
    }
    int rc = separator == ' ' ? route_check(at + 1, e) : 0;
    return rc == 0 ? add_meta(meta, key, at + 1, e) : rc;
}

/* The routes share the key "route-" and its continuations, so the registry derives their IDs as it
 * does for the field Routes. Consul would reject that field. */
int service_add_unnamed_route(json_t *meta,
                              const char *line,
                              unsigned number,
                              struct rollcall_error *e)
{
    char key[32] = "route-";
    char value[SERVICE_META_VALUE_MAX + 2]; /* add_meta() rejects a truncated value */
    if (number > 1) {
        (void)snprintf(key, sizeof key, "route--%u", number);
    }
    (void)snprintf(value, sizeof value, "%s%s", number > 1 ? ";" : "", line);
    const int rc = route_check(line, e);
    return rc == 0 ? add_meta(meta, key, value, e) : rc;
}

static int add_warmup(json_t *meta, uint32_t warmup_ms, struct rollcall_error *e)
{
    char text[16];
    if (warmup_ms < WARMUP_MIN_MS || warmup_ms > WARMUP_MAX_MS) {
        return fail(e, ROLLCALL_EINVAL, "warmup_ms is %u, but must be between %d and %d", warmup_ms,
                    WARMUP_MIN_MS, WARMUP_MAX_MS);
    }
    (void)snprintf(text, sizeof text, "%ums", warmup_ms);
    return add_meta(meta, "warmup", text, e);
}

static int add_metas(json_t *meta, const struct rollcall_service *s, struct rollcall_error *e)
{
    int rc = s->warmup_ms != 0 ? add_warmup(meta, s->warmup_ms, e) : 0;
    for (size_t i = 0; rc == 0 && s->meta != NULL && s->meta[i] != NULL; i++) {
        rc = add_pair(meta, s->meta[i], '=', "", e);
    }
    unsigned unnamed = 0;
    for (size_t i = 0; rc == 0 && s->routes != NULL && s->routes[i] != NULL; i++) {
        rc = route_lacks_id(s->routes[i])
                 ? service_add_unnamed_route(meta, s->routes[i], ++unnamed, e)
                 : add_pair(meta, s->routes[i], ' ', "route-", e);
    }
    return rc;
}

/* Returns true if the registry reads the route @id as a part of another: "x-2" continues "x", and
 * "x-3" continues "x-2". A space follows @id. */
static bool continues_route(const json_t *meta, struct slice id)
{
    const char *dash = memrchr(id.p, '-', id.len);
    if (dash == NULL || dash[1] < '1' || dash[1] > '9') {
        return false;
    }
    char key[SERVICE_META_KEY_MAX + 1];
    char *end = NULL;
    const unsigned long number = strtoul(dash + 1, &end, 10);
    if (number == 2) {
        (void)snprintf(key, sizeof key, "route-%.*s", (int)(dash - id.p), id.p);
    } else {
        (void)snprintf(key, sizeof key, "route-%.*s-%lu", (int)(dash - id.p), id.p, number - 1);
    }
    return number >= 2 && *end == ' ' && json_object_get(meta, key) != NULL;
}

/* Appends warnings about @routes, which add_metas() has accepted. */
static int add_route_warnings(struct buf *out,
                              const json_t *meta,
                              const char *const *routes,
                              struct rollcall_error *e)
{
    for (size_t i = 0; routes != NULL && routes[i] != NULL; i++) {
        const struct slice id = slice_of(routes[i], strcspn(routes[i], " "));
        if (route_lacks_id(routes[i])) {
            continue;
        }
        const char *problem =
            continues_route(meta, id)
                ? "marks the continuation of another route; rename it to get a separate route"
            : route_id_resembles_method(routes[i])
                ? "is read as an ID, so the route matches every method; write a valid method in "
                  "upper case, or * after the ID"
                : NULL;
        if (problem != NULL) {
            buf_printf(out, "route \"%.100s\": \"%.*s\" %s", routes[i], (int)id.len, id.p, problem);
            buf_add_char(out, '\0');
        }
    }
    return buf_ok(out) ? 0 : fail(e, ROLLCALL_ENOMEM, "out of memory");
}

static int add_tags(json_t *tags, const char *const *from, struct rollcall_error *e)
{
    for (size_t i = 0; from != NULL && from[i] != NULL; i++) {
        if (i == TAGS_MAX || json_array_append_new(tags, json_string(from[i])) != 0) {
            return fail(e, ROLLCALL_EINVAL, "tags: more than %d tags, or invalid UTF-8", TAGS_MAX);
        }
    }
    return 0;
}

static int add_port(json_t *ports,
                    const char *name,
                    size_t n,
                    unsigned long number,
                    bool is_default,
                    struct rollcall_error *e)
{
    size_t i;
    const json_t *other;
    json_array_foreach(ports, i, other)
    {
        const char *taken = json_string_value(json_object_get(other, "Name"));
        if (taken != NULL && strlen(taken) == n && memcmp(taken, name, n) == 0) {
            return fail(e, ROLLCALL_EINVAL, "ports: duplicate name \"%s\"", taken);
        }
    }
    json_t *port = json_pack("{s:s%, s:i, s:b}", "Name", name, n, "Port", (int)number, "Default",
                             (int)is_default);
    return i < PORTS_MAX && json_array_append_new(ports, port) == 0
               ? 0
               : fail(e, ROLLCALL_EINVAL, "ports: more than %d ports, or invalid UTF-8", PORTS_MAX);
}

/* Each as the registry wants it, one of them being that of all who ask for none. */
static int add_ports(json_t *ports, const struct rollcall_service *s, struct rollcall_error *e)
{
    bool named = false;
    for (size_t i = 0; s->ports[i] != NULL; i++) {
        const char *at = strchr(s->ports[i], '=');
        char *end = NULL;
        unsigned long number = at == NULL ? 0 : strtoul(at + 1, &end, 10);
        if (at == NULL || at == s->ports[i] || number == 0 || number > UINT16_MAX || *end != '\0') {
            return fail(e, ROLLCALL_EINVAL, "ports: \"%s\" is not \"name=port\"", s->ports[i]);
        }
        bool is_default = number == s->port && !named;
        int rc = add_port(ports, s->ports[i], (size_t)(at - s->ports[i]), number, is_default, e);
        if (rc != 0) {
            return rc;
        }
        named = named || is_default;
    }
    return named ? 0 : add_port(ports, "default", strlen("default"), s->port, true, e);
}

/* `Port`, or `Ports` in its place. */
static int set_ports(json_t *body, const struct rollcall_service *s, struct rollcall_error *e)
{
    if (s->ports == NULL || s->ports[0] == NULL) {
        return 0;
    }
    json_t *ports = json_array();
    int rc =
        s->port == 0
            ? fail(e, ROLLCALL_EINVAL,
                   "ports: also set port, the default for clients that do not request a named port")
            : add_ports(ports, s, e);
    if (rc == 0 &&
        (json_object_del(body, "Port") != 0 || json_object_set(body, "Ports", ports) != 0)) {
        rc = fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    json_decref(ports);
    return rc;
}

/* The same after a restart, different on each host and port. */
static int set_ids(struct service *s, const struct rollcall_service *from, struct rollcall_error *e)
{
    char host[65] = "";
    int n;
    if (from->id != NULL) {
        n = snprintf(s->id, sizeof s->id, "%s", from->id);
    } else {
        if (gethostname(host, sizeof host - 1) != 0) {
            host[0] = '\0'; /* longer than any name that Linux has */
        }
        n = snprintf(s->id, sizeof s->id, "%s-%s-%u", from->name, host, from->port);
    }
    (void)snprintf(s->ttl_check, sizeof s->ttl_check, "%s-ttl", s->id); /* fits */
    return n > 0 && n <= SERVICE_ID_MAX
               ? 0
               : fail(e, ROLLCALL_EINVAL, "id: empty, or longer than %d bytes", SERVICE_ID_MAX);
}

/* A copy of @from (may be NULL), if that is UTF-8 as JSON wants it. */
static int copy(char **to, const char *from, const char *field, struct rollcall_error *e)
{
    json_t *text = from != NULL ? json_string(from) : NULL;
    if (from != NULL && text == NULL) {
        return fail(e, ROLLCALL_EINVAL, "%s is not valid UTF-8", field);
    }
    json_decref(text);
    *to = from != NULL ? strdup(from) : NULL;
    return from == NULL || *to != NULL ? 0 : fail(e, ROLLCALL_ENOMEM, "out of memory");
}

static json_t *ms_json(uint32_t ms)
{
    return json_sprintf("%ums", ms);
}

/* Omits the options that have their default, because Consul rejects members that it lacks. */
static int set_probe_options(struct service *s,
                             const struct rollcall_service *from,
                             struct rollcall_error *e)
{
    const struct {
        const char *name;
        uint16_t count;
    } thresholds[] = {{"SuccessBeforePassing", from->success_before_passing},
                      {"FailuresBeforeWarning", from->failures_before_warning},
                      {"FailuresBeforeCritical", from->failures_before_critical}};
    if (from->failures_before_warning > from->failures_before_critical) {
        return fail(e, ROLLCALL_EINVAL,
                    "failures_before_warning (%u) must not exceed failures_before_critical (%u)",
                    from->failures_before_warning, from->failures_before_critical);
    }
    uint32_t timeout_ms = s->interval_ms < CHECK_TIMEOUT_MS ? s->interval_ms : CHECK_TIMEOUT_MS;
    timeout_ms = from->check_timeout_ms != 0 ? from->check_timeout_ms : timeout_ms;
    s->uses_tls = from->check_tls;
    s->probe_options = json_pack("{s:o, s:o}", "Interval", ms_json(s->interval_ms), "Timeout",
                                 ms_json(timeout_ms));
    bool ok = s->probe_options != NULL;
    for (size_t i = 0; ok && i < sizeof thresholds / sizeof thresholds[0]; i++) {
        ok =
            thresholds[i].count == 0 || json_object_set_new(s->probe_options, thresholds[i].name,
                                                            json_integer(thresholds[i].count)) == 0;
    }
    if (ok && from->check_tls_skip_verify) {
        ok = json_object_set_new(s->probe_options, "TLSSkipVerify", json_true()) == 0;
    }
    if (ok && from->check_tls_server_name != NULL &&
        json_object_set_new(s->probe_options, "TLSServerName",
                            json_string(from->check_tls_server_name)) != 0) {
        return fail(e, ROLLCALL_EINVAL, "check_tls_server_name is not valid UTF-8");
    }
    return ok ? 0 : fail(e, ROLLCALL_ENOMEM, "out of memory");
}

static int set_checks(struct service *s,
                      const struct rollcall_service *from,
                      struct rollcall_error *e)
{
    bool probed = from->http != NULL || from->grpc != NULL || from->tcp != NULL;
    s->port = from->port;
    s->interval_ms = from->interval_ms != 0 ? from->interval_ms : 10000;
    s->ttl_ms = from->ttl_ms != 0 || probed ? from->ttl_ms : 15000;
    s->forget_ms = from->forget_ms != 0 ? from->forget_ms : 600000;
    if (s->interval_ms < 1000 || (s->ttl_ms != 0 && s->ttl_ms < 1000) || s->forget_ms < 60000) {
        return fail(e, ROLLCALL_EINVAL,
                    "interval_ms and ttl_ms must be at least 1000, and forget_ms at least 60000");
    }
    if (from->tcp != NULL && from->tcp[0] == '\0' && from->port == 0) {
        return fail(e, ROLLCALL_EINVAL, "tcp: set port, or give the target as \"host:port\"");
    }
    if (!probed && from->check_tls) {
        return fail(e, ROLLCALL_EINVAL, "check_tls needs a check: set http, grpc or tcp");
    }
    int rc = set_probe_options(s, from, e);
    rc = rc == 0 ? copy(&s->address, from->address, "address", e) : rc;
    rc = rc == 0 ? copy(&s->tcp, from->tcp, "tcp", e) : rc;
    rc = rc == 0 ? copy(&s->http, from->http, "http", e) : rc;
    return rc == 0 ? copy(&s->grpc, from->grpc, "grpc", e) : rc;
}

int service_init(struct service *s, const struct rollcall_service *given, struct rollcall_error *e)
{
    struct rollcall_service from = {.size = 0};
    *s = (struct service){.body = NULL};
    int rc = take_struct(&from, given, e);
    if (rc != 0) {
        return rc;
    }
    if (from.name == NULL || from.name[0] == '\0') {
        return fail(e, ROLLCALL_EINVAL, "the service has no name");
    }
    json_t *tags = json_array();
    json_t *meta = json_object();
    rc = set_ids(s, &from, e);
    rc = rc == 0 ? set_checks(s, &from, e) : rc;
    rc = rc == 0 ? add_tags(tags, from.tags, e) : rc;
    rc = rc == 0 ? add_metas(meta, &from, e) : rc;
    rc = rc == 0 ? add_route_warnings(&s->warnings, meta, from.routes, e) : rc;
    s->body = json_pack("{s:s, s:s, s:i, s:o, s:o, s:{s:i, s:i}}", "ID", s->id, "Name", from.name,
                        "Port", from.port, "Tags", tags, "Meta", meta, "Weights", "Passing",
                        from.weight != 0 ? from.weight : 1, "Warning", 1);
    if (rc == 0 && s->body == NULL) {
        rc = fail(e, ROLLCALL_EINVAL, "name or id is not valid UTF-8");
    }
    rc = rc == 0 ? set_ports(s->body, &from, e) : rc;
    if (rc != 0) {
        service_fini(s);
    }
    return rc;
}

int service_add_stamp(struct service *s, const char *stamp, struct rollcall_error *e)
{
    json_t *meta = json_object_get(s->body, "Meta");
    /* A program may have copied the stamp of a discovered instance. */
    (void)json_object_del(meta, OWNER_STAMP_KEY);
    if (json_object_size(meta) < SERVICE_META_MAX) {
        s->has_stamp = true;
        const int rc = json_object_set_new(meta, OWNER_STAMP_KEY, json_string(stamp));
        return rc == 0 ? 0 : fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    buf_printf(&s->warnings,
               "meta and routes use all %d entries, so an overlapping restart can deregister the "
               "new process; remove one entry",
               SERVICE_META_MAX);
    buf_add_char(&s->warnings, '\0');
    return buf_ok(&s->warnings) ? 0 : fail(e, ROLLCALL_ENOMEM, "out of memory");
}

void service_fini(struct service *s)
{
    json_decref(s->body);
    free(s->address);
    free(s->http);
    free(s->grpc);
    free(s->tcp);
    json_decref(s->probe_options);
    buf_fini(&s->warnings);
    *s = (struct service){.body = NULL};
}

/* ---- writing: json_pack() gives NULL when any part of it is, so a body is whole or none ---- */

static json_t *ttl_json(const struct service *s, const char *status)
{
    return json_pack("{s:s, s:s, s:o, s:o, s:s}", "CheckID", s->ttl_check, "Name",
                     "Service ttl check", "DeregisterCriticalServiceAfter", ms_json(s->forget_ms),
                     "TTL", ms_json(s->ttl_ms), "Status", status);
}

/* What begins with '/' stands behind the service's own address, in brackets if that needs them. */
static json_t *target_json(const struct service *s,
                           const char *scheme,
                           const char *host,
                           const char *what)
{
    if (what[0] != '/') {
        return json_string(what);
    }
    /* A gRPC check of the whole server names no service, and has no slash. */
    what += scheme[0] == '\0' && what[1] == '\0' ? 1 : 0;
    const struct slice name = host_of(slice_str(host));
    return json_sprintf(memchr(name.p, ':', name.len) != NULL ? "%s[%.*s]:%u%s" : "%s%.*s:%u%s",
                        scheme, SLICE_ARGS(name), s->port, what);
}

/* Returns a check that probes @target, which it takes over. @kind is a part of its ID and name.
 * @tls_key is the member that enables TLS, or NULL if the target has a scheme. */
static json_t *probe_json(const struct service *s,
                          const char *kind,
                          const char *key,
                          const char *tls_key,
                          json_t *target)
{
    json_t *check = json_pack("{s:o, s:o, s:o, s:o}", "CheckID", json_sprintf("%s-%s", s->id, kind),
                              "Name", json_sprintf("Service %s check", kind),
                              "DeregisterCriticalServiceAfter", ms_json(s->forget_ms), key, target);
    if (json_object_update(check, s->probe_options) != 0 ||
        (s->uses_tls && tls_key != NULL && json_object_set_new(check, tls_key, json_true()) != 0)) {
        json_decref(check);
        return NULL;
    }
    return check;
}

static int write_json(const char *p, size_t n, void *out)
{
    buf_add(out, p, n);
    return buf_ok(out) ? 0 : -1;
}

bool service_probes_own_address(const struct service *s)
{
    return (s->http != NULL && s->http[0] == '/') || (s->grpc != NULL && s->grpc[0] == '/') ||
           (s->tcp != NULL && (s->tcp[0] == '/' || s->tcp[0] == '\0'));
}

void service_write(const struct service *s,
                   const char *own,
                   const char *node,
                   const char *status,
                   struct buf *out)
{
    const char *address = s->address != NULL ? s->address : own;
    const char *host = address[0] != '\0' ? address : node[0] != '\0' ? node : "127.0.0.1";
    json_t *body = json_copy(s->body);
    json_t *checks = json_array();
    bool ok =
        json_object_size(body) == json_object_size(s->body); /* a copy may lack what had no room */
    if (ok && address[0] != '\0') {
        ok = json_object_set_new(body, "Address", json_string(address)) == 0;
    }
    if (ok && s->ttl_ms != 0) {
        ok = json_array_append_new(checks, ttl_json(s, status)) == 0;
    }
    if (ok && s->http != NULL) {
        json_t *target = target_json(s, s->uses_tls ? "https://" : "http://", host, s->http);
        ok = json_array_append_new(checks, probe_json(s, "http", "HTTP", NULL, target)) == 0;
    }
    if (ok && s->grpc != NULL) {
        json_t *target = target_json(s, "", host, s->grpc);
        ok =
            json_array_append_new(checks, probe_json(s, "grpc", "GRPC", "GRPCUseTLS", target)) == 0;
    }
    if (ok && s->tcp != NULL) {
        json_t *target = target_json(s, "", host, s->tcp[0] != '\0' ? s->tcp : "/");
        ok = json_array_append_new(checks, probe_json(s, "tcp", "TCP", "TCPUseTLS", target)) == 0;
    }
    ok = json_object_set_new(body, "Checks", checks) == 0 && ok;
    if (!ok || json_dump_callback(body, write_json, out, JSON_COMPACT) != 0) {
        out->failed = true;
    }
    json_decref(body);
}
