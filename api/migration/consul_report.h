/* The report of an import: the data that Rollcall drops, and warnings about data that it keeps but
 * cannot use as Consul does. It never contains a secret. Pure. */
#ifndef API_MIGRATION_CONSUL_REPORT_H_
#define API_MIGRATION_CONSUL_REPORT_H_

#include "base/text/json.h"

enum { CONSUL_WARNINGS_MAX = 100, CONSUL_WARNING_SIZE = 768, CONSUL_NAMES_MAX = 1000 };

enum consul_drop {
    CONSUL_DROP_SERVERS,
    CONSUL_DROP_COORDINATES,
    CONSUL_DROP_AUTOPILOT,
    CONSUL_DROP_CONFIG_ENTRIES,
    CONSUL_DROP_MESH,
    CONSUL_DROP_FEDERATION,
    CONSUL_DROP_PEERING,
    CONSUL_DROP_RESOURCES,
    CONSUL_DROP_LEGACY_ACL,
    CONSUL_DROP_ACL_LINKS,
    CONSUL_DROP_INTERNAL,
    CONSUL_DROP_UNKNOWN,
    CONSUL_DROPS
};

/* Zeroed at first. */
struct consul_report {
    uint64_t dropped[CONSUL_DROPS]; /* records */
    uint64_t n_names[CONSUL_DROPS];
    struct buf names[CONSUL_DROPS]; /* the first CONSUL_NAMES_MAX, in the form of `warnings` */
    uint64_t n_warnings;
    struct buf warnings; /* the first CONSUL_WARNINGS_MAX, as buf_put_bytes() writes them */
};

void consul_report_fini(struct consul_report *report);
void consul_report_warn(struct consul_report *report, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Adds a warning regardless of the limits above, so the caller limits their number and length. */
void consul_report_warn_in_full(struct consul_report *report, struct slice text);
/* Counts a dropped object, and notes its name. */
void consul_report_drop(struct consul_report *report,
                        enum consul_drop kind,
                        const char *format,
                        ...) __attribute__((format(printf, 3, 4)));
/* Returns true if there is a warning, or if data that a user has written is dropped. */
bool consul_report_needs_attention(const struct consul_report *report);
/* Writes {"Dropped": [{"Kind", "Description", "Count", "Names"}], "Warnings": [text]}. */
void consul_report_render(const struct consul_report *report, struct json *out);
/* Logs one line for each kind of dropped data, for each name and for each warning. */
void consul_report_log(const struct consul_report *report);

#endif
