/* The format is little endian, with byte strings as in buf_put_bytes():
 *
 *     u32 version | bytes node ID | u64 CreateIndex | bytes commands | u32 CRC of all before it */
#include "agent/reconciler/registrations_file.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "base/durable.h"
#include "base/file_read.h"
#include "base/hash.h"
#include "base/log/log.h"

enum { VERSION = 1, FILE_MAX = 128 << 20 };

static void warn(const char *action, const char *path, const char *error)
{
    log_warn("agent", "Cannot %s the saved registrations: path=%s error=\"%s\"", action, path,
             error);
}

void registrations_file_write(const char *path,
                              const char *node_id,
                              uint64_t created,
                              struct slice commands)
{
    struct buf content = {.max = FILE_MAX};
    struct durable_file file = {.path = path};
    struct errmsg e;
    buf_put_u32(&content, VERSION);
    buf_put_bytes(&content, slice_str(node_id));
    buf_put_u64(&content, created);
    buf_put_bytes(&content, commands);
    buf_put_u32(&content, buf_ok(&content) ? crc32c(0, content.p, content.len) : 0);
    if (!buf_ok(&content)) {
        warn("write", path, err_text(E_NOMEM));
    } else if (durable_replace(&file, buf_slice(&content), &e) != 0) {
        warn("write", path, e.text);
    }
    buf_fini(&content);
}

bool registrations_file_read(const char *path,
                             const char *node_id,
                             uint64_t *created,
                             struct buf *commands)
{
    struct buf content = BUF_INIT;
    struct errmsg e;
    const int rc = file_read(path, FILE_MAX, 0, &content, &e);
    struct rd in = rd_of(buf_slice(&content));
    const uint32_t version = rd_u32(&in);
    const struct slice id = rd_bytes(&in);
    *created = rd_u64(&in);
    const struct slice saved = rd_bytes(&in);
    const uint32_t crc = rd_u32(&in);
    const bool intact = rc == 0 && rd_done(&in) && version == VERSION &&
                        crc == crc32c(0, content.p, content.len - sizeof crc);
    const bool usable = intact && slice_is(id, node_id);
    if (usable) {
        buf_add_slice(commands, saved);
    } else if (!intact && rc != E_NOTFOUND) {
        warn("read", path, rc != 0 ? e.text : "the file is damaged");
    }
    buf_fini(&content);
    return usable && buf_ok(commands);
}

void registrations_file_remove(const char *path)
{
    if ((unlink(path) != 0 || durable_sync_parent(path) != 0) && errno != ENOENT) {
        warn("remove", path, strerror(errno));
    }
}
