/* Resolves the token and the address of an author to a name. */
#include "api/history/author_name.h"

#include <string.h>

#include "api/endpoints/common.h"
#include "api/endpoints/undo_note.h"
#include "base/net/ip.h"
#include "base/net/url.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_identity.h"

enum { INSTANCES_MAX = 1000 /* instances at an address that are examined */ };

bool author_tokens_are_visible(const struct api_req *r)
{
    return acl_may(r->acl, ACL_ACL, slice_of(NULL, 0), ACL_READ);
}

static bool author_find_token(struct api_req *r, const struct reg_author *by, struct reg_acl *token)
{
    return by->accessor.len > 0 && !slice_is(by->accessor, ACL_ANONYMOUS_ID) &&
           reg_acl_find(r->reader, REG_ACL_TOKEN, by->accessor, token);
}

static struct slice author_visible_service(const struct api_req *r, struct slice service)
{
    return acl_may(r->acl, ACL_SERVICE, service, ACL_READ) ? service : slice_of(NULL, 0);
}

/* Returns the IP address of the client, or of its proxy if the client is unknown. */
static struct slice author_address(const struct reg_author *by)
{
    const struct slice via = SLICE_LIT(REG_AUTHOR_VIA);
    return slice_starts(by->address, via) ? slice_from(by->address, via.len) : by->address;
}

struct slice author_server(const struct reg_author *by)
{
    return url_is_loopback(author_address(by)) ? by->server : slice_of(NULL, 0);
}

static struct slice visible_node(const struct api_req *r, struct slice node)
{
    return acl_may(r->acl, ACL_NODE, node, ACL_READ) ? node : slice_of(NULL, 0);
}

struct slice author_visible_server(const struct api_req *r, const struct reg_author *by)
{
    return visible_node(r, author_server(by));
}

/* A loopback address identifies no service, because every host has it. */
static struct slice sole_service_at_address(struct api_req *r, const struct reg_author *by)
{
    struct ip ip;
    struct reg_iter it;
    struct reg_service s = {.name = {NULL, 0}};
    struct slice name = {NULL, 0};
    if (author_server(by).len > 0 || by->address.len >= IP_TEXT_SIZE ||
        !ip_parse(slice_before_nul(by->address), &ip)) {
        return s.name;
    }
    reg_instances_at(r->reader, &it, ip.bytes, ip.len);
    bool is_sole = true;
    for (unsigned i = 0; is_sole && i < INSTANCES_MAX && reg_instances_next(&it, &s); i++) {
        is_sole = name.len == 0 || slice_ieq(name, s.name);
        name = s.name;
    }
    reg_iter_end(&it);
    return is_sole ? name : slice_of(NULL, 0);
}

struct slice author_name(struct api_req *r, const struct reg_author *by)
{
    struct reg_acl token;
    struct acl_identities identities = {.has_several = false};
    struct slice description = {NULL, 0};
    if (author_find_token(r, by, &token)) {
        identities = acl_identities_of(r->reader, &token, NULL, NULL);
        description = author_tokens_are_visible(r) ? token.description : description;
    }
    struct slice name = {NULL, 0};
    if (identities.first.len == 0) {
        name = description.len > 0 ? name : sole_service_at_address(r, by);
    } else if (!identities.has_several && (description.len == 0 || token.method.len > 0)) {
        /* All tokens of an auth method have nearly the same description. */
        name = author_visible_service(r, identities.first);
    }
    name = name.len > 0 ? name : description;
    if (name.len == 0 && author_address(by).len < by->address.len) {
        return slice_str(
            handler_printf(r, DEMAND_UNKNOWN_VIA "%.*s", SLICE_ARGS(author_address(by))));
    }
    return api_copy(r, name.len > 0 ? name : by->address);
}

static bool is_word_character(char c)
{
    c = slice_lower(c);
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '.' || c == ':' || c == '-';
}

bool author_matches(struct slice name, struct slice term)
{
    bool found = term.len == 0;
    for (size_t i = 0; !found && i + term.len <= name.len; i++) {
        found = slice_ieq(slice_of(name.p + i, term.len), term) &&
                (i == 0 || !is_word_character(name.p[i - 1])) &&
                (i + term.len == name.len || !is_word_character(name.p[i + term.len]));
    }
    return found;
}

void author_write(struct api_req *r, const struct reg_author *by, struct json *j)
{
    struct slice note = by->note;
    struct reg_acl token;
    json_put_optional_bool(j, "Undo", undo_note_strip(&note));
    json_put_optional_str(j, "By", author_name(r, by));
    json_put_optional_str(j, "Address", author_address(by));
    json_put_optional_bool(j, "ClientUnknown", author_address(by).len < by->address.len);
    if (author_find_token(r, by, &token)) {
        json_put_optional_str(j, "ServiceIdentity",
                              author_visible_service(r, acl_sole_identity(r->reader, &token)));
    }
    json_put_optional_str(j, "Accessor",
                          author_tokens_are_visible(r) ? by->accessor : slice_of(NULL, 0));
    json_put_optional_str(j, "Server", visible_node(r, by->server));
    json_put_optional_str(j, "Note", note);
}
