/* The window is twice the most that has arrived in one period. While the window limits the sender,
 * it therefore doubles with each round trip. */
#include "api/http/conn/window_h2.h"

enum { WINDOW_PERIOD_MS = 300, WINDOW_MAX = 16 * 1024 * 1024 };

void h2_window_adapt(struct h2_window *window,
                     nghttp2_session *session,
                     size_t size,
                     uint64_t now_ms)
{
    if (now_ms >= window->period_end_ms) {
        *window = (struct h2_window){.period_end_ms = now_ms + WINDOW_PERIOD_MS};
    }
    window->received += size;
    const int32_t current = nghttp2_session_get_effective_local_window_size(session);
    const int32_t wanted =
        window->received < WINDOW_MAX / 2 ? (int32_t)(2 * window->received) : WINDOW_MAX;
    if (wanted > current + current / 4) { /* smaller steps would cost a frame for each read */
        /* It fails only without memory, and the transfer is then slower. */
        (void)nghttp2_session_set_local_window_size(session, NGHTTP2_FLAG_NONE, 0, wanted);
    }
}
