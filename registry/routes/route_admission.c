/* Each service with routes has a row in T_META, which history keeps like the routes:
 *
 *     "admitted", service -> u8 has_restrictions, u64 hashes in ascending order */
#include "registry/routes/route_admission.h"

#include <stdlib.h>

#include "registry/core/reader_state.h"
#include "registry/core/state.h"
#include "registry/routes/route_publish.h"

#define ADMISSION_ROWS "admitted"

static struct slice admission_key(struct key *key, struct slice service)
{
    key_set_name(key, SLICE_LIT(ADMISSION_ROWS));
    key_name(key, service);
    return key_slice(key);
}

static void admission_note_route(void *restricts, const struct reg_route *route)
{
    *(bool *)restricts |= route->auth == ROUTE_AUTH_REQUIRED;
}

bool route_publishes_restriction(struct restriction_memo *memo, const struct reg_service *instance)
{
    enum { SLOTS = sizeof memo->hashes / sizeof memo->hashes[0] };
    const uint64_t hash = route_published(instance);
    for (unsigned i = 0; i < SLOTS && hash != 0; i++) {
        if (memo->hashes[i] == hash) {
            return memo->restricts[i];
        }
    }
    bool restricts = false;
    if (hash != 0) {
        route_publish_each(instance, admission_note_route, &restricts);
        memo->hashes[memo->next % SLOTS] = hash;
        memo->restricts[memo->next++ % SLOTS] = restricts;
    }
    return restricts;
}

struct route_admission route_admission_read(struct reg_reader *reader, struct slice service)
{
    struct key key;
    struct slice row;
    if (!tx_get(reader->tx, T_META, admission_key(&key, service), &row)) {
        return (struct route_admission){.has_list = false};
    }
    stored_must(row.len % sizeof(uint64_t) == 1 ? 0 : E_CORRUPT, "admitted route sets");
    return (struct route_admission){true, row.p[0] != 0, .hashes = slice_from(row, 1)};
}

static int admission_compare_hash(const void *hash, const void *stored)
{
    struct rd in = rd_of(slice_of(stored, sizeof(uint64_t)));
    const uint64_t other = rd_u64(&in);
    return u64_order(hash, &other);
}

bool route_admits_set(const struct route_admission *admission, uint64_t hash)
{
    return !admission->has_list || hash == 0 ||
           bsearch(&hash, admission->hashes.p, admission->hashes.len / sizeof hash, sizeof hash,
                   admission_compare_hash) != NULL;
}

bool route_admits_instance(struct route_admission *admission, const struct reg_service *instance)
{
    return !admission->has_list || route_admits_set(admission, route_published(instance)) ||
           !route_publishes_restriction(&admission->memo, instance);
}

bool route_admission_store(struct tx *tx,
                           struct slice service,
                           uint64_t *hashes,
                           size_t n,
                           bool has_restrictions)
{
    struct key key;
    struct slice stored;
    struct buf row = BUF_INIT;
    if (n > 1) {
        qsort(hashes, n, sizeof *hashes, u64_order);
    }
    buf_put_u8(&row, has_restrictions);
    for (size_t i = 0; i < n; i++) {
        buf_put_u64(&row, hashes[i]);
    }
    stored_must(buf_ok(&row) ? 0 : E_NOMEM, "routes");
    const bool exists = tx_get(tx, T_META, admission_key(&key, service), &stored);
    const bool changes = !exists || stored.p[0] != row.p[0];
    if (!exists || !slice_eq(stored, buf_slice(&row))) {
        tx_put(tx, T_META, key_slice(&key), buf_slice(&row));
    }
    buf_fini(&row);
    return changes;
}

void route_admission_delete(struct tx *tx, struct slice service)
{
    struct key key;
    (void)tx_del(tx, T_META, admission_key(&key, service)); /* most services have no row */
}

void route_admission_delete_all(struct tx *tx)
{
    const struct slice prefix = SLICE_LIT(ADMISSION_ROWS "\0");
    for (bool found = true; found;) {
        struct key copy;
        struct slice key;
        struct slice row;
        void *cursor = tx_cursor(tx, T_META);
        found = tx_seek(cursor, prefix, &key, &row) && slice_starts(key, prefix);
        tx_cursor_free(cursor);
        found = found && tx_del(tx, T_META, slice_of(memcpy(copy.p, key.p, key.len), key.len));
    }
}
