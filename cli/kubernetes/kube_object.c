/* Any field can be missing or null, above all in EndpointSlices that no controller wrote. */
#include "cli/kubernetes/kube_object.h"

#include <stdio.h>

#include "cli/kubernetes/kube_annotation.h"
#include "cli/object.h"

enum { UNKNOWN_ANNOTATIONS_MAX = 4 }; /* that the status names for one Service */

static const char *object_namespace(const json_t *object)
{
    return kube_str(kube_get(object, "metadata", "namespace"));
}

static const char *object_label(const json_t *object, const char *name)
{
    return object_str(kube_get(object, "metadata", "labels"), name);
}

void kube_object_key(const json_t *object, char key[KUBE_KEY_SIZE])
{
    (void)snprintf(key, KUBE_KEY_SIZE, "%.63s.%.253s", object_namespace(object),
                   object_str(json_object_get(object, "metadata"), "name"));
}

static bool object_in_namespaces(const json_t *object, const struct flag_list *namespaces)
{
    for (size_t i = 0; i < namespaces->n; i++) {
        if (strcmp(namespaces->items[i], object_namespace(object)) == 0) {
            return true;
        }
    }
    return namespaces->n == 0;
}

/* An invalid value of the annotation selects the Service, so that the status reports it. */
static bool object_is_selected(const json_t *object, const struct kube_selection *selection)
{
    const char *annotation =
        object_str(kube_get(object, "metadata", "annotations"), KUBE_ANNOTATION_SYNC);
    bool selected = true;
    if (annotation[0] != '\0') {
        return flags_parse_bool(annotation, &selected) != 0 || selected;
    }
    const char *application = object_label(object, "app.kubernetes.io/name");
    return selection->all &&
           !slice_starts(slice_str(object_namespace(object)), SLICE_LIT("kube-")) &&
           strcmp(application, "rollcall") != 0 &&
           !slice_starts(slice_str(application), SLICE_LIT("rollcall-"));
}

/* Returns the external IP addresses of a Service, or else those of its load balancer. */
static json_t *object_service_addresses(const json_t *object)
{
    json_t *external = kube_get(object, "spec", "externalIPs");
    if (json_array_size(external) > 0) {
        return json_incref(external);
    }
    if (strcmp(kube_str(kube_get(object, "spec", "type")), "LoadBalancer") != 0) {
        return NULL;
    }
    json_t *addresses = kube_new(json_array());
    const json_t *ingress = json_object_get(kube_get(object, "status", "loadBalancer"), "ingress");
    for (size_t i = 0; i < json_array_size(ingress); i++) {
        const char *ip = object_str(json_array_get(ingress, i), "ip");
        const char *hostname = object_str(json_array_get(ingress, i), "hostname");
        kube_append(addresses, json_string(ip[0] != '\0' ? ip : hostname));
    }
    return addresses;
}

/* Returns a new array with the names of the unknown annotations, or NULL if there are none. With
 * @only_sync, it has only those that resemble service-sync. */
static json_t *object_unknown_annotations(const json_t *object, bool only_sync)
{
    json_t *names = NULL;
    const char *name, *meant;
    json_t *value;
    json_object_foreach(kube_get(object, "metadata", "annotations"), name, value)
    {
        if (json_array_size(names) < UNKNOWN_ANNOTATIONS_MAX &&
            kube_annotation_is_unknown(name, &meant) &&
            (!only_sync || (meant != NULL && strcmp(meant, KUBE_ANNOTATION_SYNC) == 0))) {
            names = names != NULL ? names : kube_new(json_array());
            kube_append(names, json_string(name));
        }
    }
    return names;
}

/* Returns NULL, unless a misspelled service-sync may be the reason why it is not selected. */
static json_t *object_reduce_unselected(const json_t *object)
{
    const json_t *annotations = kube_get(object, "metadata", "annotations");
    json_t *unknown = object_str(annotations, KUBE_ANNOTATION_SYNC)[0] == '\0'
                          ? object_unknown_annotations(object, true)
                          : NULL;
    return unknown != NULL
               ? kube_new(json_pack("{s:b, s:o}", "unselected", true, "unknown", unknown))
               : NULL;
}

static json_t *object_reduce_service(const json_t *object, const struct kube_selection *selection)
{
    const json_t *spec = json_object_get(object, "spec");
    const char *namespace = object_namespace(object);
    const char *name = kube_str(kube_get(object, "metadata", "name"));
    if (strcmp(object_str(spec, "type"), "ExternalName") == 0) {
        return NULL;
    }
    if (!object_is_selected(object, selection)) {
        return object_reduce_unselected(object);
    }
    json_t *template = kube_new(json_pack(
        "{s:o, s:[s], s:{s:s, s:s}, s:{s:i, s:i}}", "Service",
        selection->omit_namespace ? json_string(name) : json_sprintf("%s-%s", name, namespace),
        "Tags", selection->tag, "Meta", "external-source", "kubernetes", "external-k8s-ns",
        namespace, "Weights", "Passing", 1, "Warning", 1));
    json_t *annotations = kube_new(json_object());
    const char *key;
    json_t *value;
    json_object_foreach(kube_get(object, "metadata", "annotations"), key, value)
    {
        if (kube_annotation_is_used(key)) {
            kube_set(annotations, key, json_incref(value));
        }
    }
    return kube_new(json_pack(
        "{s:s, s:O*, s:O*, s:o*, s:o, s:o, s:o*}", "type", object_str(spec, "type"), "families",
        json_object_get(spec, "ipFamilies"), "ports", json_object_get(spec, "ports"), "addresses",
        object_service_addresses(object), "annotations", annotations, "template", template,
        "unknown", object_unknown_annotations(object, false)));
}

/* `ready` is true for every pod of a Service with publishNotReadyAddresses, but `serving` is not.
 */
static enum kube_health object_endpoint_health(const json_t *endpoint)
{
    const json_t *serving = kube_get(endpoint, "conditions", "serving");
    const json_t *ready =
        json_is_boolean(serving) ? serving : kube_get(endpoint, "conditions", "ready");
    if (json_is_true(kube_get(endpoint, "conditions", "terminating"))) {
        return KUBE_TERMINATING;
    }
    return json_is_false(ready) ? KUBE_NOT_READY : KUBE_READY;
}

static json_t *object_reduce_slice(const json_t *object)
{
    const char *service = object_label(object, "kubernetes.io/service-name");
    if (service[0] == '\0') {
        return NULL;
    }
    json_t *slice = kube_new(json_pack("{s:s++, s:{}, s:[]}", "service", object_namespace(object),
                                       ".", service, "ports", "endpoints"));
    size_t i;
    json_t *item;
    json_array_foreach(json_object_get(object, "ports"), i, item)
    {
        if (object_int(item, "port") > 0) {
            kube_set(kube_child(slice, "ports"), object_str(item, "name"),
                     json_integer(object_int(item, "port")));
        }
    }
    json_array_foreach(json_object_get(object, "endpoints"), i, item)
    {
        const json_t *target = json_object_get(item, "targetRef");
        const bool is_pod = strcmp(object_str(target, "kind"), "Pod") == 0;
        /* The further addresses of an endpoint are equivalent to the first. */
        const char *address = kube_str(json_array_get(json_object_get(item, "addresses"), 0));
        kube_append(json_object_get(slice, "endpoints"),
                    json_pack("[s, s, s, s, i]", address, is_pod ? object_str(target, "name") : "",
                              object_str(item, "nodeName"), object_str(item, "zone"),
                              (int)object_endpoint_health(item)));
    }
    return slice;
}

static json_t *object_reduce_node(const json_t *object)
{
    static const char *const types[] = {"ExternalIP", "InternalIP"};
    json_t *addresses = kube_new(json_object());
    for (size_t type = 0; type < 2; type++) {
        size_t i;
        json_t *item;
        json_array_foreach(kube_get(object, "status", "addresses"), i, item)
        {
            const char *address = object_str(item, "address");
            if (strcmp(object_str(item, "type"), types[type]) == 0 && address[0] != '\0' &&
                json_object_get(addresses, kube_object_family(address)) == NULL) {
                kube_set(addresses, kube_object_family(address), json_string(address));
            }
        }
    }
    return addresses;
}

json_t *kube_object_reduce(enum kube_kind kind,
                           const json_t *object,
                           const struct kube_selection *selection)
{
    if (kind == KUBE_NODE) {
        return object_reduce_node(object);
    }
    if (!object_in_namespaces(object, &selection->namespaces)) {
        return NULL;
    }
    return kind == KUBE_SERVICE ? object_reduce_service(object, selection)
                                : object_reduce_slice(object);
}
