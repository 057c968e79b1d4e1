/* The default ID is the same after a restart, so that a new process replaces the instance that a
 * killed one left. With a random ID, both instances would pass the check of the same port. */
#include "cli/run/run_definition.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "api/json/advice.h"
#include "api/json/registration.h"
#include "base/net/ip.h"
#include "cli/object.h"
#include "client/ownership.h"
#include "client/service.h"
#include "registry/routes/route_import.h"
#include "registry/routes/route_message.h"
#include "registry/routes/route_publish.h"

/* ---- completion ---- */

/* An address distinguishes hosts and containers that have the same host name. A loopback address
 * does not, and neither does an empty one; such an instance belongs to the local agent's node. */
static json_t *run_default_id(const json_t *service)
{
    const char *address = object_str(service, "Address");
    char host[HOST_NAME_MAX + 1] = "";
    struct ip ip;
    if (address[0] == '\0' || strcmp(address, "localhost") == 0 ||
        (ip_parse(slice_str(address), &ip) && ip_is_loopback(ip))) {
        (void)gethostname(host, sizeof host - 1); /* it stays empty after an error */
    }
    return json_sprintf("%s%s%s%s%s-%lld", object_str(service, "Name"), host[0] != '\0' ? "-" : "",
                        host, address[0] != '\0' ? "-" : "", address, definition_port(service));
}

/* Gives each check a deregistration time, which removes the instance if `run` is killed. */
static bool run_set_deregister_after(json_t *service, const char *duration)
{
    static const char key[] = "DeregisterCriticalServiceAfter";
    const json_t *checks = json_object_get(service, "Checks");
    bool ok = true;
    for (size_t i = 0; ok && i <= json_array_size(checks); i++) {
        json_t *check = i == 0 ? json_object_get(service, "Check") : json_array_get(checks, i - 1);
        if (json_object_size(check) > 0 && json_object_get(check, key) == NULL) {
            ok = json_object_set_new(check, key, json_string(duration)) == 0;
        }
    }
    return ok;
}

/* Returns the complete definition, or NULL with @e set. */
static json_t *run_build_definition(const struct run_definition *d,
                                    const char *own_address,
                                    const char *node_address,
                                    struct errmsg *e)
{
    json_t *service = json_deep_copy(d->service);
    bool ok = service != NULL;
    (void)err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    if (ok && object_str(service, "Address")[0] == '\0' && own_address[0] != '\0') {
        ok = json_object_set_new(service, "Address", json_string(own_address)) == 0;
    }
    if (ok && object_str(service, "ID")[0] == '\0') {
        ok = json_object_set_new(service, "ID", run_default_id(service)) == 0;
    }
    /* The checks must probe the address that lookups return. */
    const bool uses_node = ok && object_str(service, "Address")[0] == '\0';
    if (uses_node) {
        ok = json_object_set_new(service, "Address", json_string(node_address)) == 0;
    }
    if (!ok || definition_add_checks(service, &d->flags, e) != 0 ||
        !run_set_deregister_after(service, d->deregister_after)) {
        json_decref(service);
        return NULL;
    }
    if (uses_node) {
        (void)json_object_del(service, "Address"); /* it exists */
    }
    return service;
}

json_t *run_definition_complete(void *definition, const char *own_address, const char *node_address)
{
    struct errmsg e;
    return run_build_definition(definition, own_address, node_address, &e);
}

/* ---- validation ---- */

static void *run_decode_alloc(void *call, size_t size)
{
    return cli_alloc(call, size + 1, free);
}

static void on_valid_route(void *arg, const struct reg_route *route)
{
    (void)arg;
    (void)route;
}

static void on_invalid_route(void *arg, const char *where, const char *text)
{
    struct errmsg *e = arg;
    if (e->text[0] == '\0' && !route_where_is_import(slice_str(where))) {
        (void)err_set(e, E_INVAL,
                      "%s: %s; a route looks like 'GET,POST /orders/{id} auth=required'", where,
                      route_message(slice_str(text)).text);
    }
}

static int run_validate_route_flags(struct cli_call *call,
                                    const struct flag_list *routes,
                                    struct errmsg *e)
{
    const struct route_sink sink = {on_valid_route, on_invalid_route, e};
    e->text[0] = '\0';
    for (size_t i = 0; i < routes->n; i++) {
        const struct route_about about = {
            .where = cli_sprintf(call, "-route \"%.80s\"", routes->items[i])};
        if (route_text(slice_str(routes->items[i]), &about, &sink) == 0) {
            on_invalid_route(e, about.where, "it is empty");
        }
    }
    return e->text[0] == '\0' ? 0 : E_INVAL;
}

/* Applies the rules of a server to @complete. @origin names its source in errors. */
static int run_validate(struct cli_call *call,
                        const json_t *complete,
                        const char *origin,
                        struct errmsg *e)
{
    const struct decode_memory memory = {run_decode_alloc, call};
    const struct define_rules rules = {.scripts = true}; /* the agent decides */
    struct define_service body = {.port = 0};
    struct define_error error = {.status = 0};
    struct reg_service service = {.port = 0};
    struct reg_check *checks = NULL;
    unsigned n_checks = 0;
    const struct slice text = slice_str(cli_encode(call, complete, JSON_COMPACT));
    if (decode_body(&memory, text, &define_service_body, &body, &error.text) != 0 ||
        define_agent_service(&memory, &rules, &body, &service, &checks, &n_checks, &error) != 0) {
        return err_set(e, E_INVAL, "%s: %s", origin, error.text.text);
    }
    if (service.id.len > SERVICE_ID_MAX) {
        return err_set(e, E_INVAL, "the ID can exceed %d bytes; set a shorter one with -id",
                       SERVICE_ID_MAX);
    }
    /* An operator could not type an ID with an invisible character. */
    for (size_t i = 0; i < service.id.len; i++) {
        if (!isprint((unsigned char)service.id.p[i])) {
            return err_set(e, E_INVAL, "the ID \"%.*s\" is not printable ASCII; set one with -id",
                           SLICE_ARGS(service.id));
        }
    }
    if (json_object_size(json_object_get(complete, "Meta")) >= SERVICE_META_MAX) {
        return err_set(e, E_INVAL, "-meta: at most %d entries are allowed, because `run` adds one",
                       SERVICE_META_MAX - 1);
    }
    struct advice advice = {.reap_min_ns = 1}; /* the agent has the minimum */
    for (unsigned i = 0; i < n_checks; i++) {
        advise_check(&advice, &checks[i]);
    }
    if (advice.text[0] != '\0') {
        return err_set(e, E_INVAL, "%s: %s", origin, advice.text);
    }
    e->text[0] = '\0';
    route_publish(&service, &(struct route_sink){on_valid_route, on_invalid_route, e});
    return e->text[0] == '\0' ? 0 : E_INVAL;
}

/* ---- flags and file ---- */

/* Moves the routes to the metadata if all fit there, because Consul rejects the field Routes. */
static void run_move_routes(json_t *service)
{
    const json_t *routes = json_object_get(service, "Routes");
    json_t *meta = json_copy(json_object_get(service, "Meta"));
    bool fits = json_object_size(meta) + json_array_size(routes) < SERVICE_META_MAX &&
                json_is_array(routes);
    for (unsigned i = 0; fits && i < json_array_size(routes); i++) {
        const char *line = json_string_value(json_array_get(routes, i));
        fits = line != NULL && service_add_unnamed_route(meta, line, i + 1, NULL) == 0;
    }
    if (fits && json_object_set(service, "Meta", meta) == 0) {
        (void)json_object_del(service, "Routes"); /* it exists */
    }
    json_decref(meta);
}

static int run_read_file(struct run_definition *d,
                         struct cli_call *call,
                         const char *path,
                         struct errmsg *e)
{
    json_t *list = cli_own(call, json_array());
    const int rc = definition_read_path(call, list, path, e);
    if (rc == 0 && json_array_size(list) != 1) {
        return err_set(
            e, E_INVAL,
            "-definition %s: defines %zu services; it must have exactly one \"service\" block",
            path, json_array_size(list));
    }
    d->service = json_array_get(list, 0);
    return rc;
}

/* Makes the checks of the file that probe its port @from probe the port @to. */
static void run_move_checks(struct cli_call *call, json_t *service, long long from, long long to)
{
    static const char *const kinds[] = {"HTTP", "TCP", "UDP", "GRPC", "H2PING"};
    const json_t *checks = json_object_get(service, "Checks");
    const char *port = cli_sprintf(call, ":%lld", from);
    for (size_t i = 0; i <= json_array_size(checks); i++) {
        json_t *check = i == 0 ? json_object_get(service, "Check") : json_array_get(checks, i - 1);
        for (size_t k = 0; k < sizeof kinds / sizeof kinds[0]; k++) {
            const char *target = object_str(check, kinds[k]);
            const char *found = strstr(target, port);
            if (found != NULL && strchr("/?", found[strlen(port)]) != NULL) {
                object_set_str(check, kinds[k],
                               cli_sprintf(call, "%.*s:%lld%s", (int)(found - target), target, to,
                                           found + strlen(port)));
            }
        }
    }
}

static int run_set_defaults(struct run_definition *d, struct errmsg *e)
{
    struct definition_flags *flags = &d->flags;
    const bool file_has_check = json_object_size(json_object_get(d->service, "Check")) > 0 ||
                                json_array_size(json_object_get(d->service, "Checks")) > 0;
    const bool has_check = file_has_check || definition_selects_check(flags);
    if (object_str(d->service, "Name")[0] == '\0') {
        return err_set(e, E_INVAL,
                       "the service has no name; add -name, or a file with -definition");
    }
    const long long port = definition_port(d->service);
    if (port < 0 || port > UINT16_MAX) {
        return err_set(e, E_INVAL, "-definition: the port %lld is not between 1 and 65535", port);
    }
    if (port == 0 && !(has_check && object_str(d->service, "ID")[0] != '\0')) {
        return err_set(e, E_INVAL,
                       "the service has no port; add -port, or else both -id and a check");
    }
    d->deregister_after =
        flags->deregister_after != NULL ? flags->deregister_after : RUN_DEREGISTER_AFTER;
    flags->deregister_after = NULL; /* it applies to the file's checks too */
    flags->check_tcp = has_check ? flags->check_tcp : "true";
    if (definition_selects_check(flags) && flags->check_interval == NULL) {
        flags->check_interval = RUN_CHECK_INTERVAL;
    }
    return definition_check_duration("-deregister-after", d->deregister_after, 1,
                                     DEFINITION_DURATION_MAX_S, e);
}

int run_definition_init(struct run_definition *d,
                        struct cli_call *call,
                        const struct definition_flags *flags,
                        const char *path,
                        struct errmsg *e)
{
    /* No address that is found later gives a longer ID. */
    static const char longest_address[] = "2001:db80:1111:2222:3333:4444:5555:6666";
    *d = (struct run_definition){.service = cli_own(call, json_object()), .flags = *flags};
    if (path != NULL && run_read_file(d, call, path, e) != 0) {
        return E_INVAL;
    }
    const long long file_port = definition_port(d->service);
    if (definition_apply_flags(d->service, flags, e) != 0 || run_set_defaults(d, e) != 0 ||
        run_validate_route_flags(call, &flags->route, e) != 0) {
        return E_INVAL;
    }
    run_move_checks(call, d->service, file_port, definition_port(d->service));
    if (define_address_is_any(slice_str(object_str(d->service, "Address")))) {
        return err_set(
            e, E_INVAL,
            "-address %s: no client can connect to it; give the host's address, or omit it",
            object_str(d->service, "Address"));
    }
    (void)json_object_del(json_object_get(d->service, "Meta"),
                          OWNER_STAMP_KEY); /* if it was copied */
    const char *const addresses[] = {"", longest_address};
    for (size_t i = 0; i < sizeof addresses / sizeof addresses[0]; i++) {
        const json_t *complete = cli_own(call, run_build_definition(d, addresses[i], "", e));
        if (complete == NULL ||
            run_validate(call, complete, path != NULL ? path : "invalid -meta, -tag or check flag",
                         e) != 0) {
            return E_INVAL;
        }
    }
    run_move_routes(d->service);
    return 0;
}
