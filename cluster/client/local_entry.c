/* The table is a search tree of the C library, and a list for iteration. */
#include "cluster/client/local_entry.h"

#include <assert.h>
#include <search.h>
#include <stdlib.h>

#include "base/log/log.h"

enum { ROW_OVERHEAD = 64 }; /* bytes of a stored entry besides its ID, record and token */

static void local_require_memory(bool available)
{
    if (!available) {
        log_fatal("agent.local", "Out of memory for the local services and checks");
    }
}

void *local_allocate(size_t size)
{
    void *memory = calloc(1, size);
    local_require_memory(memory != NULL);
    return memory;
}

struct slice local_buf_content(const struct buf *b)
{
    local_require_memory(buf_ok(b));
    return buf_slice(b);
}

void local_bytes_set(struct local_bytes *bytes, struct slice value)
{
    char *copy = NULL;
    if (value.len > 0) {
        copy = local_allocate(value.len);
        memcpy(copy, value.p, value.len);
    }
    free(bytes->p); /* after the copy, because @value may point into it */
    *bytes = (struct local_bytes){copy, value.len};
}

/* ---- the table ---- */

static int local_key_order(const void *left, const void *right)
{
    const struct local_key *a = left;
    const struct local_key *b = right;
    return a->kind != b->kind ? (int)a->kind - (int)b->kind : slice_cmp(a->id, b->id);
}

static void local_entry_free(void *arg)
{
    struct local_entry *entry = arg;
    free(entry->record.p);
    free(entry->token.p);
    free(entry->retained.p);
    free(entry->remote.p);
    free(entry->author.p);
    free(entry);
}

void local_table_init(struct local_table *table)
{
    *table = (struct local_table){0};
    list_init(&table->entries);
    list_init(&table->node_checks);
    list_init(&table->retained);
}

void local_table_fini(struct local_table *table)
{
    tdestroy(table->tree, local_entry_free);
    local_table_init(table);
}

struct local_entry *local_table_find(const struct local_table *table,
                                     enum local_kind kind,
                                     struct slice id)
{
    const struct local_key key = {kind, id};
    struct local_entry **found = tfind(&key, &table->tree, local_key_order);
    return found != NULL ? *found : NULL;
}

struct local_entry *local_table_get(struct local_table *table,
                                    enum local_kind kind,
                                    struct slice id)
{
    struct local_entry *entry = local_table_find(table, kind, id);
    if (entry != NULL) {
        return entry;
    }
    entry = local_allocate(sizeof *entry + id.len);
    if (id.len > 0) {
        memcpy(entry->id_text, id.p, id.len);
    }
    entry->key = (struct local_key){kind, slice_of(entry->id_text, id.len)};
    list_init(&entry->checks);
    list_init(&entry->sibling);
    list_init(&entry->blocked);
    list_init(&entry->queued);
    list_init(&entry->unsaved);
    list_init(&entry->changes);
    list_init(&entry->in_retained);
    local_require_memory(tsearch(entry, &table->tree, local_key_order) != NULL);
    list_push(&table->entries, &entry->link);
    table->count++;
    return entry;
}

void local_table_release(struct local_table *table, struct local_entry *entry)
{
    if (entry->record.len > 0 || entry->remote.len > 0 || entry->pending ||
        entry->retained.len > 0 || entry->rejected || entry->late_definition || entry->in_call ||
        entry->unsynced || !list_empty(&entry->checks) || !list_empty(&entry->blocked) ||
        !list_empty(&entry->unsaved) || !list_empty(&entry->changes)) {
        return;
    }
    (void)tdelete(entry, &table->tree, local_key_order); /* it is in the tree */
    list_remove(&entry->queued);
    list_remove(&entry->link);
    table->count--;
    local_entry_free(entry);
}

/* ---- records ---- */

/* Links a local check to the service @id. Returns false if that service is not a local entry. */
static bool local_entry_link(struct local_table *table, struct local_entry *check, struct slice id)
{
    struct local_entry *service = id.len > 0 ? local_table_find(table, LOCAL_SERVICE, id) : NULL;
    if (service != NULL && service->record.len == 0) {
        service = NULL;
    }
    if (service == NULL || service != check->service) {
        list_remove(&check->sibling);
        check->service = service;
        if (service != NULL) {
            list_push(&service->checks, &check->sibling);
        } else if (check->key.kind == LOCAL_CHECK && check->record.len > 0) {
            list_push(&table->node_checks, &check->sibling);
        }
    }
    return service != NULL || id.len == 0;
}

static void entry_share_alias_token(const struct local_table *table,
                                    const struct local_entry *entry)
{
    if (table->acl == NULL || entry->key.kind != LOCAL_CHECK) {
        return;
    }
    if (entry->record.len > 0 && local_check_of(entry->record).probe.kind == REG_PROBE_ALIAS) {
        acl_alias_set_secret(table->acl, entry->key.id, local_slice(entry->token));
    } else {
        acl_alias_remove_secret(table->acl, entry->key.id);
    }
}

bool local_entry_set(struct local_table *table,
                     struct local_entry *entry,
                     struct slice record,
                     struct slice token)
{
    struct reg_check check = {0};
    local_bytes_set(&entry->record, record);
    local_bytes_set(&entry->token, token);
    entry_share_alias_token(table, entry);
    if (entry->key.kind == LOCAL_CHECK && record.len > 0) {
        check = local_check_of(entry->record);
    }
    table->size -= entry->size;
    entry->size = 0;
    if (record.len > 0) { /* a check result is never refused, so its text does not count */
        entry->size = ROW_OVERHEAD + entry->key.id.len + token.len + record.len - check.output.len -
                      check.status.len;
    }
    table->size += entry->size;
    return local_entry_link(table, entry, check.service_id);
}

void local_entry_set_retained(struct local_table *table,
                              struct local_entry *entry,
                              struct slice encoded)
{
    if (entry->retained.len > 0) {
        table->retained_size -= sizeof *entry + entry->retained.len;
        list_remove(&entry->in_retained);
    }
    local_bytes_set(&entry->retained, encoded);
    entry->retained_until_ms = 0;
    if (encoded.len > 0) {
        table->retained_size += sizeof *entry + encoded.len;
        list_push(&table->retained, &entry->in_retained);
    }
}

struct local_retained local_retained_of(struct slice encoded)
{
    struct rd in = rd_of(encoded);
    const struct slice record = rd_bytes(&in);
    return (struct local_retained){record, rd_bytes(&in)};
}

void local_service_encode(struct buf *out, const struct reg_service *service)
{
    struct reg_service kept = *service;
    kept.node = slice_of(NULL, 0);
    kept.create_index = 0;
    kept.modify_index = 0;
    reg_service_encode(out, &kept);
}

void local_check_encode(struct buf *out, const struct reg_check *check)
{
    struct reg_check kept = *check;
    kept.node = slice_of(NULL, 0);
    kept.service_name = slice_of(NULL, 0); /* each store derives the name and the tags */
    kept.service_tags.raw = slice_of(NULL, 0);
    kept.since = slice_of(NULL, 0);
    kept.create_index = 0;
    kept.modify_index = 0;
    reg_check_encode(out, &kept);
}

struct reg_service local_service_of(struct local_bytes record)
{
    struct reg_service service;
    const int rc = reg_service_decode(local_slice(record), &service);
    assert(rc == 0);
    return service;
}

struct reg_check local_check_of(struct local_bytes record)
{
    struct reg_check check;
    const int rc = reg_check_decode(local_slice(record), &check);
    assert(rc == 0);
    return check;
}

uint8_t local_entry_origin(const struct local_entry *entry, struct local_bytes record)
{
    return entry->key.kind == LOCAL_SERVICE ? local_service_of(record).origin
                                            : local_check_of(record).origin;
}

const char *local_entry_noun(const struct local_entry *entry)
{
    return entry->key.kind == LOCAL_SERVICE ? "service" : "check";
}
