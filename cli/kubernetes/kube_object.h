/* Reduces Kubernetes objects to the fields that the sync uses. Pure.
 *
 * - A Service has `type`, `families` (the primary first), `ports` [{name, port, nodePort}],
 *   `addresses` (of the load balancer, or external), `annotations` (those for the sync), and
 *   `template` (the fields that all its instances share, before kube_settings.h changes them).
 *   `unknown` names its misspelled annotations. A Service that is not selected has only `unknown`
 *   and `unselected`, if its service-sync is misspelled, and is otherwise omitted.
 * - An EndpointSlice has `service` (its key), `ports` {name: number}, and `endpoints`
 *   [enum kube_endpoint_field].
 * - A Node maps each family to its first external address, or else to its first internal one.
 *
 * The key of an object is NAMESPACE.NAME. The name of a namespace or a Service has no dot. */
#ifndef CLI_KUBERNETES_KUBE_OBJECT_H_
#define CLI_KUBERNETES_KUBE_OBJECT_H_

#include "base/text/flags.h"
#include "cli/kubernetes/kube_json.h"

enum kube_kind { KUBE_SERVICE, KUBE_SLICE, KUBE_NODE, KUBE_KINDS };

/* From the best to the worst. */
enum kube_health { KUBE_READY, KUBE_NOT_READY, KUBE_TERMINATING, KUBE_HEALTH_STATES };

/* An endpoint is an array, which needs half the memory of an object. A missing text is "". */
enum kube_endpoint_field {
    ENDPOINT_ADDRESS,
    ENDPOINT_POD,
    ENDPOINT_NODE,
    ENDPOINT_ZONE,
    ENDPOINT_HEALTH, /* enum kube_health */
};

enum { KUBE_KEY_SIZE = 320 };

struct kube_selection {
    struct flag_list namespaces; /* empty: all */
    bool all;                    /* a Service without the annotation service-sync is selected */
    bool omit_namespace;         /* from the default name of a service */
    const char *tag;             /* of every instance */
};

/* A host name counts as an IPv4 address. */
static inline const char *kube_object_family(const char *address)
{
    return strchr(address, ':') != NULL ? "IPv6" : "IPv4";
}

void kube_object_key(const json_t *object, char key[KUBE_KEY_SIZE]);

/* Returns the reduced form of @object, which the caller releases, or NULL if it is not selected. */
json_t *kube_object_reduce(enum kube_kind kind,
                           const json_t *object,
                           const struct kube_selection *selection);

#endif
