/* Applies a recorded log to a new store: replay_log DIRECTORY LOG ENTRIES [FEATURE_VERSION]
 *
 * After each entry, it prints checksums of the commands' validation, their results, the touched
 * watch keys, and all LMDB writes in their order. The writes include the state hash. */
#include <inttypes.h>
#include <lmdb.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/vector.h"
#include "recorded_log.h"
#if __has_include("registry/machine/growth.h")
#include "registry/batch.h"
#include "registry/machine/commands.h"
#include "registry/machine/growth.h"
#include "registry/snapshot/snapshot.h"
#else
#include "registry/storage/growth.h"
#define reg_command_validate reg_command_vet
#endif

enum { ENTRY_SIZE_MAX = 1 << 26 };

static uint32_t validation, results, watch_keys, writes;

static void add_bytes(uint32_t *sum, const void *bytes, size_t size)
{
    *sum = crc32c(crc32c(*sum, &size, sizeof size), bytes, size);
}

static void add_number(uint32_t *sum, uint64_t number)
{
    add_bytes(sum, &number, sizeof number);
}

typedef int put_fn(MDB_txn *txn, MDB_dbi table, MDB_val *key, MDB_val *value, unsigned flags);
typedef int delete_fn(MDB_txn *txn, MDB_dbi table, MDB_val *key, MDB_val *value);
typedef void fire_fn(struct reg_watch *watch, const struct reg_changes *changes);
put_fn real_put __asm__("__real_mdb_put"), traced_put __asm__("__wrap_mdb_put");
delete_fn real_delete __asm__("__real_mdb_del"), traced_delete __asm__("__wrap_mdb_del");
fire_fn traced_fire __asm__("__wrap_reg_watch_fire");

int traced_put(MDB_txn *txn, MDB_dbi table, MDB_val *key, MDB_val *value, unsigned flags)
{
    add_number(&writes, table);
    add_bytes(&writes, key->mv_data, key->mv_size);
    add_bytes(&writes, value->mv_data, value->mv_size);
    return real_put(txn, table, key, value, flags);
}

int traced_delete(MDB_txn *txn, MDB_dbi table, MDB_val *key, MDB_val *value)
{
    add_number(&writes, table);
    add_bytes(&writes, key->mv_data, key->mv_size);
    return real_delete(txn, table, key, value);
}

void traced_fire(struct reg_watch *watch, const struct reg_changes *changes)
{
    (void)watch; /* it has no subscribers */
    add_number(&watch_keys, changes->all);
    add_bytes(&watch_keys, changes->hashes, changes->n_hashes * sizeof *changes->hashes);
    add_bytes(&watch_keys, changes->keys.p, changes->keys.len);
}

/* Runs the checks that precede a proposal on each command of @entry. */
static void validate_commands(struct reg_reader *reader, struct slice entry)
{
    struct reg_decoded *decoded = reg_decoded_new();
    struct rd in = rd_of(slice_from(entry, MIN(entry.len, (size_t)REG_BATCH_HEADER)));
    for (struct slice rest; (rest = rd_bytes(&in)).len > 0;) {
        const struct slice command = slice_of(rest.p - 4, rest.len + 4);
        struct errmsg error = {.text = ""};
        struct growth growth = {.added = 0};
        const int validated = reg_command_validate(decoded, command, &error);
        const int estimated = growth_estimate(reader, command, &growth);
        char text[1024];
        const int len = snprintf(
            text, sizeof text, "%d %s %d %d %d %" PRIu64 " %" PRIu64 " %" PRIu64 " %d %d",
            validated, error.text, reg_command_is_alone(command), (int)reg_command_growth(command),
            estimated, growth.added, growth.freed, growth.locks, growth.live, growth.sets_keys);
        add_bytes(&validation, text, (size_t)len);
    }
    reg_decoded_free(decoded);
}

static void apply_entry(struct reg *r, const struct recorded_entry *header, struct slice entry)
{
    static struct reg_result out[REG_BATCH_COMMANDS_MAX];
    unsigned n;
    r->gc->inline_max_us = header->inline_max_us;
    r->gc->inline_rows_min = header->inline_rows_min;
    r->gc->step_us = header->step_us;
    reg_apply(r, header->raft_index, header->raft_term, entry, out, REG_BATCH_COMMANDS_MAX, &n);
    reg_commit(r);
    for (unsigned i = 0; i < n; i++) {
        add_number(&results,
                   (uint64_t)out[i].status << 2 | (uint64_t)out[i].ok << 1 | out[i].changed);
        add_number(&results, out[i].index);
        add_bytes(&results, out[i].text, strlen(out[i].text));
        add_bytes(&results, out[i].payload, out[i].payload_len);
        free(out[i].payload);
    }
    while (reg_tidy(r, UINT32_MAX)) {
    }
}

int main(int argc, char **argv)
{
    struct recorded_entry header;
    struct reg *r;
    struct reg_reader *reader;
    FILE *log = argc > 3 ? fopen(argv[2], "r") : NULL;
    if (log == NULL || fread(&header, sizeof header, 1, log) != 1) {
        abort();
    }
    const struct reg_options options = {
        .dir = argv[1], .history_bytes = header.history_bytes, .history_ms = 3600000};
    if (reg_open(&r, &options, NULL) != 0 || reg_reader_open(r, NULL, NULL, &reader) != 0) {
        abort();
    }
    unsigned long left = strtoul(argv[3], NULL, 10);
    do {
        char *entry = header.size < ENTRY_SIZE_MAX ? malloc(header.size + 2) : NULL;
        if (entry == NULL || fread(entry, 1, header.size, log) != header.size) {
            abort();
        }
        if (argc > 4) {
            entry[1] = (char)strtoul(argv[4], NULL, 10);
        }
        validate_commands(reader, slice_of(entry, header.size));
        apply_entry(r, &header, slice_of(entry, header.size));
        reg_reader_sync(reader);
        printf("entry %" PRIu64 ": validation %x results %x watch keys %x writes %x\n",
               header.raft_index, validation, results, watch_keys, writes);
        (void)fflush(stdout); /* the next entry can end the process */
        free(entry);
    } while (--left > 0 && fread(&header, sizeof header, 1, log) == 1);
    return fclose(log);
}
