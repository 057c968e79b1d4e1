#include "api/history/author_name.h"

#include <arpa/inet.h>
#include <string.h>

#include "base/net/url.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_object.h"

enum { NEIGHBOURS_MAX = 1000 /* instances at an address that are looked at */ };

bool author_tokens_are_visible(const struct api_req *r)
{
    return acl_may(r->acl, ACL_ACL, slice_of(NULL, 0), ACL_READ);
}

static struct slice who_token(struct api_req *r, const struct reg_author *by)
{
    struct reg_acl token;
    if (by->accessor.len == 0 || slice_is(by->accessor, ACL_ANONYMOUS_ID) ||
        !author_tokens_are_visible(r) ||
        !reg_acl_find(r->reader, REG_ACL_TOKEN, by->accessor, &token)) {
        return slice_of(NULL, 0);
    }
    return token.description;
}

struct slice author_server(const struct reg_author *by)
{
    return url_is_loopback(by->address) ? by->server : slice_of(NULL, 0);
}

static struct slice who_visible_node(const struct api_req *r, struct slice node)
{
    return acl_may(r->acl, ACL_NODE, node, ACL_READ) ? node : slice_of(NULL, 0);
}

struct slice author_visible_server(const struct api_req *r, const struct reg_author *by)
{
    return who_visible_node(r, author_server(by));
}

/* Each machine has its own services at a loopback address, so none is named. */
static struct slice who_service(struct api_req *r, const struct reg_author *by)
{
    char text[INET6_ADDRSTRLEN] = "";
    uint8_t ip[16];
    struct reg_iter it;
    struct reg_service s = {.name = {NULL, 0}};
    struct slice name = {NULL, 0};
    if (by->address.len == 0 || by->address.len >= sizeof text || author_server(by).len > 0) {
        return s.name;
    }
    memcpy(text, by->address.p, by->address.len);
    const int family = strchr(text, ':') != NULL ? AF_INET6 : AF_INET;
    if (inet_pton(family, text, ip) != 1) {
        return s.name;
    }
    reg_instances_at(r->reader, &it, ip, family == AF_INET ? 4 : 16);
    bool alone = true;
    for (unsigned i = 0; alone && i < NEIGHBOURS_MAX && reg_instances_next(&it, &s); i++) {
        alone = name.len == 0 || slice_ieq(name, s.name);
        name = s.name;
    }
    reg_iter_end(&it);
    return alone ? name : slice_of(NULL, 0);
}

struct slice author_name(struct api_req *r, const struct reg_author *by)
{
    struct slice name = who_token(r, by);
    name = name.len > 0 ? name : who_service(r, by);
    return api_copy(r, name.len > 0 ? name : by->address);
}

static void who_put(struct json *j, const char *key, struct slice s)
{
    if (s.len > 0) {
        json_key(j, key);
        json_str(j, s);
    }
}

void author_write(struct api_req *r, const struct reg_author *by, struct json *j)
{
    who_put(j, "By", author_name(r, by));
    who_put(j, "Address", by->address);
    who_put(j, "Accessor", author_tokens_are_visible(r) ? by->accessor : slice_of(NULL, 0));
    who_put(j, "Server", who_visible_node(r, by->server));
    who_put(j, "Note", by->note);
}
