/* Encodes and decodes lookup reports. The header describes the format. */
#include "registry/lookups/lookup_report.h"

#include <stdlib.h>
#include <string.h>

#include "base/err.h"

enum {
    RATE_SCALE = 1000,
    DESCRIPTION_MAX = 256 /* keeps the rows of one token from filling the report */
};

static int compare_newest_first(const void *a, const void *b)
{
    const int64_t x = ((const struct demand_row *)a)->last_s;
    const int64_t y = ((const struct demand_row *)b)->last_s;
    return (x < y) - (x > y);
}

static void encode_text(struct buf *out, const char *text, size_t max)
{
    const size_t len = text == NULL ? 0 : strnlen(text, max);
    buf_put_u32(out, (uint32_t)len + 1);
    buf_add(out, text, len);
    buf_add_char(out, '\0');
}

void lookup_report_encode(struct demand_row *rows, size_t n, uint8_t gaps, struct buf *out)
{
    if (n > 1) {
        qsort(rows, n, sizeof *rows, compare_newest_first);
    }
    buf_put_u8(out, gaps);
    for (size_t i = 0; i < n && buf_ok(out); i++) {
        const struct demand_row *row = &rows[i];
        const size_t start = out->len;
        buf_put_u64(out, row->subject);
        buf_put_u64(out, row->asker);
        buf_put_u8(out, row->by);
        buf_put_u8(out, row->way);
        buf_add(out, row->address, sizeof row->address);
        buf_put_u64(out, (uint64_t)(row->per_minute * (double)RATE_SCALE));
        buf_put_u32(out, (uint32_t)row->last_s);
        /* ACL filters need the whole name of a service or node. */
        encode_text(out, row->name,
                    row->by == DEMAND_BY_TOKEN ? DESCRIPTION_MAX : LOOKUP_REPORT_MAX);
        encode_text(out, row->service, LOOKUP_REPORT_MAX);
        if (out->len > LOOKUP_REPORT_MAX) {
            out->len = start;
            out->p[0] = (char)(gaps | LOOKUP_GAP_TRUNCATED);
            return;
        }
    }
}

/* Returns NULL if the text is malformed. */
static const char *decode_text(struct rd *in)
{
    const struct slice text = rd_bytes(in);
    return text.len > 0 && strnlen(text.p, text.len) == text.len - 1 ? text.p : NULL;
}

static bool decode_row(struct rd *in, struct demand_row *row)
{
    row->subject = rd_u64(in);
    row->asker = rd_u64(in);
    row->by = rd_u8(in);
    row->way = rd_u8(in);
    for (size_t i = 0; i < sizeof row->address; i++) {
        row->address[i] = rd_u8(in);
    }
    row->per_minute = (double)rd_u64(in) / (double)RATE_SCALE;
    row->last_s = rd_u32(in);
    row->name = decode_text(in);
    const char *service = decode_text(in);
    row->service = service != NULL && *service != '\0' ? service : NULL;
    return row->name != NULL && service != NULL && row->by <= DEMAND_BY_ADDRESS &&
           row->way < DEMAND_WAYS && row->per_minute <= UINT32_MAX;
}

int lookup_report_decode(struct slice report, struct buf *rows, uint8_t *gaps)
{
    const size_t start = rows->len;
    struct rd in = rd_of(report);
    const uint8_t flag = rd_u8(&in);
    bool valid = rd_ok(&in) && flag <= LOOKUP_GAP_TRUNCATED && report.len <= LOOKUP_REPORT_MAX;
    while (valid && rd_left(&in) > 0) {
        struct demand_row row = {.subject = 0};
        valid = decode_row(&in, &row);
        buf_add(rows, &row, sizeof row);
    }
    if (!valid) {
        rows->len = start;
        return E_PROTO;
    }
    *gaps = flag;
    return 0;
}
