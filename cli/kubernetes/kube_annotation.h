/* Converts the annotations of a Service to the settings of its instances. Pure. */
#ifndef CLI_KUBERNETES_KUBE_ANNOTATION_H_
#define CLI_KUBERNETES_KUBE_ANNOTATION_H_

#include "cli/kubernetes/kube_json.h"

#define KUBE_ANNOTATION "consul.hashicorp.com/"

/* Applies the object @annotations, which may be NULL, to the reduced @service (kube_object.h). Its
 * `template` must have the defaults. E_INVAL: @e names an invalid annotation, and @service is
 * partly changed. */
int kube_annotations_apply(json_t *service, json_t *annotations, struct errmsg *e);

#endif
