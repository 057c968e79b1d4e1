/* Consul reads the names of fields in any case of letters, so a field is removed in every spelling
 * before it is set. */
#include "api/http/forward/consul_session.h"

#include <stdlib.h>

#include "base/duration.h"
#include "base/text/json_member.h"
#include "registry/operator/migration.h"
#include "registry/query/members.h"

static bool session_node_is_member(const struct request *r, struct slice node, bool *is_server)
{
    reg_read_begin(r->pub.reader);
    *is_server = reg_node_is_server(r->pub.reader, node);
    const bool is_member = migration_is_member(r->pub.reader, node);
    reg_read_end(r->pub.reader);
    return is_member;
}

/* Takes ownership of @value. */
static void session_set_field(json_t *session, const char *name, json_t *value)
{
    const char *key;
    json_t *field;
    void *next;
    json_object_foreach_safe(session, next, key, field)
    {
        if (strcasecmp(key, name) == 0) {
            (void)json_object_del(session, key); /* it exists */
        }
    }
    (void)json_object_set_new(session, name, value); /* without it, Consul rejects the session */
}

static void session_rename_check(json_t *checks, const char *from, const char *to)
{
    for (size_t i = 0; i < json_array_size(checks); i++) {
        json_t *check = json_array_get(checks, i);
        if (json_is_string(check) && strcmp(json_string_value(check), from) == 0) {
            (void)json_string_set(check, to); /* without memory, the name stays */
        }
    }
}

static void session_write_json(const json_t *value, struct buf *out)
{
    char *text = json_dumps(value, JSON_COMPACT);
    out->failed = out->failed || text == NULL;
    buf_add_str(out, text != NULL ? text : "");
    free(text);
}

/* ---- requests ---- */

static bool session_has_ttl(const json_t *session)
{
    const char *ttl = json_string_value(json_member(session, "TTL"));
    int64_t ttl_ns = 0;
    return ttl != NULL && duration_parse(slice_str(ttl), &ttl_ns) == 0 && ttl_ns > 0;
}

/* Returns true if the session has only the default check, or none. */
static bool session_translate_checks(json_t *session)
{
    json_t *checks = json_member(session, "Checks");
    json_t *node_checks = json_member(session, "NodeChecks");
    const bool is_plain = json_array_size(checks) + json_array_size(node_checks) == 0 &&
                          json_array_size(json_member(session, "ServiceChecks")) == 0;
    /* Consul adds serfHealth to NodeChecks unless that field is given, or Checks is empty. */
    const bool has_default = node_checks == NULL && (checks == NULL || json_array_size(checks) > 0);
    json_t *all = has_default ? json_pack("[s]", REG_SERF_HEALTH) : json_array();
    (void)json_array_extend(all, node_checks); /* it may be missing */
    for (size_t i = 0; i < json_array_size(checks); i++) {
        const char *id = json_string_value(json_array_get(checks, i));
        if (!has_default || id == NULL || strcmp(id, REG_SERF_HEALTH) != 0) {
            (void)json_array_append(all, json_array_get(checks, i)); /* fails only without memory */
        }
    }
    session_rename_check(all, REG_SERF_HEALTH, MIGRATION_HEALTH_CHECK);
    session_set_field(session, "Checks", json_pack("[s]", REG_SERF_HEALTH)); /* Consul drops it */
    session_set_field(session, "NodeChecks", all);
    return is_plain;
}

/* A TTL session from a direct client of a server must outlive that server, as it does in Rollcall.
 */
static bool session_translate_create(struct request *r, json_t *session)
{
    const struct api_req *pub = &r->pub;
    const char *named = json_string_value(json_member(session, "Node"));
    struct slice node = pub->agent_node.len > 0 ? pub->agent_node : slice_str(pub->server->node);
    if (named != NULL && named[0] != '\0') {
        node = api_copy(&r->pub, slice_str(named));
    }
    bool is_server;
    if (!json_is_object(session) || !session_node_is_member(r, node, &is_server)) {
        return false;
    }
    const bool is_plain = session_translate_checks(session);
    if (is_server && is_plain && session_has_ttl(session) && pub->server->cluster_owned) {
        node = SLICE_LIT(MIGRATION_SHARED_NODE);
    }
    session_set_field(session, "Node",
                      json_sprintf("%.*s" MIGRATION_NODE_SUFFIX, SLICE_ARGS(node)));
    return true;
}

static bool session_translate_body(struct request *r, struct slice *body)
{
    json_t *session = body->len == 0 ? NULL : json_loadb(body->p, body->len, JSON_DECODE_ANY, NULL);
    if (body->len == 0 || !r->pub.has_length || json_is_null(session)) {
        json_decref(session);
        session = json_object();
    }
    const bool translated = session_translate_create(r, session);
    if (translated) {
        struct buf *text = api_buf(&r->pub);
        session_write_json(session, text);
        *body = buf_ok(text) ? buf_slice(text) : SLICE_LIT("out of memory");
    }
    json_decref(session);
    return translated;
}

bool consul_session_translate_request(struct request *r, struct slice *path, struct slice *body)
{
    bool is_server;
    if (slice_is(r->pub.path, "/v1/session/create")) {
        return session_translate_body(r, body);
    }
    if (slice_starts(r->pub.path, SLICE_LIT("/v1/session/node/")) &&
        session_node_is_member(r, r->pub.tail, &is_server)) {
        struct buf *exported = api_buf(&r->pub);
        buf_add_slice(exported, *path);
        buf_add_str(exported, MIGRATION_NODE_SUFFIX);
        *path = buf_slice(exported);
    }
    return false;
}

/* ---- responses ---- */

bool consul_session_is_listed(const struct request *r)
{
    return slice_starts(r->pub.path, SLICE_LIT("/v1/session/")) &&
           (r->pub.method == API_GET || slice_starts(r->pub.path, SLICE_LIT("/v1/session/renew/")));
}

static bool session_restore_names(const struct request *r, json_t *session)
{
    const json_t *name = json_object_get(session, "Node");
    struct slice node = slice_of(json_string_value(name), json_string_length(name));
    if (!migration_strip_suffix(&node)) {
        return false;
    }
    if (slice_is(node, MIGRATION_SHARED_NODE)) {
        node = slice_str(r->pub.server->node);
    }
    session_set_field(session, "Node", json_stringn(node.p, node.len));
    session_rename_check(json_object_get(session, "NodeChecks"), MIGRATION_HEALTH_CHECK,
                         REG_SERF_HEALTH);
    return true;
}

void consul_session_translate_response(const struct request *r, struct buf *body)
{
    json_t *sessions = body->len == 0 ? NULL : json_loadb(body->p, body->len, 0, NULL);
    struct buf text = BUF_INIT;
    bool changed = false;
    for (size_t i = 0; i < json_array_size(sessions); i++) {
        changed = session_restore_names(r, json_array_get(sessions, i)) || changed;
    }
    if (changed) {
        session_write_json(sessions, &text);
    }
    if (changed && buf_ok(&text)) {
        buf_fini(body);
        *body = text;
    } else {
        buf_fini(&text);
    }
    json_decref(sessions);
}
