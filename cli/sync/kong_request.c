/* Writes single entities, always by ID. A PUT by name would overwrite another owner's entity. */
#include "base/clock.h"
#include "cli/object.h"
#include "cli/sync/sync_kong.h"

bool kong_is_conflict(int rc, const struct errmsg *e)
{
    static const char *const reasons[] = {"primary key violation", "UNIQUE violation",
                                          "does not reference an existing", "references this"};
    for (size_t i = 0; rc == E_INVAL && i < sizeof reasons / sizeof reasons[0]; i++) {
        if (strstr(e->text, reasons[i]) != NULL) {
            return true;
        }
    }
    return rc == E_NOTFOUND;
}

/* A target has no upsert: PUT and PATCH need an existing one, and POST needs a new one. */
static int send_entity(const struct admin_api *api,
                       const char *collection,
                       const json_t *entity,
                       bool exists,
                       json_t **response,
                       struct errmsg *e)
{
    const char *id = object_str(entity, "id");
    if (strcmp(collection, kong_upstreams.children) != 0) {
        return admin_api_call(api, "PUT", entity, response, e, "/%s/%s", collection, id);
    }
    const char *upstream = object_str(json_object_get(entity, "upstream"), "id");
    if (exists) {
        return admin_api_call(api, "PATCH", entity, response, e, "/upstreams/%s/targets/%s",
                              upstream, id);
    }
    return admin_api_call(api, "POST", entity, response, e, "/upstreams/%s/targets", upstream);
}

int kong_put_entity(const struct admin_api *api,
                    const char *collection,
                    json_t *wanted,
                    json_t *stored,
                    struct errmsg *e)
{
    if (kong_entity_matches(api, collection, wanted, stored)) {
        return 0;
    }
    json_t *response = NULL;
    json_t *entity = kong_entity_of(wanted);
    const int rc = entity != NULL
                       ? send_entity(api, collection, entity, stored != NULL, &response, e)
                       : kong_no_memory(e);
    if (rc == 0) {
        kong_accept(api, collection, wanted, response);
    }
    json_decref(response);
    json_decref(entity);
    return rc;
}

static int delete_child(const struct admin_api *api,
                        const json_t *parent,
                        const char *id,
                        struct errmsg *e)
{
    const struct kong_kind *kind = kong_kind_of(object_str(parent, "collection"));
    const int rc = admin_api_call(api, "DELETE", NULL, NULL, e, "/%s/%s/%s/%s", kind->collection,
                                  object_str(parent, "id"), kind->children, id);
    return rc == E_NOTFOUND ? 0 : rc;
}

static int put_child(const struct admin_api *api,
                     const struct kong_kind *kind,
                     json_t *wanted,
                     json_t *stored,
                     struct errmsg *e)
{
    if (kong_entity_matches(api, kind->children, wanted, stored)) {
        return 0;
    }
    const int rc = kong_put_entity(api, kind->children, wanted, stored, e);
    if (rc == E_INVAL) {
        err_prefix(e, "%s/%.64s", kind->children, object_str(wanted, kind->identity));
    }
    if (rc == 0 && kind != &kong_upstreams &&
        json_object_set_new(api->facts, "plugin_written_ms",
                            json_integer((json_int_t)clock_mono_ms())) != 0) {
        return kong_no_memory(e);
    }
    return rc;
}

int kong_put_children(const struct admin_api *api, json_t *wanted, json_t *stored, struct errmsg *e)
{
    const struct kong_kind *kind = kong_kind_of(object_str(wanted, "collection"));
    const json_t *wanted_list = json_object_get(wanted, kind->children);
    const json_t *stored_list = json_object_get(stored, kind->children);
    json_t *surplus = json_object();
    struct errmsg rejection;
    int rejected = 0;
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < json_array_size(stored_list); i++) {
        json_t *child = json_array_get(stored_list, i);
        rc = json_object_set(surplus, object_str(child, "id"), child) == 0 ? 0 : kong_no_memory(e);
    }
    for (size_t i = 0; rc == 0 && i < json_array_size(wanted_list); i++) {
        json_t *child = json_array_get(wanted_list, i);
        rc = put_child(api, kind, child, json_object_get(surplus, object_str(child, "id")), e);
        (void)json_object_del(surplus, object_str(child, "id")); /* a new child is absent */
        if (rc == E_INVAL || rc == E_NOTFOUND) {
            rejected = rc;
            rejection = *e;
            rc = 0;
        }
    }
    for (void *it = json_object_iter(surplus); rc == 0 && it != NULL;
         it = json_object_iter_next(surplus, it)) {
        rc = delete_child(api, wanted, json_object_iter_key(it), e);
    }
    json_decref(surplus);
    if (rc == 0 && rejected != 0) {
        *e = rejection;
        return rejected;
    }
    return rc;
}
