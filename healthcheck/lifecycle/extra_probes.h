/* Extra probes: those that run between the regular probes of a check. Pure.
 *
 * An early probe looks for the first success of a target that is starting. A watch probe tests
 * whether the target has stopped, after it has closed a watched connection. Extra probes run only
 * where one result decides the status, so thresholds keep their meaning. README.md has the diagram.
 *
 * Only check_state.c calls these functions. */
#ifndef HEALTHCHECK_LIFECYCLE_EXTRA_PROBES_H_
#define HEALTHCHECK_LIFECYCLE_EXTRA_PROBES_H_

#include <stdbool.h>
#include <stdint.h>

#include "healthcheck/lifecycle/failed_requests.h"
#include "healthcheck/lifecycle/threshold.h"
#include "healthcheck/probes/outcome.h"

enum extra_purpose {
    EXTRA_NONE,
    EXTRA_FIRST,   /* early: the check was registered */
    EXTRA_AGAIN,   /* early: the target has refused the last probe, or its failure is provisional */
    EXTRA_ATTACH,  /* watch: opens the first connection of a check that is already passing */
    EXTRA_VERIFY,  /* watch: tests whether the watched connection blocks other clients */
    EXTRA_CLOSED,  /* watch: the target has closed the watched connection */
    EXTRA_CONNECT, /* watch: the same, but it is too soon for another request */
    EXTRA_REPEAT   /* watch: the target has refused the last watch probe */
};

/* What to do with the result of a probe. */
enum extra_verdict {
    EXTRA_IGNORE,
    EXTRA_APPLY,
    EXTRA_RETRY /* a watched connection may have caused the failure of this regular probe */
};

/* A server that reloads can reset a connection that arrives just then, and one at its connection
 * limit needs a moment to notice a close. A failed probe is therefore repeated after this pause. */
#define EXTRA_REPEAT_PAUSE_NS ((uint64_t)100000000)

/* A rate limit. Each use adds its cost, and the debt shrinks with time. */
struct extra_limit {
    uint64_t repaid_ns; /* when the debt reaches zero */
};

/* The limits that all checks of a node share. */
struct extra_budget {
    struct extra_limit early;
    struct extra_limit watch;
};

/* The inputs of one call. */
struct extra_probes_context {
    uint64_t now_ns;
    enum reg_status status;
    const struct hc_threshold *threshold;
    uint64_t interval_ns;
    bool has_early_probes;
};

/* The state of one check. A zeroed one has no extra probe. */
struct extra_probes {
    enum extra_purpose wanted; /* the next extra probe */
    enum extra_purpose running;
    uint64_t due_ns;                  /* of the wanted probe */
    uint64_t series_started_ns;       /* when the last series of early probes started */
    uint64_t watch_resumes_ns;        /* no connection is kept before this time */
    uint64_t requested_ns;            /* when the last probe with a request ended */
    struct extra_limit outages;       /* above its limit, the target flaps */
    struct extra_limit registrations; /* that have started a series */
    struct extra_limit watch_probes;
    struct extra_limit reattachments; /* requests soon after another one, to renew the watch */
    struct hc_failed_requests failed;
    uint8_t n_watch_pauses;
    bool was_refused;      /* the target has refused the last probe */
    bool was_unsuccessful; /* the last probe has sent a request, and got an error or a timeout */
    bool has_passed_early; /* the last success was that of an early probe */
    bool has_series;       /* a series has started since the last probe that was not refused */
    bool is_provisional;   /* the last probe has failed, but no regular one has */
    bool suspects_watch;   /* the last probe has failed beside a watched connection */
    bool is_verified;      /* the target has responded beside a watched connection */
};

/* Prepares for a new definition. The limits continue, so that frequent changes cannot avoid them.
 */
void extra_redefine(struct extra_probes *extra);

/* Continues with the @failed requests of other checks of the same target, if they are newer. */
void extra_inherit(struct extra_probes *extra, struct hc_failed_requests failed);

/* Reports a registration of the check. */
void extra_registered(struct extra_probes *extra, const struct extra_probes_context *context);

/* Reports the start of a check that is to be watched. */
void extra_attach(struct extra_probes *extra, const struct extra_probes_context *context);

/* Reports a failure that has made the check critical, if @is_change, or has kept it so. */
void extra_failed(struct extra_probes *extra,
                  const struct extra_probes_context *context,
                  bool is_change);

/* Reports the end of the watched connection. The target has closed it, unless it @was_silent. */
void extra_connection_closed(struct extra_probes *extra,
                             const struct extra_probes_context *context,
                             bool was_silent);

/* Reports that the host of the watched connection is lost. That failure is provisional. */
void extra_host_lost(struct extra_probes *extra);

/* Starts the wanted probe, which is due, and returns true. Otherwise it postpones or drops the
 * probe. No extra probe starts on a node that @is_busy. */
bool extra_start(struct extra_probes *extra,
                 const struct extra_probes_context *context,
                 struct extra_budget *budget,
                 bool is_busy);

/* Reports the start of a regular probe, which replaces the wanted one. */
void extra_start_regular(struct extra_probes *extra);

/* Returns when the probe that starts now sends its request. */
enum hc_request_mode extra_request_mode(const struct extra_probes *extra);

/* Returns true if the probe that starts now may keep its connection. */
bool extra_may_keep_connection(const struct extra_probes *extra,
                               const struct extra_probes_context *context);

/* Returns true if the check may hold a watched connection until its next probe ends. */
bool extra_may_hold_connection(const struct extra_probes *extra);

/* Reports the end of any probe, whose result is @status. */
enum extra_verdict extra_probe_ended(struct extra_probes *extra,
                                     const struct extra_probes_context *context,
                                     struct hc_probe_outcome outcome,
                                     enum reg_status status);

#endif
