#include "api/migration/consul_json.h"

#include "api/migration/consul_import_private.h"
#include "api/migration/msgpack_writer.h"

struct json_conversion {
    const struct consul_json_sink *sink;
    struct state_header header;
};

static int on_conversion_header(void *arg, const struct state_header *header, struct slice body)
{
    (void)body;
    ((struct json_conversion *)arg)->header = *header;
    return 0;
}

static int on_conversion_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    const struct json_conversion *conversion = arg;
    (void)key;
    return conversion->sink->record(conversion->sink->arg, conversion->header.tables[table - 1],
                                    value);
}

/* Opens a registration record of @node. The caller ends it. */
static void json_begin_registration(struct msgpack_writer *w, const json_t *node)
{
    buf_put_u8(w->out, CONSUL_REGISTER);
    pack_map(w, NULL);
    pack_json(w, "Node", json_object_get(node, "Node"));
    pack_json(w, "PeerName", json_object_get(node, "PeerName"));
}

static void json_pack_entries(struct msgpack_writer *w,
                              const json_t *node,
                              const char *list,
                              const char *field,
                              bool node_health)
{
    const json_t *entries = json_object_get(node, list);
    for (size_t i = 0; i < json_array_size(entries); i++) {
        const json_t *entry = json_array_get(entries, i);
        const char *id = json_string_value(json_object_get(entry, "CheckID"));
        if (node_health == (id != NULL && strcmp(id, "serfHealth") == 0)) {
            json_begin_registration(w, node);
            pack_json(w, field, entry);
            pack_end(w);
        }
    }
}

/* serfHealth comes first, because it tells the import that the node has an agent. */
static void json_pack_node(struct msgpack_writer *w, const json_t *node)
{
    json_begin_registration(w, node);
    pack_json(w, "ID", json_object_get(node, "ID"));
    pack_json(w, "Address", json_object_get(node, "Address"));
    pack_json(w, "TaggedAddresses", json_object_get(node, "TaggedAddresses"));
    pack_json(w, "NodeMeta", json_object_get(node, "Meta"));
    pack_end(w);
    json_pack_entries(w, node, "Checks", "Check", true);
    json_pack_entries(w, node, "Services", "Service", false);
    json_pack_entries(w, node, "Checks", "Check", false);
}

static int json_pack_state(enum consul_record_type type,
                           struct slice text,
                           struct buf *state,
                           struct errmsg *e)
{
    json_error_t error;
    json_t *object = json_loadb(text.len > 0 ? text.p : "", text.len, JSON_ALLOW_NUL, &error);
    if (!json_is_object(object)) {
        json_decref(object);
        /* The text of a syntax error can quote a secret. */
        return err_set(e, E_PROTO, "Consul's response is not a valid JSON object");
    }
    struct msgpack_writer w = {.out = state};
    pack_map(&w, NULL); /* the header */
    pack_end(&w);
    if (type == CONSUL_REGISTER) {
        json_pack_node(&w, object);
    } else {
        buf_put_u8(state, (uint8_t)type);
        pack_json(&w, NULL, object);
    }
    json_decref(object);
    return buf_ok(state) ? 0 : err_set(e, E_TOOBIG, "the object is too large or too deeply nested");
}

int consul_json_convert(const struct consul_import_options *options,
                        enum consul_record_type type,
                        struct slice text,
                        const struct consul_json_sink *sink,
                        struct errmsg *e)
{
    struct buf state = BUF_INIT;
    struct json_conversion conversion = {.sink = sink};
    const struct state_visitor visitor = {on_conversion_header, on_conversion_row, &conversion};
    struct consul_import *import = consul_import_new(options);
    if (import == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    import->is_mirror = true;
    int rc = json_pack_state(type, text, &state, e);
    if (rc == 0) {
        const struct archive_consul_state *input = consul_import_begin(import, &visitor);
        input->feed(input->arg, buf_slice(&state));
        rc = import->pass.status;
        if (rc != 0) {
            (void)err_set(e, rc, "%s", import->pass.error.text);
        }
    }
    consul_import_free(import);
    buf_fini(&state);
    return rc;
}
