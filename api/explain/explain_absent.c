/* A name that no service has: it may be that of something else, misspelt, or that of a service
 * whose instances are all gone. */
#include <string.h>

#include "api/console/search_terms.h"
#include "api/explain/deregistered.h"
#include "api/explain/explain.h"
#include "base/date.h"
#include "base/text/suggest.h"
#include "registry/acl/visibility.h"

/* The node, or the service whose instance has that id: *@of. */
static bool explain_names_other(struct api_req *r, struct slice name, struct buf *text)
{
    struct reg_node node;
    struct reg_iter it;
    struct reg_service s;
    bool found = false;
    if (reg_node_find(r->reader, name, &node)) {
        buf_add_str(text, " A node has this name: query ");
        buf_add_slice(text, node.name);
        buf_printf(text, ".node.%s", r->server->domain);
        return true;
    }
    reg_all_instances(r->reader, &it);
    while (!found && reg_instances_next(&it, &s)) {
        found = slice_eq(s.id, name);
    }
    reg_iter_end(&it);
    if (found) {
        buf_add_str(text, " This is the ID of an instance of \"");
        buf_add_slice(text, s.name);
        buf_add_str(text, "\".");
    }
    return found;
}

/* "web.service.dc2.consul": the name that DNS is asked for, with its datacenter. */
static bool explain_is_dns_name(struct api_req *r, struct slice name, struct buf *text)
{
    static const char mark[] = ".service.";
    const char *at = name.len == 0 ? NULL : memmem(name.p, name.len, mark, sizeof mark - 1);
    if (at == NULL) {
        return false;
    }
    const char *dc = at + sizeof mark - 1;
    const struct slice rest = slice_of(dc, (size_t)(name.p + name.len - dc));
    const char *dot = rest.len == 0 ? NULL : memchr(rest.p, '.', rest.len);
    const struct slice first = slice_of(rest.p, dot == NULL ? rest.len : (size_t)(dot - rest.p));
    if (dot != NULL && !slice_ieq(first, slice_str(r->server->datacenter))) {
        buf_printf(text, " The name refers to datacenter \"%.*s\", but this datacenter is \"%s\".",
                   (int)first.len, first.p, r->server->datacenter);
    }
    buf_printf(text, " Use the service name \"%.*s\".", (int)(at - name.p), name.p);
    return true;
}

/* The name that is spelt nearly so, else one that has this in it. */
static void explain_suggest(struct api_req *r, struct slice name, struct buf *text)
{
    struct reg_iter it;
    struct reg_service s;
    struct slice last = {NULL, 0};
    char *typed = api_alloc(r, name.len + 1);
    struct suggest near = suggest_for(memcpy(typed, name.p, name.len));
    char best[64] = "";
    char part[64] = "";
    reg_all_instances(r->reader, &it);
    while (reg_instances_next_on_any_node(&it, &s)) {
        char word[sizeof best];
        if (slice_ieq(s.name, last) || s.name.len >= sizeof word) {
            continue;
        }
        last = s.name;
        memcpy(word, s.name.p, s.name.len);
        word[s.name.len] = '\0';
        near.best = NULL;
        suggest_try(&near, word);
        if (near.best != NULL) {
            memcpy(best, word, sizeof best);
        } else if (*part == '\0' && search_term_occurs(s.name, name)) {
            memcpy(part, word, sizeof part);
        }
    }
    reg_iter_end(&it);
    if (*best != '\0' || *part != '\0') {
        buf_printf(text, " Did you mean \"%s\"?", *best != '\0' ? best : part);
    }
}

/* It was there, and may be what is looked for. */
static bool explain_was(const struct explain *x, struct buf *text)
{
    struct deregistered gone;
    struct buf *undo = api_buf(x->r);
    deregistered_find(x->r, x->service, 0, &gone);
    if (gone.n == 0) {
        return false;
    }
    const struct deregistered_instance *last = &gone.instances[0];
    buf_add_str(text, " Its last instance, ");
    buf_add_slice(text, last->id);
    buf_printf(text, ", was %s", deregistered_cause_texts[last->way]);
    buf_add_str(text, last->by.len > 0 && last->way == DEREGISTERED_BY_OPERATOR ? " by " : "");
    buf_add_slice(text, last->way == DEREGISTERED_BY_OPERATOR ? last->by : slice_of(NULL, 0));
    buf_add_str(text, last->server.len > 0 ? " at " : "");
    buf_add_slice(text, last->server);
    buf_add_str(text, " (");
    date_format(text, last->ms * 1000000);
    buf_add_str(text, ").");
    deregistered_undo_command(&gone, x->service, undo);
    buf_add_str(text, undo->len > 0 ? " To restore the instance: "
                                    : " The service reappears when an instance registers.");
    buf_add_slice(text, buf_slice(undo));
    return true;
}

const char *explain_absence(const struct explain *x)
{
    struct api_req *r = x->r;
    struct buf *text = api_buf(r);
    buf_printf(text, "Service \"%.*s\" not found.",
               (int)(x->service.len < 256 ? x->service.len : 256), x->service.p);
    if (!explain_was(x, text) && !explain_is_dns_name(r, x->service, text) &&
        !explain_names_other(r, x->service, text)) {
        explain_suggest(r, x->service, text);
    }
    if (reg_read_hid(r->reader)) {
        buf_add_str(text, " ACLs may hide the service from your token.");
    }
    buf_add_char(text, '\0');
    return buf_ok(text) ? text->p : "Service not found";
}
