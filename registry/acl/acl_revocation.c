/* The key of a row is the hash of the secret. Its value is that hash, followed by the salt that was
 * current at the revocation. A row does not expire, but a full set evicts its oldest row. */
#include "registry/acl/acl_revocation.h"

#include "registry/acl/acl_book.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_rows.h"
#include "registry/core/reader_state.h"
#include "registry/gc/expiring_rows.h"
#include "registry/storage/tx_scan.h"

enum { SET_CREATED, SET_LOGINS, SETS };

static const struct expiring_set sets[SETS] = {
    [SET_CREATED] = {.name = "acl-revoked", .rows_max = ACL_REVOCATIONS_MAX},
    [SET_LOGINS] = {.name = "acl-revoked-login", .rows_max = ACL_REVOCATIONS_MAX},
};

/* With an empty @hash, the result is the prefix of the set's rows. */
static struct slice revocation_key(struct key *key, unsigned set, struct slice hash)
{
    return expiring_key(key, &sets[set], SLICE_LIT("secret"), hash);
}

bool acl_is_management(const struct reg_acl *token)
{
    struct slice id;
    for (struct rd policies = reg_list_iter(token->policies); reg_list_next(&policies, &id);) {
        if (slice_is(id, ACL_MANAGEMENT_ID)) {
            return true;
        }
    }
    return false;
}

bool acl_token_is_revoked(struct reg_reader *reader, const struct reg_acl *token)
{
    struct key key;
    struct expiring_row row;
    struct reg_acl live;
    if (token->secret.len != REG_ACL_HASH ||
        reg_acl_find_secret(reader, (const unsigned char *)token->secret.p, &live)) {
        return false;
    }
    return expiring_find(reader->tx, revocation_key(&key, SET_CREATED, token->secret), &row) ||
           expiring_find(reader->tx, revocation_key(&key, SET_LOGINS, token->secret), &row);
}

bool acl_secret_is_revoked(struct reg_reader *reader, struct slice secret)
{
    struct key prefix;
    unsigned char hash[REG_ACL_HASH];
    bool is_revoked = false;
    struct tx_scan rows =
        tx_scan_begin(reader->tx, T_META, revocation_key(&prefix, SET_CREATED, slice_of(NULL, 0)));
    while (!is_revoked && tx_scan_next(&rows)) {
        const struct slice value = expiring_decode(rows.value).value;
        acl_secret_hash(slice_from(value, REG_ACL_HASH), secret, hash);
        is_revoked = memcmp(hash, value.p, REG_ACL_HASH) == 0;
    }
    tx_scan_end(&rows);
    return is_revoked;
}

void acl_revocation_add(struct reg *r, struct slice accessor)
{
    struct key key;
    struct slice record;
    struct reg_acl token;
    struct reg_acl system;
    char value[REG_ACL_HASH + REG_ACL_SALT];
    acl_id_key(&key, REG_ACL_TOKEN, accessor);
    /* acl_get() would omit the token of a deleted auth method. */
    if (r->feature_version < FEATURE_REVOKED_TOKENS ||
        !tx_get(r->tx, T_ACL, key_slice(&key), &record) || reg_acl_decode(record, &token) != 0 ||
        token.secret.len != REG_ACL_HASH ||
        !acl_get(r->tx, REG_ACL_SYSTEM, SLICE_LIT("system"), &system) ||
        system.secret.len != REG_ACL_SALT) {
        return;
    }
    memcpy(value, token.secret.p, REG_ACL_HASH);
    memcpy(value + REG_ACL_HASH, system.secret.p, REG_ACL_SALT);
    const unsigned set = token.method.len > 0 ? SET_LOGINS : SET_CREATED;
    expiring_put(r, &sets[set], revocation_key(&key, set, token.secret),
                 slice_of(value, sizeof value));
}

void acl_revocation_end(struct reg *r, struct slice hash)
{
    struct key key;
    for (unsigned set = 0; set < SETS; set++) {
        expiring_delete(r, &sets[set], revocation_key(&key, set, hash));
    }
}

void acl_revocation_list_stored(struct reg *r, struct buf *accessors)
{
    struct key prefix;
    struct slice accessor;
    char room[1 + REG_ACL_HASH];
    for (unsigned set = 0; set < SETS; set++) {
        struct tx_scan rows =
            tx_scan_begin(r->tx, T_META, revocation_key(&prefix, set, slice_of(NULL, 0)));
        while (tx_scan_next(&rows)) {
            const struct slice key = acl_secret_key(room, expiring_decode(rows.value).value.p);
            if (tx_get(r->tx, T_ACL_KEYS, key, &accessor)) {
                buf_put_bytes(accessors, accessor);
            }
        }
        tx_scan_end(&rows);
    }
    stored_must(buf_ok(accessors) ? 0 : E_NOMEM, "list of tokens");
}
