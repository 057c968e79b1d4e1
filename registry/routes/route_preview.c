#include "registry/routes/route_preview.h"

#include <stdio.h>

#include "base/hash.h"
#include "base/text/json_emit.h"
#include "base/text/json_reader.h"
#include "registry/routes/route_check.h"
#include "registry/routes/route_publish.h"

enum { ID_PREFIX_SIZE = sizeof ROUTE_PREVIEW_ID "0123456789ab:" };

static bool preview_find_host(struct slice key, struct slice *service, struct slice *host)
{
    struct slice id;
    if (!route_key_split(key, service, &id) || service->len == 0 ||
        !slice_starts(id, SLICE_LIT(ROUTE_PREVIEW_FOLDER))) {
        return false;
    }
    *host = slice_from(id, strlen(ROUTE_PREVIEW_FOLDER));
    return true;
}

static bool preview_find_tag(struct slice value, struct rj_value *tag)
{
    struct rj_value root;
    struct slice name;
    if (!rj_parse(value, &root) || root.type != RJ_OBJECT) {
        return false;
    }
    for (struct rj_iter members = rj_iter(&root); rj_next(&members, &name, tag);) {
        if (slice_ieq(name, SLICE_LIT("PreviewTag"))) {
            return true;
        }
    }
    return false;
}

bool route_preview_is_entry(struct slice key, struct slice value, struct slice *service)
{
    struct slice host;
    struct rj_value tag;
    return preview_find_host(key, service, &host) && preview_find_tag(value, &tag);
}

static int preview_parse_host(struct slice host, struct route_preview *out, struct errmsg *e)
{
    const int rc = route_check_host(host, e);
    if (rc != 0) {
        return rc;
    }
    for (size_t i = 0; i < host.len; i++) {
        if (host.p[i] == '*' || slice_lower(host.p[i]) != host.p[i]) {
            return err_set(e, E_INVAL, "host must be a single host name in lower case");
        }
    }
    (void)snprintf(out->host, sizeof out->host, "%.*s", SLICE_ARGS(host));
    return 0;
}

int route_preview_parse(struct slice key,
                        struct slice value,
                        struct route_preview *out,
                        struct errmsg *e)
{
    struct slice service;
    struct slice host;
    struct rj_value tag;
    if (!preview_find_host(key, &service, &host) || !preview_find_tag(value, &tag) ||
        tag.type != RJ_STRING) {
        return err_set(e, E_INVAL, "expected JSON such as {\"PreviewTag\": \"green\"}");
    }
    struct buf text = BUF_INIT;
    rj_text(&tag, &text);
    const int rc = route_check_name(buf_slice(&text), "the tag", ROUTE_ID_MAX, e);
    if (rc == 0) {
        (void)snprintf(out->tag, sizeof out->tag, "%.*s", (int)text.len, text.p);
    }
    buf_fini(&text);
    return rc != 0 ? rc : preview_parse_host(host, out, e);
}

void route_preview_key(struct buf *out, struct slice service, struct slice host)
{
    const size_t start = out->len;
    buf_add_str(out, "routes/");
    buf_add_slice(out, service);
    buf_add_str(out, "/" ROUTE_PREVIEW_FOLDER);
    buf_add_slice(out, host);
    for (size_t i = start; i < out->len; i++) {
        out->p[i] = slice_lower(out->p[i]);
    }
}

void route_preview_encode(struct buf *out, struct slice tag)
{
    struct json j = json_to(out);
    json_emit(&j, "{PreviewTag:?}", J(tag));
}

static struct slice preview_id_prefix(struct slice host, char storage[ID_PREFIX_SIZE])
{
    (void)snprintf(storage, ID_PREFIX_SIZE, ROUTE_PREVIEW_ID "%012llx:",
                   (unsigned long long)(hash64_mix(hash64(0, host)) >> 16));
    return slice_str(storage);
}

void route_preview_id_prefix(struct buf *out, struct slice host)
{
    char storage[ID_PREFIX_SIZE];
    buf_add_slice(out, preview_id_prefix(host, storage));
}

bool route_is_preview(const struct reg_route *route)
{
    char storage[ID_PREFIX_SIZE];
    struct rd hosts = reg_list_iter(route->hosts);
    struct slice host;
    return slice_starts(route->id, SLICE_LIT(ROUTE_PREVIEW_ID)) && reg_list_next(&hosts, &host) &&
           slice_starts(route->id, preview_id_prefix(host, storage));
}

struct slice route_original_id(struct slice id)
{
    const bool has_prefix =
        slice_starts(id, SLICE_LIT(ROUTE_PREVIEW_ID)) && id.len >= ID_PREFIX_SIZE;
    return has_prefix ? slice_from(id, ID_PREFIX_SIZE - 1) : id;
}
