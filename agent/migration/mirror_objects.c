/* Mirrors ACL objects and prepared queries.
 *
 * Each kind is read before the kinds that it links to, and applied after them. A token therefore
 * never arrives without a policy that denies it something. For the same reason, only removals are
 * applied after a policy or role could not be converted. */
#include "agent/migration/migrator_private.h"
#include "api/migration/consul_json.h"
#include "base/hash.h"
#include "registry/acl/acl_book.h"
#include "registry/prepared/prepared.h"

/* A filter that matches nothing leaves only the index of the list. */
#define NO_POLICY "?policy=00000000-0000-0000-0000-00000000ffff"

enum { PREPARED_QUERY = 0 }; /* in place of an ACL kind */

static const struct object_kind {
    const char *list;
    const char *index;  /* a cheaper request for the index of the list, or NULL */
    const char *detail; /* the prefix of the complete object, if the list omits fields */
    const char *id_field;
    enum consul_record_type type;
    uint8_t acl_kind;
} KINDS[MIRROR_OBJECT_KINDS] = {
    {"/v1/query", NULL, NULL, "ID", CONSUL_QUERY, PREPARED_QUERY},
    {"/v1/acl/tokens", "/v1/acl/tokens" NO_POLICY, NULL, "AccessorID", CONSUL_TOKEN, REG_ACL_TOKEN},
    {"/v1/acl/binding-rules", NULL, NULL, "ID", CONSUL_BINDING_RULE, REG_ACL_BINDING},
    {"/v1/acl/auth-methods", NULL, "/v1/acl/auth-method/", "Name", CONSUL_AUTH_METHOD,
     REG_ACL_METHOD},
    {"/v1/acl/roles", "/v1/acl/roles" NO_POLICY, NULL, "ID", CONSUL_ROLE, REG_ACL_ROLE},
    {"/v1/acl/policies", NULL, "/v1/acl/policy/", "ID", CONSUL_POLICY, REG_ACL_POLICY},
};

struct objects_pass {
    struct mirror_pass *pass;
    struct migrator *m;
    struct errmsg *e;
    bool has_acls;
    char salt[REG_ACL_SALT];
    bool only_removes;
    const struct object_kind *kind;
    const struct rj_value *item; /* the object that is being converted */
};

/* ---- ACL objects ---- */

static bool objects_acl_same(struct reg_acl a, struct reg_acl b)
{
    struct buf left = BUF_INIT;
    struct buf right = BUF_INIT;
    a.create_index = b.create_index = a.modify_index = b.modify_index = 0;
    if (a.kind == REG_ACL_TOKEN && a.config.len > 0 && b.config.len > 0) {
        a.config = b.config; /* each seal of the secret is different */
    }
    reg_acl_encode(&left, &a);
    reg_acl_encode(&right, &b);
    const bool same =
        buf_ok(&left) && buf_ok(&right) && slice_eq(buf_slice(&left), buf_slice(&right));
    buf_fini(&left);
    buf_fini(&right);
    return same;
}

static void objects_remove(const struct objects_pass *o, struct slice id)
{
    if (o->kind->acl_kind == PREPARED_QUERY) {
        reg_command_prepared(&o->pass->commands,
                             &(struct reg_prepared_op){.verb = REG_PREPARED_DELETE, .q.id = id});
    } else {
        reg_command_acl(&o->pass->commands,
                        &(struct reg_acl_op){.verb = REG_ACL_DELETE,
                                             .object = {.kind = o->kind->acl_kind, .id = id}});
    }
}

/* Finds the object that has the name or the secret of @object. */
static bool objects_find_holder(struct reg_reader *reader,
                                const struct reg_acl *object,
                                struct reg_acl *out)
{
    if (object->kind == REG_ACL_TOKEN) {
        return reg_acl_find_secret(reader, (const unsigned char *)object->secret.p, out);
    }
    return (object->kind == REG_ACL_POLICY || object->kind == REG_ACL_ROLE) &&
           reg_acl_find_name(reader, (enum reg_acl_kind)object->kind, object->name, out);
}

/* An update keeps these fields of a token. */
static bool objects_is_updatable(const struct reg_acl *stored, const struct reg_acl *object)
{
    return object->kind != REG_ACL_TOKEN ||
           (slice_eq(stored->secret, object->secret) && stored->created_ns == object->created_ns &&
            stored->expires_ns == object->expires_ns && stored->local == object->local &&
            slice_eq(stored->method, object->method));
}

static void objects_put_acl(const struct objects_pass *o, const struct reg_acl *object)
{
    struct reg_reader *reader = o->m->reader;
    struct reg_acl stored;
    if (objects_find_holder(reader, object, &stored) && !slice_ieq(stored.id, object->id)) {
        objects_remove(o, stored.id);
    }
    bool exists = reg_acl_find(reader, (enum reg_acl_kind)object->kind, object->id, &stored);
    if (exists && objects_acl_same(stored, *object)) {
        return;
    }
    if (exists && !objects_is_updatable(&stored, object)) {
        objects_remove(o, stored.id);
        exists = false;
    }
    reg_command_acl(
        &o->pass->commands,
        &(struct reg_acl_op){.verb = exists ? REG_ACL_UPDATE : REG_ACL_CREATE, .object = *object});
}

/* ---- prepared queries ---- */

/* The query's session is in Consul. The take-over restores the link. */
static void objects_put_query(const struct objects_pass *o, struct reg_prepared query)
{
    struct reg_reader *reader = o->m->reader;
    struct buf secret = BUF_INIT;
    unsigned char hash[REG_ACL_HASH];
    struct reg_acl token;
    struct reg_prepared stored;
    acl_secret_hash(slice_of(o->salt, sizeof o->salt),
                    mirror_member_text(o->item, "Token", &secret), hash);
    if (secret.len > 0 && reg_acl_find_secret(reader, hash, &token)) {
        query.token = token.id;
    }
    buf_fini(&secret);
    query.session = slice_of(NULL, 0);
    if (query.name.len > 0 && reg_prepared_find_name(reader, query.name, &stored) &&
        !slice_ieq(stored.id, query.id)) {
        objects_remove(o, stored.id);
    }
    const bool exists = reg_prepared_find(reader, query.id, &stored);
    reg_command_prepared(
        &o->pass->commands,
        &(struct reg_prepared_op){.verb = exists ? REG_PREPARED_UPDATE : REG_PREPARED_CREATE,
                                  .q = query});
}

/* ---- one kind ---- */

static int on_object_record(void *arg, const char *table, struct slice record)
{
    const struct objects_pass *o = arg;
    struct reg_acl object;
    struct reg_prepared query;
    reg_read_begin(o->m->reader);
    if (strcmp(table, "acl") == 0 && reg_acl_decode(record, &object) == 0) {
        objects_put_acl(o, &object);
    } else if (strcmp(table, "queries") == 0 && reg_prepared_decode(record, &query) == 0) {
        objects_put_query(o, query);
    }
    reg_read_end(o->m->reader);
    return 0;
}

static int objects_put(struct objects_pass *o, const struct rj_value *item, struct slice id)
{
    const struct consul_import_options options = {.acl = o->m->options.acl, .salt = o->salt};
    struct http_answer detail = {.body = BUF_INIT};
    struct slice text = item->raw;
    if (o->kind->detail != NULL) {
        struct buf path = BUF_INIT;
        buf_add_str(&path, o->kind->detail);
        http_escape_path(&path, id);
        buf_add_char(&path, '\0');
        const int rc = buf_ok(&path) ? consul_api_get(o->m, path.p, &detail, o->e) : E_NOMEM;
        buf_fini(&path);
        if (rc != 0) {
            return rc;
        }
        text = buf_slice(&detail.body);
    }
    o->item = item;
    if (consul_json_convert(&options, o->kind->type, text,
                            &(struct consul_json_sink){on_object_record, o}, o->e) != 0) {
        err_prefix(o->e, "cannot mirror %s", o->kind->list);
        mirror_note_difference(o->pass, o->e);
    }
    buf_fini(&detail.body);
    return mirror_add_command(o->pass, o->e);
}

/* Appends the IDs of the stored objects that the mirror is responsible for. */
static void objects_list_stored(const struct objects_pass *o, struct buf *ids)
{
    struct reg_reader *reader = o->m->reader;
    struct reg_iter all;
    struct reg_acl object;
    struct reg_prepared query;
    reg_read_begin(reader);
    if (o->kind->acl_kind == PREPARED_QUERY) {
        reg_prepareds(reader, &all);
        while (reg_prepareds_next(&all, &query)) {
            buf_put_bytes(ids, query.id);
        }
    } else {
        reg_acls(reader, &all, (enum reg_acl_kind)o->kind->acl_kind);
        while (reg_acls_next(&all, &object)) {
            if (object.create_index > o->m->state.own_acl_index) {
                buf_put_bytes(ids, object.id);
            }
        }
    }
    reg_iter_end(&all);
    reg_read_end(reader);
}

static int objects_remove_missing(const struct objects_pass *o, struct rj_iter items)
{
    struct hash_map listed = {0};
    struct buf text = BUF_INIT;
    struct rj_value item;
    while (rj_next(&items, NULL, &item)) {
        const struct slice id = mirror_member_text(&item, o->kind->id_field, &text);
        listed.failed = listed.failed || !buf_ok(&text);
        (void)hash_map_put(&listed, reg_watch_key(REG_W_ACL_TOKEN, id), 0); /* `failed` is sticky */
    }
    buf_reset(&text);
    objects_list_stored(o, &text);
    int rc = buf_ok(&text) && !listed.failed ? 0 : err_set(o->e, E_NOMEM, "%s", err_text(E_NOMEM));
    for (struct rd ids = rd_of(buf_slice(&text)); rc == 0 && rd_left(&ids) > 0;) {
        const struct slice id = rd_bytes(&ids);
        if (hash_map_find(&listed, reg_watch_key(REG_W_ACL_TOKEN, id)) == NULL) {
            objects_remove(o, id);
            rc = mirror_add_command(o->pass, o->e);
        }
    }
    buf_fini(&text);
    hash_map_fini(&listed);
    return rc != 0 ? rc : mirror_flush(o->pass, o->e);
}

/* Puts the objects whose text is not in @settled, and replaces that set. */
static int objects_put_changed(struct objects_pass *o,
                               struct rj_iter items,
                               struct hash_map *settled)
{
    struct hash_map texts = {0};
    struct buf id = BUF_INIT;
    struct rj_value item;
    int rc = 0;
    while (rc == 0 && rj_next(&items, NULL, &item)) {
        const uint64_t hash = hash64(HASH64_INIT, item.raw);
        if (hash_map_find(settled, hash) == NULL) {
            rc = objects_put(o, &item, mirror_member_text(&item, o->kind->id_field, &id));
        }
        (void)hash_map_put(&texts, hash, 0); /* without memory, it is compared again */
    }
    buf_fini(&id);
    hash_map_fini(settled);
    *settled = texts;
    return rc != 0 ? rc : mirror_flush(o->pass, o->e);
}

static int objects_apply(struct objects_pass *o, size_t number, const struct http_answer *list)
{
    struct mirror *mirror = &o->m->mirror;
    const unsigned differences = o->pass->differences;
    struct rj_iter items;
    o->kind = &KINDS[number];
    int rc = mirror_open_list(buf_slice(&list->body), &items, o->e);
    if (rc == 0) {
        rc = objects_remove_missing(o, items);
    }
    if (rc == 0 && !o->only_removes) {
        rc = objects_put_changed(o, items, &mirror->settled_objects[number]);
    }
    if (rc == 0 && !o->only_removes && o->pass->differences == differences) {
        mirror->object_indexes[number] = list->index;
        return 0;
    }
    hash_map_clear(&mirror->settled_objects[number]);
    o->only_removes =
        o->only_removes || o->kind->type == CONSUL_POLICY || o->kind->type == CONSUL_ROLE;
    return rc;
}

/* ---- all kinds ---- */

/* Reads the list of a kind if it has changed. Otherwise list->status stays 0. */
static int objects_fetch(const struct objects_pass *o, size_t number, struct http_answer *list)
{
    const struct object_kind *kind = &KINDS[number];
    const uint64_t known = o->m->mirror.object_indexes[number];
    uint64_t index = 0;
    if (kind->acl_kind != PREPARED_QUERY && (!o->has_acls || o->pass->mode == MIRROR_REMOVE)) {
        return 0;
    }
    if (o->pass->mode == MIRROR_REMOVE) {
        list->status = 200; /* an empty list */
        return 0;
    }
    int rc = kind->index != NULL ? consul_api_index(o->m, kind->index, &index, o->e) : 0;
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

static void objects_read_salt(struct objects_pass *o)
{
    struct reg_reader *reader = o->m->reader;
    struct reg_acl system;
    reg_read_begin(reader);
    o->has_acls = o->m->options.acl != NULL && acl_mode(reader, o->m->options.acl).on &&
                  reg_acl_find(reader, REG_ACL_SYSTEM, SLICE_LIT("system"), &system);
    if (o->has_acls) {
        memcpy(o->salt, system.secret.p, sizeof o->salt);
    }
    reg_read_end(reader);
}

int mirror_objects(struct mirror_pass *pass, struct errmsg *e)
{
    struct objects_pass o = {.pass = pass, .m = pass->migrator, .e = e};
    struct http_answer lists[MIRROR_OBJECT_KINDS] = {{.status = 0}};
    int rc = 0;
    objects_read_salt(&o);
    for (size_t i = 0; rc == 0 && i < MIRROR_OBJECT_KINDS; i++) {
        rc = objects_fetch(&o, i, &lists[i]);
    }
    for (size_t i = MIRROR_OBJECT_KINDS; i-- > 0;) {
        if (rc == 0 && lists[i].status != 0) {
            rc = objects_apply(&o, i, &lists[i]);
        }
        buf_fini(&lists[i].body);
    }
    return rc;
}
