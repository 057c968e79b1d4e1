/* Each kind has a fixed table, which is searched linearly. An entry that a renewal has ended keeps
 * its slot for the retention, so a slot causes only a few log lines in that time. */
#include "base/tls/callers.h"

#include <assert.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

enum {
    /* Automatic renewals happen with at least a tenth of the lifetime left. A twelfth of a year is
     * the default warning of 30 days. */
    LIFETIME_DIVISOR = 12,
    WARNING_MIN_S = 3600 /* nobody could act on a shorter warning */
};

enum caller_kind { CALLER_REJECTED, CALLER_EXPIRING, CALLER_VALID };
enum { CALLER_KINDS = CALLER_VALID }; /* the kinds that have a table */

struct caller_entry {
    struct tls_caller caller;
    char address[CALLERS_ADDRESS_SIZE];
    uint64_t observed_ms, retained_until_ms;
    unsigned connections;
    bool is_replaced; /* the caller has presented another certificate since */
    bool is_shared;   /* it has returned to this kind after that */
};

static_assert(CALLERS_MAX <= UINT8_MAX, "a handle is the index of an expiring caller plus 1");

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct caller_entry entries[CALLER_KINDS][CALLERS_MAX];
static unsigned used[CALLER_KINDS]; /* later slots have never been used */
static _Atomic int64_t warning_limit_s;

void callers_set_warning(int64_t warning_s)
{
    warning_limit_s = warning_s;
}

static enum caller_kind caller_kind_of(const struct tls_caller *caller)
{
    if (caller->rejection != NULL) {
        return CALLER_REJECTED;
    }
    const int64_t limit_s = warning_limit_s;
    const int64_t warning_s = MIN(limit_s, caller->lifetime_s / LIFETIME_DIVISOR);
    return warning_s >= WARNING_MIN_S && caller->left_s < warning_s ? CALLER_EXPIRING
                                                                    : CALLER_VALID;
}

static bool caller_entry_is_live(const struct caller_entry *entry, uint64_t now_ms)
{
    return entry->connections > 0 || now_ms < entry->retained_until_ms;
}

static struct caller_entry *callers_find(enum caller_kind kind,
                                         const char *name,
                                         const char *address,
                                         uint64_t now_ms)
{
    for (struct caller_entry *entry = entries[kind]; entry < entries[kind] + used[kind]; entry++) {
        if (caller_entry_is_live(entry, now_ms) && strcmp(entry->address, address) == 0 &&
            strcmp(entry->caller.name, name) == 0) {
            return entry;
        }
    }
    return NULL;
}

/* Returns a new entry, or NULL if a limit is reached. */
static struct caller_entry *callers_add(enum caller_kind kind,
                                        const char *name,
                                        const char *address,
                                        uint64_t now_ms)
{
    struct caller_entry *vacant = NULL;
    unsigned same_name = 0;
    for (struct caller_entry *entry = entries[kind]; entry < entries[kind] + used[kind]; entry++) {
        if (!caller_entry_is_live(entry, now_ms)) {
            vacant = entry;
        } else if (!entry->is_replaced && strcmp(entry->caller.name, name) == 0) {
            same_name++;
        }
    }
    if (same_name >= CALLERS_PER_NAME || (vacant == NULL && used[kind] == CALLERS_MAX)) {
        return NULL;
    }
    vacant = vacant != NULL ? vacant : &entries[kind][used[kind]++];
    *vacant = (struct caller_entry){0};
    (void)snprintf(vacant->address, sizeof vacant->address, "%s", address); /* an address fits */
    return vacant;
}

/* Returns the updated entry, or NULL if a limit is reached. */
static struct caller_entry *callers_record(enum caller_kind kind,
                                           const struct tls_caller *caller,
                                           const char *address,
                                           uint64_t now_ms)
{
    struct caller_entry *entry = callers_find(kind, caller->name, address, now_ms);
    entry = entry != NULL ? entry : callers_add(kind, caller->name, address, now_ms);
    if (entry != NULL) {
        entry->caller = *caller;
        entry->observed_ms = now_ms;
        entry->retained_until_ms = now_ms + CALLERS_RETENTION_MS;
        entry->is_shared = entry->is_shared || entry->is_replaced;
        entry->is_replaced = false;
    }
    return entry;
}

uint8_t callers_observe(const struct tls_caller *caller, const char *address, uint64_t now_ms)
{
    const enum caller_kind kind = caller_kind_of(caller);
    uint8_t handle = 0;
    pthread_mutex_lock(&lock);
    for (enum caller_kind other = 0; other < CALLER_VALID; other++) {
        struct caller_entry *entry =
            other == kind ? NULL : callers_find(other, caller->name, address, now_ms);
        if (entry != NULL && !entry->is_shared) {
            entry->is_replaced = true;
        }
    }
    struct caller_entry *entry =
        kind == CALLER_VALID ? NULL : callers_record(kind, caller, address, now_ms);
    if (entry != NULL && kind == CALLER_EXPIRING) {
        entry->connections++;
        handle = (uint8_t)(entry - entries[kind] + 1);
    }
    pthread_mutex_unlock(&lock);
    return handle;
}

void callers_release(uint8_t handle, uint64_t now_ms)
{
    if (handle == 0) {
        return;
    }
    struct caller_entry *entry = &entries[CALLER_EXPIRING][handle - 1];
    pthread_mutex_lock(&lock);
    assert(entry->connections > 0);
    entry->connections--;
    entry->retained_until_ms = now_ms + CALLERS_RETENTION_MS;
    pthread_mutex_unlock(&lock);
}

void callers_each(void (*each)(void *arg, const struct tls_caller *caller, const char *address),
                  void *arg,
                  uint64_t now_ms)
{
    pthread_mutex_lock(&lock);
    for (enum caller_kind kind = 0; kind < CALLER_VALID; kind++) {
        for (unsigned i = 0; i < used[kind]; i++) {
            const struct caller_entry *entry = &entries[kind][i];
            if (caller_entry_is_live(entry, now_ms) && !entry->is_replaced) {
                struct tls_caller caller = entry->caller;
                /* Another thread can have read the clock later. */
                caller.left_s -= (int64_t)(now_ms - MIN(now_ms, entry->observed_ms)) / 1000;
                each(arg, &caller, entry->address);
            }
        }
    }
    pthread_mutex_unlock(&lock);
}
