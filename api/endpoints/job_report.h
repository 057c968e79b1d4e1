/* Stores and ages the reports of external jobs: gateways and snapshot agents.
 *
 * A report is a JSON object in the key PREFIX NAME, so it is replicated, watched and deleted like
 * any key. The server writes the key on the job's behalf. A token with key:write can store any
 * value there, so an invalid report counts as missing. The members of a report belong to its kind.
 *
 * Call each function in a read transaction, with a reader that ignores the caller's permissions. */
#ifndef API_ENDPOINTS_JOB_REPORT_H_
#define API_ENDPOINTS_JOB_REPORT_H_

#include "api/http/endpoint.h"

/* The slices are valid in the read transaction. */
struct job_report {
    struct slice key, name, value;
    uint64_t modify_index;
    /* The write from which the age is measured (registry/core/age.h). */
    int64_t date_ns;
    uint64_t date_index;
    int64_t age_ms;
};

struct job_kind {
    const char *prefix;
    unsigned max_reports;
    /* The members for `date_ns` and `date_index`. The second defaults to the key's ModifyIndex. */
    const char *date_member, *index_member;
    bool restarts_at_restore; /* no age begins before the last restore */
    int64_t retention_ms;     /* an older report is expired; 0: reports never expire */
    /* If not NULL, the key PREFIX NAME SUFFIX belongs to the report of NAME, and expires with it.
     */
    const char *companion_suffix;
    bool (*is_valid)(const struct job_report *report);
};

/* Returns the unsigned number in @member of @object, or @fallback if it is missing or above @max.
 */
uint64_t job_report_number(struct slice object,
                           const char *member,
                           uint64_t max,
                           uint64_t fallback);
/* Parses the date in @member of @object. Returns false if there is none. */
bool job_report_date(struct slice object, const char *member, int64_t *ns);

/* Reads the report of @name, even if it is expired. Returns false if there is none. */
bool job_report_find(struct reg_reader *reader,
                     const struct job_kind *kind,
                     struct slice name,
                     struct job_report *out);

/* Iterates over the reports that are not expired at the wall clock time @now_ns. */
struct job_reports {
    const struct job_kind *kind;
    int64_t now_ns;
    struct reg_iter keys;
    unsigned n_keys;
};
void job_reports_begin(struct job_reports *reports,
                       struct reg_reader *reader,
                       const struct job_kind *kind,
                       int64_t now_ns);
bool job_reports_next(struct job_reports *reports, struct job_report *out);
void job_reports_end(struct job_reports *reports);

struct job_write {
    const struct job_kind *kind;
    struct slice name;
    const struct buf *value;
    uint64_t cas_index; /* the ModifyIndex that the key must have; 0: any */
    /* If not NULL, returns true for the report of another name that this one replaces. */
    bool (*replaces)(void *arg, const struct job_report *other);
    void *arg;
};

/* Appends the transaction that stores the report, and deletes expired and replaced ones. The
 * transaction fails if an expired key changes first. Returns false and appends nothing if a new
 * name would exceed `max_reports`. */
bool job_report_command(struct api_req *r, const struct job_write *write, struct buf *command);

#endif
