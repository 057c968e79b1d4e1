/* Explains a service name without instances. The instances may have been deregistered, or the name
 * may be a DNS name, the name of a node, an instance ID or a misspelling. */
#include <string.h>

#include "api/endpoints/common.h"
#include "api/explain/deregistered.h"
#include "api/explain/explain.h"
#include "base/text/suggest.h"
#include "registry/catalog/instance_groups.h"
#include "registry/catalog/service_names.h"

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
    const bool found = reg_instance_find_by_id(r->reader, name, &s);
    if (found) {
        buf_printf(text, " This is the ID of an instance of \"%.*s\".", SLICE_ARGS(s.name));
    }
    return found;
}

/* Suggests the service with the most similar name, or otherwise one whose name contains @name. It
 * compares lowercase names, and reads an instance only of a name that is the best so far. */
static void suggest_service(struct api_req *r, const char *name, struct buf *text)
{
    struct reg_service_key room;
    const struct slice key = reg_service_key(&room, slice_str(name));
    struct suggest similar = suggest_for(handler_printf(r, "%.*s", SLICE_ARGS(key)));
    struct slice best = {NULL, 0};
    struct reg_service_name service;
    struct reg_iter it;
    reg_service_names(r->reader, &it);
    while (reg_service_names_next(&it, &service)) {
        char word[SUGGESTION_MAX] = "";
        if (service.key.len >= sizeof word) {
            continue;
        }
        struct suggest tried = similar;
        struct slice spelling;
        suggest_try(&tried, memcpy(word, service.key.p, service.key.len));
        const bool is_better =
            tried.best != NULL || (best.len == 0 && memmem(word, service.key.len, key.p, key.len));
        if (is_better && reg_service_spelling(r->reader, service.key, &spelling)) {
            best = spelling;
            similar.distance = tried.distance;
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
    struct buf *rejections = api_buf(r);
    explain_add_rejection_note(r, service, rejections);
    if (*name != '\0' && !deregistered_describe_last(r, service, text) && rejections->len == 0 &&
        !describe_dns_name(r, name, text) && !describe_node_or_id(r, service, text)) {
        suggest_service(r, name, text);
    }
    if (rejections->len > 0) {
        buf_printf(text, " %.*s", SLICE_ARGS(*rejections));
    }
    /* The hint depends only on the token's rules, so it does not reveal a hidden service. */
    const bool unfiltered = r->acl == NULL || (acl_check(r->acl, ACL_SERVICE, service, ACL_READ) &&
                                               acl_check_all(r->acl, ACL_NODE, ACL_READ));
    return handler_printf(r, "Service \"%.*s\" not found.%.*s%s", NAME_SHOWN_MAX, name,
                          SLICE_ARGS(*text),
                          unfiltered ? "" : " ACLs may hide the service from your token.");
}
