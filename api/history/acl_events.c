/* A link to a policy or a role is told by its name: that of then, if it is gone. */
#include "api/history/acl_events.h"

#include "api/history/author_name.h"
#include "registry/history/acl_changelog.h"

static void acl_add_name(struct api_req *r, struct buf *b, enum reg_acl_kind kind, struct slice id)
{
    struct reg_acl a;
    buf_add_str(b, kind == REG_ACL_ROLE ? "role " : "policy ");
    buf_add_slice(b, reg_acl_find(r->reader, kind, id, &a) ? a.name : id);
}

/* Append those of @of that @other has not, behind @verb. */
static void acl_add_links(struct api_req *r,
                          struct buf *b,
                          const char *verb,
                          enum reg_acl_kind kind,
                          struct reg_list of,
                          struct reg_list other)
{
    struct rd it = reg_list_iter(of);
    struct slice id;
    while (reg_list_next(&it, &id)) {
        if (!reg_list_has(other, id, true)) {
            buf_add_str(b, b->len > 0 ? ", " : "");
            buf_add_str(b, verb);
            acl_add_name(r, b, kind, id);
        }
    }
}

static void acl_add_difference(struct api_req *r, struct buf *b, const struct reg_acl_change *c)
{
    const struct reg_acl *was = &c->before;
    const struct reg_acl *now = &c->after;
    acl_add_links(r, b, "removed ", REG_ACL_POLICY, was->policies, now->policies);
    acl_add_links(r, b, "removed ", REG_ACL_ROLE, was->roles, now->roles);
    acl_add_links(r, b, "added ", REG_ACL_POLICY, now->policies, was->policies);
    acl_add_links(r, b, "added ", REG_ACL_ROLE, now->roles, was->roles);
    if (!slice_eq(was->rules, now->rules)) {
        buf_add_str(b, "rules changed");
    }
}

static void acl_add_subject(struct buf *b, const struct reg_acl *a)
{
    static const char *const kinds[REG_ACL_KINDS] = {[REG_ACL_TOKEN] = "token ",
                                                     [REG_ACL_POLICY] = "policy ",
                                                     [REG_ACL_ROLE] = "role ",
                                                     [REG_ACL_METHOD] = "auth method ",
                                                     [REG_ACL_BINDING] = "a binding rule"};
    buf_add_str(b, kinds[a->kind] == NULL ? "the ACL settings" : kinds[a->kind]);
    if (a->kind == REG_ACL_TOKEN) {
        buf_add_slice(b, a->description.len > 0 ? a->description : a->id);
    } else if (a->kind == REG_ACL_METHOD) {
        buf_add_slice(b, a->id);
    } else if (a->kind != REG_ACL_BINDING) {
        buf_add_slice(b, a->name);
    }
}

static struct event acl_event(struct api_req *r, const struct reg_acl_change *c)
{
    struct buf *text = api_buf(r);
    struct buf *why = api_buf(r);
    const struct slice by = author_name(r, &c->by);
    buf_add_str(text, !c->exists ? "deleted " : c->existed ? "changed " : "created ");
    acl_add_subject(text, c->exists ? &c->after : &c->before);
    if (c->by.note.len > 0) {
        buf_add_slice(why, c->by.note);
    } else if (c->existed && c->exists) {
        acl_add_difference(r, why, c);
    }
    return (struct event){
        .index = c->index,
        .ms = c->ms,
        .first_ms = c->ms,
        .kind = EVENT_NOTE,
        .from = REG_STATES,
        .to = REG_STATES,
        .why = buf_slice(why),
        .by = by,
        .server = slice_eq(by, c->by.address) ? api_copy(r, author_visible_server(r, &c->by))
                                              : slice_of(NULL, 0),
        .text = buf_slice(text),
        .count = 1,
    };
}

struct reg_acl_changelog *acl_events_begin(struct api_req *r)
{
    /* Without ACLs there are none. */
    return r->acl == NULL || !author_tokens_are_visible(r) ? NULL : reg_acl_changelog(r->reader);
}

bool acl_events_next(struct api_req *r,
                     struct reg_acl_changelog *story,
                     uint64_t index,
                     struct event *out)
{
    struct reg_acl_change c;
    if (story == NULL || reg_acl_changelog_peek(story) <= index ||
        !reg_acl_changelog_next(story, &c)) {
        return false;
    }
    *out = acl_event(r, &c);
    return true;
}

void acl_events_end(struct reg_acl_changelog *story)
{
    if (story != NULL) {
        reg_acl_changelog_end(story);
    }
}
