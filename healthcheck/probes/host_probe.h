/* Tests whether the host of a target still responds, with connection attempts and no request.
 *
 * A refusal is a response. The host counts as silent only if its name still has the address in
 * question, and none of its addresses responds. Probe thread only. */
#ifndef HEALTHCHECK_PROBES_HOST_PROBE_H_
#define HEALTHCHECK_PROBES_HOST_PROBE_H_

#include "healthcheck/probes/socket_uv.h"

enum {
    HC_HOST_ATTEMPTS = 4,   /* to the address in question; any one packet may be lost */
    HC_HOST_PAUSE_MS = 150, /* after each of them */
    HC_HOST_SOCKETS_MAX = HC_HOST_ATTEMPTS + HC_ADDRS_MAX
};

struct hc_host_probe {
    /* The caller sets these. */
    struct hc_loop *loop;
    union hc_addr address;
    uint64_t round_trip_ns; /* the usual time to connect */
    /* Called once, later. @is_silent is also false if the probe could not find out. */
    void (*done)(struct hc_host_probe *probe, bool is_silent);
    /* Private. */
    struct hc_timer timer;
    struct hc_lookup lookup;
    struct hc_socket *sockets[HC_HOST_SOCKETS_MAX]; /* NULL: that attempt has ended */
    unsigned n_sockets;
    unsigned n_attempts;
    bool is_resolved;
};

/* Starts the otherwise zeroed @probe. @host, a name or an address, is borrowed for the call. */
void hc_host_probe_start(struct hc_host_probe *probe, struct slice host);
/* Stops @probe without calling done(). It is harmless after done(). */
void hc_host_probe_cancel(struct hc_host_probe *probe);

#endif
