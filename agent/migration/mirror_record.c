/* Turns one ACL object or prepared query of Consul into the commands that store it. */
#include "agent/migration/migrator_private.h"
#include "api/migration/consul_json.h"
#include "registry/acl/acl_book.h"
#include "registry/acl/acl_replica.h"
#include "registry/prepared/prepared.h"

struct record_target {
    struct mirror_pass *pass;
    const struct rj_value *text;
};

/* ---- ACL objects ---- */

static bool record_acl_same(struct reg_acl a, struct reg_acl b)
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

void mirror_record_remove(struct mirror_pass *pass, uint8_t kind, struct slice id)
{
    if (kind == 0) {
        reg_command_prepared(&pass->commands,
                             &(struct reg_prepared_op){.verb = REG_PREPARED_DELETE, .q.id = id});
    } else {
        /* Consul or the primary datacenter decides which global tokens are deleted. */
        const struct reg_acl object = {.kind = kind, .id = id, .local = kind == REG_ACL_METHOD};
        reg_command_acl(&pass->commands,
                        &(struct reg_acl_op){.verb = REG_ACL_DELETE, .object = object});
    }
}

/* Finds the object that has the name or the secret of @object. */
static bool record_find_holder(struct reg_reader *reader,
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
static bool record_is_updatable(const struct reg_acl *stored, const struct reg_acl *object)
{
    return object->kind != REG_ACL_TOKEN ||
           (slice_eq(stored->secret, object->secret) && stored->created_ns == object->created_ns &&
            stored->expires_ns == object->expires_ns && stored->local == object->local &&
            slice_eq(stored->method, object->method));
}

static void record_put_acl(const struct record_target *o, const struct reg_acl *object)
{
    struct reg_reader *reader = o->pass->migrator->reader;
    struct reg_acl stored;
    if (record_find_holder(reader, object, &stored) && !slice_ieq(stored.id, object->id)) {
        mirror_record_remove(o->pass, object->kind, stored.id);
    }
    bool exists = reg_acl_find(reader, (enum reg_acl_kind)object->kind, object->id, &stored);
    if (exists && record_acl_same(stored, *object)) {
        return;
    }
    if (exists && !record_is_updatable(&stored, object)) {
        mirror_record_remove(o->pass, object->kind, stored.id);
        exists = false;
    }
    reg_command_acl(
        &o->pass->commands,
        &(struct reg_acl_op){.verb = exists ? REG_ACL_UPDATE : REG_ACL_CREATE, .object = *object});
}

/* ---- prepared queries ---- */

/* The query's session is in Consul. The take-over restores the link. */
static void record_put_query(const struct record_target *o, struct reg_prepared query)
{
    struct reg_reader *reader = o->pass->migrator->reader;
    struct buf secret = BUF_INIT;
    struct reg_acl token;
    struct reg_prepared stored;
    if (acl_find_by_secret(reader, mirror_member_text(o->text, "Token", &secret), &token)) {
        query.token = token.id;
    }
    buf_fini(&secret);
    query.session = slice_of(NULL, 0);
    if (query.name.len > 0 && reg_prepared_find_name(reader, query.name, &stored) &&
        !slice_ieq(stored.id, query.id)) {
        mirror_record_remove(o->pass, 0, stored.id);
    }
    const bool exists = reg_prepared_find(reader, query.id, &stored);
    reg_command_prepared(
        &o->pass->commands,
        &(struct reg_prepared_op){.verb = exists ? REG_PREPARED_UPDATE : REG_PREPARED_CREATE,
                                  .q = query});
}

/* ---- the conversion ---- */

static int on_record(void *arg, const char *table, struct slice record)
{
    const struct record_target *o = arg;
    struct reg_acl object;
    struct reg_prepared query;
    if (strcmp(table, "acl") == 0 && reg_acl_decode(record, &object) == 0) {
        record_put_acl(o, &object);
    } else if (strcmp(table, "queries") == 0 && reg_prepared_decode(record, &query) == 0) {
        record_put_query(o, query);
    }
    return 0;
}

int mirror_record_put(struct mirror_pass *pass,
                      enum consul_record_type type,
                      const struct rj_value *text,
                      struct errmsg *e)
{
    struct reg_reader *reader = pass->migrator->reader;
    struct record_target target = {pass, text};
    struct reg_acl system;
    char salt[REG_ACL_SALT] = {0};
    reg_read_begin(reader);
    if (reg_acl_find(reader, REG_ACL_SYSTEM, SLICE_LIT("system"), &system)) {
        memcpy(salt, system.secret.p, sizeof salt);
    }
    const struct consul_import_options options = {.acl = pass->migrator->options.acl, .salt = salt};
    const int rc = consul_json_convert(&options, type, text->raw,
                                       &(struct consul_json_sink){on_record, &target}, e);
    reg_read_end(reader);
    return rc;
}
