/* local-state.bin: decoding stays inside the input, and a file that decodes has a snapshot that
 * decodes too. Wrong CRCs would stop every input at its first frame, so they are corrected first.
 */
#include <assert.h>
#include <stdint.h>

#include "base/hash.h"
#include "cluster/client/local_state.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { FILE_HEADER = 9, FRAME_HEADER = 12 };

static void copy_with_valid_crcs(struct buf *out, struct slice input)
{
    struct rd in = rd_of(input);
    buf_add_slice(out, rd_raw(&in, FILE_HEADER));
    while (rd_ok(&in) && rd_left(&in) >= FRAME_HEADER) {
        const char *start = in.p;
        const uint32_t length = rd_u32(&in);
        (void)rd_u64(&in); /* the CRCs */
        const struct slice payload = rd_raw(&in, length < rd_left(&in) ? length : rd_left(&in));
        buf_put_u32(out, length);
        buf_put_u32(out, crc32c(0, start, sizeof length));
        buf_put_u32(out, crc32c(0, payload.p, payload.len));
        buf_add_slice(out, payload);
    }
}

static void try_file(struct slice file)
{
    struct local_state_header header;
    struct local_table table;
    size_t ignored;
    local_table_init(&table);
    if (local_state_decode(file, SLICE_LIT("boot"), &header, &table, &ignored) == 0) {
        struct buf snapshot = BUF_INIT;
        struct local_table again;
        local_table_init(&again);
        local_state_encode_snapshot(&snapshot, &header, &table);
        const int rc =
            local_state_decode(buf_slice(&snapshot), header.boot_id, &header, &again, &ignored);
        assert(rc == 0 && ignored == 0 && again.size == table.size);
        assert(again.retained_size == table.retained_size);
        local_table_fini(&again);
        buf_fini(&snapshot);
    }
    local_table_fini(&table);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice input = slice_of((const char *)data, size);
    struct buf corrected = BUF_INIT;
    try_file(input);
    copy_with_valid_crcs(&corrected, input);
    try_file(buf_slice(&corrected));
    buf_fini(&corrected);
    return 0;
}
