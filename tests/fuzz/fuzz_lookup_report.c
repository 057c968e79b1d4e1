/* Lookup reports from other servers and from client agents. A report is either rejected without a
 * trace, or its rows can be shown and survive being encoded again. */
#include <assert.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "registry/lookups/agent_lookups.h"
#include "registry/lookups/lookup_report.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf list = BUF_INIT;
    struct buf report = BUF_INIT;
    struct buf again = BUF_INIT;
    uint8_t gaps = 0;
    const int rc = lookup_report_decode(slice_of((const char *)data, size), &list, &gaps);
    assert(rc == 0 || (list.len == 0 && gaps == 0));
    struct demand_row *rows = (void *)list.p;
    const size_t n = list.len / sizeof *rows;
    for (size_t i = 0; i < n; i++) {
        assert(rows[i].way < DEMAND_WAYS && rows[i].by <= DEMAND_BY_ADDRESS);
        assert(strlen(rows[i].name) < size);
        assert(rows[i].service == NULL || strlen(rows[i].service) < size);
    }
    lookup_report_encode(rows, n, 0, &report);
    assert(lookup_report_decode(buf_slice(&report), &again, &gaps) == 0);
    assert(again.len == list.len);
    buf_fini(&list);
    buf_fini(&report);
    buf_fini(&again);
    struct agent_lookup row;
    for (struct rd in = rd_of(slice_of((const char *)data, size)); agent_lookups_next(&in, &row);) {
        assert(row.way < DEMAND_WAYS && row.count > 0 && strlen(row.accessor) <= UUID_LEN);
    }
    return 0;
}
