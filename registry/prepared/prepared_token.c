/* A seal begins with a word that no accessor begins with. */
#include "registry/prepared/prepared_token.h"

#include <openssl/crypto.h>

#include "registry/acl/acl_replica.h"

static const struct slice mark = {"sealed:", 7};
static const struct slice hash_mark = {"hash:", 5};

void prepared_token_from_hash(struct slice hash, struct buf *out)
{
    buf_add_slice(out, hash_mark);
    buf_add_slice(out, hash);
}

bool prepared_token_seal(const struct acl_config *c,
                         struct slice id,
                         struct slice secret,
                         struct buf *out)
{
    const size_t before = out->len;
    if (c == NULL || c->sealer.arg == NULL || secret.len > ACL_SECRET_MAX) {
        return false;
    }
    buf_add_slice(out, mark);
    if (!c->sealer.seal(c->sealer.arg, id, secret, out)) {
        out->len = before;
        return false;
    }
    return buf_ok(out);
}

bool prepared_token_open(const struct acl_config *c, const struct reg_prepared *q, struct buf *out)
{
    if (c == NULL || c->sealer.arg == NULL || !slice_starts(q->token, mark)) {
        return false;
    }
    const struct slice seal = slice_of(q->token.p + mark.len, q->token.len - mark.len);
    return c->sealer.open(c->sealer.arg, q->id, seal, out) && buf_ok(out);
}

struct slice prepared_token_accessor(struct reg_reader *rd,
                                     const struct acl_config *c,
                                     const struct reg_prepared *q)
{
    struct slice accessor = slice_of(NULL, 0);
    struct buf secret = BUF_INIT;
    struct reg_prepared sealed = *q;
    struct reg_acl token;
    if (slice_starts(q->token, hash_mark) && q->token.len >= hash_mark.len + REG_ACL_HASH) {
        if (reg_acl_find_secret(rd, (const unsigned char *)q->token.p + hash_mark.len, &token)) {
            return token.id;
        }
        sealed.token = slice_from(q->token, hash_mark.len + REG_ACL_HASH);
    } else if (!slice_starts(q->token, mark)) {
        return q->token;
    }
    if (prepared_token_open(c, &sealed, &secret) &&
        acl_find_by_secret(rd, buf_slice(&secret), &token)) {
        accessor = token.id;
    }
    if (secret.len > 0) {
        OPENSSL_cleanse(secret.p, secret.len);
    }
    buf_fini(&secret);
    return accessor;
}
