/* Selectors are parsed against a type (api/json/filter/filter.h) whose fields are made up here from
 * the names in the method's mappings. */
#include "api/acl/acl_claims.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define OBJECT(m, o) ((o) = (m)->alloc((m)->arg, sizeof *(o)))

static const struct filter_field account_fields[] = {
    {"namespace", FILTER_STR, offsetof(struct acl_claims, account[0]), NULL},
    {"name", FILTER_STR, offsetof(struct acl_claims, account[1]), NULL},
    {"uid", FILTER_STR, offsetof(struct acl_claims, account[2]), NULL},
};
static const struct filter_type account_type = {account_fields, 3, sizeof(struct acl_claims), NULL};
static const struct filter_field kubernetes_fields[] = {
    {"serviceaccount", FILTER_OBJECT, 0, &account_type},
};

static struct slice copy(const struct decode_memory *m, struct slice s)
{
    char *p = m->alloc(m->arg, s.len + 1);
    if (s.len > 0) {
        memcpy(p, s.p, s.len);
    }
    return slice_of(p, s.len);
}

/* Returns the member or array element of @parent that one part of a JSON pointer names. */
static const json_t *pointer_step(const json_t *parent, struct slice part)
{
    char name[256];
    size_t n = 0;
    if (part.len >= sizeof name) {
        return NULL;
    }
    for (size_t i = 0; i < part.len; i++) {
        char c = part.p[i];
        if (c == '~' && i + 1 < part.len && (part.p[i + 1] == '0' || part.p[i + 1] == '1')) {
            c = part.p[++i] == '0' ? '~' : '/';
        }
        name[n++] = c;
    }
    name[n] = '\0';
    if (json_is_array(parent) && n > 0 && strspn(name, "0123456789") == n) {
        return json_array_get(parent, strtoul(name, NULL, 10));
    }
    return json_object_get(parent, name);
}

/* Returns the claim that @path names: a top-level name, or a JSON pointer (RFC 6901). */
static const json_t *claim(const json_t *claims, const char *path)
{
    if (path[0] != '/') {
        return json_object_get(claims, path);
    }
    while (*path == '/' && claims != NULL) {
        size_t n = strcspn(++path, "/");
        claims = pointer_step(claims, slice_of(path, n));
        path += n;
    }
    return claims;
}

/* A string, number or truth value as text; false: it is something else. */
static bool as_text(const json_t *v, char room[32], struct slice *out)
{
    if (json_is_string(v)) {
        *out = slice_of(json_string_value(v), json_string_length(v));
    } else if (json_is_integer(v)) {
        (void)snprintf(room, 32, "%lld", (long long)json_integer_value(v)); /* 20 digits at most */
        *out = slice_str(room);
    } else if (json_is_real(v) && json_real_value(v) > -9e18 && json_real_value(v) < 9e18) {
        (void)snprintf(room, 32, "%lld", (long long)json_real_value(v)); /* Consul truncates too */
        *out = slice_str(room);
    } else if (json_is_boolean(v)) {
        *out = json_is_true(v) ? SLICE_LIT("true") : SLICE_LIT("false");
    } else {
        return false;
    }
    return true;
}

static struct reg_list finish(const struct decode_memory *m,
                              struct buf *b,
                              struct reg_list_builder *lb)
{
    struct reg_list l = reg_list_end(lb);
    l.raw = buf_ok(b) ? copy(m, l.raw) : slice_of(NULL, 0);
    buf_fini(b);
    return l;
}

/* Without @claims: each name that there may be. */
static struct reg_list values_of(const struct decode_memory *m,
                                 const json_t *mappings,
                                 const json_t *claims)
{
    struct buf b = BUF_INIT;
    struct reg_list_builder lb;
    const char *path;
    json_t *name;
    char room[32];
    reg_list_begin(&lb, &b);
    json_object_foreach((json_t *)(uintptr_t)mappings, path, name)
    {
        struct slice value = SLICE_LIT("any");
        if (json_is_string(name) &&
            (claims == NULL || as_text(claim(claims, path), room, &value))) {
            reg_list_add(&lb, slice_str(json_string_value(name)));
            reg_list_add(&lb, value);
        }
    }
    return finish(m, &b, &lb);
}

static struct reg_list items_of(const struct decode_memory *m, const json_t *v)
{
    struct buf b = BUF_INIT;
    struct reg_list_builder lb;
    char room[32];
    struct slice text;
    reg_list_begin(&lb, &b);
    if (as_text(v, room, &text)) {
        reg_list_add(&lb, text);
    }
    for (size_t i = 0; i < json_array_size(v); i++) { /* JWT_MAX limits the size */
        if (as_text(json_array_get(v, i), room, &text)) {
            reg_list_add(&lb, text);
        }
    }
    return finish(m, &b, &lb);
}

/* Rejects a mapped claim that cannot be converted to text. If it were treated as missing, a
 * selector with != or "not in" would match. @lists allows an array of values. */
static int check_mapped(const json_t *mappings, const json_t *claims, bool lists, struct errmsg *e)
{
    const char *path;
    json_t *name;
    char room[32];
    struct slice text;
    json_object_foreach((json_t *)(uintptr_t)mappings, path, name)
    {
        const json_t *v = claim(claims, path);
        bool valid =
            v == NULL || json_is_null(v) || as_text(v, room, &text) || (lists && json_is_array(v));
        for (size_t i = 0; valid && i < json_array_size(v); i++) {
            valid = as_text(json_array_get(v, i), room, &text);
        }
        if (!valid) {
            return err_set(e, E_INVAL, "its claim \"%.64s\" is not a string, number or boolean%s",
                           path, lists ? ", or a list of such values" : "");
        }
    }
    return 0;
}

static int take_jwt(const struct decode_memory *m,
                    const json_t *config,
                    const json_t *claims,
                    struct acl_claims *out,
                    struct errmsg *e)
{
    const json_t *mappings = json_object_get(config, "ListClaimMappings");
    size_t n = json_object_size(mappings);
    struct filter_field *top = m->alloc(m->arg, 2 * sizeof *top);
    struct filter_field *fields = m->alloc(m->arg, (n + 1) * sizeof *fields);
    struct filter_type *lists;
    const char *path;
    json_t *name;
    unsigned i = 0;
    if (n > CLAIM_LISTS_MAX) {
        return err_set(e, E_INVAL, "ListClaimMappings has more than %d claims", CLAIM_LISTS_MAX);
    }
    if (check_mapped(json_object_get(config, "ClaimMappings"), claims, false, e) != 0 ||
        check_mapped(mappings, claims, true, e) != 0) {
        return E_INVAL;
    }
    json_object_foreach((json_t *)(uintptr_t)mappings, path, name)
    {
        if (!json_is_string(name)) {
            return err_set(e, E_INVAL, "ListClaimMappings: \"%.64s\" must map to a string", path);
        }
        fields[i] = (struct filter_field){
            copy(m, slice_str(json_string_value(name))).p, FILTER_STRS,
            offsetof(struct acl_claims, lists) + i * sizeof out->lists[0], NULL};
        out->lists[i] = items_of(m, claim(claims, path));
        i++;
    }
    OBJECT(m, lists);
    *lists = (struct filter_type){fields, i, sizeof *out, NULL};
    top[0] = (struct filter_field){"value", FILTER_MAP, offsetof(struct acl_claims, value), NULL};
    top[1] = (struct filter_field){"list", FILTER_OBJECT, 0, lists};
    out->type = (struct filter_type){top, 2, sizeof *out, NULL};
    out->value = values_of(m, json_object_get(config, "ClaimMappings"), claims);
    return 0;
}

/* Newer accounts say it below "kubernetes.io", older ones in claims of their own. */
static int take_kubernetes(const struct decode_memory *m,
                           const json_t *claims,
                           struct acl_claims *out,
                           struct errmsg *e)
{
    static const char *const old[] = {"kubernetes.io/serviceaccount/namespace",
                                      "kubernetes.io/serviceaccount/service-account.name",
                                      "kubernetes.io/serviceaccount/service-account.uid"};
    const json_t *k8s = json_object_get(claims, "kubernetes.io");
    const json_t *account = json_object_get(k8s, "serviceaccount");
    const json_t *now[] = {json_object_get(k8s, "namespace"), json_object_get(account, "name"),
                           json_object_get(account, "uid")};
    char room[32];
    out->type = (struct filter_type){kubernetes_fields, 1, sizeof *out, NULL};
    for (size_t i = 0; claims != NULL && i < 3; i++) {
        struct slice text;
        if (!as_text(now[i] != NULL ? now[i] : json_object_get(claims, old[i]), room, &text)) {
            return err_set(e, E_INVAL, "the bearer token is not a service account token");
        }
        out->account[i] = copy(m, text);
    }
    return 0;
}

int acl_claims_take(const struct decode_memory *m,
                    const struct reg_acl *method,
                    const json_t *config,
                    const json_t *claims,
                    struct acl_claims *out,
                    struct errmsg *e)
{
    *out = (struct acl_claims){.value = {{NULL, 0}}};
    return slice_is(method->type, "kubernetes") ? take_kubernetes(m, claims, out, e)
                                                : take_jwt(m, config, claims, out, e);
}

/* A member of the claims; false: there is none of this name, nor can be unless @any. */
static bool look_up(const struct acl_claims *c, struct slice name, bool any, struct slice *out)
{
    for (size_t i = 0; i < 3; i++) {
        char whole[64];
        (void)snprintf(whole, sizeof whole, "serviceaccount.%s", account_fields[i].name); /* fits */
        if (c->type.fields == kubernetes_fields && slice_is(name, whole)) {
            *out = c->account[i];
            return true;
        }
    }
    *out = slice_of(NULL, 0);
    if (c->type.fields == kubernetes_fields || !slice_starts(name, SLICE_LIT("value."))) {
        return false;
    }
    struct slice key = slice_of(name.p + 6, name.len - 6);
    struct rd it = reg_list_iter(c->value);
    struct slice k;
    struct slice v;
    while (reg_list_next(&it, &k) && reg_list_next(&it, &v)) {
        if (slice_eq(k, key)) {
            *out = v;
            return true;
        }
    }
    return any;
}

/* What stands between ${ and }. @method: for the name of a token; NULL: for a binding. */
static bool value_of(const struct acl_claims *c,
                     const struct reg_acl *method,
                     struct slice name,
                     struct slice *out)
{
    if (method != NULL && slice_is(name, "auth_method_type")) {
        *out = method->type;
        return true;
    }
    if (method != NULL && slice_is(name, "auth_method_name")) {
        *out = method->id;
        return true;
    }
    return look_up(c, name, method != NULL, out);
}

static int fill(const struct acl_claims *c,
                const struct reg_acl *method,
                struct slice template,
                bool check,
                struct buf *out)
{
    for (size_t i = 0; i < template.len && out->len <= REG_NAME_MAX; i++) {
        if (!slice_starts(slice_of(template.p + i, template.len - i), SLICE_LIT("${"))) {
            buf_add_char(out, template.p[i]);
            continue;
        }
        const char *from = template.p + i + 2;
        const char *to = memchr(from, '}', template.len - i - 2);
        struct slice value;
        if (to == NULL || !value_of(c, method, slice_of(from, (size_t)(to - from)), &value)) {
            return E_INVAL;
        }
        value = check ? SLICE_LIT("any") : value;
        for (size_t k = 0; k < value.len; k++) { /* as in Consul: identities have no others */
            buf_add_char(out, method == NULL ? slice_lower(value.p[k]) : value.p[k]);
        }
        i = (size_t)(to - template.p);
    }
    return !buf_ok(out) ? E_NOMEM : out->len > REG_NAME_MAX ? E_TOOBIG : 0;
}

int acl_claims_fill(const struct acl_claims *c, struct slice template, bool check, struct buf *out)
{
    return fill(c, NULL, template, check, out);
}

int acl_claims_name(const struct acl_claims *c,
                    const struct reg_acl *method,
                    bool check,
                    struct buf *out)
{
    struct slice format = method->bind_name.len > 0
                              ? method->bind_name
                              : SLICE_LIT("${auth_method_type}-${auth_method_name}");
    return format.len > REG_NAME_MAX ? E_TOOBIG : fill(c, method, format, check, out);
}
