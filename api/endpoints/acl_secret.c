/* Where a secret cannot be told there is no text in its place for those who manage: programs would
 * put it where the secret belongs. */
#include "api/endpoints/acl_secret.h"

#include "registry/acl.h"
#include "registry/acl/acl_config.h"
#include "registry/history/history.h"

static const struct slice none = {NULL, 0};

void acl_secret_seal(struct api_req *r, struct reg_acl *a, struct slice secret)
{
    const struct acl_sealer *s = &r->server->acl->sealer;
    struct buf *sealed = api_buf(r);
    if (s->arg != NULL && s->seal(s->arg, a->id, secret, sealed) && buf_ok(sealed)) {
        a->config = buf_slice(sealed);
    }
}

bool acl_secret_open(const struct api_req *r, const struct reg_acl *a, struct buf *out)
{
    const struct acl_sealer *s = &r->server->acl->sealer;
    return s->arg != NULL && a->config.len > 0 && s->open(s->arg, a->id, a->config, out);
}

struct slice acl_secret_shown(const struct api_req *r, const struct reg_acl *a, struct buf *room)
{
    if (!acl_may(r->acl, ACL_ACL, none, ACL_WRITE)) {
        return ACL_HIDDEN;
    }
    if (reg_read_is_historical(r->reader)) {
        return none; /* it may have been changed because others knew it */
    }
    buf_reset(room);
    return acl_secret_open(r, a, room) ? buf_slice(room) : none;
}
