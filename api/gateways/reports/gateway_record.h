/* Decodes the stored report of a gateway, and decides whether the gateway is up to date.
 *
 * api/endpoints/job_report.h stores the report. It is the object that GET /v1/routes/gateways
 * returns, without Name and State, and with some hidden members. Functions that take a reader run
 * in a read transaction. */
#ifndef API_GATEWAYS_GATEWAY_RECORD_H_
#define API_GATEWAYS_GATEWAY_RECORD_H_

#include "api/endpoints/job_report.h"
#include "api/gateways/reports/gateway_report.h"
#include "base/text/json.h"
#include "base/text/json_reader.h"
#include "registry/routes/route.h"

enum report_member {
    REPORT_FORMAT,
    REPORT_INDEX,
    REPORT_SINCE,
    REPORT_SEEN,
    REPORT_REFUSED,
    REPORT_WAITING,
    REPORT_RELEASED,
    REPORT_APPLIED,
    REPORT_MEMBERS
};
extern const char *const report_members[REPORT_MEMBERS];

/* The hidden members. The first two store the headers X-Rollcall-Each-Index and -Instances. */
#define REPORT_EACH_INDEX "EachIndex"
#define REPORT_INSTANCES "Instances"
/* The log indexes of earlier reports. The first two default to the key's ModifyIndex, and the third
 * to the second. */
#define REPORT_SEEN_INDEX "SeenIndex"       /* the gateway's last report */
#define REPORT_WAITING_INDEX "WaitingIndex" /* the first report of the held change */
#define REPORT_HOLD_INDEX "HoldIndex"       /* the first of an unbroken series with any hold */
/* The indexes of the two versions that a polling Envoy has confirmed. */
#define REPORT_ROUTES_INDEX "RoutesIndex"
#define REPORT_CLUSTERS_INDEX "ClustersIndex"

/* Ends the key of a release (gateway_release.h). No gateway's name can contain '#'. */
#define GATEWAY_RELEASE_SUFFIX "#release"

extern const struct job_kind gateway_jobs;

struct polled_indexes {
    uint64_t routes, clusters;
};

/* The slices are valid in the read transaction. */
struct gateway_record {
    struct slice name;
    struct slice raw[REPORT_MEMBERS]; /* as JSON; empty if null or absent */
    int64_t seen_ns;
    uint64_t seen_index, waiting_index, hold_index;
    int64_t age_ms;
    bool reports_each_index;
    bool lists_instances; /* its index includes those of the services that have routes */
    bool is_polled;       /* it has the next member */
    struct polled_indexes polled;
};

/* The indexes that a gateway should have reported by now. */
struct gateway_due {
    uint64_t routes;
    uint64_t instances; /* if it lists instances */
};

/* Reads the report of @name, even if it is expired. Returns false and clears @out if there is none.
 */
bool gateway_record_find(struct reg_reader *rd, struct slice name, struct gateway_record *out);
/* Reads the next of @reports, which are of the kind gateway_jobs. Returns false at the end. */
bool gateway_record_next(struct job_reports *reports, struct gateway_record *out);

/* Returns how long the gateway has delayed a change, or 0. */
int64_t gateway_record_waiting_ms(struct reg_reader *rd,
                                  const struct gateway_record *p,
                                  int64_t now_ns);
/* Returns the index of the routes that the gateway runs, or 0. */
uint64_t gateway_record_index(const struct gateway_record *p);
/* Returns the index of the change that the gateway holds back, or 0. */
uint64_t gateway_record_held_index(const struct gateway_record *p);
/* Returns the index of the last route change that is at least @age_s old. */
uint64_t gateway_due_index(struct reg_reader *rd, int age_s, int64_t now_ns);
/* Returns the index of the last change of the routes themselves, which a split is not. */
uint64_t gateway_last_route_change(struct reg_reader *rd);
/* Returns the changes of routes and instances that every gateway should have reported by now. */
struct gateway_due gateway_due_of(struct reg_reader *rd, int64_t now_ns);
enum gateway_state gateway_record_state(const struct gateway_record *p, struct gateway_due due);
/* Appends why a gateway in @state lacks the newest routes. The text follows its name. */
void gateway_record_explain(struct buf *out,
                            const struct gateway_record *p,
                            enum gateway_state state);

/* Writes the visible members into the open object. */
void gateway_record_members(struct json *j, const struct gateway_record *p);
/* Writes the hidden members for the two headers into the open object. */
void gateway_record_flags(struct json *j, bool reports_each_index, bool lists_instances);
/* Returns the JSON of the member @m of the object @o. It is empty if the member is missing or has
 * another type. */
struct slice gateway_record_member(struct slice o, enum report_member m);

#endif
