/* The token sees the instances that it would see in health/service. */
#include "cluster/federation/fallback_protocol.h"

#include "base/clock.h"
#include "base/codec.h"
#include "registry/query/visibility.h"
#include "registry/routes/route_fallback.h"

enum { RESPONSE_BYTES_MAX = 512 * 1024 };

static bool fallback_services_are_valid(struct slice services)
{
    unsigned count = 0;
    for (struct rd names = rd_of(services); rd_left(&names) > 0;) {
        const struct slice name = rd_bytes(&names);
        if (name.len == 0 || name.len > REG_NAME_MAX || ++count > FALLBACK_SERVICES_MAX) {
            return false;
        }
    }
    return true;
}

CODEC(fallback_request,
      E_PROTO,
      ALLOW_TRAILING,
      BYTES(token),
      BOOL(translates),
      BYTES(services),
      CHECK(fallback_services_are_valid(m->services)));

static int fallback_deny(struct buf *out)
{
    buf_reset(out);
    buf_add_str(out, "acl.tokens.agent must be a global token with service:read and node:read");
    return E_DENIED;
}

/* Returns true if any service has an instance. */
static bool fallback_list(struct reg_reader *reader,
                          const char *datacenter,
                          const struct fallback_request *request,
                          struct buf *out)
{
    struct buf value = BUF_INIT;
    bool found = false;
    for (struct rd names = rd_of(request->services); rd_left(&names) > 0;) {
        const struct slice service = rd_bytes(&names);
        buf_reset(&value);
        if (out->len < RESPONSE_BYTES_MAX) {
            route_fallback_encode(reader, service, datacenter, request->translates, &value);
        }
        found = found || value.len > 0;
        buf_put_bytes(out, buf_ok(&value) ? buf_slice(&value) : slice_of(NULL, 0));
    }
    buf_fini(&value);
    return found;
}

int fallback_respond(struct reg_reader *reader,
                     struct acl_book *tokens,
                     const char *datacenter,
                     const struct fallback_request *request,
                     struct buf *out)
{
    struct acl_who *who = NULL;
    if (tokens != NULL && acl_book_mode(tokens).on) {
        const struct slice secret =
            request->token.len > 0 ? request->token : SLICE_LIT("anonymous");
        if (acl_book_find(tokens, secret, clock_wall_ns(), &who) != 0 ||
            !acl_check_any(who->acl, ACL_SERVICE, ACL_READ) ||
            !acl_check_any(who->acl, ACL_NODE, ACL_READ)) {
            acl_who_unref(who);
            return fallback_deny(out);
        }
    }
    reg_read_begin(reader);
    (void)reg_read_as(reader, who != NULL ? who->acl : NULL); /* until the transaction ends */
    const bool hidden = !fallback_list(reader, datacenter, request, out) && reg_read_hid(reader);
    reg_read_end(reader);
    acl_who_unref(who);
    return hidden ? fallback_deny(out) : 0;
}
