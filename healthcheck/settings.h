/* The settings of the health checker. They need a restart. */
#ifndef HEALTHCHECK_SETTINGS_H_
#define HEALTHCHECK_SETTINGS_H_

#include <stdbool.h>
#include <stdint.h>

struct hc_settings {
    int64_t update_interval_ns; /* the delay of a changed output; 0: none; negative: 5 min */
    int64_t output_max;         /* bytes of one output, at most INT32_MAX; 0: 4096 */
    bool discard_output;        /* only changes of the status are written */
    int64_t deregister_min_ns;  /* the least DeregisterCriticalServiceAfter; 0: 1 min */
    bool early_probes;       /* new and refused network checks are probed before their interval */
    bool connection_watch;   /* the default for instances whose metadata does not decide */
    int64_t host_timeout_ns; /* the silence after which a watched host is tested; 0: never */
    bool scripts_local;      /* script checks from files run; otherwise they are critical */
    bool scripts_remote;     /* script checks from the HTTP API run */
    bool external;           /* this server runs its share of the checks of external nodes */
};

#endif
