/* All names of a resource lie side by side, sorted by bytes. A check finds the last one that is not
 * above the name in question. Every entry that the name begins with is this one or among its
 * ancestors: `up` leads from an entry to the longest other one that it begins with.
 *
 *     ""  ◄─ "a/"  ◄─ "a/b"        "a/c" is asked: the last below it is "a/b", which is no
 * beginning ◄─ "a/d"        of it; up to "a/", which is
 *
 * One block of memory: the head, the entries, the text of the names. */
#include "registry/acl.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"

struct entry {
    uint32_t at; /* in the text */
    uint32_t len;
    uint32_t up;    /* its place + 1; 0: there is none */
    uint8_t exact;  /* enum acl_access */
    uint8_t prefix; /* the same */
    uint16_t zero;
};

struct acl {
    size_t size; /* of the whole block */
    uint32_t first[ACL_RESOURCES + 1];
    uint8_t whole[ACL_NAMED]; /* enum acl_access */
    bool allow;
    struct entry entries[]; /* then the text */
};

static const char *const resource_names[ACL_RESOURCES] = {
    [ACL_ACL] = "acl",         [ACL_KEYRING] = "keyring",     [ACL_OPERATOR] = "operator",
    [ACL_MESH] = "mesh",       [ACL_PEERING] = "peering",     [ACL_AGENT] = "agent",
    [ACL_EVENT] = "event",     [ACL_INTENTION] = "intention", [ACL_KEY] = "key",
    [ACL_NODE] = "node",       [ACL_QUERY] = "query",         [ACL_SERVICE] = "service",
    [ACL_SESSION] = "session",
};

const char *acl_resource_name(enum acl_resource r)
{
    return resource_names[r];
}

const char *acl_access_name(enum acl_access a)
{
    static const char *const names[] = {"", "deny", "read", "list", "write"};
    return names[a];
}

static bool any_case(enum acl_resource r)
{
    return r != ACL_KEY && r != ACL_EVENT;
}

/* ---- gathering ---- */

/* A row: u8 resource, u8 prefix, u8 access, the name behind its length, in lower case if that does
 * not matter. */
void acl_rules_add(struct acl_rules *rules,
                   enum acl_resource resource,
                   bool prefix,
                   struct slice name,
                   enum acl_access access)
{
    buf_put_u8(&rules->rows, (uint8_t)resource);
    buf_put_u8(&rules->rows, prefix);
    buf_put_u8(&rules->rows, (uint8_t)access);
    buf_put_u32(&rules->rows, (uint32_t)name.len);
    for (size_t i = 0; i < name.len; i++) {
        buf_add_char(&rules->rows, any_case(resource) ? slice_lower(name.p[i]) : name.p[i]);
    }
    rules->n++;
}

void acl_rules_fini(struct acl_rules *rules)
{
    buf_fini(&rules->rows);
    rules->n = 0;
}

/* ---- compiling ---- */

struct rule {
    struct slice name;
    uint8_t resource;
    uint8_t prefix;
    uint8_t access;
};

static int rule_cmp(const void *a, const void *b)
{
    const struct rule *x = a;
    const struct rule *y = b;
    return x->resource != y->resource ? x->resource - y->resource : slice_cmp(x->name, y->name);
}

/* The stronger of two rules for the same. */
static uint8_t merge(uint8_t a, uint8_t b)
{
    if (a == ACL_DENY || b == ACL_DENY) {
        return ACL_DENY;
    }
    return a > b ? a : b;
}

static char *text_of(struct acl *a)
{
    return (char *)(a->entries + a->first[ACL_RESOURCES]);
}

static struct slice name_of(const struct acl *a, const struct entry *e)
{
    return slice_of((const char *)(a->entries + a->first[ACL_RESOURCES]) + e->at, e->len);
}

/* The longest of the entries before @at, and of its resource, that it begins with. */
static uint32_t up_from(const struct acl *a, uint32_t at, uint32_t first)
{
    uint32_t up = at == first ? 0 : at;
    while (up != 0 && !slice_starts(name_of(a, &a->entries[at]), name_of(a, &a->entries[up - 1]))) {
        up = a->entries[up - 1].up;
    }
    return up;
}

/* Fill in @a from the @n sorted rules; its entries are counted already. */
static void fill(struct acl *a, const struct rule *rules, unsigned n)
{
    uint32_t at = 0;
    uint32_t text = 0;
    for (unsigned i = 0; i < n; i++) {
        const struct rule *r = &rules[i];
        if (r->resource < ACL_NAMED) {
            a->whole[r->resource] = merge(a->whole[r->resource], r->access);
            continue;
        }
        if (i == 0 || rule_cmp(r - 1, r) != 0) {
            a->entries[at] = (struct entry){.at = text, .len = (uint32_t)r->name.len};
            if (r->name.len > 0) {
                memcpy(text_of(a) + text, r->name.p, r->name.len);
            }
            text += (uint32_t)r->name.len;
            a->entries[at].up = up_from(a, at, a->first[r->resource]);
            at++;
        }
        uint8_t *to = r->prefix ? &a->entries[at - 1].prefix : &a->entries[at - 1].exact;
        *to = merge(*to, r->access);
    }
}

/* Room for what @rules become: an entry for each name, and their texts. */
static struct acl *make_room(const struct rule *rules, unsigned n)
{
    uint32_t count[ACL_RESOURCES] = {0};
    size_t text = 0;
    size_t entries = 0;
    for (unsigned i = 0; i < n; i++) {
        if (rules[i].resource >= ACL_NAMED && (i == 0 || rule_cmp(&rules[i - 1], &rules[i]) != 0)) {
            count[rules[i].resource]++;
            entries++;
            text += rules[i].name.len;
        }
    }
    size_t size = sizeof(struct acl) + entries * sizeof(struct entry) + text;
    struct acl *a = text > UINT32_MAX ? NULL : calloc(1, size);
    if (a != NULL) {
        a->size = size;
        for (int r = 0; r < ACL_RESOURCES; r++) {
            a->first[r + 1] = a->first[r] + count[r];
        }
    }
    return a;
}

struct acl *acl_new(const struct acl_rules *rules, bool allow)
{
    if (!buf_ok(&rules->rows) || rules->n > ACL_RULES_MAX) {
        return NULL;
    }
    struct rule *sorted = calloc(rules->n + 1, sizeof *sorted);
    if (sorted == NULL) {
        return NULL;
    }
    struct rd r = rd_of(buf_slice(&rules->rows));
    for (unsigned i = 0; i < rules->n; i++) {
        sorted[i].resource = rd_u8(&r);
        sorted[i].prefix = rd_u8(&r);
        sorted[i].access = rd_u8(&r);
        sorted[i].name = rd_bytes(&r);
    }
    assert(rd_done(&r));
    qsort(sorted, rules->n, sizeof *sorted, rule_cmp);
    struct acl *a = make_room(sorted, rules->n);
    if (a != NULL) {
        a->allow = allow;
        fill(a, sorted, rules->n);
    }
    free(sorted);
    return a;
}

void acl_free(struct acl *a)
{
    free(a);
}

bool acl_same(const struct acl *a, const struct acl *b)
{
    return a->size == b->size && memcmp(a, b, a->size) == 0; /* no byte is left unset */
}

uint64_t acl_hash(const struct acl *a)
{
    return hash64(HASH64_INIT, slice_of((const char *)a, a->size));
}

/* ---- checking ---- */

/* Few names have one; for the others a comparison is memcmp(). */
static bool has_upper(struct slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        if (s.p[i] >= 'A' && s.p[i] <= 'Z') {
            return true;
        }
    }
    return false;
}

/* As slice_cmp(), of a name in the rules and one that is asked about. */
static int name_cmp(struct slice rule, struct slice name, bool folds)
{
    for (size_t i = 0; folds && i < rule.len && i < name.len; i++) {
        int c = (unsigned char)rule.p[i] - (unsigned char)slice_lower(name.p[i]);
        if (c != 0) {
            return c;
        }
    }
    return folds ? (rule.len > name.len) - (rule.len < name.len) : slice_cmp(rule, name);
}

static bool name_starts(struct slice name, struct slice rule, bool folds)
{
    return name.len >= rule.len && name_cmp(rule, slice_of(name.p, rule.len), folds) == 0;
}

/* The rule that counts for @name; @tree: for all that begins with it. */
static enum acl_access rule_for(const struct acl *a,
                                enum acl_resource resource,
                                struct slice name,
                                bool tree)
{
    bool folds = any_case(resource) && has_upper(name);
    uint32_t first = a->first[resource];
    uint32_t low = first;
    uint32_t high = a->first[resource + 1];
    while (low < high) { /* until all below @low are not above @name */
        uint32_t middle = low + (high - low) / 2;
        if (name_cmp(name_of(a, &a->entries[middle]), name, folds) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    for (uint32_t at = low == first ? 0 : low; at != 0; at = a->entries[at - 1].up) {
        const struct entry *e = &a->entries[at - 1];
        if (!name_starts(name, name_of(a, e), folds)) {
            continue;
        }
        if (e->len == name.len && e->exact != ACL_UNSET && !tree) {
            return e->exact;
        }
        if (e->prefix != ACL_UNSET) {
            return e->prefix;
        }
    }
    return ACL_UNSET;
}

bool acl_check(const struct acl *a,
               enum acl_resource resource,
               struct slice name,
               enum acl_access need)
{
    enum acl_access have =
        resource < ACL_NAMED ? a->whole[resource] : rule_for(a, resource, name, false);
    if (have == ACL_UNSET && (resource == ACL_MESH || resource == ACL_PEERING)) {
        have = a->whole[ACL_OPERATOR];
    }
    if (have == ACL_UNSET) {
        return a->allow && resource != ACL_ACL;
    }
    return have != ACL_DENY && have >= need;
}

static bool is_write(uint8_t access)
{
    return access == ACL_UNSET || access == ACL_WRITE;
}

/* Does @r speak of @name? */
static bool rule_speaks(const struct rule *r, enum acl_resource resource, struct slice name)
{
    const bool folds = any_case(resource);
    return r->resource == resource &&
           (resource < ACL_NAMED ||
            (r->prefix ? name_starts(name, r->name, folds) : name_cmp(r->name, name, folds) == 0));
}

/* Of two rules that speak of a name, does @a count before @b? */
static bool rule_outranks(const struct rule *a, const struct acl_rule *b)
{
    if (a->prefix != b->prefix) {
        return b->prefix;
    }
    if (a->name.len != b->name.len) {
        return a->name.len > b->name.len;
    }
    return a->access != b->access && merge(a->access, (uint8_t)b->access) == a->access;
}

bool acl_rules_decide(const struct acl_rules *rules,
                      enum acl_resource resource,
                      struct slice name,
                      struct acl_rule *out)
{
    struct rd r = rd_of(buf_slice(&rules->rows));
    bool found = false;
    for (unsigned i = 0; i < rules->n; i++) {
        struct rule rule = {.resource = rd_u8(&r)};
        rule.prefix = rd_u8(&r);
        rule.access = rd_u8(&r);
        rule.name = rd_bytes(&r);
        if (rule_speaks(&rule, resource, name) && (!found || rule_outranks(&rule, out))) {
            found = true;
            *out = (struct acl_rule){.resource = resource,
                                     .prefix = rule.prefix != 0,
                                     .access = (enum acl_access)rule.access,
                                     .name = rule.name,
                                     .at = i};
        }
    }
    return found || ((resource == ACL_MESH || resource == ACL_PEERING) &&
                     acl_rules_decide(rules, ACL_OPERATOR, name, out));
}

static int rule_cmp_precedence(const void *a, const void *b)
{
    const struct acl_rule *x = a;
    const struct acl_rule *y = b;
    if (x->resource != y->resource) {
        return x->resource < y->resource ? -1 : 1;
    }
    if (!slice_eq(x->name, y->name)) {
        return slice_cmp(x->name, y->name);
    }
    if (x->prefix != y->prefix) {
        return x->prefix ? -1 : 1;
    }
    if (x->access != y->access) {
        return merge((uint8_t)x->access, (uint8_t)y->access) == x->access ? -1 : 1;
    }
    return (x->at > y->at) - (x->at < y->at);
}

void acl_rules_sorted(const struct acl_rules *rules, struct acl_rule *out)
{
    struct rd r = rd_of(buf_slice(&rules->rows));
    for (unsigned i = 0; i < rules->n; i++) {
        out[i].resource = (enum acl_resource)rd_u8(&r);
        out[i].prefix = rd_u8(&r) != 0;
        out[i].access = (enum acl_access)rd_u8(&r);
        out[i].name = rd_bytes(&r);
        out[i].at = i;
    }
    if (rules->n > 1) {
        qsort(out, rules->n, sizeof *out, rule_cmp_precedence);
    }
    for (unsigned i = 0; i < rules->n; i++) {
        out[i].effective = i == 0 || out[i].resource != out[i - 1].resource ||
                           out[i].prefix != out[i - 1].prefix ||
                           !slice_eq(out[i].name, out[i - 1].name);
    }
}

bool acl_check_tree(const struct acl *a, struct slice prefix)
{
    enum acl_access have = rule_for(a, ACL_KEY, prefix, true);
    bool may = have == ACL_UNSET ? a->allow : have == ACL_WRITE;
    for (uint32_t i = a->first[ACL_KEY]; may && i < a->first[ACL_KEY + 1]; i++) {
        const struct entry *e = &a->entries[i];
        may = !slice_starts(name_of(a, e), prefix) || (is_write(e->exact) && is_write(e->prefix));
    }
    return may;
}

static bool grants(uint8_t have, enum acl_access need)
{
    return have != ACL_UNSET && have != ACL_DENY && have >= need;
}

bool acl_check_readable_tree(const struct acl *a, struct slice prefix)
{
    const enum acl_access rest = rule_for(a, ACL_KEY, prefix, true);
    bool may = rest == ACL_UNSET ? a->allow : grants((uint8_t)rest, ACL_READ);
    for (uint32_t i = a->first[ACL_KEY]; may && i < a->first[ACL_KEY + 1]; i++) {
        const struct entry *e = &a->entries[i];
        may = (e->exact != ACL_DENY && e->prefix != ACL_DENY) ||
              !slice_starts(name_of(a, e), prefix);
    }
    return may;
}

bool acl_check_any(const struct acl *a, enum acl_resource resource, enum acl_access need)
{
    enum acl_access rest = rule_for(a, resource, slice_of(NULL, 0), true);
    bool may = rest == ACL_UNSET ? a->allow : grants((uint8_t)rest, need);
    for (uint32_t i = a->first[resource]; !may && i < a->first[resource + 1]; i++) {
        may = grants(a->entries[i].exact, need) || grants(a->entries[i].prefix, need);
    }
    return may;
}

bool acl_check_all(const struct acl *a, enum acl_resource resource, enum acl_access need)
{
    enum acl_access rest = rule_for(a, resource, slice_of(NULL, 0), true);
    bool may = rest == ACL_UNSET ? a->allow : grants((uint8_t)rest, need);
    for (uint32_t i = a->first[resource]; may && i < a->first[resource + 1]; i++) {
        const struct entry *e = &a->entries[i];
        may = (e->exact == ACL_UNSET || grants(e->exact, need)) &&
              (e->prefix == ACL_UNSET || grants(e->prefix, need));
    }
    return may;
}
