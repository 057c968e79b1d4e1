/* Identities are templates with a name filled in, so everything ends as text of rules. */
#include "registry/acl/acl_grant.h"

#include <stdlib.h>

#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_rules.h"
#include "registry/core/reader_state.h"

struct grant {
    struct reg_reader *rd;
    struct slice datacenter;
    struct acl_rules *rules; /* may be NULL */
    struct buf *sources;     /* may be NULL */
    struct slice role;       /* the role whose sources are being added */
    struct errmsg *e;
    int rc;
};

bool acl_next_datacenter(struct slice *list, struct slice *datacenter)
{
    if (list->len == 0) {
        return false;
    }
    const char *comma = memchr(list->p, ',', list->len);
    *datacenter = slice_of(list->p, comma == NULL ? list->len : (size_t)(comma - list->p));
    *list = slice_of(comma == NULL ? NULL : comma + 1,
                     comma == NULL ? 0 : list->len - datacenter->len - 1);
    return true;
}

bool acl_is_for(struct slice datacenters, struct slice datacenter)
{
    while (datacenters.len > 0) {
        const char *comma = memchr(datacenters.p, ',', datacenters.len);
        size_t n = comma == NULL ? datacenters.len : (size_t)(comma - datacenters.p);
        if (slice_ieq(slice_of(datacenters.p, n), datacenter)) {
            return true;
        }
        if (comma == NULL) {
            return false;
        }
        datacenters = slice_of(comma + 1, datacenters.len - n - 1);
    }
    return true;
}

static void add_text(struct grant *g, struct slice text, struct slice name)
{
    struct errmsg why;
    int rc = g->rc == 0 && g->rules != NULL ? acl_rules_parse(text, g->rules, &why) : 0;
    if (rc != 0) {
        g->rc = err_set(g->e, rc == E_NOMEM ? rc : E_CORRUPT, "policy \"%.*s\": %.300s",
                        name.len > 128 ? 128 : (int)name.len, name.p, why.text);
    }
}

/* Records @source as the origin of the rules that were added since the previous source. */
static void add_grant_source(struct grant *g, struct acl_source source)
{
    if (g->sources != NULL) {
        source.role = g->role;
        source.end = g->rules != NULL ? g->rules->n : 0;
        buf_add(g->sources, &source, sizeof source);
    }
}

static bool list_has(struct reg_list l, struct slice datacenter)
{
    struct rd it = reg_list_iter(l);
    struct slice dc;
    bool any = false;
    while (reg_list_next(&it, &dc)) {
        if (slice_ieq(dc, datacenter)) {
            return true;
        }
        any = true;
    }
    return !any;
}

static void add_policies(struct grant *g, struct reg_list ids)
{
    struct rd it = reg_list_iter(ids);
    struct slice id;
    while (reg_list_next(&it, &id)) {
        struct reg_acl p;
        const struct acl_builtin_policy *builtin = acl_builtin_policy(id);
        if (builtin != NULL) {
            p = (struct reg_acl){.name = slice_str(builtin->name),
                                 .rules = slice_str(builtin->rules)};
        } else if (!reg_acl_find(g->rd, REG_ACL_POLICY, id, &p)) {
            continue;
        }
        const bool applies = list_has(p.datacenters, g->datacenter);
        if (applies) {
            add_text(g, p.rules, p.name);
        }
        add_grant_source(g, (struct acl_source){.kind = ACL_SOURCE_POLICY,
                                                .name = p.name,
                                                .policy = p.name,
                                                .datacenter_list = p.datacenters,
                                                .applies = applies});
    }
}

/* Adds the template @source.policy for @name, unless it is unknown to this version or limited to
 * other datacenters. */
static void add_template(struct grant *g, struct acl_source source, struct slice name)
{
    const struct acl_template *t = acl_template(source.policy);
    source.applies =
        t != NULL && acl_template_takes(t, name) && acl_is_for(source.datacenters, g->datacenter);
    if (source.applies && g->rules != NULL) {
        struct buf text = BUF_INIT;
        acl_template_render(t, name, &text);
        if (buf_ok(&text)) {
            add_text(g, buf_slice(&text), source.policy);
        } else {
            g->rc = err_set(g->e, E_NOMEM, "%s", err_text(E_NOMEM));
        }
        buf_fini(&text);
    }
    add_grant_source(g, source);
}

/* What tokens and roles have in common. */
static void add_links(struct grant *g, const struct reg_acl *a)
{
    add_policies(g, a->policies);
    struct acl_source s = {.kind = ACL_SOURCE_SERVICE_IDENTITY,
                           .policy = SLICE_LIT("builtin/service")};
    struct rd it = reg_list_iter(a->services);
    while (reg_list_next(&it, &s.name) && reg_list_next(&it, &s.datacenters)) {
        add_template(g, s, s.name);
    }
    s = (struct acl_source){.kind = ACL_SOURCE_NODE_IDENTITY, .policy = SLICE_LIT("builtin/node")};
    it = reg_list_iter(a->nodes);
    while (reg_list_next(&it, &s.name) && reg_list_next(&it, &s.datacenters)) {
        add_template(g, s, s.name);
    }
    s = (struct acl_source){.kind = ACL_SOURCE_TEMPLATE};
    it = reg_list_iter(a->templates);
    while (reg_list_next(&it, &s.name) && reg_list_next(&it, &s.argument) &&
           reg_list_next(&it, &s.datacenters)) {
        s.policy = s.name;
        add_template(g, s, s.argument);
    }
}

int acl_grant(struct reg_reader *rd,
              const struct reg_acl *token,
              struct slice datacenter,
              struct acl_rules *rules,
              struct errmsg *e)
{
    return acl_grant_sources(rd, token, datacenter, rules, NULL, e);
}

int acl_grant_sources(struct reg_reader *rd,
                      const struct reg_acl *token,
                      struct slice datacenter,
                      struct acl_rules *rules,
                      struct buf *sources,
                      struct errmsg *e)
{
    struct grant g = {
        .rd = rd, .datacenter = datacenter, .rules = rules, .sources = sources, .e = e};
    struct rd it = reg_list_iter(token->roles);
    struct slice id;
    struct reg_acl role;
    add_links(&g, token);
    while (reg_list_next(&it, &id)) {
        if (reg_acl_find(rd, REG_ACL_ROLE, id, &role)) {
            g.role = slice_of(NULL, 0);
            add_grant_source(&g, (struct acl_source){
                                     .kind = ACL_SOURCE_ROLE, .name = role.name, .applies = true});
            g.role = role.name;
            add_links(&g, &role);
        }
    }
    return g.rc;
}

/* Any change of what a token may do moves this. */
static uint64_t index_of_all(struct reg_reader *rd)
{
    static const enum reg_watch_kind kinds[] = {REG_W_ACL_TOKENS, REG_W_ACL_POLICIES,
                                                REG_W_ACL_ROLES};
    uint64_t max = 0;
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        uint64_t index = reg_index(rd, kinds[i], slice_of(NULL, 0));
        max = index > max ? index : max;
    }
    return max;
}

struct acl *acl_of_token(struct reg_reader *rd,
                         const struct reg_acl *token,
                         struct slice datacenter,
                         bool allow,
                         int64_t now_ns)
{
    struct acl_rules rules = ACL_RULES_INIT;
    struct errmsg e;
    bool good = token != NULL && !acl_is_expired(token, now_ns) &&
                acl_grant(rd, token, datacenter, &rules, &e) == 0;
    if (!good) {
        acl_rules_fini(&rules);
        rules = (struct acl_rules)ACL_RULES_INIT;
    }
    struct acl *a = acl_new(&rules, allow && good);
    acl_rules_fini(&rules);
    return a;
}

const struct acl *acl_of_accessor(struct reg_reader *rd,
                                  struct slice accessor,
                                  struct slice datacenter,
                                  bool allow,
                                  int64_t now_ns)
{
    struct reg_acl token;
    struct reader_rights now = {.index = index_of_all(rd), .restored = reg_restored_index(rd)};
    bool counts = accessor.len <= UUID_LEN && reg_acl_find(rd, REG_ACL_TOKEN, accessor, &token) &&
                  !acl_is_expired(&token, now_ns);
    if (counts) {
        memcpy(now.accessor, accessor.p, accessor.len);
    }
    for (unsigned i = 0; i < READER_RIGHTS; i++) {
        const struct reader_rights *r = &rd->rights[i];
        if (r->acl != NULL && r->index == now.index && r->restored == now.restored &&
            strcmp(r->accessor, now.accessor) == 0) {
            return r->acl;
        }
    }
    now.acl = acl_of_token(rd, counts ? &token : NULL, datacenter, allow, now_ns);
    if (now.acl != NULL) {
        struct reader_rights *to = &rd->rights[rd->next_rights++ % READER_RIGHTS];
        acl_free(to->acl);
        *to = now;
    }
    return now.acl;
}
