/* Explains a service name without instances. The instances may have been deregistered, or the name
 * may be a DNS name, the name of a node, an instance ID or a misspelling. */
#include <string.h>

#include "api/console/search_terms.h"
#include "api/endpoints/common.h"
#include "api/explain/deregistered.h"
#include "api/explain/explain.h"
#include "base/text/suggest.h"
#include "registry/acl/visibility.h"

enum { NAME_SHOWN_MAX = 256, SUGGESTION_MAX = 64 };

/* Recognizes a name such as "web.service.dc2.consul". */
static bool describe_dns_name(struct api_req *r, const char *name, struct buf *text)
{
    const char *marker = strstr(name, ".service.");
    if (marker == NULL) {
        return false;
    }
    const char *rest = marker + strlen(".service.");
    const struct slice label = slice_of(rest, strcspn(rest, "."));
    if (rest[label.len] == '.' && !slice_ieq(label, handler_datacenter(r))) {
        buf_printf(text, " The name refers to datacenter \"%.*s\", but this datacenter is \"%s\".",
                   SLICE_ARGS(label), r->server->datacenter);
    }
    buf_printf(text, " Use the service name \"%.*s\".", (int)(marker - name), name);
    return true;
}

static bool describe_node_or_id(struct api_req *r, struct slice name, struct buf *text)
{
    struct reg_node node;
    if (reg_node_find(r->reader, name, &node)) {
        buf_printf(text, " A node has this name: query %.*s.node.%s", SLICE_ARGS(node.name),
                   r->server->domain);
        return true;
    }
    struct reg_service s;
    struct reg_iter it;
    bool found = false;
    reg_all_instances(r->reader, &it);
    while (!found && reg_instances_next(&it, &s)) {
        found = slice_eq(s.id, name);
    }
    reg_iter_end(&it);
    if (found) {
        buf_printf(text, " This is the ID of an instance of \"%.*s\".", SLICE_ARGS(s.name));
    }
    return found;
}

/* Suggests the service with the most similar name, or otherwise one whose name contains @name. */
static void suggest_service(struct api_req *r, const char *name, struct buf *text)
{
    struct suggest similar = suggest_for(name);
    struct slice previous = {NULL, 0};
    struct slice best = {NULL, 0};
    struct reg_service s;
    struct reg_iter it;
    reg_all_instances(r->reader, &it);
    while (reg_instances_next_on_any_node(&it, &s)) {
        char word[SUGGESTION_MAX] = "";
        if (slice_ieq(s.name, previous) || s.name.len >= sizeof word) {
            continue;
        }
        previous = s.name;
        similar.best = NULL;
        suggest_try(&similar, memcpy(word, s.name.p, s.name.len));
        if (similar.best != NULL ||
            (best.len == 0 && search_term_find(s.name, slice_str(name)) != NULL)) {
            best = s.name;
        }
    }
    reg_iter_end(&it);
    if (best.len > 0) {
        buf_printf(text, " Did you mean \"%.*s\"?", SLICE_ARGS(best));
    }
}

const char *explain_not_found(struct api_req *r, struct slice service)
{
    const char *name = handler_printf(r, "%.*s", SLICE_ARGS(service));
    struct buf *text = api_buf(r);
    if (*name != '\0' && !deregistered_describe_last(r, service, text) &&
        !describe_dns_name(r, name, text) && !describe_node_or_id(r, service, text)) {
        suggest_service(r, name, text);
    }
    return handler_printf(
        r, "Service \"%.*s\" not found.%.*s%s", NAME_SHOWN_MAX, name, SLICE_ARGS(*text),
        reg_read_hid(r->reader) ? " ACLs may hide the service from your token." : "");
}
