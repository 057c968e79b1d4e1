/* If the annotations are not valid together, they are accepted one at a time, so that a limit also
 * affects only the annotations beyond it. */
#include "cli/kubernetes/kube_settings.h"

#include <stdarg.h>
#include <stdio.h>

#include "api/json/advice.h"
#include "cli/kubernetes/kube_annotation.h"
#include "cli/kubernetes/kube_closure.h"
#include "cli/object.h"

enum {
    ERROR_SIZE_MAX = 1000,
    INVALID_MAX = 16, /* after so many errors, the remaining metadata is ignored */
};

/* While the routes are invalid, the stored settings also have the tags with the last valid ones.
 * Their KUBE_ANNOTATION_ROUTES is false if only the existing instances have the valid routes. */
#define ROUTE_TAGS "route-tags"
#define PORT_NUMBER "port-number"

/* Appends @message to the @member of @service, unless the member contains it. */
static void settings_add_message(json_t *service, const char *member, const char *message)
{
    const char *earlier = object_str(service, member);
    char all[ERROR_SIZE_MAX];
    if (strstr(earlier, message) == NULL &&
        snprintf(all, sizeof all, "%s%s%s", earlier, earlier[0] != '\0' ? "; " : "", message) > 0) {
        kube_set(service, member, kube_text(slice_str(all)));
    }
}

void kube_settings_add_error(json_t *service, const char *format, ...)
{
    char message[ERROR_SIZE_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(message, sizeof message, format, arguments); /* it may be truncated */
    va_end(arguments);
    settings_add_message(service, "error", message);
}

void kube_settings_report_ignored(json_t *service, const json_t *reduced)
{
    char message[ERROR_SIZE_MAX]; /* it may be truncated */
    const json_t *unknown = json_object_get(reduced, "unknown");
    for (size_t i = 0; i < json_array_size(unknown); i++) {
        const char *meant = NULL;
        (void)kube_annotation_is_unknown(array_str(unknown, i), &meant); /* it is unknown */
        (void)snprintf(
            message, sizeof message, "%s: this annotation is unknown and has no effect (%s%s)",
            array_str(unknown, i), meant != NULL ? "the nearest name is " : "correct or remove it",
            meant != NULL ? meant : "");
        settings_add_message(service, "warning", message);
    }
    struct buf memory = BUF_INIT;
    const struct reg_service instance = {
        .origin = REG_ORIGIN_CATALOG,
        .meta = kube_annotation_meta_list(kube_get(service, "template", "Meta"), &memory)};
    struct advice advice = {.full = false};
    advise_meta(&advice, &instance);
    if (advice.text[0] != '\0' &&
        snprintf(message, sizeof message, KUBE_ANNOTATION_META "*: %s", advice.text) > 0) {
        settings_add_message(service, "warning", message);
    }
    buf_fini(&memory);
}

/* Returns a new array with the @tags that describe routes, or with the others if not @wanted. */
static json_t *tags_select(const json_t *tags, bool wanted)
{
    json_t *selected = kube_new(json_array());
    size_t i;
    json_t *tag;
    json_array_foreach(tags, i, tag)
    {
        const struct slice text = slice_str(kube_str(tag));
        const bool has_route = slice_starts(text, SLICE_LIT("route:")) ||
                               slice_starts(text, SLICE_LIT("urlprefix-")) ||
                               slice_starts(text, SLICE_LIT("traefik."));
        if (has_route == wanted) {
            kube_append(selected, json_incref(tag));
        }
    }
    return selected;
}

void kube_settings_note_port(json_t *service, json_int_t port, const json_t *stored)
{
    json_t *settings = json_object_get(service, "settings");
    port = port != 0 ? port : object_int(stored, PORT_NUMBER);
    if (port != 0 && object_str(settings, KUBE_ANNOTATION_PORT)[0] != '\0') {
        kube_set(settings, PORT_NUMBER, json_integer(port));
    }
}

json_t *kube_settings_inherit(const json_t *instance)
{
    json_t *settings =
        kube_new(json_pack("{s:s}", KUBE_ANNOTATION_NAME, object_str(instance, "Service")));
    size_t i;
    json_t *port;
    json_array_foreach(json_object_get(instance, "Ports"), i, port)
    {
        if (object_bool(port, "Default")) {
            kube_set(settings, KUBE_ANNOTATION_PORT,
                     strcmp(object_str(port, "Name"), "default") != 0
                         ? json_string(object_str(port, "Name"))
                         : json_sprintf("%lld", object_int(port, "Port")));
        }
    }
    if (kube_get(instance, "Meta", "external-k8s-ref-name") != NULL) {
        kube_set(settings, KUBE_ANNOTATION_ADDRESS, json_string("pod"));
    }
    /* Nothing can read Routes, and its other routes may depend on them for protection. */
    json_t *route_tags = tags_select(json_object_get(instance, "Tags"), true);
    bool has_routes = json_array_size(route_tags) > 0;
    const char *key;
    json_t *value;
    json_object_foreach(json_object_get(instance, "Meta"), key, value)
    {
        char name[sizeof KUBE_ANNOTATION_META + 16];
        (void)snprintf(name, sizeof name, KUBE_ANNOTATION_META "%s", key); /* its start decides */
        has_routes =
            has_routes || kube_annotation_has_routes(name) || strcmp(key, KUBE_ROUTES_META) == 0;
    }
    if (has_routes) {
        kube_set(settings, KUBE_ANNOTATION_ROUTES, json_false());
    }
    json_decref(route_tags);
    return settings;
}

/* Returns a new copy of @reduced with @annotations, or NULL with @e. */
static json_t *settings_apply(json_t *reduced, json_t *annotations, struct errmsg *e)
{
    json_t *service = kube_new(json_copy(reduced));
    kube_set(service, "template", json_deep_copy(json_object_get(service, "template")));
    if (kube_annotations_apply(service, annotations, e) != 0) {
        json_decref(service);
        return NULL;
    }
    return service;
}

/* The state of one resolution. */
struct resolution {
    json_t *reduced;
    const struct kube_history *history;
    json_t *annotations;
    json_t *previous; /* the last valid annotations; may be NULL */
    json_t *accepted;
    json_t *result; /* collects `error` and `excluded` */
    unsigned invalid;
};

/* Accepts the annotations @group if they are valid beside the accepted ones. Takes @group. With
 * @check_ports, each route's port must exist. */
static bool resolution_try(struct resolution *r, json_t *group, bool check_ports, struct errmsg *e)
{
    json_t *candidate = kube_new(json_copy(r->accepted));
    const char *name;
    json_t *value;
    json_object_foreach(group, name, value)
    {
        kube_set(candidate, name, json_incref(value));
    }
    json_t *service = settings_apply(r->reduced, candidate, e);
    const bool valid =
        service != NULL && (!check_ports || kube_annotations_check_ports(service, e) == 0);
    json_decref(valid ? r->accepted : candidate);
    r->accepted = valid ? candidate : r->accepted;
    json_decref(service);
    json_decref(group);
    return valid;
}

/* Returns a new group with the annotation @name of @annotations, which may lack it. */
static json_t *group_of_annotation(const json_t *annotations, const char *name)
{
    return kube_new(json_pack("{s:O*}", name, json_object_get(annotations, name)));
}

static json_t *group_of_routes(json_t *annotations)
{
    json_t *group = kube_new(json_object());
    const char *name;
    json_t *value;
    json_object_foreach(annotations, name, value)
    {
        if (kube_annotation_has_routes(name)) {
            kube_set(group, name, json_incref(value));
        }
    }
    return group;
}

static void resolution_fall_back(struct resolution *r, const char *name)
{
    struct errmsg ignored;
    if (strcmp(name, KUBE_ANNOTATION_SYNC) != 0) {
        /* After a failure, the default applies. */
        if (!resolution_try(r, group_of_annotation(r->previous, name), false, &ignored) &&
            strcmp(name, KUBE_ANNOTATION_PORT) == 0) {
            json_t *number = json_sprintf("%lld", object_int(r->previous, PORT_NUMBER));
            (void)resolution_try(r, kube_new(json_pack("{s:o}", name, number)), false, &ignored);
        }
    } else if (r->history->has_instances || r->history->stored != NULL) {
        kube_set(r->accepted, name, json_string("true"));
    } else {
        kube_set(r->result, "excluded", json_true());
    }
}

static void resolution_add(struct resolution *r, const char *name)
{
    struct errmsg e;
    if (!resolution_try(r, group_of_annotation(r->annotations, name), false, &e)) {
        kube_settings_add_error(r->result, "%s", e.text);
        r->invalid++;
        resolution_fall_back(r, name);
    } else if (strcmp(name, KUBE_ANNOTATION_SYNC) == 0) {
        (void)json_object_del(r->accepted, name); /* a valid value need not be stored */
    }
}

/* Returns true if an annotation has a misspelled name, which may be meant for @name. */
static bool resolution_may_misspell(const struct resolution *r, const char *name)
{
    const char *other;
    json_t *value;
    json_object_foreach(json_object_get(r->annotations, name) == NULL ? r->annotations : NULL,
                        other, value)
    {
        if (kube_annotation_is_misspelled(other)) {
            return true;
        }
    }
    return false;
}

/* Returns true if the Service's own routes apply. A route whose port is missing has no instances,
 * and still protects its path, so such routes are better than none. */
static bool resolution_add_routes(struct resolution *r)
{
    struct errmsg e;
    const bool is_complete = !resolution_may_misspell(r, KUBE_ANNOTATION_ROUTES);
    if (is_complete && resolution_try(r, group_of_routes(r->annotations), true, &e)) {
        return true;
    }
    if (is_complete) {
        kube_settings_add_error(r->result, "%s", e.text);
    }
    json_t *previous = group_of_routes(r->previous);
    const bool is_known = json_object_size(previous) > 0;
    if (resolution_try(r, previous, false, &e) && is_known) {
        return false;
    }
    return is_complete && resolution_try(r, group_of_routes(r->annotations), false, &e);
}

/* Gives @service the route tags that it had with its last valid routes. A new one could expose a
 * path that an invalid route was meant to protect. */
static void resolution_keep_route_tags(struct resolution *r, json_t *service)
{
    struct errmsg ignored;
    json_t *group = group_of_annotation(r->previous, KUBE_ANNOTATION_TAGS);
    json_t *earlier = settings_apply(r->reduced, group, &ignored);
    const json_t *stored = json_object_get(r->previous, ROUTE_TAGS);
    json_t *kept =
        tags_select(stored != NULL ? stored : kube_get(earlier, "template", "Tags"), true);
    json_t *tags = tags_select(kube_get(service, "template", "Tags"), false);
    for (size_t i = 0; i < json_array_size(kept); i++) {
        kube_append(tags, json_incref(json_array_get(kept, i)));
    }
    kube_set(json_object_get(service, "template"), "Tags", tags);
    kube_set(r->accepted, ROUTE_TAGS, kept);
    json_decref(earlier);
    json_decref(group);
}

/* Adds the annotations for which @is_fixed equals kube_annotation_is_fixed(), except for routes.
 * With @is_known, it adds those that were valid before, and otherwise the others. */
static void resolution_add_each(struct resolution *r, bool is_fixed, bool is_known)
{
    const char *name;
    json_t *value;
    json_object_foreach(r->annotations, name, value)
    {
        if (kube_annotation_is_fixed(name) == is_fixed && !kube_annotation_has_routes(name) &&
            (json_object_get(r->previous, name) != NULL) == is_known &&
            (is_fixed || is_known || r->invalid < INVALID_MAX)) {
            resolution_add(r, name);
        }
    }
}

static bool name_is_denied(const json_t *service, const struct kube_history *history)
{
    const char *name = kube_str(kube_get(service, "template", "Service"));
    return (history->has_instances || history->stored != NULL) &&
           json_object_get(history->denied_names, name) != NULL;
}

/* Returns the new resolved Service for annotations that are not valid together. */
static json_t *settings_resolve_each(json_t *reduced, const struct kube_history *history)
{
    struct resolution r = {
        .reduced = reduced,
        .history = history,
        .annotations = json_object_get(reduced, "annotations"),
        .previous = history->stored != NULL ? history->stored : history->inherited,
        .accepted = kube_new(json_object()),
        .result = kube_new(json_object()),
    };
    resolution_add_each(&r, true, true);
    resolution_add_each(&r, true, false);
    if (resolution_may_misspell(&r, KUBE_ANNOTATION_ADDRESS)) {
        resolution_fall_back(&r, KUBE_ANNOTATION_ADDRESS);
    }
    const bool has_own_routes = resolution_add_routes(&r);
    resolution_add_each(&r, false, true);
    resolution_add_each(&r, false, false);

    struct errmsg e;
    json_t *service = settings_apply(reduced, r.accepted, &e);
    if (name_is_denied(service, history)) {
        (void)json_object_del(r.accepted, KUBE_ANNOTATION_NAME); /* it may be missing */
        resolution_fall_back(&r, KUBE_ANNOTATION_NAME);
        json_decref(service);
        service = settings_apply(reduced, r.accepted, &e);
    }
    if (service == NULL) { /* even the default name is invalid */
        service = kube_new(json_object());
        kube_settings_add_error(r.result, "%s", e.text);
        kube_set(r.result, "excluded", json_true());
    } else if (!has_own_routes) {
        const json_t *routes = json_object_get(r.accepted, KUBE_ANNOTATION_ROUTES);
        json_t *wanted_tags = json_incref(kube_get(service, "template", "Tags"));
        resolution_keep_route_tags(&r, service);
        kube_set(service, "keeps_definitions", json_boolean(json_is_false(routes)));
        kube_closure_add(service, r.annotations, wanted_tags);
        json_decref(wanted_tags);
    }
    kube_set(service, "settings", r.accepted);
    kube_set(service, "error", json_string(object_str(r.result, "error")));
    kube_set(service, "excluded", json_boolean(object_bool(r.result, "excluded")));
    json_decref(r.result);
    return service;
}

json_t *kube_settings_resolve(json_t *reduced, const struct kube_history *history)
{
    struct errmsg e;
    json_t *annotations = json_object_get(reduced, "annotations");
    json_t *service = settings_apply(reduced, annotations, &e);
    if (service == NULL || kube_annotations_check_ports(service, &e) != 0 ||
        name_is_denied(service, history)) {
        json_decref(service);
        service = settings_resolve_each(reduced, history);
    } else {
        kube_set(service, "settings", json_copy(annotations));
        (void)json_object_del(json_object_get(service, "settings"), KUBE_ANNOTATION_SYNC);
    }
    if (json_object_size(json_object_get(service, "settings")) == 0 ||
        object_bool(service, "excluded")) {
        (void)json_object_del(service, "settings"); /* it exists */
    }
    return service;
}
