/* A definition is copied with the names of the API's field tables (definition_json.c), printed, and
 * decoded like a request body. */
#include "agent/config/definitions.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "agent/config/definition_json.h"
#include "api/json/advice.h"
#include "api/json/registration.h"
#include "registry/routes/route_import.h"
#include "registry/routes/route_message.h"
#include "registry/routes/route_publish.h"

/* ---- one definition ---- */

static void *alloc_from_config(void *arg, size_t n)
{
    return config_alloc(arg, n);
}

static struct decode_memory memory_of(struct config *c)
{
    return (struct decode_memory){alloc_from_config, c};
}

/* "web.hcl: service". */
static const char *origin_of(const struct place *p, const char *key)
{
    char text[512];
    (void)snprintf(text, sizeof text, "%s: %s", p->origin, key); /* cut when it does not fit */
    return config_strdup(p->c, text);
}

/* Generated check IDs end in the position of the check. Clients of TTL checks depend on them. */
static void definition_warn_of_numbering(const struct place *p, const struct define_service *s)
{
    if (s->check == NULL || s->checks.n == 0) {
        return;
    }
    const struct define_check *checks = s->checks.items;
    bool is_numbered = s->check->id.len == 0;
    for (unsigned i = 0; i < s->checks.n; i++) {
        is_numbered = is_numbered || checks[i].id.len == 0;
    }
    if (is_numbered) {
        config_warn(p->c,
                    "%s: service \"%.*s\": generated check IDs number check before checks, "
                    "although Consul numbers it last; give each check an id",
                    p->origin, SLICE_ARGS(s->name));
    }
}

static int definition_add(const struct place *p,
                          const char *key,
                          const char *path,
                          json_t *v,
                          bool service)
{
    struct config *c = p->c;
    struct definitions *all = &c->definitions;
    const struct decode_object *o = service ? &define_service_body : &define_check_body;
    struct errmsg why = {""};
    const struct place inner = {c, p->origin, p->text, &why};
    if (all->n >= CONFIG_ITEMS_MAX) {
        return err_set(p->e, E_TOOBIG, "%s: %s: more than %d definitions", p->origin, key,
                       (int)CONFIG_ITEMS_MAX);
    }
    json_t *named = definition_json(&inner, path, v, o);
    char *text = named == NULL ? NULL : json_dumps(named, JSON_COMPACT);
    json_decref(named);
    if (text == NULL) {
        return why.text[0] != '\0' ? err_set(p->e, E_INVAL, "%s", why.text)
                                   : err_set(p->e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const char *kept = config_strdup(c, text); /* what is decoded may point into it */
    free(text);
    void *body = config_alloc(c, o->size);
    struct decode_memory m = memory_of(c);
    if (decode_body(&m, slice_str(kept), o, body, &why) != 0) {
        return err_set(p->e, E_INVAL, "%s: %s: %s", p->origin, key, why.text);
    }
    if (service) {
        definition_warn_of_numbering(p, body);
    }
    all->items = config_grow(c, all->items, all->n, sizeof all->items[0]);
    all->items[all->n++] = (struct definition){.origin = origin_of(p, key),
                                               .text = kept,
                                               .service_body = service ? body : NULL,
                                               .check_body = service ? NULL : body};
    return 0;
}

int definitions_add(const struct place *p, const char *key, json_t *v, bool services)
{
    size_t n = json_is_array(v) ? json_array_size(v) : 1;
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < n; i++) {
        char path[DEFINITION_PATH];
        rc = definition_add(p, key, definition_indexed(path, key, i, n),
                            json_is_array(v) ? json_array_get(v, i) : v, services);
    }
    return rc;
}

/* ---- rules ---- */

static bool has_scripts(const struct definition *d)
{
    if (d->check_body != NULL) {
        return reg_list_count(d->check_body->args) > 0;
    }
    const struct define_check *items = d->service_body->checks.items;
    const struct define_check *one = d->service_body->check;
    bool any = one != NULL && reg_list_count(one->args) > 0;
    for (unsigned i = 0; !any && i < d->service_body->checks.n; i++) {
        any = reg_list_count(items[i].args) > 0;
    }
    return any;
}

/* What is taken and cannot work all the same becomes one of the configuration's warnings. */
static void definition_warn(struct config *c, const struct definition *d, struct slice name)
{
    struct advice a = {.reap_min_ns = c->checks.deregister_min_ns};
    struct buf text = BUF_INIT;
    if (d->service_body != NULL) {
        advise_service(&a, &d->service);
        advise_weights(&a, d->service_body->weights);
    }
    for (unsigned i = 0; i < d->n_checks; i++) {
        advise_check(&a, &d->checks[i]);
    }
    buf_printf(&text, "%s \"%.*s\": %s", d->origin, name.len > 128 ? 128 : (int)name.len, name.p,
               a.text);
    buf_add_char(&text, '\0');
    if (a.text[0] != '\0' && buf_ok(&text)) {
        (void)config_list_add(c, &c->warnings, text.p); /* no room: there are thousands */
    }
    buf_fini(&text);
}

struct route_warnings {
    struct config *config;
    const struct definition *definition;
};

static void definition_on_route(void *arg, const struct reg_route *route)
{
    (void)arg;
    (void)route;
}

static void definition_on_route_error(void *arg, const char *where, const char *text)
{
    const struct route_warnings *to = arg;
    if (to->config->api.route_imports || !route_where_is_import(slice_str(where))) {
        config_warn(to->config, "%s \"%.*s\": a route is rejected (%s): %s", to->definition->origin,
                    SLICE_ARGS(to->definition->service.id), where,
                    route_message(slice_str(text)).text);
    }
}

/* This is not an error, because an invalid route never fails a registration. */
static void definition_warn_of_routes(struct config *c, const struct definition *d)
{
    struct route_warnings to = {c, d};
    const struct route_sink sink = {definition_on_route, definition_on_route_error, &to};
    if (d->service_body != NULL && route_published(&d->service) != 0) {
        route_publish(&d->service, &sink);
    }
}

/* In files any other kind is that of an ordinary service, as in Consul. */
static struct slice definition_kind(struct slice kind)
{
    static const char *const kinds[] = {"connect-proxy", "mesh-gateway", "terminating-gateway",
                                        "ingress-gateway", "api-gateway"};
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        if (slice_is(kind, kinds[i])) {
            return kind;
        }
    }
    return slice_of(NULL, 0);
}

static int finish_one(struct config *c,
                      const struct define_rules *rules,
                      struct definition *d,
                      struct errmsg *e)
{
    struct decode_memory m = memory_of(c);
    struct define_error why = {.status = 0};
    bool service = d->service_body != NULL;
    struct slice name = service ? d->service_body->name : d->check_body->name;
    int rc;
    if (!rules->scripts && has_scripts(d)) {
        return err_set(e, E_INVAL,
                       "%s \"%.*s\": Scripts are disabled on this agent; to enable, configure "
                       "'enable_script_checks' or 'enable_local_script_checks' to true",
                       d->origin, name.len > 128 ? 128 : (int)name.len,
                       name.len == 0 ? "" : name.p);
    }
    if (service) {
        rc = define_agent_service(&m, rules, d->service_body, &d->service, &d->checks, &d->n_checks,
                                  &why);
        d->service.origin = REG_ORIGIN_FILE;
        d->service.kind = definition_kind(d->service.kind);
    } else {
        d->checks = config_alloc(c, sizeof d->checks[0]);
        d->n_checks = 1;
        rc = define_agent_check(&m, rules, d->check_body, &d->checks[0], &why);
        d->checks[0].type = slice_of(NULL, 0); /* as Consul: only checks of services show one */
    }
    if (rc != 0) {
        return err_set(e, E_INVAL, "%s \"%.*s\": %s", d->origin,
                       name.len > 128 ? 128 : (int)name.len, name.len == 0 ? "" : name.p,
                       why.text.text);
    }
    for (unsigned i = 0; i < d->n_checks; i++) {
        d->checks[i].origin = REG_ORIGIN_FILE;
    }
    definition_warn(c, d, name);
    definition_warn_of_routes(c, d);
    return 0;
}

bool definitions_have_service(const struct definitions *all, struct slice id)
{
    for (size_t i = 0; i < all->n; i++) {
        if (all->items[i].service_body != NULL && slice_eq(all->items[i].service.id, id)) {
            return true;
        }
    }
    return false;
}

/* This is not an error, because a client may have registered the service. */
static void definition_warn_of_unknown_service(struct config *c, const struct definition *d)
{
    char text[1024];
    if (d->check_body == NULL || d->checks[0].service_id.len == 0 ||
        definitions_have_service(&c->definitions, d->checks[0].service_id)) {
        return;
    }
    (void)snprintf(text, sizeof text, /* a longer text is truncated */
                   "%s \"%.*s\": service_id \"%.*s\" is not the ID of a service in the "
                   "configuration. Correct it, or register that service through the API; otherwise "
                   "the check is rejected",
                   d->origin, SLICE_ARGS(d->checks[0].check_id),
                   SLICE_ARGS(d->checks[0].service_id));
    (void)config_list_add(c, &c->warnings, text); /* a full list has enough warnings */
}

static struct slice definition_id(const struct definition *d)
{
    return d->service_body != NULL ? d->service.id : d->checks[0].check_id;
}

const struct definition *definitions_find_replacement(const struct definitions *all, size_t index)
{
    const struct definition *d = &all->items[index];
    for (const struct definition *later = &all->items[all->n - 1]; later > d; later--) {
        if ((later->service_body != NULL) == (d->service_body != NULL) &&
            slice_eq(definition_id(later), definition_id(d))) {
            return later;
        }
    }
    return NULL;
}

static void definition_warn_of_replacement(struct config *c, size_t index)
{
    const struct definition *d = &c->definitions.items[index];
    const struct definition *later = definitions_find_replacement(&c->definitions, index);
    if (later != NULL && strcmp(later->text, d->text) != 0) {
        config_warn(c,
                    "%s \"%.*s\" is replaced by a definition with the same ID (%s); "
                    "remove it or change its id",
                    d->origin, SLICE_ARGS(definition_id(d)), later->origin);
    }
}

int definitions_finish(struct config *c, struct errmsg *e)
{
    const struct define_rules rules = {
        .scripts = c->checks.scripts_remote || c->checks.scripts_local, .files = true};
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < c->definitions.n; i++) {
        rc = finish_one(c, &rules, &c->definitions.items[i], e);
    }
    for (size_t i = 0; rc == 0 && i < c->definitions.n; i++) {
        definition_warn_of_unknown_service(c, &c->definitions.items[i]);
        definition_warn_of_replacement(c, i);
    }
    return rc;
}

struct slice definition_token(const struct definition *d)
{
    return d->service_body != NULL ? d->service_body->token : d->check_body->token;
}

bool definitions_have_alias(const struct definitions *all, struct slice check_id)
{
    for (size_t i = 0; i < all->n; i++) {
        const struct definition *d = &all->items[i];
        for (unsigned k = 0; k < d->n_checks; k++) {
            if (d->checks[k].probe.kind == REG_PROBE_ALIAS &&
                (check_id.len == 0 || slice_eq(d->checks[k].check_id, check_id))) {
                return true;
            }
        }
    }
    return false;
}
