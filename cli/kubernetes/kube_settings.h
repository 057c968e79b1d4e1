/* Decides which annotations of a Service apply. Pure.
 *
 * An invalid annotation is replaced by its last valid value, or else ignored. The routes count as
 * one annotation, because a route that is missing from them may protect a path. */
#ifndef CLI_KUBERNETES_KUBE_SETTINGS_H_
#define CLI_KUBERNETES_KUBE_SETTINGS_H_

#include "cli/kubernetes/kube_json.h"

/* The earlier state of a Service. Each object may be NULL. */
struct kube_history {
    json_t *stored;       /* the `settings` of the last resolved Service */
    json_t *inherited;    /* from kube_settings_inherit(); applies if nothing is stored */
    json_t *denied_names; /* has a member for each service name that the token may not write */
    bool has_instances;
};

/* Returns a new copy of the reduced Service @reduced (kube_object.h), with its annotations applied
 * (kube_annotation.h) and with these members:
 *
 * - `settings`: the annotations that apply, for the caller to store. It is missing if it is empty.
 * - `error`: the invalid annotations, if there are any.
 * - `excluded`: true if the Service must have no instances.
 * - `keeps_definitions`: true if existing instances have routes that no other source has. */
json_t *kube_settings_resolve(json_t *reduced, const struct kube_history *history);

/* Adds the number of the annotated default @port to the `settings` of @service. It applies if the
 * Service loses the port of that name. If @port is 0, the number in @stored stays. */
void kube_settings_note_port(json_t *service, json_int_t port, const json_t *stored);

/* Returns new settings that describe the catalog's @instance, which has no stored settings. */
json_t *kube_settings_inherit(const json_t *instance);

/* Sets the member `warning` of the resolved @service for the unknown annotations of @reduced, which
 * may be NULL, and for metadata values without effect. Neither changes the instances. */
void kube_settings_report_ignored(json_t *service, const json_t *reduced);

/* Appends a message to the member `error` of the resolved @service. */
void kube_settings_add_error(json_t *service, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

#endif
