/* What the kernel has received on a TCP socket, including packets without data. */
#ifndef CLUSTER_TCP_ACTIVITY_H_
#define CLUSTER_TCP_ACTIVITY_H_

#include <stdbool.h>
#include <stdint.h>

struct tcp_activity {
    uint32_t segments;   /* received, including keepalive probes; 0 if the kernel does not count */
    uint32_t silent_ms;  /* since the last data or acknowledgment; probes do not reset it */
    bool unacknowledged; /* written data awaits its transmission or its acknowledgment */
    bool unanswered;     /* the peer has not responded to the last data, or to two window probes */
};

/* Returns false if the kernel has no information about @fd. */
bool tcp_activity_read(int fd, struct tcp_activity *activity);

#endif
