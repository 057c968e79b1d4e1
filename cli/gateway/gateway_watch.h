/* Applies the configurations of a feed (route_feed.h) to a gateway that reads a file: validates and
 * writes the file, and runs the command that reloads the gateway. Repeats that if the gateway loses
 * the configuration.
 *
 * The first change after a quiet second applies at once. The changes of the second after an update
 * are batched, except for splits. gateway_watch.c lists the pauses. One thread. */
#ifndef CLI_GATEWAY_GATEWAY_WATCH_H_
#define CLI_GATEWAY_GATEWAY_WATCH_H_

#include "cli/gateway/gateway_drift.h"
#include "cli/gateway/gateway_limits.h"
#include "cli/gateway/route_feed.h"

struct gateway_watch {
    const struct cli_request *query; /* the model of the request for the configuration */
    struct route_feed_options feed;  /* without the file and the pauses */
    char *const *command;            /* borrowed */
    int n_command;                   /* 0: the gateway needs no reload */
    struct gateway_file file;        /* open */
    struct gateway_limits limits;
    /* Private. */
    struct watch_inspection {
        struct gateway_drift drift;
        uint64_t due_ms;
        enum drift_kind found; /* by the last inspection, and not repaired since */
        struct errmsg reason;
        bool needs_action;
        unsigned repairs; /* since an inspection has found nothing */
        bool must_warn;   /* if Caddy cannot be observed */
    } inspection;
    enum { FILE_UNKNOWN, FILE_WRITTEN, FILE_LOADED } state;
    struct buf written;   /* the contents of the file */
    struct buf rejected;  /* the last configuration that failed the check */
    struct buf rejection; /* the check's result and output */
    uint64_t retry_ms;    /* when that configuration is checked again */
    bool was_idle;        /* the last configuration needed no check and no reload */
    struct errmsg error;  /* the last one */
    unsigned repeats;     /* of that error */
};

/* Writes the file once. Returns the exit status. */
int gateway_watch_once(struct gateway_watch *w);
/* Returns only after an error at the start, with the exit status. */
int gateway_watch_forever(struct gateway_watch *w);

#endif
