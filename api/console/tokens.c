/* The lists x/list/tokens and x/list/policies. Both need acl:read and contain no secrets.
 *
 * The policies, roles and identities of a token come from the authorizer (acl_grant_sources()). */
#include <stdlib.h>

#include "api/console/listing.h"
#include "api/endpoints/common.h"
#include "base/clock.h"
#include "base/text/json_emit.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_grant.h"
#include "registry/acl/acl_mode.h"
#include "registry/history/history.h"

static const struct slice none = {NULL, 0};

static void acl_listing_find(struct api_req *r, struct api_resource *res)
{
    handler_depend(r, res, REG_W_ACL_TOKENS, none);
    handler_depend(r, res, REG_W_ACL_POLICIES, none);
    handler_depend(r, res, REG_W_ACL_ROLES, none);
    res->private_body = true; /* a token expires without a change of the index */
    if (!acl_mode(r->reader, r->server->acl).on) {
        res->status = 401;
        res->error = "ACL support disabled";
    } else {
        (void)api_find_allowed(res, api_denial(r, ACL_ACL, none, ACL_READ)); /* sets @res */
    }
}

/* The sources of one token. The array is in @memory, and is replaced by the next load. */
struct sources {
    struct buf *memory;
    const struct acl_source *begin, *end;
};

static void load_sources(struct api_req *r, const struct reg_acl *token, struct sources *s)
{
    buf_reset(s->memory);
    /* Only the parsing of rules can fail. */
    (void)acl_grant_sources(r->reader, token, handler_datacenter(r), NULL, s->memory, NULL);
    s->begin = (const void *)s->memory->p;
    s->end = s->begin == NULL ? NULL : s->begin + s->memory->len / sizeof *s->begin;
}

/* Advances to the next token that has not expired, and loads its sources. */
static bool next_token(struct api_req *r, struct reg_iter *it, struct reg_acl *t, struct sources *s)
{
    while (reg_acls_next(it, t)) {
        if (!acl_is_expired(t, clock_wall_ns())) {
            load_sources(r, t, s);
            return true;
        }
    }
    return false;
}

/* ---- tokens ---- */

struct token_row {
    struct reg_acl token;
    struct slice description, summary;
    int64_t used_s; /* 0 if no use is known since this server started */
};

/* Returns a text such as "on-call, role billing, service web", which lives as long as @r. */
static struct slice summarize_permissions(struct api_req *r,
                                          const struct sources *sources,
                                          struct buf *text)
{
    static const char *const labels[] = {"", "role ", "service ", "node ", ""};
    buf_reset(text);
    for (const struct acl_source *s = sources->begin; s != sources->end; s++) {
        if (s->role.len > 0) {
            continue;
        }
        buf_printf(text, "%s%s", text->len > 0 ? ", " : "", labels[s->kind]);
        buf_add_slice(text, s->name);
        buf_add_str(text, s->argument.len > 0 ? " " : "");
        buf_add_slice(text, s->argument);
        if (!s->applies) {
            buf_printf(text, " (not in %s)", r->server->datacenter);
        }
    }
    return api_copy(r, buf_slice(text));
}

static void tokens_each(struct api_req *r, struct listing *l)
{
    const struct slice policy = api_value(r, "policy");
    struct sources sources = {.memory = api_buf(r)};
    struct buf *text = api_buf(r);
    struct token_row row;
    struct reg_iter it;
    reg_acls(r->reader, &it, REG_ACL_TOKEN);
    while (next_token(r, &it, &row.token, &sources)) {
        const struct reg_acl *t = &row.token;
        bool selected = policy.len == 0;
        for (const struct acl_source *s = sources.begin; !selected && s != sources.end; s++) {
            selected = s->kind == ACL_SOURCE_POLICY && slice_ieq(s->name, policy);
        }
        if (!selected) {
            continue;
        }
        row.description = t->description.len > 0 ? t->description : t->name;
        row.summary = summarize_permissions(r, &sources, text);
        row.used_s =
            reg_read_is_historical(r->reader) ? 0 : acl_used_last(r->server->acl->used, t->id);
        const struct listing_cell cells[] = {{.text = row.description}, {.text = t->id},
                                             {.text = row.summary},     {.number = t->expires_ns},
                                             {.number = t->created_ns}, {.number = row.used_s},
                                             {.text = t->method}};
        listing_add(l, cells, &row);
    }
    reg_iter_end(&it);
}

static void tokens_write(struct api_req *r, const void *data, struct json *j)
{
    const struct token_row *row = data;
    struct sources sources = {.memory = api_buf(r)};
    load_sources(r, &row->token, &sources);
    json_emit(j, "{AccessorID:?,Description:?,May:?,Policies:[", J(row->token.id),
              J(row->description), J(row->summary));
    for (const struct acl_source *s = sources.begin; s != sources.end; s++) {
        if (s->kind == ACL_SOURCE_POLICY && s->role.len == 0) {
            json_str(j, s->name);
        }
    }
    json_emit(j, "],AuthMethod:?,Local:?,Expires:?,Created:?,LastUsed:?}", J(row->token.method),
              J_BOOL(row->token.local), J_TIME_MS(row->token.expires_ns / 1000000),
              J_TIME_MS(row->token.created_ns / 1000000), J_TIME_MS(row->used_s * 1000));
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
    .find = acl_listing_find,
    .each = tokens_each,
    .write = tokens_write,
};

/* ---- policies ---- */

struct policy_row {
    struct slice name; /* first, for slice_order() */
    struct slice id, description, rules;
    int64_t tokens;      /* tokens that have the policy, directly or through a role */
    unsigned last_token; /* the number of the token that was counted last */
};

/* Counts the tokens of @rows, which are sorted by name. */
static void count_tokens(struct api_req *r, struct policy_row *rows, size_t n)
{
    struct sources sources = {.memory = api_buf(r)};
    struct reg_acl token;
    struct reg_iter it;
    reg_acls(r->reader, &it, REG_ACL_TOKEN);
    for (unsigned number = 1; next_token(r, &it, &token, &sources); number++) {
        for (const struct acl_source *s = sources.begin; s != sources.end; s++) {
            struct policy_row *row = bsearch(&s->name, rows, n, sizeof *rows, slice_order);
            if (s->kind == ACL_SOURCE_POLICY && row != NULL && row->last_token != number) {
                row->last_token = number;
                row->tokens++;
            }
        }
    }
    reg_iter_end(&it);
}

static void policies_each(struct api_req *r, struct listing *l)
{
    struct buf *list = api_buf(r);
    struct reg_acl stored;
    struct reg_iter it;
    for (int i = 0; i < ACL_BUILTIN_POLICIES; i++) {
        const struct acl_builtin_policy *p = &acl_builtin_policies[i];
        const struct policy_row row = {.id = slice_str(p->id),
                                       .name = slice_str(p->name),
                                       .description = slice_str(p->description),
                                       .rules = slice_str(p->rules)};
        buf_add(list, &row, sizeof row);
    }
    reg_acls(r->reader, &it, REG_ACL_POLICY);
    while (reg_acls_next(&it, &stored)) {
        const struct policy_row row = {.name = stored.name,
                                       .id = stored.id,
                                       .description = stored.description,
                                       .rules = stored.rules};
        buf_add(list, &row, sizeof row);
    }
    reg_iter_end(&it);
    if (!buf_ok(list)) {
        listing_fail(l);
        return;
    }
    struct policy_row *rows = (void *)list->p;
    const size_t n = list->len / sizeof *rows;
    qsort(rows, n, sizeof *rows, slice_order);
    count_tokens(r, rows, n);
    for (size_t i = 0; i < n; i++) {
        const struct listing_cell cells[] = {{.text = rows[i].name},
                                             {.text = rows[i].description},
                                             {.text = rows[i].rules},
                                             {.number = rows[i].tokens}};
        listing_add(l, cells, &rows[i]);
    }
}

static void policies_write(struct api_req *r, const void *data, struct json *j)
{
    const struct policy_row *row = data;
    (void)r;
    json_emit(j, "{ID:?,Name:?,Description:?,Rules:?,Tokens:?}", J(row->id), J(row->name),
              J(row->description), J(row->rules), J(row->tokens));
}

const struct listing_kind listing_policies = {
    .name = "policies",
    .columns = {{"Name", false}, {"Description", false}, {"", false}, {"Tokens", true}},
    .sort = "Name",
    .row_size = sizeof(struct policy_row),
    .find = acl_listing_find,
    .each = policies_each,
    .write = policies_write,
};
