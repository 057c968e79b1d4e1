/* The configurations that a gateway should have, for `routes render -watch` and `routes sync`.
 *
 * The feed owns the blocking query, the inventory, the previous routes, the holds, the retry
 * schedules and the report. An updater only applies a configuration:
 *
 *     route_feed_next() ─► route_feed_accept() ─► route_feed_done() ─► route_feed_report()
 *
 * A configuration that the server has not confirmed never reaches the updater. One thread. */
#ifndef CLI_GATEWAY_ROUTE_FEED_H_
#define CLI_GATEWAY_ROUTE_FEED_H_

#include "cli/gateway/gateway_report.h"
#include "cli/gateway/gateway_routes.h"
#include "cli/gateway/inventory.h"
#include "cli/gateway/split_watch.h"

/* The pause doubles with each failure. */
struct backoff {
    unsigned min_ms, max_ms;
    unsigned pause_ms; /* 0 while the operation works */
    uint64_t until_ms;
};

/* All pointers are borrowed, and may be NULL unless noted. */
struct route_feed_options {
    struct cli_call *call;         /* required */
    const char *format;            /* required */
    const char *service, *gateway; /* the filters of the configuration */
    const char *own_file;          /* for own_config_merge() */
    struct hold_policy hold;
    /* The gateway's file, next to which the previous routes are saved. Without a file, they come
     * from the stored report and the server's history, and only for a hold. */
    const char *file;
    bool lists_instances;  /* see format_lists_instances() */
    bool accepts_partial;  /* the updater keeps the objects that the token can no longer read */
    bool changes_server;   /* after each failed read */
    bool is_once;          /* there is no inventory and no report */
    unsigned batch_ms;     /* new routes wait this long for the first status of their instance */
    unsigned hold_poll_ms; /* a release does not end the blocking query */
    /* Called each second during a blocking query, which it can end with E_CANCELED. */
    bool (*is_canceled)(void *arg);
    void *cancel_arg;
    struct backoff read_retry, apply_retry; /* with the limits set */
};

enum feed_step { FEED_READ, FEED_SELECT, FEED_MERGE };

/* The pointers are in the call's memory. */
struct route_update {
    struct buf *text;                 /* the updater may take its contents */
    const struct http_answer *latest; /* has the headers for the latest routes; may be NULL */
    size_t n_names;                   /* the number of host names that were resolved */
    enum feed_step step;              /* after an error: the step that failed */
};

enum apply_result {
    APPLY_DONE,      /* the gateway has the configuration now */
    APPLY_UNCHANGED, /* it had the configuration already */
    APPLY_PENDING,   /* the update is in progress */
    APPLY_REJECTED,  /* its check rejected the configuration; the previous routes come next */
    APPLY_INVALID,   /* the configuration is unusable, and is read again after a pause */
    APPLY_FAILED,    /* the configuration could not be written or loaded */
};

struct route_feed {
    /* Read-only. */
    struct route_feed_options options;
    uint64_t index; /* of the last configuration; 0 after a failed read */
    struct backoff read, apply;
    struct inventory inventory;
    struct gateway_routes routes;
    struct route_hold removals; /* see route_feed_hold_removals() */
    bool needs_previous;        /* after a rejection: the previous routes are due without a pause */
    /* Private. */
    struct gateway_report report;
    uint64_t report_ms; /* a late report would make the gateway appear outdated */
    struct split_watch splits;
    uint64_t splits_index; /* of the configuration after which the splits were checked */
    bool has_new_split;    /* the updater has yet to get it */
    bool has_accepted;
    bool has_excess_names;   /* the last update had more host names than are resolved */
    struct http_answer last; /* the last configuration, as the server has sent it */
    struct backoff list;     /* for a list of routes whose failure does not fail the update */
    struct buf rejection;    /* the reason of the last one */
};

/* Call route_feed_close() even after an error. */
int route_feed_open(struct route_feed *feed,
                    const struct route_feed_options *options,
                    struct errmsg *e);
void route_feed_close(struct route_feed *feed);
/* Sets the format in reports, which is borrowed. The next read does not wait for a change. */
void route_feed_set_format(struct route_feed *feed, const char *format);

/* Returns the configuration that the gateway should have now. Waits at most @wait_ms for a change.
 * @query is the model of the request. The caller passes an error of FEED_MERGE to
 * route_feed_done(). */
int route_feed_next(struct route_feed *feed,
                    const struct cli_request *query,
                    uint64_t wait_ms,
                    struct route_update *out,
                    struct errmsg *e);
/* Records that the updater has stored the configuration, whose routes become the previous ones.
 * Returns an error if the routes cannot be saved. */
int route_feed_accept(struct route_feed *feed, struct errmsg *e);
/* Records the result, and derives the report and the next attempt from it. Copies @reason. */
void route_feed_done(struct route_feed *feed, enum apply_result result, struct slice reason);
/* Records that the gateway has the configuration, except for some objects. The keys of @services
 * are the services of those objects, and the function can add others. Pass NULL if they are
 * unknown, or if one of the objects lists instances. */
void route_feed_done_partly(struct route_feed *feed, json_t *services, struct slice reason);
/* Sends the report if it is due. */
void route_feed_report(struct route_feed *feed);
/* Waits for @pause_ms. A change of a split ends the pause, unless an attempt has just failed. */
void route_feed_pause(struct route_feed *feed, unsigned pause_ms);

/* Holds back removals that the updater has found without knowing the previous routes. A @reason of
 * NULL ends the hold. */
void route_feed_hold_removals(struct route_feed *feed, const char *reason);
/* Returns true if that hold has just been released. Call route_feed_report() first, because the
 * report of an earlier process could look like a release. */
bool route_feed_release_removals(struct route_feed *feed);

/* Sends @q, and resolves the host names in the configuration (gateway_names.h). @file is the
 * gateway's file, or NULL. Sets *@n_names, unless it is NULL. */
int route_feed_render(struct cli_request *q, const char *file, size_t *n_names, struct errmsg *e);

#endif
