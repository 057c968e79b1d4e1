/* The agent's configuration parser reads the files, and validates but ignores their other
 * settings. */
#include "cli/definition.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "agent/config/loader.h"
#include "api/json/registration.h"
#include "base/duration.h"
#include "base/net/host.h"
#include "base/net/ip.h"
#include "base/text/json_member.h"
#include "base/text/syntax_error.h"
#include "cli/input.h"
#include "cli/object.h"

enum { INTERVAL_MIN_S = 1, WARMUP_MAX_S = 3600 };

/* ---- files ---- */

static void definition_print_warnings(const struct config *c)
{
    for (size_t i = 0; i < c->warnings.n; i++) {
        (void)cli_error("Warning: %s", c->warnings.items[i]);
    }
}

/* Warns about typographic characters in the routes of @service. A server rejects most such routes,
 * but its message names only a byte or a word. */
static void definition_warn_of_route_characters(json_t *service)
{
    const json_t *routes = json_member(service, "Routes");
    for (size_t i = 0; i < json_array_size(routes); i++) {
        struct errmsg warning;
        (void)err_set(&warning, E_INVAL, "route %zu may be invalid", i + 1);
        if (syntax_add_line_hint(slice_str(json_string_value(json_array_get(routes, i))), 0,
                                 &warning)) {
            (void)cli_error("Warning: %s", warning.text);
        }
    }
}

/* Returns true if @text is a body for /v1/agent/service/register. */
static bool definition_is_api_body(struct slice text)
{
    json_t *root = json_loadb(text.p, text.len, 0, NULL);
    const bool has_name =
        json_object_get(root, "Name") != NULL || json_object_get(root, "name") != NULL;
    json_decref(root);
    return has_name;
}

/* Appends the service definitions of the file @path to @list. */
static int definition_read_file(struct cli_call *call,
                                json_t *list,
                                const char *path,
                                struct errmsg *e)
{
    static struct config c; /* too large for the stack */
    struct buf *text = cli_buf(call);
    int rc = input_text_file(path, FILE_KEEP_INVALID_UTF8, text, e);
    if (rc != 0) {
        return rc;
    }
    config_init(&c, true);
    rc = config_load_hcl(&c, buf_slice(text), path, e);
    if (rc == E_INVAL && definition_is_api_body(buf_slice(text))) {
        const struct errmsg cause = *e;
        rc = err_set(e, rc,
                     "%s; the file has the format of the HTTP API, so put its content in a "
                     "\"service\" block: {\"service\": {...}}",
                     cause.text);
    }
    for (size_t i = 0; rc == 0 && i < c.definitions.n; i++) {
        const struct definition *d = &c.definitions.items[i];
        if (d->service_body != NULL && json_array_append_new(list, json_loads(d->text, 0, NULL))) {
            rc = err_set(e, E_NOMEM, "%s: %s", path, err_text(E_NOMEM));
        } else if (d->service_body != NULL) {
            definition_warn_of_route_characters(json_array_get(list, json_array_size(list) - 1));
        }
    }
    definition_print_warnings(&c);
    config_fini(&c);
    buf_fini(text);
    return rc;
}

int definition_read_path(struct cli_call *call, json_t *list, const char *path, struct errmsg *e)
{
    struct stat st;
    if (strcmp(path, "-") == 0 || stat(path, &st) != 0 || !S_ISDIR(st.st_mode)) {
        return definition_read_file(call, list, path, e);
    }
    static struct config c; /* too large for the stack */
    struct config_list files = {0};
    config_init(&c, true);
    int rc = config_list_directory(&c, path, &files, e);
    for (size_t i = 0; rc == 0 && i < files.n; i++) {
        rc = definition_read_file(call, list, files.items[i], e);
    }
    config_fini(&c);
    return rc;
}

/* ---- flags ---- */

/* Parses "name=address:port". Returns {"Address": ..., "Port": ...}, or NULL if it is invalid. */
static json_t *tagged_address(const char *text, char name[64])
{
    const char *eq = strchr(text, '=');
    const char *colon = eq == NULL ? NULL : strrchr(eq, ':');
    if (eq == NULL || eq == text || (size_t)(eq - text) >= 64) {
        return NULL;
    }
    memcpy(name, text, (size_t)(eq - text));
    name[eq - text] = '\0';
    bool bare = colon == NULL || strchr(eq, ':') != colon; /* no port, or a bare IPv6 address */
    bare = bare && eq[1] != '[';
    const char *start = eq[1] == '[' ? eq + 2 : eq + 1;
    const char *end = bare ? eq + strlen(eq) : eq[1] == '[' ? strchr(eq, ']') : colon;
    if (end == NULL || end < start) {
        return NULL;
    }
    return json_pack("{s:s%, s:i}", "Address", start, (size_t)(end - start), "Port",
                     bare || colon < end ? 0 : (int)strtol(colon + 1, NULL, 10));
}

static int put_pairs(json_t *to, const struct flag_list *l, struct errmsg *e)
{
    for (size_t i = 0; i < l->n; i++) {
        const char *eq = strchr(l->items[i], '=');
        size_t n = eq == NULL ? strlen(l->items[i]) : (size_t)(eq - l->items[i]);
        if (json_object_setn_new(to, l->items[i], n, json_string(eq == NULL ? "" : eq + 1)) != 0) {
            return err_set(e, E_INVAL, "-meta %s: not valid UTF-8", l->items[i]);
        }
    }
    return 0;
}

static int append_strings(json_t *array,
                          const char *flag,
                          const struct flag_list *values,
                          struct errmsg *e)
{
    for (size_t i = 0; i < values->n; i++) {
        if (json_array_append_new(array, json_string(values->items[i])) != 0) {
            return err_set(e, E_INVAL, "%s %s: not valid UTF-8", flag, values->items[i]);
        }
    }
    return 0;
}

json_t *definition_member(json_t *service, const char *key, json_t *empty)
{
    if (json_object_get(service, key) == NULL) {
        (void)json_object_set(service, key, empty); /* the result is NULL after a failure */
    }
    json_decref(empty);
    return json_object_get(service, key);
}

int definition_check_duration(const char *flag,
                              const char *text,
                              int min_s,
                              int max_s,
                              struct errmsg *e)
{
    const int64_t second_ns = 1000000000;
    int64_t ns = 0;
    if (text != NULL && duration_parse(slice_str(text), &ns) != 0) {
        return err_set(e, E_INVAL, "%s %s: expected a duration with a unit, such as 5s", flag,
                       text);
    }
    if (text != NULL && (ns < min_s * second_ns || ns > max_s * second_ns)) {
        return err_set(e, E_INVAL, "%s %s: must be between %ds and %dh", flag, text, min_s,
                       max_s / 3600);
    }
    return 0;
}

static int definition_set_text(json_t *object,
                               const char *key,
                               const char *flag,
                               const char *text,
                               struct errmsg *e)
{
    return text == NULL || json_object_set_new(object, key, json_string(text)) == 0
               ? 0
               : err_set(e, E_INVAL, "%s %s: not valid UTF-8", flag, text);
}

static int definition_set_numbers(json_t *service,
                                  const struct definition_flags *given,
                                  struct errmsg *e)
{
    uint64_t weight = 0;
    if (given->port > UINT16_MAX) {
        return err_set(e, E_INVAL, "-port: must be at most 65535");
    }
    if (given->weight != NULL &&
        (!slice_to_u64(slice_str(given->weight), UINT16_MAX, &weight) || weight == 0)) {
        return err_set(e, E_INVAL, "-weight %s: must be between 1 and 65535", given->weight);
    }
    int rc = given->port > 0
                 ? json_object_set_new(service, "Port", json_integer((json_int_t)given->port))
                 : 0;
    if (rc == 0 && weight > 0) {
        json_t *weights = definition_member(service, "Weights", json_pack("{s:i}", "Warning", 1));
        rc = json_object_set_new(weights, "Passing", json_integer((json_int_t)weight));
    }
    return rc == 0 ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

int definition_apply_flags(json_t *service, const struct definition_flags *given, struct errmsg *e)
{
    json_t *meta = definition_member(service, "Meta", json_object());
    json_t *tags = definition_member(service, "Tags", json_array());
    json_t *tagged = definition_member(service, "TaggedAddresses", json_object());
    /* Consul does not know the field Routes, so it is omitted if it is empty. */
    json_t *routes = given->route.n > 0 ? definition_member(service, "Routes", json_array()) : NULL;
    if (definition_set_numbers(service, given, e) != 0 || put_pairs(meta, &given->meta, e) != 0 ||
        append_strings(tags, "-tag", &given->tag, e) != 0 ||
        append_strings(routes, "-route", &given->route, e) != 0 ||
        definition_check_duration("-warmup", given->warmup, 1, WARMUP_MAX_S, e) != 0 ||
        definition_set_text(meta, "warmup", "-warmup", given->warmup, e) != 0 ||
        definition_set_text(service, "ID", "-id", given->id, e) != 0 ||
        definition_set_text(service, "Name", "-name", given->name, e) != 0 ||
        definition_set_text(service, "Address", "-address", given->address, e) != 0) {
        return E_INVAL;
    }
    if (given->route.n > 0) {
        definition_warn_of_route_characters(service);
    }
    for (size_t i = 0; i < given->tagged_address.n; i++) {
        char name[64];
        json_t *address = tagged_address(given->tagged_address.items[i], name);
        if (address == NULL || json_object_set_new(tagged, name, address) != 0) {
            return err_set(e, E_INVAL, "-tagged-address %s: not of the form name=address:port",
                           given->tagged_address.items[i]);
        }
    }
    return 0;
}

/* ---- checks ---- */

/* The field of a check, and the flag that sets it. */
struct check_flag {
    const char *field;
    const char *name;
    const char *value;    /* NULL: the flag is absent */
    const char *expected; /* the valid values, for an error message */
};

/* Returns the value of a flag that works with and without one: "" without, and NULL for false. */
static const char *definition_optional_value(const char *text)
{
    bool enabled = false;
    return text == NULL || flags_parse_bool(text, &enabled) != 0 ? text : enabled ? "" : NULL;
}

bool definition_selects_check(const struct definition_flags *given)
{
    return given->check_http != NULL || definition_optional_value(given->check_grpc) != NULL ||
           definition_optional_value(given->check_tcp) != NULL;
}

bool definition_has_check_flags(const struct definition_flags *given)
{
    return definition_selects_check(given) || given->check_interval != NULL ||
           given->check_timeout != NULL || given->deregister_after != NULL;
}

long long definition_port(const json_t *service)
{
    const json_t *ports = json_object_get(service, "Ports");
    for (size_t i = 0; i < json_array_size(ports); i++) {
        if (object_bool(json_array_get(ports, i), "Default")) {
            return object_int(json_array_get(ports, i), "Port");
        }
    }
    return object_int(service, "Port");
}

/* Returns the target of the check @flag, or NULL with @e set. */
static json_t *definition_check_target(const json_t *service,
                                       const struct check_flag *flag,
                                       struct errmsg *e)
{
    const bool is_http = strcmp(flag->field, "HTTP") == 0;
    const bool is_tcp = strcmp(flag->field, "TCP") == 0;
    const char *value = flag->value;
    const bool is_relative = value[0] == '/' ? !is_tcp : value[0] == '\0' && !is_http;
    if (is_relative && definition_port(service) == 0) {
        (void)err_set(e, E_INVAL, "%s: the instance has no port; add -port", flag->name);
        return NULL;
    }
    const char *address = object_str(service, "Address");
    const struct slice host = host_of(slice_str(address[0] != '\0' ? address : "127.0.0.1"));
    const bool is_v6 = ip_version(host) == 6;
    json_t *target =
        !is_relative ? json_string(value)
                     : json_sprintf("%s%s%.*s%s:%lld%s", is_http ? "http://" : "", is_v6 ? "[" : "",
                                    SLICE_ARGS(host), is_v6 ? "]" : "", definition_port(service),
                                    !is_http && strcmp(value, "/") == 0 ? "" : value);
    const struct reg_check check = {
        .probe = {.kind = is_http  ? REG_PROBE_HTTP
                          : is_tcp ? REG_PROBE_TCP
                                   : REG_PROBE_GRPC,
                  .target = slice_of(json_string_value(target), json_string_length(target))}};
    struct define_target parts;
    if (target == NULL || !define_check_target(&check, &parts)) {
        (void)err_set(e, E_INVAL, "%s %s: expected %s", flag->name, value, flag->expected);
        json_decref(target);
        return NULL;
    }
    return target;
}

int definition_add_checks(json_t *service, const struct definition_flags *given, struct errmsg *e)
{
    const struct check_flag flags[] = {
        {"HTTP", "-check-http", given->check_http,
         "a path such as /health, or an http or https URL"},
        {"GRPC", "-check-grpc", definition_optional_value(given->check_grpc),
         "no value, /SERVICE, or HOST:PORT[/SERVICE]"},
        {"TCP", "-check-tcp", definition_optional_value(given->check_tcp),
         "no value, or HOST:PORT"},
    };
    int64_t timeout_ns = 0;
    if (definition_has_check_flags(given) && !definition_selects_check(given)) {
        return err_set(e, E_INVAL,
                       "-check-interval, -check-timeout and -deregister-after need a "
                       "check: add -check-http, -check-grpc or -check-tcp");
    }
    if (given->check_timeout != NULL &&
        (duration_parse(slice_str(given->check_timeout), &timeout_ns) != 0 || timeout_ns <= 0)) {
        return err_set(e, E_INVAL, "-check-timeout %s: expected a positive duration, such as 2s",
                       given->check_timeout);
    }
    if (definition_check_duration("-check-interval", given->check_interval, INTERVAL_MIN_S,
                                  DEFINITION_DURATION_MAX_S, e) != 0 ||
        definition_check_duration("-deregister-after", given->deregister_after, 1,
                                  DEFINITION_DURATION_MAX_S, e) != 0) {
        return E_INVAL;
    }
    for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++) {
        if (flags[i].value == NULL) {
            continue;
        }
        json_t *target = definition_check_target(service, &flags[i], e);
        if (target == NULL) {
            return E_INVAL;
        }
        json_t *check = json_pack("{s:o, s:s, s:s*, s:s*}", flags[i].field, target, "Interval",
                                  given->check_interval != NULL ? given->check_interval : "10s",
                                  "Timeout", given->check_timeout, "DeregisterCriticalServiceAfter",
                                  given->deregister_after);
        if (json_array_append_new(definition_member(service, "Checks", json_array()), check) != 0) {
            return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
        }
    }
    return 0;
}
