/* The D-Bus decoder of OS service checks accepts any bytes as a response, an address list and a
 * unit name. */
#include <assert.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "healthcheck/probes/dbus_message.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool is_inside(struct slice part, struct slice input)
{
    return part.len == 0 || (part.p >= input.p && part.p + part.len <= input.p + input.len);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice input = slice_of((const char *)data, size);
    struct hc_dbus_unit unit;
    const int rc = hc_dbus_response_decode(input, &unit);
    assert(rc != E_AGAIN || size < HC_DBUS_RESPONSE_MAX);
    if (rc == 0) {
        assert(is_inside(unit.load_state, input) && is_inside(unit.active_state, input));
        assert(is_inside(unit.sub_state, input));
        assert(is_inside(unit.error_name, input) && is_inside(unit.error_text, input));
    }

    struct sockaddr_un address;
    const size_t address_size = hc_dbus_address_parse(input, &address);
    assert(address_size <= sizeof address);

    struct buf request = BUF_INIT;
    const bool encoded = hc_dbus_request_encode(&request, input);
    assert(encoded == (request.len > 0));
    buf_fini(&request);
    return 0;
}
