/* Clients compare these outputs, so they equal Consul's. */
#include "healthcheck/lifecycle/ttl.h"

enum { MS_NS = 1000000, DELIVERY_NS = 1000 * MS_NS };

void hc_ttl_heartbeat_output(struct buf *out, struct slice note, size_t output_max)
{
    if (note.len > output_max) {
        buf_add(out, note.p, output_max);
        buf_printf(out, " ... (captured %zu of %zu bytes)", output_max, note.len);
    } else {
        buf_add_slice(out, note);
    }
}

void hc_ttl_expiry_output(struct buf *out, struct slice last_note)
{
    buf_add_str(out, "TTL expired");
    if (last_note.len > 0) {
        buf_add_str(out, " (last output before timeout follows): ");
        buf_add_slice(out, last_note);
    }
}

/* Returns the part of @period_ns after @since_ms that is left at @now_ns. */
static uint64_t ttl_time_left(uint64_t since_ms, uint64_t period_ns, uint64_t now_ns)
{
    const uint64_t end_ns = since_ms * MS_NS + period_ns;
    return since_ms != 0 && end_ns > now_ns ? end_ns - now_ns : 0;
}

uint64_t hc_ttl_postponement(uint64_t ttl_ns, struct reg_contact contact, uint64_t now_ns)
{
    if (contact.state != REG_CONTACT_OK) {
        return DELIVERY_NS;
    }
    const uint64_t refused_ns = ttl_time_left(contact.lost_ms, ttl_ns, now_ns);
    const uint64_t delayed_ns = ttl_time_left(contact.interrupted_ms, DELIVERY_NS, now_ns);
    return refused_ns > delayed_ns ? refused_ns : delayed_ns;
}
