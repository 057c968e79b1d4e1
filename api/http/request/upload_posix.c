/* Writes the body of an upload (API_SPOOL) to an unlinked file while it arrives. An upload that
 * cannot be restored is rejected as early as possible. */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "api/http/request/authorize.h"
#include "base/log/log.h"
#include "base/thread.h"
#include "registry/disk/restore_room.h"
#include "registry/snapshot/snapshot.h"

enum {
    UPLOAD_HEADER_SIZE = 64 * 1024,        /* these bytes show the size of the restored state */
    UPLOAD_UNAUTHORIZED_MAX = 1024 * 1024, /* the token is checked after these bytes */
    BACKGROUND_CLOSE_SIZE = 64 * 1024 * 1024
};

static void *upload_close_file(void *fd)
{
    (void)close((int)(intptr_t)fd); /* the content is no longer needed */
    return NULL;
}

/* The kernel needs time to release a large file, so another thread closes it. */
static void upload_close(void *request)
{
    const struct request *r = request;
    void *fd = (void *)(intptr_t)r->pub.body_fd; /* NOLINT(performance-no-int-to-ptr) */
    pthread_t thread;
    if (r->spooling) {
        log_info("agent.http", "An upload was interrupted and changed nothing: received_mb=%llu",
                 (unsigned long long)(r->pub.body_len >> 20));
    }
    if (r->pub.body_len > BACKGROUND_CLOSE_SIZE &&
        thread_start(&thread, NULL, upload_close_file, fd)) {
        (void)pthread_detach(thread); /* the thread is joinable */
    } else {
        (void)upload_close_file(fd);
    }
}

/* Appends @bytes to the file, which it creates if necessary. Returns 0 or an error. */
static int upload_append(struct request *r, struct slice bytes, struct errmsg *e)
{
    if (bytes.len > 0 && r->pub.body_fd < 0) {
        const int rc = reg_spool_open(r->pub.server->store, &r->pub.body_fd, e);
        if (rc != 0) {
            return rc;
        }
        api_at_end(&r->pub, upload_close, r);
    }
    while (bytes.len > 0) {
        const ssize_t n = write(r->pub.body_fd, bytes.p, bytes.len);
        if (n > 0) {
            bytes = slice_from(bytes, (size_t)n);
        } else if (n == 0 || errno != EINTR) {
            return err_set(e, E_IO, "%s", n < 0 ? strerror(errno) : err_text(E_NOSPACE));
        }
    }
    return 0;
}

/* Checks an upload that has grown to @length bytes. Returns false if it has rejected @r. */
static bool upload_check(struct request *r, uint64_t length)
{
    const struct api_server *server = r->pub.server;
    const uint64_t before = r->pub.body_len;
    if (before == 0 || (before < UPLOAD_HEADER_SIZE && length >= UPLOAD_HEADER_SIZE)) {
        struct errmsg e;
        const int rc = reg_restore_look(server->store, r->pub.body_fd, r->body_announced,
                                        server->state_max, &e);
        if (rc != 0) {
            request_abort(r, rc == E_TOOBIG ? 413 : 507, e.text);
            return false;
        }
    }
    /* By now this server knows a token that another server created just before the request. */
    return before >= UPLOAD_UNAUTHORIZED_MAX || length < UPLOAD_UNAUTHORIZED_MAX ||
           authorize_upload(r);
}

bool request_spool(struct request *r)
{
    const uint64_t length = r->pub.body_len + r->body.len;
    struct errmsg e;
    if (upload_append(r, buf_slice(&r->body), &e) != 0) {
        request_abort(r, 500, e.text);
        return false;
    }
    if (r->pub.body_fd >= 0 && !upload_check(r, length)) {
        return false;
    }
    r->pub.body_len = length;
    buf_reset(&r->body);
    return true;
}
