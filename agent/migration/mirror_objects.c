/* Mirrors ACL objects and prepared queries.
 *
 * A token must never work without a policy that denies it something. Each kind is therefore read
 * before the kinds that it links to, and applied after them. A role or token waits for a link that
 * has not arrived, and a token is removed while one of its policies is unusable. Removals never
 * wait.
 *
 * A secondary datacenter replicates policies, roles and global tokens from Rollcall's primary, and
 * mirrors only the rest. */
#include "agent/migration/migrator_private.h"
#include "base/clock.h"
#include "base/hash.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_mode.h"
#include "registry/acl/acl_replica.h"
#include "registry/prepared/prepared.h"

/* A filter that matches nothing leaves only the index of the list. */
#define NO_POLICY "?policy=00000000-0000-0000-0000-00000000ffff"

enum { QUERIES, TOKENS, BINDING_RULES, AUTH_METHODS, ROLES, POLICIES };

static const struct object_kind {
    const char *list;
    const char *index;  /* a cheaper request for the index of the list, or NULL */
    const char *detail; /* the prefix of the complete object, if the list omits fields */
    const char *id_field;
    enum consul_record_type type;
    uint8_t acl_kind;
} KINDS[MIRROR_OBJECT_KINDS] = {
    [QUERIES] = {"/v1/query", NULL, NULL, "ID", CONSUL_QUERY, 0},
    [TOKENS] = {"/v1/acl/tokens", "/v1/acl/tokens" NO_POLICY, NULL, "AccessorID", CONSUL_TOKEN,
                REG_ACL_TOKEN},
    [BINDING_RULES] = {"/v1/acl/binding-rules", NULL, NULL, "ID", CONSUL_BINDING_RULE,
                       REG_ACL_BINDING},
    [AUTH_METHODS] = {"/v1/acl/auth-methods", NULL, "/v1/acl/auth-method/", "Name",
                      CONSUL_AUTH_METHOD, REG_ACL_METHOD},
    [ROLES] = {"/v1/acl/roles", "/v1/acl/roles" NO_POLICY, NULL, "ID", CONSUL_ROLE, REG_ACL_ROLE},
    [POLICIES] = {"/v1/acl/policies", NULL, "/v1/acl/policy/", "ID", CONSUL_POLICY, REG_ACL_POLICY},
};

/* From the best to the worst. */
enum link_state { LINK_STORED, LINK_MISSING, LINK_UNUSABLE };

struct listed_object {
    struct rj_value text;
    uint64_t hash;
    uint64_t modify_index;
    bool is_settled;
    bool is_written; /* its commands are in this pass */
};

struct objects_pass {
    struct mirror_pass *pass;
    struct migrator *m;
    struct errmsg *e;
    bool has_acls;
    bool is_replica;
    uint64_t policies_until_ms;
    /* The kind that is being applied. */
    size_t number;
    VECTOR(struct listed_object) listed;
    struct hash_map unusable;
    struct buf id;
};

static uint64_t objects_id_key(struct slice id)
{
    return reg_watch_key(REG_W_ACL_TOKEN, id);
}

static struct slice objects_id(struct objects_pass *o, const struct listed_object *object)
{
    return mirror_member_text(&object->text, KINDS[o->number].id_field, &o->id);
}

/* ---- links ---- */

/* Returns the worst state of the links in the member @field of @object, to the kind @target. */
static enum link_state objects_examine_links(const struct objects_pass *o,
                                             const struct rj_value *object,
                                             const char *field,
                                             size_t target)
{
    enum link_state worst = LINK_STORED;
    struct buf text = BUF_INIT;
    struct rj_value link;
    struct reg_acl stored;
    reg_read_begin(o->m->reader);
    for (struct rj_iter links = mirror_member_items(object, field); rj_next(&links, NULL, &link);) {
        const struct slice id = mirror_member_text(&link, "ID", &text);
        if (hash_map_find(&o->m->mirror.kinds[target].unusable, objects_id_key(id)) != NULL) {
            worst = LINK_UNUSABLE;
        } else if (worst == LINK_STORED && acl_builtin_policy(id) == NULL &&
                   !reg_acl_find(o->m->reader, KINDS[target].acl_kind, id, &stored)) {
            worst = LINK_MISSING;
        }
    }
    reg_read_end(o->m->reader);
    buf_fini(&text);
    return worst;
}

static enum link_state objects_links(const struct objects_pass *o, const struct rj_value *object)
{
    const enum link_state policies = objects_examine_links(o, object, "Policies", POLICIES);
    const enum link_state roles = objects_examine_links(o, object, "Roles", ROLES);
    return MAX(policies, roles);
}

/* Returns true if @query names a token that Rollcall lacks. */
static bool objects_query_lacks_token(struct objects_pass *o, const struct rj_value *query)
{
    struct reg_acl token;
    const struct slice secret = mirror_member_text(query, "Token", &o->id);
    reg_read_begin(o->m->reader);
    const bool lacks = secret.len > 0 && !acl_find_by_secret(o->m->reader, secret, &token);
    reg_read_end(o->m->reader);
    return lacks;
}

/* ---- one object ---- */

/* Replaces *@text with the complete object in @detail. Returns E_AGAIN if Consul no longer has it.
 */
static int objects_read_detail(struct objects_pass *o,
                               struct slice id,
                               struct http_answer *detail,
                               struct rj_value *text)
{
    struct buf path = BUF_INIT;
    buf_add_str(&path, KINDS[o->number].detail);
    http_escape_path(&path, id);
    buf_add_char(&path, '\0');
    const int rc = buf_ok(&path) ? consul_api_get(o->m, path.p, detail, o->e) : E_AGAIN;
    buf_fini(&path);
    text->raw = buf_slice(&detail->body);
    return rc == E_DENIED || (rc == 0 && detail->body.len == 0) ? E_AGAIN : rc;
}

/* Appends the commands for an object that has changed. */
static int objects_put(struct objects_pass *o, struct listed_object *object)
{
    struct http_answer detail = {.body = BUF_INIT};
    struct rj_value text = object->text;
    const struct slice id = objects_id(o, object);
    const size_t size = o->pass->commands.len;
    int rc = KINDS[o->number].detail != NULL ? objects_read_detail(o, id, &detail, &text) : 0;
    if (rc == 0 && mirror_record_put(o->pass, KINDS[o->number].type, &text, o->e) != 0) {
        (void)hash_map_put(&o->unusable, objects_id_key(id), 0); /* `failed` is sticky */
        rc = E_INVAL;
    }
    buf_fini(&detail.body);
    if (rc == E_AGAIN) {
        o->pass->differences++;
    } else if (rc == E_INVAL) {
        err_prefix(o->e, "cannot mirror %s%s", KINDS[o->number].list,
                   o->number == POLICIES ? ", so the tokens of one policy are refused" : "");
        mirror_note_difference(o->pass, o->e);
    } else if (rc != 0) {
        return rc;
    }
    object->is_written = rc == 0 && o->pass->commands.len > size;
    object->is_settled = rc == 0 && !object->is_written;
    return object->is_written ? mirror_add_command(o->pass, o->e) : 0;
}

/* The unusable policy is the difference that the pass reports. */
static int objects_withhold(struct objects_pass *o, struct listed_object *object)
{
    const struct slice id = objects_id(o, object);
    struct reg_acl stored;
    object->is_settled = false;
    if (o->number == ROLES) {
        (void)hash_map_put(&o->unusable, objects_id_key(id), 0); /* `failed` is sticky */
        return 0;
    }
    reg_read_begin(o->m->reader);
    const bool exists = reg_acl_find(o->m->reader, REG_ACL_TOKEN, id, &stored);
    reg_read_end(o->m->reader);
    if (!exists || slice_is(id, ACL_ANONYMOUS_ID)) {
        return 0;
    }
    mirror_record_remove(o->pass, REG_ACL_TOKEN, id);
    return mirror_add_command(o->pass, o->e);
}

static int objects_update(struct objects_pass *o, struct listed_object *object)
{
    const struct mirror_kind *kinds = o->m->mirror.kinds;
    const bool may_be_withheld = kinds[POLICIES].unusable.len + kinds[ROLES].unusable.len > 0;
    const enum link_state links =
        (o->number == TOKENS || o->number == ROLES) && (!object->is_settled || may_be_withheld)
            ? objects_links(o, &object->text)
            : LINK_STORED;
    if (links == LINK_UNUSABLE) {
        return objects_withhold(o, object);
    }
    if (object->is_settled) {
        return 0;
    }
    if (links == LINK_STORED && (o->number != POLICIES || clock_mono_ms() < o->policies_until_ms)) {
        return objects_put(o, object);
    }
    const uint64_t key = objects_id_key(objects_id(o, object));
    if (hash_map_find(&kinds[o->number].unusable, key) != NULL) {
        (void)hash_map_put(&o->unusable, key, 0); /* `failed` is sticky */
    }
    o->pass->differences++;
    return 0;
}

/* ---- one kind ---- */

static int objects_order_newest_first(const void *a, const void *b)
{
    const uint64_t left = ((const struct listed_object *)a)->modify_index;
    const uint64_t right = ((const struct listed_object *)b)->modify_index;
    return (left < right) - (left > right);
}

/* Fills o->listed. A recent change, such as a revocation, does not wait for older objects. */
static int objects_list(struct objects_pass *o, struct slice body)
{
    const struct hash_map *settled = &o->m->mirror.kinds[o->number].settled;
    struct listed_object object = {.hash = 0};
    struct rj_iter items;
    const int rc = mirror_open_list(body, &items, o->e);
    o->listed.len = 0;
    while (rc == 0 && rj_next(&items, NULL, &object.text)) {
        if (o->number == TOKENS && o->is_replica &&
            !slice_is(mirror_member(&object.text, "Local").raw, "true")) {
            continue;
        }
        object.hash = hash64(HASH64_INIT, object.text.raw);
        if (o->number == QUERIES && hash_map_find(settled, object.hash) == NULL) {
            object.hash += objects_query_lacks_token(o, &object.text); /* until it arrives */
        }
        object.is_settled = hash_map_find(settled, object.hash) != NULL;
        if (o->number == POLICIES) {
            const struct rj_value index = mirror_member(&object.text, "ModifyIndex");
            /* The end of the object follows the digits. */
            object.modify_index = index.type == RJ_NUMBER ? strtoull(index.raw.p, NULL, 10) : 0;
        }
        if (!vector_push(&o->listed, &object)) {
            return err_set(o->e, E_NOMEM, "%s", err_text(E_NOMEM));
        }
    }
    if (o->number == POLICIES && o->listed.len > 1) {
        qsort(o->listed.items, o->listed.len, sizeof object, objects_order_newest_first);
    }
    return rc;
}

/* Appends the IDs of the stored objects that the mirror is responsible for. */
static void objects_list_stored(const struct objects_pass *o, struct buf *ids)
{
    struct reg_reader *reader = o->m->reader;
    struct reg_iter all;
    struct reg_acl object;
    struct reg_prepared query;
    reg_read_begin(reader);
    if (o->number == QUERIES) {
        reg_prepareds(reader, &all);
        while (reg_prepareds_next(&all, &query)) {
            buf_put_bytes(ids, query.id);
        }
    } else {
        reg_acls(reader, &all, KINDS[o->number].acl_kind);
        while (reg_acls_next(&all, &object)) {
            if (object.create_index > o->m->state.own_acl_index &&
                (o->number != TOKENS || !o->is_replica || object.local)) {
                buf_put_bytes(ids, object.id);
            }
        }
    }
    reg_iter_end(&all);
    reg_read_end(reader);
}

static int objects_remove_missing(struct objects_pass *o)
{
    struct hash_map listed = {0};
    struct buf stored = BUF_INIT;
    for (size_t i = 0; i < o->listed.len; i++) {
        const uint64_t key = objects_id_key(objects_id(o, &o->listed.items[i]));
        listed.failed = listed.failed || !buf_ok(&o->id);
        (void)hash_map_put(&listed, key, 0); /* `failed` is sticky */
    }
    objects_list_stored(o, &stored);
    int rc =
        buf_ok(&stored) && !listed.failed ? 0 : err_set(o->e, E_NOMEM, "%s", err_text(E_NOMEM));
    for (struct rd ids = rd_of(buf_slice(&stored)); rc == 0 && rd_left(&ids) > 0;) {
        const struct slice id = rd_bytes(&ids);
        if (hash_map_find(&listed, objects_id_key(id)) == NULL) {
            mirror_record_remove(o->pass, KINDS[o->number].acl_kind, id);
            rc = mirror_add_command(o->pass, o->e);
        }
    }
    buf_fini(&stored);
    hash_map_fini(&listed);
    return rc != 0 ? rc : mirror_flush(o->pass, o->e);
}

/* Records the result of the updates. If @is_stored is false, a write may have failed. */
static void objects_remember(struct objects_pass *o, bool is_stored)
{
    struct mirror_kind *kind = &o->m->mirror.kinds[o->number];
    hash_map_clear(&kind->settled);
    for (size_t i = 0; i < o->listed.len; i++) {
        const struct listed_object *object = &o->listed.items[i];
        if (object->is_settled || (object->is_written && is_stored)) {
            (void)hash_map_put(&kind->settled, object->hash, 0); /* else it is compared again */
        }
    }
}

/* The roles and tokens that link to this kind are examined again in the next pass. */
static void objects_notify_dependents(struct objects_pass *o, uint64_t list_index)
{
    struct mirror_kind *kinds = o->m->mirror.kinds;
    struct mirror_kind *kind = &kinds[o->number];
    const bool has_unusable = kind->unusable.len != o->unusable.len;
    if (has_unusable || (kind->seen_index != 0 && kind->seen_index != list_index)) {
        kinds[TOKENS].index = 0;
        kinds[ROLES].index = o->number == POLICIES ? 0 : kinds[ROLES].index;
    }
    o->pass->differences += has_unusable;
    kind->seen_index = list_index;
    const struct hash_map previous = kind->unusable;
    kind->unusable = o->unusable;
    o->unusable = previous;
}

static int objects_apply(struct objects_pass *o, const struct http_answer *list)
{
    struct mirror_kind *kind = &o->m->mirror.kinds[o->number];
    const unsigned differences = o->pass->differences;
    const unsigned rejections = o->pass->rejections;
    kind->index = 0;
    hash_map_clear(&o->unusable);
    int rc = objects_list(o, buf_slice(&list->body));
    rc = rc == 0 ? objects_remove_missing(o) : rc;
    if (rc != 0) {
        return rc;
    }
    for (size_t i = 0; rc == 0 && i < o->listed.len; i++) {
        rc = objects_update(o, &o->listed.items[i]);
    }
    rc = rc == 0 ? mirror_flush(o->pass, o->e) : rc;
    objects_remember(o, rc == 0 && o->pass->rejections == rejections);
    if (rc == 0 && o->unusable.failed) {
        return err_set(o->e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    if (rc == 0 && o->pass->differences == differences && o->number != QUERIES) {
        kind->index = list->index;
    }
    if (rc == 0 && o->number >= ROLES) {
        objects_notify_dependents(o, list->index);
    }
    return rc;
}

/* ---- all kinds ---- */

/* Reads the list of the current kind if it has changed. Otherwise list->status stays 0. */
static int objects_fetch(const struct objects_pass *o, struct http_answer *list)
{
    const struct object_kind *kind = &KINDS[o->number];
    const uint64_t known = o->m->mirror.kinds[o->number].index;
    uint64_t index = 0;
    if (o->number != QUERIES &&
        (!o->has_acls || o->pass->mode == MIRROR_REMOVE || (o->is_replica && o->number >= ROLES))) {
        return 0;
    }
    if (o->pass->mode == MIRROR_REMOVE) {
        list->status = 200; /* an empty list */
        return 0;
    }
    int rc =
        kind->index != NULL && known != 0 ? consul_api_index(o->m, kind->index, &index, o->e) : 0;
    if (rc == 0 && (index == 0 || index != known)) {
        rc = consul_api_get(o->m, kind->list, list, o->e);
    }
    if (rc == 0 && list->status == 404) {
        rc = err_set(o->e, E_PROTO, "Consul has no endpoint %s", kind->list);
    }
    if (rc != 0 || (known != 0 && list->index == known)) {
        list->status = 0;
    }
    return rc;
}

/* An error that concerns one kind does not stop the others. */
static int objects_isolate(const struct objects_pass *o, int rc)
{
    if (rc == E_PROTO || rc == E_INVAL) {
        mirror_note_difference(o->pass, o->e);
        return 0;
    }
    return rc;
}

static void objects_read_mode(struct objects_pass *o)
{
    struct reg_reader *reader = o->m->reader;
    struct reg_acl system;
    reg_read_begin(reader);
    const bool is_on = o->m->options.acl != NULL && acl_mode(reader, o->m->options.acl).on;
    o->has_acls = is_on && reg_acl_find(reader, REG_ACL_SYSTEM, SLICE_LIT("system"), &system);
    reg_read_end(reader);
    o->is_replica = migrator_is_replica(o->m);
    if (o->pass->mode == MIRROR_REMOVE) {
        return;
    }
    if (preconditions_check_replica(o->m, o->e) != 0) {
        mirror_note_difference(o->pass, o->e);
    } else if (is_on && !o->has_acls) {
        o->pass->differences++;
    }
}

int mirror_objects(struct mirror_pass *pass, struct errmsg *e)
{
    struct objects_pass o = {.pass = pass, .m = pass->migrator, .e = e};
    struct http_answer lists[MIRROR_OBJECT_KINDS] = {{.status = 0}};
    int rc = 0;
    objects_read_mode(&o);
    for (o.number = 0; rc == 0 && o.number < MIRROR_OBJECT_KINDS; o.number++) {
        rc = objects_isolate(&o, objects_fetch(&o, &lists[o.number]));
    }
    o.policies_until_ms =
        pass->mode == MIRROR_BOTH_WAYS ? clock_mono_ms() + MIRROR_POLICIES_MS : UINT64_MAX;
    for (o.number = MIRROR_OBJECT_KINDS; o.number-- > 0;) {
        if (rc == 0 && lists[o.number].status != 0) {
            rc = objects_isolate(&o, objects_apply(&o, &lists[o.number]));
        }
        buf_fini(&lists[o.number].body);
    }
    vector_fini(&o.listed);
    hash_map_fini(&o.unusable);
    buf_fini(&o.id);
    return rc;
}

void mirror_revoke_own_token(struct migrator *m)
{
    struct mirror_pass pass = {.migrator = m};
    struct http_answer response;
    struct reg_acl token;
    struct errmsg e = {""};
    const int rc = consul_api_get(m, "/v1/acl/token/self", &response, &e);
    buf_fini(&response.body);
    if (rc != E_DENIED || strstr(e.text, "not found") == NULL || migrator_is_replica(m)) {
        return;
    }
    reg_read_begin(m->reader);
    if (acl_find_by_secret(m->reader, buf_slice(&m->access.token), &token)) {
        mirror_record_remove(&pass, REG_ACL_TOKEN, token.id);
    }
    reg_read_end(m->reader);
    mirror_fini(&m->mirror);
    (void)mirror_flush(&pass, &e); /* the next pass tries again */
    buf_fini(&pass.commands);
}
