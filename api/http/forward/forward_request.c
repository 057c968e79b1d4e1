/* The target and the end-to-end headers are copied unchanged. The agent frames the body itself, and
 * adds the headers of api/http/request/tunnel_origin.h. */
#include "api/http/forward/forward_request.h"

#include <inttypes.h>

#include "api/http/forward/forward_response.h"
#include "api/http/read/read_options.h"
#include "api/http/request/tunnel_origin.h"
#include "api/http/target.h"
#include "base/encoding.h"
#include "registry/acl/acl_replica.h"
#include "registry/feature.h"

#define FORWARD_DEFAULT_WAIT_NS INT64_C(300000000000) /* the default of default_query_time */

/* How a request differs from that of its caller. */
struct forward_changes {
    struct slice path;
    struct slice param;
    uint64_t wait_ms;
    bool uncompressed;
    bool drops_token;
    bool translates;
    bool sets_consistency;
};

static void forward_request_add_line(const struct request *r,
                                     const struct forward_changes *changes,
                                     struct buf *out)
{
    /* The agent needs the body for Content-Length, and omits it when it responds to HEAD. */
    buf_add_slice(out, r->pub.method == API_HEAD ? SLICE_LIT("GET") : r->pub.method_text);
    buf_add_char(out, ' ');
    buf_add_slice(out, changes->path);
    const size_t path_end = out->len;
    if (changes->wait_ms > 0 || changes->drops_token) {
        const uint64_t wait_ms =
            changes->wait_ms > 0 ? changes->wait_ms : (uint64_t)r->read.wait_ns / 1000000;
        target_shared_query(r->raw_query, changes->drops_token, out);
        if (r->read.index > 0) {
            buf_printf(out, "%cindex=%" PRIu64 "&wait=%" PRIu64 "ms",
                       out->len > path_end ? '&' : '?', r->read.index, wait_ms);
        }
    } else if (r->raw_query.len > 0) {
        buf_add_char(out, '?');
        buf_add_slice(out, r->raw_query);
    }
    if (changes->param.len > 0) {
        buf_printf(out, "%c%.*s", out->len > path_end ? '&' : '?', SLICE_ARGS(changes->param));
    }
    if (changes->translates) {
        buf_printf(out, "%c" TRANSLATE_PARAM "=%s", out->len > path_end ? '&' : '?',
                   r->pub.server->datacenter);
    }
    /* ?leader selects the default consistency, whatever the server's discovery_max_stale is. */
    const int64_t max_stale_ns = r->pub.server->settings.discovery_max_stale_ns;
    if (changes->sets_consistency && max_stale_ns > 0) {
        buf_printf(out, "%cmax_stale=%" PRId64 "ns", out->len > path_end ? '&' : '?', max_stale_ns);
    } else if (changes->sets_consistency) {
        buf_printf(out, "%cleader", out->len > path_end ? '&' : '?');
    }
    buf_add_str(out, " HTTP/1.1\r\nHost: localhost\r\n");
}

/* Returns true if the comma-separated @list contains @name. */
static bool forward_request_lists(struct slice list, struct slice name)
{
    size_t start = 0;
    for (size_t i = 0; list.len > 0 && i <= list.len; i++) {
        if (i < list.len && list.p[i] != ',' && list.p[i] != ' ' && list.p[i] != '\t') {
            continue;
        }
        if (slice_ieq(slice_of(list.p + start, i - start), name)) {
            return true;
        }
        start = i + 1;
    }
    return false;
}

static void forward_request_copy_headers(const struct request *r,
                                         const struct forward_changes *changes,
                                         struct buf *out)
{
    const struct slice connection = api_header(&r->pub, "Connection");
    for (unsigned i = 0; i < r->n_fields; i++) {
        const struct http_field *field = &r->fields[i];
        if (forward_is_hop_header(field->name) || forward_request_lists(connection, field->name) ||
            slice_ieq(field->name, SLICE_LIT("Host")) ||
            slice_ieq(field->name, SLICE_LIT("Expect")) ||
            (changes->uncompressed && slice_ieq(field->name, SLICE_LIT("Accept-Encoding"))) ||
            (changes->drops_token && (slice_ieq(field->name, SLICE_LIT("X-Consul-Token")) ||
                                      slice_ieq(field->name, SLICE_LIT("Authorization")))) ||
            slice_istarts(field->name, SLICE_LIT(ORIGIN_HEADER_PREFIX)) || field->value.len == 0) {
            continue;
        }
        buf_add_slice(out, field->name);
        buf_add_str(out, ": ");
        buf_add_slice(out, field->value);
        buf_add_str(out, "\r\n");
    }
}

static bool forward_request_is_header_value(struct slice value)
{
    for (size_t i = 0; i < value.len; i++) {
        if ((unsigned char)value.p[i] < ' ' || value.p[i] == 0x7f) {
            return false;
        }
    }
    return value.len > 0;
}

/* Returns the secret that authorizes @r. The default token of a server does not apply to the
 * requests that were forwarded to it. */
static struct slice forward_request_secret(struct request *r)
{
    return r->loop->opts.tunnels ? r->pub.token : request_secret(r);
}

/* A local token would be unknown in another datacenter, and must not leave this one. */
static bool forward_request_has_local_token(struct request *r)
{
    if (r->pub.server->client != NULL || !r->loop->acl_mode.on) {
        return false;
    }
    const struct slice secret = forward_request_secret(r);
    reg_read_begin(r->pub.reader);
    const bool is_local = acl_secret_is_local(r->pub.reader, secret);
    reg_read_end(r->pub.reader);
    return is_local;
}

static void forward_request_add_default_token(struct request *r, struct buf *out)
{
    const struct slice secret = forward_request_secret(r);
    const bool adds_token = r->pub.token.len == 0 && forward_request_is_header_value(secret) &&
                            !slice_is(secret, "anonymous");
    if (adds_token) {
        answer_header(out, "X-Consul-Token", secret);
    }
    if (adds_token || r->pub.has_default_token) {
        answer_header(out, ORIGIN_HEADER_DEFAULT_TOKEN, SLICE_LIT("true"));
    }
}

static void forward_request_add_zone(struct request *r, struct buf *out)
{
    const struct slice zone = api_caller_zone(&r->pub);
    if (zone.len == 0 || api_flag(&r->pub, "zone")) {
        return;
    }
    buf_add_str(out, ORIGIN_HEADER_ZONE ": ");
    for (size_t i = 0; i < zone.len; i++) {
        percent_add(out, zone.p[i]);
    }
    buf_add_str(out, "\r\n");
}

static void forward_request_add_origin(struct request *r, struct buf *out)
{
    const struct caller caller = api_caller(&r->pub, CALLER_VERIFIED);
    char address[ACCESS_TEXT];
    if (r->has_client && !access_is_loopback(r->client)) {
        access_text(r->client, address);
        answer_header(out, ORIGIN_HEADER_CALLER, slice_str(address));
    }
    if (caller.source == CALLER_FORWARDED) {
        access_text(caller.address, address);
        answer_header(out, ORIGIN_HEADER_VERIFIED, slice_str(address));
    }
    if (r->pub.endpoint == NULL && r->pub.server->ui_path != NULL) {
        answer_header(out, ORIGIN_HEADER_UI_PATH, slice_str(r->pub.server->ui_path));
    }
    forward_request_add_zone(r, out);
}

/* Returns @wait_ms, or the wait that this agent's default_query_time and max_query_time demand. An
 * agent with the built-in default leaves the choice to the server. */
static uint64_t forward_request_limit_wait(const struct request *r, uint64_t wait_ms)
{
    const struct api_server *own = r->pub.server;
    const bool uses_default = wait_ms == 0 && r->read.wait_ns <= 0;
    const int64_t wanted_ns = wait_ms > 0    ? (int64_t)wait_ms * 1000000
                              : uses_default ? own->settings.wait_default_ns
                                             : r->read.wait_ns;
    const int64_t limited_ns = MIN(wanted_ns, own->settings.wait_max_ns);
    const bool differs =
        limited_ns < wanted_ns || (uses_default && wanted_ns != FORWARD_DEFAULT_WAIT_NS);
    return r->read.index > 0 && differs ? (uint64_t)MAX(limited_ns / 1000000, 1) : wait_ms;
}

bool forward_request_head(struct request *r,
                          const struct forward_external *external,
                          uint64_t wait_ms,
                          struct buf *out)
{
    /* A chunked body stays chunked, because some endpoints ignore a body without a length. */
    const bool chunked = r->body_announced == 0 && (r->spooling || r->body.len > 0);
    /* As in Consul, the settings of the agent that the caller has contacted apply to a read. */
    const bool is_own_read =
        !r->loop->opts.tunnels && r->pub.method == API_GET && r->pub.endpoint != NULL;
    const bool has_consistency = is_own_read && (r->pub.endpoint->flags & API_CONSISTENCY) != 0;
    const struct forward_changes changes = {
        .path = r->raw_path,
        .param = external != NULL ? external->param : slice_of(NULL, 0),
        .wait_ms = is_own_read ? forward_request_limit_wait(r, wait_ms) : wait_ms,
        .uncompressed = external != NULL && external->collects,
        .drops_token = forward_request_has_local_token(r),
        .translates = has_consistency && r->pub.server->settings.translate_wan_addrs,
        .sets_consistency = has_consistency && read_options_is_default_discovery(r) &&
                            !api_flag(&r->pub, "max_stale")};
    forward_request_add_line(r, &changes, out);
    forward_request_copy_headers(r, &changes, out);
    forward_request_add_origin(r, out);
    if (!changes.drops_token) {
        forward_request_add_default_token(r, out);
    }
    if (external != NULL && external->is_for_primary) {
        answer_header(out, ORIGIN_HEADER_PRIMARY, SLICE_LIT("true"));
    }
    if (chunked) {
        buf_add_str(out, "Transfer-Encoding: chunked\r\n");
    } else if (r->body_announced > 0) {
        buf_printf(out, "Content-Length: %" PRIu64 "\r\n", r->body_announced);
    }
    buf_add_str(out, "\r\n");
    return chunked;
}

static void forward_request_probe(struct request *r, struct slice target, struct buf *out)
{
    const struct slice secret = forward_request_secret(r);
    buf_printf(out, "GET %.*s HTTP/1.1\r\nHost: localhost\r\n", SLICE_ARGS(target));
    if (forward_request_is_header_value(secret)) {
        answer_header(out, "X-Consul-Token", secret);
    }
    buf_add_str(out, "\r\n");
}

/* Without a token, Consul would apply the default token of its own agent. The default token of this
 * server does not apply to the callers of a client agent. */
void forward_request_external(struct request *r,
                              const struct forward_external *external,
                              uint64_t wait_ms,
                              struct buf *out)
{
    if (external->probe.len > 0) {
        forward_request_probe(r, external->probe, out);
        return;
    }
    const struct forward_changes changes = {.path = external->path,
                                            .param = external->param,
                                            .wait_ms = wait_ms,
                                            .uncompressed = external->collects};
    forward_request_add_line(r, &changes, out);
    forward_request_copy_headers(r, &changes, out);
    if (r->pub.token.len == 0 && r->loop->acl_mode.on && !slice_is(r->pub.path, "/v1/acl/login")) {
        const struct slice secret = forward_request_secret(r);
        answer_header(out, "X-Consul-Token",
                      forward_request_is_header_value(secret) ? secret : SLICE_LIT("anonymous"));
    }
    if (r->pub.method != API_GET) {
        buf_printf(out, "Content-Length: %zu\r\n", external->body.len);
    }
    buf_add_str(out, "\r\n");
    if (r->pub.method != API_GET) {
        buf_add_slice(out, external->body);
    }
}

bool forward_body_member(struct slice body, const char *name, struct rj_value *out)
{
    struct rj_value object;
    struct rj_value value;
    struct slice key;
    bool found = false;
    if (!rj_parse_nested(body, RJ_DEPTH_MAX, &object) || object.type != RJ_OBJECT) {
        return false;
    }
    for (struct rj_iter members = rj_iter(&object); rj_next(&members, &key, &value);) {
        if (slice_ieq(key, slice_str(name))) {
            *out = value; /* the last one applies */
            found = true;
        }
    }
    return found;
}
