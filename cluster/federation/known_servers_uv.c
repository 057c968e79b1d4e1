/* The file wan-servers.bin, with which a server finds the other datacenters after a restart. It is
 * the output of directory_encode(). A server works without it, so a failed save is only logged
 * and repeated. */
#include "cluster/federation/federation_private.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/durable.h"
#include "base/file_read.h"
#include "base/hash.h"
#include "base/log/log.h"

enum { FILE_SIZE_MAX = REG_WAN_MEMBERS_MAX * (sizeof(struct reg_wan_server) + 128) };
enum { SAVE_RETRY_MS = 5000 };

struct saving {
    uv_work_t work;
    struct federation *federation;
    struct buf content;
    int status;
    struct errmsg error;
};

static void known_servers_path(const struct federation *federation, char path[PATH_MAX])
{
    /* agent/datadir.h limits the length of the directory. */
    (void)snprintf(path, PATH_MAX, "%s/wan-servers.bin", federation->options.settings.data_dir);
}

static uint64_t known_servers_hash(struct slice content)
{
    return content.len == 0 ? 0 : hash64(HASH64_INIT, content);
}

void known_servers_load(struct federation *federation)
{
    char path[PATH_MAX];
    if (federation->options.settings.data_dir == NULL) {
        return;
    }
    known_servers_path(federation, path);
    struct buf content = BUF_INIT;
    struct errmsg e;
    const int rc = file_read(path, FILE_SIZE_MAX, 0, &content, &e);
    if (rc == 0) {
        directory_decode(&federation->directory, buf_slice(&content));
        federation->has_loaded = federation->directory.members.len > 0;
        federation->saved_hash = known_servers_hash(buf_slice(&content));
    } else if (rc != E_NOTFOUND) {
        log_warn(WAN_LOG, "Cannot read the saved WAN members: path=%s error=\"%s\"", path, e.text);
    }
    buf_fini(&content);
}

static void known_servers_write(uv_work_t *work)
{
    struct saving *saving = container_of(work, struct saving, work);
    char path[PATH_MAX];
    known_servers_path(saving->federation, path);
    struct durable_file file = {.path = path};
    saving->status = durable_replace(&file, buf_slice(&saving->content), &saving->error);
}

static void known_servers_on_written(uv_work_t *work, int status)
{
    struct saving *saving = container_of(work, struct saving, work);
    struct federation *federation = saving->federation;
    (void)status; /* it is never canceled */
    if (saving->status != 0 && federation->save_retry_ms == 0) {
        log_warn(WAN_LOG,
                 "Cannot save the servers of the other datacenters; the server keeps retrying: "
                 "error=\"%s\"",
                 saving->error.text);
    }
    federation->save_retry_ms = saving->status != 0 ? clock_mono_ms() + SAVE_RETRY_MS : 0;
    federation->saving = false;
    federation->dirty = true;
    buf_fini(&saving->content);
    free(saving);
}

void known_servers_save(struct federation *federation)
{
    struct buf content = BUF_INIT;
    if (federation->options.settings.data_dir == NULL || federation->saving) {
        return;
    }
    directory_encode(&federation->directory, &content);
    const uint64_t hash = known_servers_hash(buf_slice(&content));
    const bool is_due =
        hash != federation->saved_hash ||
        (federation->save_retry_ms != 0 && clock_mono_ms() >= federation->save_retry_ms);
    struct saving *saving = buf_ok(&content) && is_due ? malloc(sizeof *saving) : NULL;
    if (saving == NULL) {
        buf_fini(&content);
        return;
    }
    *saving = (struct saving){.federation = federation, .content = content};
    federation->saved_hash = hash;
    federation->saving = true;
    /* It fails only without a callback. */
    (void)uv_queue_work(federation->options.loop, &saving->work, known_servers_write,
                        known_servers_on_written);
}
