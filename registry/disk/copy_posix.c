/* The state as one file, for another server, without the room that is free in it. LMDB writes it
 * into a pipe, on a thread, as fast as it is read: so it costs no disk. */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/thread.h"
#include "registry/disk/disk.h"
#include "registry/history/history_writer.h"

enum { PIPE_SIZE = 1024 * 1024 };

struct reg_copy {
    struct tables *tables;
    pthread_t thread;
    int out; /* of the pipe: the thread writes there, and closes it */
    int in;
    int status; /* of the thread, when it has ended */
    bool joined;
};

/* Up to where the state goes now; the copy that is begun later holds at least that. */
static int applied_now(struct reg *r, uint64_t *raft_index, struct errmsg *e)
{
    struct state s;
    struct slice v;
    struct tx *tx = reg_read_tx_new(r);
    if (tx == NULL) {
        return err_set(e, E_FULL, "no reader slot left in the state file");
    }
    tx_read_begin(tx);
    int rc = tx_get(tx, T_META, state_key, &v) ? state_decode(v, &s)
                                               : err_set(e, E_NOTFOUND, "there is no state yet");
    tx_read_end(tx);
    tx_read_free(tx);
    *raft_index = rc == 0 ? s.raft_index : 0;
    return rc;
}

static void *copy_thread(void *arg)
{
    struct reg_copy *c = arg;
    c->status = tables_copy(c->tables, c->out, NULL);
    (void)close(c->out); /* so that the reader sees the end */
    return NULL;
}

int reg_copy_begin(struct reg *r, struct reg_copy **out, uint64_t *raft_index, struct errmsg *e)
{
    int ends[2];
    int rc = applied_now(r, raft_index, e);
    struct reg_copy *c = rc == 0 ? calloc(1, sizeof *c) : NULL;
    if (rc != 0) {
        return rc;
    }
    if (c == NULL || pipe2(ends, O_CLOEXEC) != 0) {
        free(c);
        return err_set(e, E_NOMEM, "out of memory or file descriptors while copying the state");
    }
    (void)fcntl(ends[0], F_SETPIPE_SZ, PIPE_SIZE); /* a smaller one only costs more turns */
    c->in = ends[0];
    c->out = ends[1];
    turn_take(&r->turn);
    c->tables = reg_tables_ref(r); /* reg_install() may replace them meanwhile */
    tables_copy_begin(c->tables);
    history_flush(r);
    turn_give(&r->turn);
    if (!thread_start(&c->thread, NULL, copy_thread, c)) {
        (void)close(c->out);
        c->joined = true;
        reg_copy_end(c);
        return err_set(e, E_NOMEM, "cannot start a thread to copy the state");
    }
    *out = c;
    return 0;
}

static void copy_join(struct reg_copy *c)
{
    if (!c->joined) {
        (void)pthread_join(c->thread, NULL); /* it exists */
        c->joined = true;
    }
}

int reg_copy_read(struct reg_copy *c, char *to, size_t room)
{
    ssize_t n;
    do {
        n = read(c->in, to, room);
    } while (n < 0 && errno == EINTR);
    if (n == 0) { /* the thread has ended, well or not */
        copy_join(c);
        return c->status;
    }
    return n < 0 ? err_from_errno(errno) : (int)n;
}

void reg_copy_end(struct reg_copy *c)
{
    if (c == NULL) {
        return;
    }
    (void)close(c->in); /* a thread that still writes fails by that */
    copy_join(c);
    tables_copy_end(c->tables);
    tables_unref(c->tables);
    free(c);
}
