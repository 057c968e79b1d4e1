/* The queue is a pipe whose writing end does not block. A line fits into one atomic write. Standard
 * error itself must keep its mode, because the program shares it. */
#include "cli/run/run_log.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/escape.h"
#include "cli/run/run_thread.h"

static int queue[2] = {-1, -1};
static struct run_thread writer;

static void run_log_write(const char *text, size_t size)
{
    while (size > 0) {
        const ssize_t written = write(STDERR_FILENO, text, size);
        if (written > 0) {
            text += written;
            size -= (size_t)written;
        } else if (written < 0 && errno == EAGAIN) { /* the program has changed the mode */
            (void)poll(&(struct pollfd){STDERR_FILENO, POLLOUT, 0}, 1, -1); /* write() reports */
        } else {
            return;
        }
    }
}

static void run_log_copy(void)
{
    char text[PIPE_BUF];
    for (ssize_t size; (size = read(queue[0], text, sizeof text)) > 0;) {
        run_log_write(text, (size_t)size);
    }
}

int run_log_start(struct errmsg *e)
{
    if (pipe2(queue, O_CLOEXEC) != 0 || fcntl(queue[1], F_SETFL, O_NONBLOCK) != 0) {
        return err_set(e, err_from_errno(errno), "cannot create a pipe: %s", strerror(errno));
    }
    return run_thread_start(&writer, "run-log", run_log_copy, e);
}

void run_log(const char *format, ...)
{
    char text[PIPE_BUF];
    struct buf line = BUF_INIT;
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments); /* it may be truncated */
    va_end(arguments);
    escape_add(&line, slice_str(text), ESCAPE_LINES);
    buf_add_char(&line, '\n');
    if (buf_ok(&line)) {
        const size_t size = MIN(line.len, PIPE_BUF);
        line.p[size - 1] = '\n';
        (void)!write(queue[1], line.p, size); /* it fails if the queue is full */
    }
    buf_fini(&line);
}

void run_log_stop(void)
{
    (void)close(queue[1]); /* the thread exits after the last message */
    queue[1] = -1;
    run_thread_finish(&writer);
}
