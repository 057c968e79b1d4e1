/* Resolves the token and the address of an author to a name. */
#include "api/history/author_name.h"

#include <string.h>

#include "api/endpoints/undo_note.h"
#include "base/net/ip.h"
#include "base/net/url.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_object.h"

enum { INSTANCES_MAX = 1000 /* instances at an address that are examined */ };

bool author_tokens_are_visible(const struct api_req *r)
{
    return acl_may(r->acl, ACL_ACL, slice_of(NULL, 0), ACL_READ);
}

static struct slice token_description(struct api_req *r, const struct reg_author *by)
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
    struct slice name = token_description(r, by);
    name = name.len > 0 ? name : sole_service_at_address(r, by);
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
    json_put_optional_bool(j, "Undo", undo_note_strip(&note));
    json_put_optional_str(j, "By", author_name(r, by));
    json_put_optional_str(j, "Address", by->address);
    json_put_optional_str(j, "Accessor",
                          author_tokens_are_visible(r) ? by->accessor : slice_of(NULL, 0));
    json_put_optional_str(j, "Server", visible_node(r, by->server));
    json_put_optional_str(j, "Note", note);
}
