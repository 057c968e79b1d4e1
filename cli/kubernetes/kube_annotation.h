/* Converts the annotations of a Service to the settings of its instances. Pure. */
#ifndef CLI_KUBERNETES_KUBE_ANNOTATION_H_
#define CLI_KUBERNETES_KUBE_ANNOTATION_H_

#include "cli/kubernetes/kube_json.h"
#include "registry/routes/route.h"

#define KUBE_ANNOTATION "consul.hashicorp.com/"
#define KUBE_ANNOTATION_SYNC KUBE_ANNOTATION "service-sync"
#define KUBE_ANNOTATION_NAME KUBE_ANNOTATION "service-name"
#define KUBE_ANNOTATION_PORT KUBE_ANNOTATION "service-port"
#define KUBE_ANNOTATION_TAGS KUBE_ANNOTATION "service-tags"
#define KUBE_ANNOTATION_META KUBE_ANNOTATION "service-meta-"
#define KUBE_ANNOTATION_ADDRESS "rollcall/address"
#define KUBE_ANNOTATION_ROUTES "rollcall/routes"
#define KUBE_ROUTES_META "external-k8s-routes" /* the hash of an instance's Routes */

/* Returns true if the sync applies or validates the annotation @name. */
bool kube_annotation_is_used(const char *name);
/* Returns true if @name has a fixed meaning, unlike metadata or a misspelled name. */
bool kube_annotation_is_fixed(const char *name);
/* Returns true if @name has Rollcall's prefix, and no meaning. */
bool kube_annotation_is_misspelled(const char *name);
/* Returns true if the annotation @name holds routes, or metadata from which servers import them. */
bool kube_annotation_has_routes(const char *name);

/* Returns true if @name starts like the annotations of consul-k8s's sync, but neither program knows
 * it. Sets *@meant to the name that it resembles, or to NULL. */
bool kube_annotation_is_unknown(const char *name, const char **meant);

/* Applies the object @annotations to the reduced @service (kube_object.h), whose `template` must
 * have the defaults. It may add `port` (the default port: a name or a number) and `pods` (register
 * the pods). E_INVAL: @e names an invalid annotation, and @service is partly changed. */
int kube_annotations_apply(json_t *service, json_t *annotations, struct errmsg *e);

/* Returns E_INVAL if a route in the applied @service names a port that the Service lacks. */
int kube_annotations_check_ports(const json_t *service, struct errmsg *e);

/* Returns the new element of Routes for the next line of *@text: its JSON object, or else its text.
 * Returns NULL for an empty line or a comment. */
json_t *kube_annotation_next_route(const char **text);
/* Gives @template the array @routes, whose reference it takes. That adds one metadata key. */
void kube_annotation_set_routes(json_t *template, json_t *routes);
/* Returns the object @meta in the servers' form, which points into @memory. */
struct reg_list kube_annotation_meta_list(const json_t *meta, struct buf *memory);

#endif
