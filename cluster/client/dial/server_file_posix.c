/* The whole file is read and replaced at once. */
#include "cluster/client/dial/server_file.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/durable.h"
#include "base/file_read.h"
#include "base/log/log.h"

enum { SERVER_FILE_MAX = 32 * 1024 }; /* holds REG_SERVERS_MAX servers */

static void server_file_path(const struct server_file *file, char path[PATH_MAX])
{
    (void)snprintf(path, PATH_MAX, "%s/known-servers.bin", file->data_dir); /* datadir.h: it fits */
}

void server_file_load(const struct server_file *file, struct server_list *list)
{
    char path[PATH_MAX];
    server_file_path(file, path);
    struct buf bytes = BUF_INIT;
    struct errmsg e;
    int rc = file_read(path, SERVER_FILE_MAX, 0, &bytes, &e);
    if (rc != 0) {
        if (rc != E_NOTFOUND) {
            log_warn("agent.client", "Cannot read the saved servers: path=%s error=\"%s\"", path,
                     e.text);
        }
        buf_fini(&bytes);
        return;
    }
    rc = server_list_decode(list, file->join_hash, buf_slice(&bytes));
    buf_fini(&bytes);
    if (rc == E_INVAL) {
        log_info("agent.client", "Ignoring the saved servers, because retry_join has changed");
    } else if (rc != 0) {
        log_warn("agent.client", "Ignoring the saved servers, because the file is damaged: path=%s",
                 path);
    }
}

void server_file_save(struct server_file *file, const struct server_list *list)
{
    char path[PATH_MAX];
    struct buf content = BUF_INIT;
    struct errmsg e = {"out of memory"};
    server_file_path(file, path);
    server_list_encode(list, file->join_hash, &content);
    struct durable_file target = {.path = path};
    const bool failed = !buf_ok(&content) || durable_replace(&target, buf_slice(&content), &e) != 0;
    if (failed && !file->is_unsaved) {
        log_warn("agent.client",
                 "Failed to save the list of servers; the agent keeps retrying: error=\"%s\"",
                 e.text);
    }
    file->is_unsaved = failed;
    buf_fini(&content);
}

void server_file_remove(struct server_file *file)
{
    char path[PATH_MAX];
    server_file_path(file, path);
    (void)unlink(path); /* it may not exist */
    file->is_unsaved = false;
}
