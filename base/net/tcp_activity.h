/* What the kernel has received on a TCP socket, including packets without data. */
#ifndef BASE_NET_TCP_ACTIVITY_H_
#define BASE_NET_TCP_ACTIVITY_H_

#include <stdbool.h>
#include <stdint.h>

struct tcp_activity {
    uint32_t segments;   /* received, including keepalive probes; 0 if the kernel does not count */
    uint32_t silent_ms;  /* since the last data or acknowledgment; probes do not reset it */
    bool unacknowledged; /* written data awaits its transmission or its acknowledgment */
    bool unanswered;     /* the peer has not responded to the last data, or to two window probes */
    bool is_established;
    bool is_window_closed;   /* written data waits until the peer reads */
    uint8_t probes;          /* keepalive or window probes in a row without a response */
    uint32_t data_silent_ms; /* since the last data */
    /* Only a change of these two sums has a meaning. */
    uint64_t delivered; /* grows when the peer acknowledges new data, in any order */
    uint64_t received;  /* grows with new data, in any order, and with packets that have no data */
};

/* Returns false if the kernel has no information about @fd. */
bool tcp_activity_read(int fd, struct tcp_activity *activity);

#endif
