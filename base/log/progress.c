#include "base/log/progress.h"

#include <inttypes.h>

#include "base/clock.h"
#include "base/log/log.h"

#define EACH_NS (UINT64_C(10) * 1000000000)

unsigned progress_percent(uint64_t done, uint64_t size)
{
    return size == 0 ? 0 : done >= size ? 100 : (unsigned)((double)done * 100 / (double)size);
}

void progress_log(struct progress *p,
                  const char *area,
                  const char *what,
                  uint64_t done,
                  uint64_t size)
{
    uint64_t now = clock_mono_ns();
    if (p->next_ns == 0) {
        p->next_ns = now + EACH_NS;
    }
    if (now >= p->next_ns) {
        p->next_ns = now + EACH_NS;
        if (size == 0) {
            log_info(area, "%s: done_mb=%" PRIu64, what, done >> 20);
            return;
        }
        log_info(area, "%s: done_mb=%" PRIu64 " total_mb=%" PRIu64 " percent=%u", what, done >> 20,
                 size >> 20, progress_percent(done, size));
    }
}
