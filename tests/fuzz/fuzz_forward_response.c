/* Responses that a client agent receives on a tunnel. The headers that it passes on are complete
 * lines, and an accepted response is the same however its bytes are split. */
#include <assert.h>
#include <stddef.h>
#include <stdint.h>

#include "api/http/forward/forward_response.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_lines(struct slice headers)
{
    for (size_t i = 0; i < headers.len; i++) {
        assert(headers.p[i] != '\r' || (i + 1 < headers.len && headers.p[i + 1] == '\n'));
        assert(headers.p[i] != '\n' || (i >= 4 && headers.p[i - 1] == '\r'));
        assert(headers.p[i] != '\n' || headers.p[i - 2] != '\n');
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *bytes = (const char *)data;
    struct forward_response whole;
    struct forward_response split;
    forward_response_init(&whole);
    forward_response_init(&split);
    bool accepted = forward_response_feed(&whole, slice_of(bytes, size)) == 0;
    for (size_t i = 0; accepted && i < size; i++) {
        accepted = forward_response_feed(&split, slice_of(bytes + i, 1)) == 0;
    }
    check_lines(buf_slice(&whole.headers));
    check_lines(buf_slice(&split.headers));
    if (accepted && whole.http.complete && split.http.complete) {
        assert(whole.http.status >= 200 && whole.http.status <= 999 &&
               whole.http.status == split.http.status);
        assert(slice_eq(buf_slice(&whole.http.body), buf_slice(&split.http.body)));
    }
    forward_response_fini(&whole);
    forward_response_fini(&split);
    return 0;
}
