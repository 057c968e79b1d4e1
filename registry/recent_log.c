/* The entries are in two segments. When the newer one is full, the older one is emptied and the two
 * change places, so that an append needs no allocation once both have grown. */
#include "registry/recent_log.h"

#include <pthread.h>
#include <stdatomic.h>

#include "base/buf.h"
#include "base/vector.h"

struct stored_entry {
    uint64_t tag;
    uint32_t key_offset;
    uint16_t key_len;
    uint8_t kind;
};

struct segment {
    VECTOR(struct stored_entry) entries;
    struct buf keys;
};

struct recent_log {
    pthread_mutex_t lock;
    struct segment segments[2]; /* the newer one first */
    uint64_t end;
    _Atomic uint64_t committed;
};

struct recent_log *recent_log_new(void)
{
    struct recent_log *log = calloc(1, sizeof *log);
    if (log != NULL) {
        pthread_mutex_init(&log->lock, NULL);
        log->end = 1;
        atomic_init(&log->committed, 1);
    }
    return log;
}

void recent_log_free(struct recent_log *log)
{
    if (log == NULL) {
        return;
    }
    for (int i = 0; i < 2; i++) {
        vector_fini(&log->segments[i].entries);
        buf_fini(&log->segments[i].keys);
    }
    pthread_mutex_destroy(&log->lock);
    free(log);
}

static void recent_log_rotate(struct recent_log *log)
{
    struct segment emptied = log->segments[1];
    emptied.entries.len = 0;
    buf_reset(&emptied.keys);
    log->segments[1] = log->segments[0];
    log->segments[0] = emptied;
}

/* The position that is skipped has no entry, so no visit from before it is complete. */
static void recent_log_discard(struct recent_log *log)
{
    recent_log_rotate(log);
    recent_log_rotate(log);
    log->end++;
}

static bool recent_log_append(struct segment *segment, const struct recent_entry *entry)
{
    const struct stored_entry stored = {.tag = entry->tag,
                                        .key_offset = (uint32_t)segment->keys.len,
                                        .key_len = (uint16_t)entry->key.len,
                                        .kind = entry->kind};
    buf_add_slice(&segment->keys, entry->key);
    return buf_ok(&segment->keys) && vector_push(&segment->entries, &stored);
}

void recent_log_add(struct recent_log *log, const struct recent_entry *entry)
{
    pthread_mutex_lock(&log->lock);
    if (log->segments[0].entries.len == RECENT_LOG_ENTRIES) {
        recent_log_rotate(log);
    }
    if (entry->key.len <= RECENT_LOG_KEY_MAX && recent_log_append(&log->segments[0], entry)) {
        log->end++;
    } else {
        recent_log_discard(log);
    }
    pthread_mutex_unlock(&log->lock);
}

void recent_log_reset(struct recent_log *log)
{
    pthread_mutex_lock(&log->lock);
    recent_log_discard(log);
    pthread_mutex_unlock(&log->lock);
}

uint64_t recent_log_end(struct recent_log *log)
{
    pthread_mutex_lock(&log->lock);
    const uint64_t end = log->end;
    pthread_mutex_unlock(&log->lock);
    return end;
}

void recent_log_commit(struct recent_log *log)
{
    atomic_store(&log->committed, recent_log_end(log));
}

uint64_t recent_log_committed(const struct recent_log *log)
{
    return atomic_load(&log->committed);
}

bool recent_log_visit(struct recent_log *log,
                      uint64_t since,
                      bool (*visit)(void *arg, const struct recent_entry *entry),
                      void *arg)
{
    bool more = true;
    pthread_mutex_lock(&log->lock);
    uint64_t position = log->end;
    for (const struct segment *segment = log->segments; segment < log->segments + 2; segment++) {
        for (size_t i = segment->entries.len; more && i > 0 && position > since; i--, position--) {
            const struct stored_entry *stored = &segment->entries.items[i - 1];
            const struct recent_entry entry = {
                .tag = stored->tag,
                .kind = stored->kind,
                .key = slice_of(segment->keys.p + stored->key_offset, stored->key_len)};
            more = visit(arg, &entry);
        }
    }
    pthread_mutex_unlock(&log->lock);
    return more && position <= since;
}
