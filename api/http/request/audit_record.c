/* Formats the audit log's record of a request. It contains no value, query string or secret. */
#include <stdio.h>
#include <string.h>

#include "api/http/audit/audit.h"
#include "api/http/request/authorize.h"
#include "base/clock.h"
#include "base/date.h"

/* These limits, in escaped bytes, keep a record within the 4 KiB of a log line. */
enum {
    PATH_MAX_SHOWN = 1024,
    REASON_MAX_SHOWN = 512,
    ID_MAX_SHOWN = 128,
    IDENTITY_MAX_SHOWN = 256
};

/* Writes the member @key unless @s is empty. Truncates @s to @max escaped bytes. */
static void audit_put(struct json *j, const char *key, struct slice s, size_t max)
{
    enum { ESCAPE = 6 }; /* the longest escape sequence */
    if (s.len == 0) {
        return;
    }
    json_key(j, key);
    struct json again = *j;
    size_t before = j->b->len;
    json_str(j, slice_of(s.p, s.len > max ? max : s.len));
    if (audit_spelled(slice_of(j->b->p + before, j->b->len - before)) > max + 2) {
        j->b->len = before;
        json_str(&again, slice_of(s.p, s.len > max / ESCAPE ? max / ESCAPE : s.len));
    }
}

static void audit_put_address(struct json *j, const struct api_req *r)
{
    const struct caller caller = api_caller(r, CALLER_VERIFIED);
    unsigned char peer[ACCESS_ADDRESS];
    char text[ACCESS_TEXT];
    if (!api_peer(r, peer)) { /* the client left before it was accepted */
        return;
    }
    access_text(caller.address, text);
    json_put_cstr(j, "address", text);
    if (caller.source != CALLER_DIRECT) {
        access_text(peer, text);
        json_put_cstr(j, "proxy", text);
    }
    json_put_optional_bool(j, "client_unknown", caller.source == CALLER_UNKNOWN);
}

/* Returns the path, without its tail if that is the secret of a token instead of its accessor. */
static struct slice audit_path(const struct api_req *r)
{
    struct api_loop *loop = request_of(r)->loop;
    struct acl_who *who = NULL;
    const char *slash = r->tail.len == 0 ? NULL : memchr(r->tail.p, '/', r->tail.len);
    struct slice id =
        slice_of(r->tail.p, slash == NULL ? r->tail.len : (size_t)(slash - r->tail.p));
    if (loop->book == NULL || id.len == 0 || strcmp(r->endpoint->pattern, "/v1/acl/token/") != 0 ||
        acl_book_find(loop->book, id, authorize_now_ns(loop), &who) == E_NOTFOUND) {
        return r->path;
    }
    acl_who_unref(who);
    return slice_str(r->endpoint->pattern);
}

static void audit_put_changes(struct json *j, const struct audit_changes *c)
{
    if (c->json != NULL && c->json->len > 0) {
        json_key(j, "changed");
        json_arr(j);
        json_raw(j, buf_slice(c->json));
        json_arr_end(j);
    }
    if (c->unnamed > 0) {
        json_put_u64(j, "changed_more", c->unnamed);
    }
}

/* Writes the record without its sequence number. */
static void audit_format(struct buf *b, const struct api_req *r, int status, struct slice text)
{
    const struct trace *t = &request_of(r)->trace;
    struct json j = json_to(b);
    char protocol[16];
    (void)snprintf(protocol, sizeof protocol, "HTTP/%u.%u", request_of(r)->major,
                   request_of(r)->minor);
    struct buf when = BUF_INIT;
    date_format(&when, clock_wall_ns());
    j.comma = true;
    audit_put(&j, "time", buf_slice(&when), ID_MAX_SHOWN);
    json_put_cstr(&j, "node", r->server->node);
    audit_put(&j, "agent", r->agent_node, ID_MAX_SHOWN);
    json_put_cstr(&j, "accessor", r->who != NULL ? r->who->accessor : "");
    if (r->who != NULL && r->who->service != NULL) {
        audit_put(&j, "service_identity", slice_str(r->who->service), IDENTITY_MAX_SHOWN);
    }
    audit_put_address(&j, r);
    json_put_cstr(&j, "protocol", protocol);
    audit_put(&j, "method", r->method_text, ID_MAX_SHOWN);
    audit_put(&j, "path", audit_path(r), PATH_MAX_SHOWN);
    if (t->key != NULL) {
        audit_put(&j, t->key, t->id, ID_MAX_SHOWN);
    }
    audit_put_changes(&j, &request_of(r)->changes);
    if (status != 0) {
        json_put_i64(&j, "status", status);
    } else {
        json_put_bool(&j, "waits", true);
    }
    audit_put(&j, "reason", text, REASON_MAX_SHOWN);
    audit_put(&j, "request_id", api_header(r, "X-Request-Id"), ID_MAX_SHOWN);
    audit_put(&j, "traceparent", api_header(r, "Traceparent"), ID_MAX_SHOWN);
    json_obj_end(&j);
    buf_add_char(b, '\n');
    buf_fini(&when);
}

static bool audit_is_public_read(const struct api_req *r)
{
    return r->endpoint == NULL || (r->endpoint->authorize == AUTHORIZE_OPEN &&
                                   r->method == API_GET && (r->endpoint->flags & API_ACL) == 0);
}

void request_audit_change(struct request *r, struct slice command)
{
    if (r->pub.server->audit == NULL || r->trace.key != NULL || r->pub.tail.len > 0) {
        return; /* the record already names the changed object */
    }
    if (r->changes.json == NULL) {
        r->changes.json = api_buf(&r->pub);
    }
    audit_changes_add(&r->changes, command);
}

void request_audit(const struct request *r, int status, struct slice text)
{
    if (r->pub.server->audit != NULL && !audit_is_public_read(&r->pub)) {
        struct buf line = BUF_INIT;
        audit_format(&line, &r->pub, status, text);
        audit_append(r->pub.server->audit, &line);
        buf_fini(&line);
    }
}
