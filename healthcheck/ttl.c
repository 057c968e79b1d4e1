/* Texts after Consul's CheckTTL (agent/checks/check.go). */
#include "healthcheck/ttl.h"

#include "base/err.h"
#include "healthcheck/probes/schedule.h"

enum { MS_NS = 1000000, DELIVERY_NS = 1000 * MS_NS };

void hc_ttl_init(struct hc_ttl *ttl, int64_t ttl_ns, uint64_t now_ns)
{
    *ttl = (struct hc_ttl){.ttl_ns = ttl_ns > 0 ? (uint64_t)ttl_ns : 0};
    ttl->due_ns = now_ns + ttl->ttl_ns;
}

int hc_ttl_update(struct hc_ttl *ttl,
                  struct slice output,
                  size_t output_max,
                  uint64_t now_ns,
                  struct buf *out)
{
    if (output.len > output_max) {
        buf_add(out, output.p, output_max);
        buf_printf(out, " ... (captured %zu of %zu bytes)", output_max, output.len);
    } else {
        buf_add_slice(out, output);
    }
    if (!buf_ok(out)) {
        return E_NOMEM;
    }
    ttl->noted = true;
    ttl->due_ns = now_ns + ttl->ttl_ns;
    return 0;
}

/* Returns the part of @period_ns after @since_ms that is left at @now_ns. */
static uint64_t ttl_time_left(uint64_t since_ms, uint64_t period_ns, uint64_t now_ns)
{
    const uint64_t end_ns = since_ms * MS_NS + period_ns;
    return since_ms != 0 && end_ns > now_ns ? end_ns - now_ns : 0;
}

uint64_t hc_ttl_postponement(const struct hc_ttl *ttl, struct reg_contact contact, uint64_t now_ns)
{
    if (contact.state != REG_CONTACT_OK) {
        return DELIVERY_NS;
    }
    const uint64_t refused_ns = ttl_time_left(contact.lost_ms, ttl->ttl_ns, now_ns);
    const uint64_t delayed_ns = ttl_time_left(contact.interrupted_ms, DELIVERY_NS, now_ns);
    return refused_ns > delayed_ns ? refused_ns : delayed_ns;
}

void hc_ttl_expire(struct hc_ttl *ttl, struct slice last, struct buf *out)
{
    buf_add_str(out, "TTL expired");
    if (ttl->noted && last.len > 0) {
        buf_add_str(out, " (last output before timeout follows): ");
        buf_add_slice(out, last);
    }
    ttl->due_ns = HC_NEVER;
}
