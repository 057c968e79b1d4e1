/* Records keep their encodings, because their decoders read every earlier form. Only derived data
 * and unfinished work depend on the version, so the conversion rebuilds or drops those. */
#include "registry/convert/convert.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/log/log.h"
#include "registry/batch.h"
#include "registry/convert/old_files.h"
#include "registry/disk/checkpoint.h"
#include "registry/disk/disk.h"
#include "registry/machine/command_type.h"
#include "registry/machine/machine.h"
#include "registry/routes/routes.h"
#include "registry/snapshot/restore.h"
#include "registry/storage/mapping.h"

enum { TRANSACTION_ENTRIES = 64 };
#define HISTORY_RETENTION_MS (INT64_MAX / 4)

int reg_convert_inspect(const char *dir, struct reg_convert_files *out, struct errmsg *e)
{
    struct checkpoint checkpoint;
    uint64_t format_1_index = 0;
    int rc = checkpoint_load(dir, &checkpoint, e);
    if (rc == 0 || rc == E_NOTFOUND) {
        rc = old_files_inspect(dir, &format_1_index, e);
    }
    out->raft_index = MAX(checkpoint.raft_index, format_1_index);
    out->is_old = out->raft_index > 0 && checkpoint.required_version < FEATURE_FLOOR;
    return rc;
}

bool reg_is_below_floor(struct reg *store)
{
    return reg_durable_index(store) > 0 && reg_feature_version(store) < FEATURE_FLOOR;
}

int reg_convert_open(struct reg **store, const char *dir, struct errmsg *e)
{
    struct reg_options options = {.dir = dir, .history_ms = HISTORY_RETENTION_MS};
    int rc = mapping_fit(&options.map_size, e);
    options.history_bytes = mapping_history_max(options.map_size, options.map_size);
    rc = rc == 0 ? old_files_adopt(dir, e) : rc;
    return rc == 0 ? reg_open(store, &options, e) : rc;
}

static const char *convert_command_name(uint8_t type)
{
#define NAME(type, ...) [type] = #type,
    static const char *const names[UINT8_MAX + 1] = {COMMAND_TABLE(NAME)};
#undef NAME
    return names[type] + sizeof "REG_CMD_" - 1;
}

static void convert_log_rejection(struct reg *store,
                                  const struct reg_command *command,
                                  const struct reg_result *result)
{
    const bool is_key = command->type == REG_CMD_KV && command_decode(store->decoded, command) == 0;
    const struct slice key = is_key ? store->decoded->kv.key : SLICE_LIT("");
    log_warn("registry",
             "The conversion rejected a command, which the earlier release may have accepted: "
             "entry=%" PRIu64 " command=%s key=\"%.*s\" error=\"%s\"",
             store->state.raft_index, convert_command_name(command->type), (int)key.len, key.p,
             result->status != 0 ? result->text : "its condition was not met");
}

int reg_convert_entry(struct reg *store,
                      uint64_t raft_index,
                      uint64_t raft_term,
                      struct slice entry,
                      uint64_t *n_rejected)
{
    struct reg_batch batch;
    if (reg_batch_open(entry, &batch) != 0) {
        return E_CORRUPT;
    }
    struct buf raised = BUF_INIT;
    buf_add_slice(&raised, entry);
    struct reg_result *results = calloc(batch.count + 1, sizeof *results);
    const bool has_memory = buf_ok(&raised) && results != NULL;
    unsigned n = 0;
    if (has_memory) {
        reg_batch_set_feature_version(raised.p, MAX(batch.feature_version, (uint8_t)FEATURE_FLOOR));
        reg_apply(store, raft_index, raft_term, buf_slice(&raised), results, batch.count, &n);
    }
    struct reg_command command;
    for (unsigned i = 0; i < n && reg_batch_next(&batch, &command) == 0; i++) {
        if (results[i].status != 0 || !results[i].ok) {
            convert_log_rejection(store, &command, &results[i]);
            ++*n_rejected;
        }
        free(results[i].payload);
    }
    free(results);
    buf_fini(&raised);
    if (raft_index % TRANSACTION_ENTRIES == 0) {
        reg_commit(store);
    }
    return has_memory ? 0 : E_NOMEM;
}

int reg_convert_finish(struct reg *store,
                       uint64_t *raft_index,
                       uint64_t *raft_term,
                       struct errmsg *e)
{
    store_begin(store);
    store->feature_version = MAX(feature_version_stored(store->tx), (uint8_t)FEATURE_FLOOR);
    feature_version_store(store);
    restore_drop_staged(store);
    routes_merge_all_later(store);
    reg_commit(store);
    return reg_checkpoint(store, raft_index, raft_term, e);
}
