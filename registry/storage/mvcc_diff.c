/* A delta is an LZ4 block whose dictionary is the newer value. */
#include "registry/storage/mvcc_diff.h"

struct slice mvcc_diff(LZ4_stream_t *lz, struct slice older, struct slice newer, char *out)
{
    if (older.len > MVCC_DIFF_MAX || newer.len > MVCC_DIFF_MAX) {
        return slice_of(NULL, 0);
    }
    /* Compressing a value makes it the dictionary of the next block. LZ4_loadDict() would clear
     * 16 KiB, which doubles the time for a small record. */
    LZ4_resetStream_fast(lz);
    (void)LZ4_compress_fast_continue(lz, newer.p, out, (int)newer.len, MVCC_DELTA_SIZE_MAX, 1);
    const int n =
        LZ4_compress_fast_continue(lz, older.p, out, (int)older.len, MVCC_DELTA_SIZE_MAX, 1);
    return slice_of(out, n > 0 ? (size_t)n : 0);
}

struct slice mvcc_undiff(struct slice delta, struct slice newer, char out[MVCC_DIFF_MAX])
{
    const int n = LZ4_decompress_safe_usingDict(delta.p, out, (int)delta.len, MVCC_DIFF_MAX,
                                                newer.p, (int)newer.len);
    return slice_of(out, n > 0 ? (size_t)n : 0);
}
