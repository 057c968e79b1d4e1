/* Builds keys from the components of keys.h. */
#include "registry/storage/record_keys.h"

#include "base/encoding.h"

enum { ADDRESS_SIZE_MAX = 16 };

void rows_entry_key(struct key *k, struct slice node, struct slice id)
{
    key_set_name(k, node);
    key_id(k, id);
}

/* Builds the key of an entry in an index that is sorted by @name. */
static void indexed_entry_key(struct key *k, struct slice name, struct slice node, struct slice id)
{
    key_set_name(k, name);
    key_name(k, node);
    key_id(k, id);
}

void rows_name_key(struct key *k, const struct reg_service *s)
{
    indexed_entry_key(k, s->name, s->node, s->id);
}

void rows_instance_key(struct key *k, const struct reg_check *c)
{
    rows_entry_key(k, c->node, c->service_id);
    key_id(k, c->check_id);
}

void rows_state_key(struct key *k, const struct reg_check *c)
{
    indexed_entry_key(k, c->status, c->node, c->check_id);
}

bool rows_service_key(struct key *k, const struct reg_check *c)
{
    indexed_entry_key(k, c->service_name, c->node, c->check_id);
    return c->service_id.len > 0;
}

bool rows_mirror_key(struct key *k, const struct reg_check *c)
{
    if (!slice_is(c->type, "session")) {
        return false;
    }
    rows_entry_key(k, c->node, c->probe.target);
    key_id(k, c->check_id);
    return true;
}

void addresses_prefix(struct key *k, bool services, const uint8_t *ip, size_t n)
{
    char text[1 + 2 * ADDRESS_SIZE_MAX] = {services ? 's' : 'n'};
    hex_encode(text + 1, ip, n);
    key_reset(k);
    key_id(k, slice_of(text, 1 + 2 * n));
}

void session_node_key(struct key *k, struct slice node, struct slice id)
{
    key_set_name(k, node);
    key_name(k, id);
}

void session_check_key(struct key *k, struct slice node, struct slice check_id, struct slice id)
{
    rows_entry_key(k, node, check_id);
    key_name(k, id);
}

void session_held_key(struct key *k, struct slice id, struct slice kv_key)
{
    key_set_name(k, id);
    key_id(k, kv_key);
}
