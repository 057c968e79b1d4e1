/* x/list/tokens and x/list/policies, for who may read ACLs. No secret is in them. */
#include "api/console/listings.h"
#include "api/endpoints/common.h"
#include "base/clock.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_mode.h"
#include "registry/history/history.h"

static const struct slice none = {NULL, 0};

static void acls_find(struct api_req *r, struct api_resource *res, enum reg_watch_kind kind)
{
    handler_resource(r, res, kind, none);
    if (!acl_mode(r->reader, r->server->acl).on) {
        res->status = 401;
        res->error = "ACL support disabled";
    } else {
        (void)api_find_allowed(res, api_denial(r, ACL_ACL, none, ACL_READ)); /* @res says so */
    }
}

/* The name of a policy or role; empty: there is none. */
static struct slice token_name_of(struct reg_reader *rd, enum reg_acl_kind kind, struct slice id)
{
    struct reg_acl a;
    const struct acl_builtin_policy *p = kind == REG_ACL_POLICY ? acl_builtin_policy(id) : NULL;
    return p != NULL ? slice_str(p->name) : reg_acl_find(rd, kind, id, &a) ? a.name : none;
}

/* ---- tokens ---- */

struct token_row {
    struct reg_acl token;
    struct slice may;
    int64_t used_s; /* 0: not since this server has started, or that is not known */
};

static void tokens_find(struct api_req *r, struct api_resource *res)
{
    acls_find(r, res, REG_W_ACL_TOKENS);
    handler_watch(res, REG_W_ACL_POLICIES, none);
    handler_watch(res, REG_W_ACL_ROLES, none);
    res->private_body = true; /* what has expired is not shown, and nothing tells of that */
}

static void token_add_part(struct buf *b, const char *what, struct slice name)
{
    if (name.len > 0) {
        buf_add_str(b, b->len > 0 ? ", " : "");
        buf_add_str(b, what);
        buf_add_slice(b, name);
    }
}

/* Every @step-th of @l, after @what. */
static void token_add_parts(struct buf *b, const char *what, struct reg_list l, unsigned step)
{
    struct rd it = reg_list_iter(l);
    struct slice s;
    for (unsigned i = 0; reg_list_next(&it, &s); i++) {
        if (i % step == 0) {
            token_add_part(b, what, s);
        }
    }
}

/* What it acts by: "on-call, role money, service web". */
static struct slice token_may(struct api_req *r, const struct reg_acl *a, struct buf *room)
{
    struct rd it = reg_list_iter(a->policies);
    struct slice id;
    buf_reset(room);
    while (reg_list_next(&it, &id)) {
        token_add_part(room, "", token_name_of(r->reader, REG_ACL_POLICY, id));
    }
    it = reg_list_iter(a->roles);
    while (reg_list_next(&it, &id)) {
        token_add_part(room, "role ", token_name_of(r->reader, REG_ACL_ROLE, id));
    }
    token_add_parts(room, "service ", a->services, 2);
    token_add_parts(room, "node ", a->nodes, 2);
    token_add_parts(room, "", a->templates, 3);
    return api_copy(r, buf_slice(room));
}

static struct slice description_of(const struct reg_acl *a)
{
    return a->description.len > 0 ? a->description : a->name;
}

static void tokens_each(struct api_req *r, struct listing *l)
{
    const int64_t now_ns = clock_wall_ns();
    struct buf *room = api_buf(r);
    struct reg_iter it;
    struct token_row row;
    reg_acls(r->reader, &it, REG_ACL_TOKEN);
    while (reg_acls_next(&it, &row.token)) {
        const struct reg_acl *a = &row.token;
        if (a->expires_ns != 0 && a->expires_ns <= now_ns) {
            continue;
        }
        row.may = token_may(r, a, room);
        row.used_s =
            reg_read_is_historical(r->reader) ? 0 : acl_used_last(r->server->acl->used, a->id);
        const struct listing_cell cells[] = {{.text = description_of(a)}, {.text = a->id},
                                             {.text = row.may},           {.number = a->expires_ns},
                                             {.number = a->created_ns},   {.number = row.used_s},
                                             {.text = a->method}};
        listing_add(l, cells, &row);
    }
    reg_iter_end(&it);
}

static void tokens_write(struct api_req *r, const void *at, struct json *j)
{
    const struct token_row *row = at;
    const struct reg_acl *a = &row->token;
    struct rd it = reg_list_iter(a->policies);
    struct slice id;
    json_obj(j);
    json_put_str(j, "AccessorID", a->id);
    json_put_str(j, "Description", description_of(a));
    json_put_str(j, "May", row->may);
    json_key(j, "Policies");
    json_arr(j);
    while (reg_list_next(&it, &id)) {
        json_str(j, token_name_of(r->reader, REG_ACL_POLICY, id));
    }
    json_arr_end(j);
    json_put_str(j, "AuthMethod", a->method);
    json_put_bool(j, "Local", a->local);
    json_put_ms(j, "Expires", a->expires_ns / 1000000);
    json_put_ms(j, "Created", a->created_ns / 1000000);
    json_put_ms(j, "LastUsed", row->used_s * 1000);
    json_obj_end(j);
}

const struct listing_kind listing_tokens = {
    .name = "tokens",
    .columns = {{"Description", false},
                {"AccessorID", false},
                {"May", false},
                {"Expires", true},
                {"Created", true},
                {"LastUsed", true},
                {"AuthMethod", false}},
    .sort = "Description",
    .row_size = sizeof(struct token_row),
    .find = tokens_find,
    .each = tokens_each,
    .write = tokens_write,
};

/* ---- policies ---- */

struct policy_row {
    struct slice id, name, description, rules;
    int64_t tokens; /* that have it, not by a role */
};

static void policies_find(struct api_req *r, struct api_resource *res)
{
    acls_find(r, res, REG_W_ACL_POLICIES);
    handler_depend(r, res, REG_W_ACL_TOKENS, none);
}

static void gather_policies(struct reg_reader *rd, struct buf *out)
{
    struct reg_iter it;
    struct reg_acl a;
    for (int i = 0; i < ACL_BUILTIN_POLICIES; i++) {
        const struct acl_builtin_policy *p = &acl_builtin_policies[i];
        const struct policy_row row = {slice_str(p->id), slice_str(p->name),
                                       slice_str(p->description), slice_str(p->rules), 0};
        buf_add(out, &row, sizeof row);
    }
    reg_acls(rd, &it, REG_ACL_POLICY);
    while (reg_acls_next(&it, &a)) {
        const struct policy_row row = {a.id, a.name, a.description, a.rules, 0};
        buf_add(out, &row, sizeof row);
    }
    reg_iter_end(&it);
}

static void count_tokens(struct reg_reader *rd, struct policy_row *rows, size_t n)
{
    struct reg_iter it;
    struct reg_acl a;
    reg_acls(rd, &it, REG_ACL_TOKEN);
    while (reg_acls_next(&it, &a)) {
        struct rd ids = reg_list_iter(a.policies);
        struct slice id;
        while (reg_list_next(&ids, &id)) {
            for (size_t i = 0; i < n; i++) {
                rows[i].tokens += slice_ieq(rows[i].id, id) ? 1 : 0;
            }
        }
    }
    reg_iter_end(&it);
}

static void policies_each(struct api_req *r, struct listing *l)
{
    struct buf *list = api_buf(r);
    gather_policies(r->reader, list);
    struct policy_row *rows = (struct policy_row *)(void *)list->p;
    const size_t n = buf_ok(list) ? list->len / sizeof *rows : 0;
    count_tokens(r->reader, rows, n);
    for (size_t i = 0; i < n; i++) {
        const struct listing_cell cells[] = {{.text = rows[i].name},
                                             {.text = rows[i].description},
                                             {.text = rows[i].rules},
                                             {.number = rows[i].tokens}};
        listing_add(l, cells, &rows[i]);
    }
}

static void policies_write(struct api_req *r, const void *at, struct json *j)
{
    const struct policy_row *row = at;
    (void)r;
    json_obj(j);
    json_put_str(j, "ID", row->id);
    json_put_str(j, "Name", row->name);
    json_put_str(j, "Description", row->description);
    json_put_str(j, "Rules", row->rules);
    json_put_i64(j, "Tokens", row->tokens);
    json_obj_end(j);
}

const struct listing_kind listing_policies = {
    .name = "policies",
    .columns = {{"Name", false}, {"Description", false}, {"", false}, {"Tokens", true}},
    .sort = "Name",
    .row_size = sizeof(struct policy_row),
    .find = policies_find,
    .each = policies_each,
    .write = policies_write,
};
