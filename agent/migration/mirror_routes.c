/* Mirrors the keys below routes/, from which Rollcall derives the routes of gateways. Only their
 * values are copied, because requests for the keys themselves go to Consul. */
#include "agent/migration/migrator_private.h"
#include "base/encoding.h"
#include "base/hash.h"

#define ROUTES_PREFIX "routes/"
#define ROUTES_PATH "/v1/kv/" ROUTES_PREFIX "?recurse"
/* The response lists at most a few names, but its index covers all keys with the prefix. */
#define ROUTES_INDEX_PATH "/v1/kv/routes?keys&separator=/"

static int routes_put(struct mirror_pass *pass,
                      const struct rj_value *entry,
                      struct slice key,
                      struct errmsg *e)
{
    struct reg_reader *reader = pass->migrator->reader;
    struct buf text = BUF_INIT;
    struct buf value = BUF_INIT;
    struct reg_kv stored;
    const struct slice encoded = mirror_member_text(entry, "Value", &text);
    char *room = buf_reserve(&value, encoded.len + 1);
    const bool decoded = room != NULL && buf_ok(&text) && base64_decode(encoded, room, &value.len);
    reg_read_begin(reader);
    const bool same =
        reg_kv_find(reader, key, &stored) && slice_eq(stored.value, buf_slice(&value));
    reg_read_end(reader);
    if (decoded && !same) {
        reg_command_kv(
            &pass->commands,
            &(struct reg_kv_op){.verb = REG_KV_SET, .key = key, .value = buf_slice(&value)});
    }
    buf_fini(&value);
    buf_fini(&text);
    if (!decoded) {
        return err_set(e, E_PROTO, "cannot decode the value of the key %.*s", SLICE_ARGS(key));
    }
    return same ? 0 : mirror_add_command(pass, e);
}

static int routes_remove_missing(struct mirror_pass *pass,
                                 const struct hash_map *listed,
                                 struct errmsg *e)
{
    struct reg_reader *reader = pass->migrator->reader;
    struct buf missing = BUF_INIT;
    struct reg_iter all;
    struct reg_kv entry;
    reg_read_begin(reader);
    reg_kvs(reader, &all, SLICE_LIT(ROUTES_PREFIX), slice_of(NULL, 0));
    while (reg_kvs_next(&all, &entry)) {
        if (hash_map_find(listed, hash64(HASH64_INIT, entry.key)) == NULL) {
            buf_put_bytes(&missing, entry.key);
        }
    }
    reg_iter_end(&all);
    reg_read_end(reader);
    int rc = buf_ok(&missing) && !listed->failed ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    for (struct rd keys = rd_of(buf_slice(&missing)); rc == 0 && rd_left(&keys) > 0;) {
        reg_command_kv(&pass->commands,
                       &(struct reg_kv_op){.verb = REG_KV_DELETE, .key = rd_bytes(&keys)});
        rc = mirror_add_command(pass, e);
    }
    buf_fini(&missing);
    return rc;
}

static int routes_apply(struct mirror_pass *pass, struct slice list, struct errmsg *e)
{
    struct hash_map listed = {0};
    struct buf text = BUF_INIT;
    struct rj_iter entries;
    struct rj_value entry;
    int rc = mirror_open_list(list, &entries, e);
    while (rc == 0 && rj_next(&entries, NULL, &entry)) {
        const struct slice key = mirror_member_text(&entry, "Key", &text);
        (void)hash_map_put(&listed, hash64(HASH64_INIT, key), 0); /* `failed` is sticky */
        rc = slice_starts(key, SLICE_LIT(ROUTES_PREFIX)) ? routes_put(pass, &entry, key, e) : 0;
    }
    if (rc == 0) {
        rc = routes_remove_missing(pass, &listed, e);
    }
    buf_fini(&text);
    hash_map_fini(&listed);
    return rc != 0 ? rc : mirror_flush(pass, e);
}

int mirror_routes(struct mirror_pass *pass, struct errmsg *e)
{
    struct migrator *m = pass->migrator;
    struct http_answer list;
    uint64_t index;
    if (pass->mode == MIRROR_REMOVE) {
        return routes_apply(pass, slice_of(NULL, 0), e);
    }
    int rc = consul_api_index(m, ROUTES_INDEX_PATH, &index, e);
    if (rc != 0 || (index != 0 && index == m->mirror.routes_index)) {
        return rc;
    }
    m->mirror.routes_index = 0;
    rc = consul_api_get(m, ROUTES_PATH, &list, e);
    if (rc != 0) {
        return rc;
    }
    const unsigned differences = pass->differences;
    rc = routes_apply(pass, buf_slice(&list.body), e);
    m->mirror.routes_index = rc == 0 && pass->differences == differences ? index : 0;
    buf_fini(&list.body);
    return rc;
}
