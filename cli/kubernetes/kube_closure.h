/* Closes the paths of restricted routes that wait for valid annotations. Pure.
 *
 * The last valid routes may serve such a path without its restriction. An instance therefore also
 * publishes each waiting route in a form that the servers reject, and replace with a closed route.
 */
#ifndef CLI_KUBERNETES_KUBE_CLOSURE_H_
#define CLI_KUBERNETES_KUBE_CLOSURE_H_

#include "cli/kubernetes/kube_json.h"

/* Closes the restricted routes in @annotations and in the array @tags that the applied @service
 * (kube_annotation.h) does not have. */
void kube_closure_add(json_t *service, json_t *annotations, json_t *tags);

#endif
