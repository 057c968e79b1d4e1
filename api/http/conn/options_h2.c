/* The forwarding end has validated the headers of its callers. It can also cancel thousands of
 * requests at once, and nghttp2 counts each of their late frames as a fault of the peer. */
#include "api/http/conn/options_h2.h"

/* It exists since nghttp2 1.67. The library at run time may be newer than its headers. */
/* NOLINTNEXTLINE(readability-redundant-declaration) */
void nghttp2_option_set_glitch_rate_limit(nghttp2_option *option, uint64_t burst, uint64_t rate)
    __attribute__((weak));

void h2_set_tunnel_options(nghttp2_option *options)
{
    nghttp2_option_set_no_rfc9113_leading_and_trailing_ws_validation(options, 1);
    if (nghttp2_option_set_glitch_rate_limit != NULL) {
        nghttp2_option_set_glitch_rate_limit(options, UINT32_MAX, UINT32_MAX);
    }
}
