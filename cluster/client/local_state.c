/* A frame is applied as a whole or not at all, so the loaded entries are a state that existed. */
#include "cluster/client/local_state.h"

#include "base/hash.h"
#include "registry/feature.h"

#define STATE_MAGIC "RLCLOCAL"

enum {
    FRAME_HEADER = 12,
    OUTPUTS_UNTIL = 2 * LOCAL_STATE_MAX /* check outputs are left out after so many bytes */
};

enum {
    ROW_PENDING = 1,
    ROW_STATUS_PENDING = 2,
    ROW_LATE_DEFINITION = 4,
    ROW_LATE_STATUS = 8,
    ROW_RETAINED = 16,     /* the extra row */
    ROW_HAS_RETAINED = 32, /* the row after it */
    ROW_HAS_DEADLINE = 64,
    ROW_TTL_INTERRUPTED = 128
};

/* ---- encoding ---- */

/* Returns the offset of the frame, for state_frame_end(). */
static size_t state_frame_begin(struct buf *out)
{
    static const char header[FRAME_HEADER];
    const size_t start = out->len;
    buf_add(out, header, sizeof header);
    return start;
}

static void state_frame_end(struct buf *out, size_t start)
{
    if (!buf_ok(out)) {
        return;
    }
    const size_t end = out->len;
    const size_t length = end - start - FRAME_HEADER;
    out->len = start; /* overwrites the header */
    buf_put_u32(out, (uint32_t)length);
    buf_put_u32(out, crc32c(0, out->p + start, sizeof(uint32_t)));
    buf_put_u32(out, crc32c(0, out->p + start + FRAME_HEADER, length));
    out->len = end;
}

static void state_put_record(struct buf *out, const struct local_entry *entry)
{
    if (out->len < OUTPUTS_UNTIL || entry->key.kind != LOCAL_CHECK || entry->record.len == 0) {
        buf_put_bytes(out, local_slice(entry->record));
        return;
    }
    struct buf record = BUF_INIT;
    struct reg_check check = local_check_of(entry->record);
    check.output.len = 0;
    local_check_encode(&record, &check);
    buf_put_bytes(out, local_buf_content(&record));
    buf_fini(&record);
}

static void state_put_retained(struct buf *out, const struct local_entry *entry)
{
    static const char never_synced[AGENT_CLUSTER_ID + 3 * sizeof(uint64_t)];
    buf_put_u8(out, (uint8_t)entry->key.kind);
    buf_put_bytes(out, entry->key.id);
    buf_put_u8(out, ROW_RETAINED);
    buf_put_bytes(out, slice_of(NULL, 0));
    buf_put_bytes(out, local_slice(entry->retained));
    buf_add(out, never_synced, sizeof never_synced);
}

static void state_put_row(struct buf *out,
                          const struct local_state_header *header,
                          const struct local_entry *entry)
{
    const bool has_deadline = entry->ttl_deadline_ms != 0 && entry->record.len > 0;
    const bool is_interrupted = has_deadline && entry->is_ttl_interrupted;
    if (entry->retained.len > 0) {
        state_put_retained(out, entry);
    }
    buf_put_u8(out, (uint8_t)entry->key.kind);
    buf_put_bytes(out, entry->key.id);
    buf_put_u8(
        out, (uint8_t)((entry->pending ? ROW_PENDING : 0) | (has_deadline ? ROW_HAS_DEADLINE : 0) |
                       (is_interrupted ? ROW_TTL_INTERRUPTED : 0) |
                       (entry->retained.len > 0 ? ROW_HAS_RETAINED : 0) |
                       (entry->status_pending ? ROW_STATUS_PENDING : 0) |
                       (entry->late_definition ? ROW_LATE_DEFINITION : 0) |
                       (entry->late_status ? ROW_LATE_STATUS : 0)));
    state_put_record(out, entry);
    buf_put_bytes(out, local_slice(entry->token));
    buf_put_u64(out, entry->synced_index);
    buf_add(out, entry->synced_epoch.cluster, AGENT_CLUSTER_ID);
    buf_put_u64(out, entry->synced_epoch.node_index);
    buf_put_u64(out, entry->synced_epoch.restored_index);
    if (has_deadline) {
        buf_put_u64(out, (uint64_t)entry->ttl_deadline_ms + (uint64_t)header->wall_offset_ms);
    }
}

void local_state_encode_snapshot(struct buf *out,
                                 const struct local_state_header *header,
                                 const struct local_table *table)
{
    buf_add_str(out, STATE_MAGIC);
    buf_put_u8(out, feature_file_version(header->feature_version));
    const size_t start = state_frame_begin(out);
    buf_put_bytes(out, header->boot_id);
    buf_put_bytes(out, header->node_id);
    buf_put_bytes(out, header->node);
    buf_put_u8(out, header->clean);
    for (struct list *at = table->entries.next; at != &table->entries; at = at->next) {
        const struct local_entry *entry = container_of(at, struct local_entry, link);
        if (entry->retained.len == 0 &&
            (entry->record.len > 0 || entry->pending || entry->late_definition)) {
            state_put_row(out, header, entry);
        }
    }
    for (struct list *at = table->retained.next; at != &table->retained; at = at->next) {
        state_put_row(out, header, container_of(at, struct local_entry, in_retained));
    }
    state_frame_end(out, start);
}

void local_state_encode_changes(struct buf *out,
                                const struct local_state_header *header,
                                const struct list *unsaved)
{
    const size_t start = state_frame_begin(out);
    for (struct list *at = unsaved->next; at != unsaved; at = at->next) {
        state_put_row(out, header, container_of(at, struct local_entry, unsaved));
    }
    state_frame_end(out, start);
}

/* ---- decoding ---- */

/* Reads the next frame. Returns 0, E_EOF if the input ends inside it, or E_CORRUPT. */
static int state_next_frame(struct rd *in, struct rd *payload)
{
    const char *start = in->p;
    const uint32_t length = rd_u32(in);
    const uint32_t length_crc = rd_u32(in);
    const uint32_t payload_crc = rd_u32(in);
    if (!rd_ok(in)) {
        return E_EOF;
    }
    if (crc32c(0, start, sizeof length) != length_crc) {
        return E_CORRUPT;
    }
    const struct slice bytes = rd_raw(in, length);
    if (!rd_ok(in)) {
        return E_EOF;
    }
    *payload = rd_of(bytes);
    return crc32c(0, bytes.p, bytes.len) == payload_crc ? 0 : E_CORRUPT;
}

static bool state_record_is_valid(uint8_t kind, struct slice id, struct slice record)
{
    struct reg_service service;
    struct reg_check check;
    if (id.len == 0 || (kind != LOCAL_SERVICE && kind != LOCAL_CHECK)) {
        return false;
    }
    if (record.len == 0) {
        return true;
    }
    if (kind == LOCAL_SERVICE) {
        return reg_service_decode(record, &service) == 0 && slice_eq(service.id, id) &&
               local_origin_is_ours(service.origin);
    }
    return reg_check_decode(record, &check) == 0 && slice_eq(check.check_id, id) &&
           local_origin_is_ours(check.origin);
}

static int state_read_row(struct rd *in, struct local_table *table)
{
    const uint8_t kind = rd_u8(in);
    const struct slice id = rd_bytes(in);
    const uint8_t flags = rd_u8(in);
    const struct slice record = rd_bytes(in);
    const struct slice token = rd_bytes(in);
    const uint64_t synced_index = rd_u64(in);
    const struct slice cluster = rd_raw(in, AGENT_CLUSTER_ID);
    struct local_epoch epoch;
    epoch.node_index = rd_u64(in);
    epoch.restored_index = rd_u64(in);
    const uint64_t deadline_ms = (flags & ROW_HAS_DEADLINE) != 0 ? rd_u64(in) : 0;
    if (!rd_ok(in) || cluster.len == 0 || !state_record_is_valid(kind, id, record)) {
        return E_CORRUPT;
    }
    memcpy(epoch.cluster, cluster.p, AGENT_CLUSTER_ID);
    struct local_entry *entry = local_table_get(table, (enum local_kind)kind, id);
    if ((flags & ROW_RETAINED) != 0) {
        const struct slice retained = local_retained_of(token).record;
        if (!slice_eq(token, local_slice(entry->retained))) { /* a repeated row keeps the order */
            local_entry_set_retained(table, entry, token);
        }
        return retained.len > 0 && state_record_is_valid(kind, id, retained) ? 0 : E_CORRUPT;
    }
    if ((flags & ROW_HAS_RETAINED) == 0) {
        local_entry_set_retained(table, entry, slice_of(NULL, 0));
    }
    (void)local_entry_set(table, entry, record, token); /* its service may be in a later row */
    entry->pending = (flags & ROW_PENDING) != 0;
    entry->status_pending = (flags & ROW_STATUS_PENDING) != 0;
    entry->late_definition = (flags & ROW_LATE_DEFINITION) != 0;
    entry->late_status = (flags & ROW_LATE_STATUS) != 0;
    entry->synced_index = synced_index;
    entry->synced_epoch = epoch;
    entry->ttl_deadline_ms = (int64_t)deadline_ms;
    entry->is_ttl_interrupted = (flags & ROW_TTL_INTERRUPTED) != 0;
    entry->in_file = true;
    local_table_release(table, entry);
    return 0;
}

static int state_read_rows(struct rd *payload, struct local_table *table)
{
    while (rd_left(payload) > 0) {
        if (state_read_row(payload, table) != 0) {
            return E_CORRUPT;
        }
    }
    return 0;
}

static int state_read_snapshot(struct rd *in,
                               struct local_state_header *header,
                               struct local_table *table)
{
    struct rd payload;
    const struct slice magic = rd_raw(in, sizeof STATE_MAGIC - 1);
    const uint8_t version = rd_u8(in);
    if (!rd_ok(in) || !slice_is(magic, STATE_MAGIC)) {
        return E_CORRUPT;
    }
    *header = (struct local_state_header){.feature_version = version};
    if (!feature_reads_file(version)) {
        return E_UNSUPPORTED;
    }
    if (state_next_frame(in, &payload) != 0) {
        return E_CORRUPT;
    }
    header->boot_id = rd_bytes(&payload);
    header->node_id = rd_bytes(&payload);
    header->node = rd_bytes(&payload);
    header->clean = rd_u8(&payload) != 0;
    return rd_ok(&payload) ? state_read_rows(&payload, table) : E_CORRUPT;
}

/* Links each check to its service. Returns 0, or E_CORRUPT if a service is missing. */
static int state_link_checks(struct local_table *table)
{
    for (struct list *at = table->entries.next; at != &table->entries; at = at->next) {
        struct local_entry *entry = container_of(at, struct local_entry, link);
        if (!local_entry_set(table, entry, local_slice(entry->record), local_slice(entry->token))) {
            return E_CORRUPT;
        }
    }
    return 0;
}

int local_state_decode(struct slice file,
                       struct slice boot_id,
                       struct local_state_header *header,
                       struct local_table *table,
                       size_t *ignored)
{
    struct rd in = rd_of(file);
    *ignored = 0;
    const int rc = state_read_snapshot(&in, header, table);
    if (rc != 0) {
        return rc;
    }
    const bool same_boot = boot_id.len > 0 && slice_eq(header->boot_id, boot_id);
    header->clean &= rd_left(&in) == 0; /* a later process could not replace the file */
    while (rd_left(&in) > 0) {
        struct rd payload;
        const size_t left = rd_left(&in);
        const int status = state_next_frame(&in, &payload);
        if (status == E_EOF || (status == E_CORRUPT && !same_boot)) {
            *ignored = left;
            break;
        }
        if (status != 0 || state_read_rows(&payload, table) != 0) {
            return E_CORRUPT;
        }
    }
    return state_link_checks(table);
}
