#include "cli/progress.h"

#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/duration.h"
#include "base/log/progress.h"

#define SECOND_NS UINT64_C(1000000000)

enum { LINE_EACH_S = 10, RENEWALS_EACH_S = 5 };

void cli_progress_begin(struct cli_progress *p, const char *doing, bool quiet)
{
    uint64_t now = clock_mono_ns();
    *p = (struct cli_progress){
        .doing = quiet ? NULL : doing, .terminal = isatty(STDERR_FILENO) == 1, .began_ns = now};
    p->next_ns = now + (p->terminal ? SECOND_NS : LINE_EACH_S * SECOND_NS);
}

/* How long it will take yet, if it goes on like this. */
static void add_left(struct buf *line, const struct cli_progress *p, uint64_t done, uint64_t size)
{
    uint64_t took_s = (clock_mono_ns() - p->began_ns) / SECOND_NS;
    if (done > 0 && done < size && took_s > 0) {
        double left_s = (double)took_s * (double)(size - done) / (double)done;
        buf_add_str(line, ", about ");
        duration_format(line, (int64_t)(left_s + 1) * (int64_t)SECOND_NS);
        buf_add_str(line, " left");
    }
}

void cli_progress_at(struct cli_progress *p, uint64_t done, uint64_t size)
{
    uint64_t now = clock_mono_ns();
    if (p->doing == NULL || now < p->next_ns) {
        return;
    }
    p->next_ns = now + (p->terminal ? SECOND_NS / RENEWALS_EACH_S : LINE_EACH_S * SECOND_NS);
    struct buf line = BUF_INIT;
    buf_printf(&line, "%s%s: ", p->terminal ? "\r" : "", p->doing);
    if (size == 0) {
        buf_printf(&line, "%.1f MB", (double)done / 1e6);
    } else {
        buf_printf(&line, "%u %% of %.1f MB", progress_percent(done, size), (double)size / 1e6);
        add_left(&line, p, done, size);
    }
    buf_add_str(&line, p->terminal ? "\033[K" : "\n");
    if (buf_ok(&line)) {
        (void)fwrite(line.p, 1, line.len, stderr); /* it is only for information */
        (void)fflush(stderr);
        p->shown = true;
    }
    buf_fini(&line);
}

void cli_progress_end(struct cli_progress *p)
{
    if (p->shown && p->terminal) {
        (void)fputs("\r\033[K", stderr);
        (void)fflush(stderr);
    }
    p->shown = false;
}
