/* Tokens are mirrored before the catalog, because registrations with them may already be waiting.
 * The caches record only completed work, so they stay valid after an error. */
#include "agent/migration/migrator_private.h"
#include "registry/author.h"

enum { BATCH_COMMANDS_MAX = 256, BATCH_SIZE = 192 * 1024 };

void mirror_note_difference(struct mirror_pass *pass, const struct errmsg *why)
{
    pass->differences++;
    if (pass->error.text[0] == '\0') {
        pass->error = *why;
    }
}

int mirror_flush(struct mirror_pass *pass, struct errmsg *e)
{
    struct migrator *m = pass->migrator;
    struct buf command = BUF_INIT;
    if (pass->commands.len == 0 && buf_ok(&pass->commands)) {
        return 0;
    }
    reg_command_migration(&command,
                          &(struct reg_migration_op){.verb = MIGRATION_MIRROR,
                                                     .consul_index = m->consul_index,
                                                     .commands = buf_slice(&pass->commands)});
    reg_command_sign(&command, &(struct reg_author){.server = slice_str(m->options.node),
                                                    .note = SLICE_LIT("Mirrored from Consul")});
    command.failed = command.failed || !buf_ok(&pass->commands);
    buf_reset(&pass->commands);
    pass->n_commands = 0;
    const int rc = migrator_propose(m, &command, e);
    if (rc == E_INVAL || rc == E_EXISTS || rc == E_NOTFOUND || rc == E_TOOBIG) {
        err_prefix(e, "Rollcall has rejected a record from Consul");
        mirror_note_difference(pass, e);
        pass->rejections++;
        return 0;
    }
    return rc;
}

int mirror_add_command(struct mirror_pass *pass, struct errmsg *e)
{
    const bool is_full =
        ++pass->n_commands >= BATCH_COMMANDS_MAX || pass->commands.len >= BATCH_SIZE;
    return is_full ? mirror_flush(pass, e) : 0;
}

int mirror_open_list(struct slice body, struct rj_iter *items, struct errmsg *e)
{
    struct rj_value list = {.type = RJ_NULL};
    if (body.len > 0 && (!rj_parse_nested(body, RJ_DEPTH_MAX, &list) ||
                         (list.type != RJ_ARRAY && list.type != RJ_NULL))) {
        return err_set(e, E_PROTO, "Consul's response is not a JSON array of at most %d levels",
                       (int)ROUTE_JSON_DEPTH);
    }
    if (list.type == RJ_NULL) {
        list = (struct rj_value){RJ_ARRAY, SLICE_LIT("[]")};
    }
    *items = rj_iter(&list);
    return 0;
}

struct rj_value mirror_member(const struct rj_value *object, const char *name)
{
    struct slice key;
    struct rj_value value;
    if (object->type == RJ_OBJECT) {
        for (struct rj_iter members = rj_iter(object); rj_next(&members, &key, &value);) {
            if (slice_is(key, name)) {
                return value;
            }
        }
    }
    return (struct rj_value){.type = RJ_NULL};
}

struct slice mirror_member_text(const struct rj_value *object, const char *name, struct buf *out)
{
    const struct rj_value value = mirror_member(object, name);
    buf_reset(out);
    if (value.type != RJ_NULL) {
        rj_text(&value, out);
    }
    return buf_slice(out);
}

struct rj_iter mirror_member_items(const struct rj_value *object, const char *name)
{
    const struct rj_value list = mirror_member(object, name);
    return rj_iter(list.type == RJ_ARRAY ? &list : &(struct rj_value){RJ_ARRAY, SLICE_LIT("[]")});
}

bool mirror_member_lists(const struct rj_value *object,
                         const char *list,
                         const char *name,
                         const char *value)
{
    struct buf text = BUF_INIT;
    struct rj_value item;
    bool found = false;
    for (struct rj_iter items = mirror_member_items(object, list);
         !found && rj_next(&items, NULL, &item);) {
        found = slice_is(mirror_member_text(&item, name, &text), value);
    }
    buf_fini(&text);
    return found;
}

/* One unusable part must not stop the others, least of all the health of instances. */
static int mirror_run_part(struct mirror_pass *pass,
                           int (*part)(struct mirror_pass *pass, struct errmsg *e),
                           struct errmsg *e)
{
    const int rc = part(pass, e);
    if (rc == E_PROTO || rc == E_INVAL) {
        mirror_note_difference(pass, e);
        return 0;
    }
    return rc;
}

int mirror_run(struct migrator *m,
               enum mirror_mode mode,
               struct mirror_pass *pass,
               struct errmsg *e)
{
    *pass = (struct mirror_pass){.migrator = m, .mode = mode};
    int rc = mirror_run_part(pass, mirror_objects, e);
    if (rc == 0) {
        rc = mirror_run_part(pass, mirror_routes, e);
    }
    if (rc == 0) {
        rc = mirror_catalog(pass, e);
    }
    buf_fini(&pass->commands);
    if (mode == MIRROR_REMOVE) {
        mirror_fini(&m->mirror);
    }
    return rc;
}

void mirror_fini(struct mirror *mirror)
{
    buf_fini(&mirror->catalog);
    vector_fini(&mirror->nodes);
    hash_map_fini(&mirror->settled_nodes);
    hash_map_fini(&mirror->contested);
    for (size_t i = 0; i < MIRROR_OBJECT_KINDS; i++) {
        hash_map_fini(&mirror->kinds[i].settled);
        hash_map_fini(&mirror->kinds[i].unusable);
    }
    hash_map_fini(&mirror->export.attempts);
    *mirror = (struct mirror){.catalog_index = 0};
}
