/* The usual time is the second largest sample, so a single slow response has no effect.
 * docs/reference/checks.md states the constants of this file. */
#include "healthcheck/probes/response_times.h"

#include <sys/param.h>

#define MS_NS ((uint64_t)1000000)
/* A confirmation that starts at this age and needs a whole timeout ends less than 1 s late. */
#define EARLIEST_NS (750 * MS_NS)
#define OVERDUE_MARGIN_NS (100 * MS_NS)
#define PROOF_MARGIN_NS (500 * MS_NS)

static uint32_t sample_of(uint64_t ns)
{
    return (uint32_t)MIN(ns / MS_NS, UINT32_MAX);
}

void hc_response_times_add(struct hc_response_times *times, uint64_t connect_ns, uint64_t total_ns)
{
    times->connect_ms[times->next] = sample_of(connect_ns);
    times->total_ms[times->next] = sample_of(total_ns);
    times->next = (uint8_t)((times->next + 1) % HC_RESPONSE_SAMPLES);
    if (times->n_samples < HC_RESPONSE_SAMPLES) {
        times->n_samples++;
    }
}

static uint64_t usual_ns(const uint32_t *samples_ms, unsigned n_samples)
{
    uint32_t largest_ms = 0;
    uint32_t second_ms = 0;
    for (unsigned i = 0; i < n_samples; i++) {
        second_ms = MAX(second_ms, MIN(largest_ms, samples_ms[i]));
        largest_ms = MAX(largest_ms, samples_ms[i]);
    }
    return (n_samples > 1 ? second_ms : largest_ms) * MS_NS;
}

uint64_t hc_response_times_connect_ns(const struct hc_response_times *times)
{
    return usual_ns(times->connect_ms, times->n_samples);
}

/* A probe that has connected may have delivered its request, so it gets half of its timeout. Other
 * servers would otherwise add load to a target at the first sign of an overload. */
uint64_t hc_response_times_overdue_ns(const struct hc_response_times *times,
                                      uint64_t timeout_ns,
                                      bool is_connected)
{
    const uint64_t expected_ns =
        usual_ns(is_connected ? times->total_ms : times->connect_ms, times->n_samples);
    const uint64_t least_ns =
        is_connected && times->n_samples > 0 ? timeout_ns / 2 : MIN(timeout_ns / 2, EARLIEST_NS);
    return MAX(least_ns, expected_ns + expected_ns / 8 + OVERDUE_MARGIN_NS);
}

uint64_t hc_response_times_proof_ns(const struct hc_response_times *times, uint64_t timeout_ns)
{
    if (times->n_samples == 0) {
        return timeout_ns;
    }
    const uint64_t expected_ns = usual_ns(times->total_ms, times->n_samples);
    return MIN(timeout_ns, MAX(timeout_ns / 2, expected_ns + expected_ns / 4 + PROOF_MARGIN_NS));
}
