/* Rows: T_ACL has the record by kind and id. T_ACL_KEYS leads to ids:
 *
 *     kind 0x00 name          policies and roles
 *     's', 32 bytes           a token by the hash of its secret
 *     'x', BE u64 ns, id      tokens in the order in which they expire */
#include "registry/acl/acl_object.h"

#include "registry/acl/acl_orphans.h"
#include "registry/acl/acl_rows.h"
#include "registry/codec.h"
#include "registry/core/history_read.h"
#include "registry/core/reader_state.h"
#include "registry/query/scan.h"

/* A new field goes to the end, with a new version. */
CODEC(reg_acl,
      E_CORRUPT,
      REJECT_TRAILING,
      VERSION(1),
      U8(kind),
      BOOL(local),
      BYTES(id),
      BYTES(name),
      BYTES(description),
      BYTES(secret),
      BYTES(rules),
      BYTES(method),
      BYTES(type),
      BYTES(selector),
      BYTES(bind_name),
      BYTES(config),
      BYTES(locality),
      VALID_LIST(datacenters),
      VALID_LIST(policies),
      VALID_LIST(roles),
      VALID_LIST(services),
      VALID_LIST(nodes),
      VALID_LIST(templates),
      I64(created_ns),
      I64(expires_ns),
      I64(ttl_ns),
      U64(create_index),
      U64(modify_index),
      CHECK(m->kind >= REG_ACL_TOKEN && m->kind < REG_ACL_KINDS && m->id.len > 0));

COMMAND_CODEC(reg_acl_op,
              reg_command_acl,
              REG_CMD_ACL,
              U8(verb),
              U64(reset),
              FIELD(reg_acl, object),
              CHECK(m->verb >= REG_ACL_CREATE && m->verb <= REG_ACL_REPLICATE));

/* ---- keys ---- */

static char letter(enum reg_acl_kind kind)
{
    return (char)('a' + (int)kind);
}

static enum reg_acl_kind kind_of(char letter)
{
    return (enum reg_acl_kind)(letter - 'a');
}

void acl_kind_key(struct key *k, enum reg_acl_kind kind)
{
    char c = letter(kind);
    key_reset(k);
    key_id(k, slice_of(&c, 1));
}

void acl_id_key(struct key *k, enum reg_acl_kind kind, struct slice id)
{
    acl_kind_key(k, kind);
    key_name(k, id);
}

struct slice acl_secret_key(char room[1 + REG_ACL_HASH], const void *hash)
{
    room[0] = 's';
    memcpy(room + 1, hash, REG_ACL_HASH);
    return slice_of(room, 1 + REG_ACL_HASH);
}

void acl_expiry_key(struct key *k, int64_t expires_ns, struct slice id)
{
    k->len = 0;
    k->p[k->len++] = 'x';
    for (int shift = 56; shift >= 0; shift -= 8) {
        k->p[k->len++] = (char)((uint64_t)expires_ns >> shift);
    }
    size_t n = id.len < 64 ? id.len : 64; /* accessors have 36 */
    memcpy(k->p + k->len, id.p, n);
    k->len += n;
}

/* ---- look-ups ---- */

bool acl_get(struct tx *tx, enum reg_acl_kind kind, struct slice id, struct reg_acl *out)
{
    struct key k;
    struct slice v;
    acl_id_key(&k, kind, id);
    if (id.len == 0 || !tx_get(tx, T_ACL, key_slice(&k), &v)) {
        return false;
    }
    stored_must(reg_acl_decode(v, out), "ACL object");
    return !acl_is_orphan(tx, out);
}

bool acl_get_name(struct tx *tx, enum reg_acl_kind kind, struct slice name, struct reg_acl *out)
{
    struct key k;
    struct slice id;
    acl_id_key(&k, kind, name);
    return name.len > 0 && tx_get(tx, T_ACL_KEYS, key_slice(&k), &id) && acl_get(tx, kind, id, out);
}

bool reg_acl_find(struct reg_reader *rd,
                  enum reg_acl_kind kind,
                  struct slice id,
                  struct reg_acl *out)
{
    return acl_get(rd->tx, kind, id, out);
}

bool reg_acl_find_name(struct reg_reader *rd,
                       enum reg_acl_kind kind,
                       struct slice name,
                       struct reg_acl *out)
{
    return acl_get_name(rd->tx, kind, name, out);
}

bool reg_acl_find_secret(struct reg_reader *rd,
                         const unsigned char hash[REG_ACL_HASH],
                         struct reg_acl *out)
{
    char room[1 + REG_ACL_HASH];
    struct slice id;
    return tx_get(rd->tx, T_ACL_KEYS, acl_secret_key(room, hash), &id) &&
           acl_get(rd->tx, REG_ACL_TOKEN, id, out);
}

void reg_acls(struct reg_reader *rd, struct reg_iter *it, enum reg_acl_kind kind)
{
    const char prefix[2] = {letter(kind), '\0'};
    bool by_name = kind == REG_ACL_POLICY || kind == REG_ACL_ROLE;
    scan_begin(rd, it, by_name ? T_ACL_KEYS : T_ACL, prefix, sizeof prefix);
}

bool reg_acls_next(struct reg_iter *it, struct reg_acl *out)
{
    struct slice v;
    while (scan_next(it, &v)) {
        if (it->table == T_ACL_KEYS) {
            bool found = acl_get(it->rd->tx, kind_of(it->prefix[0]), v, out);
            if (!found && reg_read_is_historical(it->rd)) {
                continue; /* an archive that somebody made may have brought such a name */
            }
            stored_must(found ? 0 : E_NOTFOUND, "ACL name");
        } else {
            stored_must(reg_acl_decode(v, out), "ACL object");
        }
        if (!acl_is_orphan(it->rd->tx, out)) {
            return true;
        }
    }
    return false;
}

enum reg_watch_kind reg_acl_watch(enum reg_acl_kind kind)
{
    switch (kind) {
        case REG_ACL_TOKEN:
            return REG_W_ACL_TOKENS;
        case REG_ACL_METHOD:
            return REG_W_ACL_METHODS;
        case REG_ACL_BINDING:
            return REG_W_ACL_BINDINGS;
        case REG_ACL_POLICY:
        case REG_ACL_ROLE:
        case REG_ACL_SYSTEM:
        case REG_ACL_KINDS:
            break;
    }
    return kind == REG_ACL_ROLE ? REG_W_ACL_ROLES : REG_W_ACL_POLICIES;
}
