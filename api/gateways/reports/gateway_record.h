/* For api/gateways/ only: a gateway's report as it is stored, the value of the key
 * GATEWAY_PREFIX NAME: the object that GET /v1/routes/gateways shows, without what its reader works
 * out, name and state. What is no report there is passed over. */
#ifndef API_GATEWAYS_GATEWAY_RECORD_H_
#define API_GATEWAYS_GATEWAY_RECORD_H_

#include "api/gateways/reports/gateway_report.h"
#include "base/text/json.h"
#include "registry/routes/route.h"
#include "registry/routes/route_json.h"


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
#define REPORT_EACH_INDEX "EachIndex" /* stores X-Rollcall-Each-Index, and is not shown */
#define REPORT_INSTANCES "Instances"  /* likewise X-Rollcall-Instances */
/* These are not shown either. Without them, the key's ModifyIndex applies. */
#define REPORT_SEEN_INDEX "SeenIndex"       /* of the gateway's last report */
#define REPORT_WAITING_INDEX "WaitingIndex" /* of its first report of the change that waits */
/* The indexes of the two versions that a polling Envoy has confirmed; not shown. */
#define REPORT_ROUTES_INDEX "RoutesIndex"
#define REPORT_CLUSTERS_INDEX "ClustersIndex"

struct polled_indexes {
    uint64_t routes, clusters;
};

/* Views of the key and its value. */
struct gateway_record {
    struct slice name;
    struct slice raw[REPORT_MEMBERS]; /* as JSON; empty: null, or absent */
    int64_t seen_ns;
    uint64_t seen_index, waiting_index;
    int64_t age_ms; /* of the report; see gateway_record_measure() */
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

/* False: the key holds no report. */
bool gateway_record_read(const struct reg_kv *e, struct gateway_record *out);
/* Sets the age of the report (registry/core/age.h). @now_ns is the wall clock. */
void gateway_record_measure(struct reg_reader *rd, struct gateway_record *p, int64_t now_ns);
/* Returns how long the gateway has delayed a change, or 0. */
int64_t gateway_record_waiting_ms(struct reg_reader *rd,
                                  const struct gateway_record *p,
                                  int64_t now_ns);
/* The next one that counts at @now_ns. @it: of the keys with the prefix; *@seen begins with 0, and
 * bounds how many are looked at. */
bool gateway_record_next(struct reg_iter *it,
                         unsigned *seen,
                         int64_t now_ns,
                         struct gateway_record *out);
bool gateway_record_forgotten(const struct gateway_record *p);
/* Returns the index of the routes that the gateway runs, or 0. */
uint64_t gateway_record_index(const struct gateway_record *p);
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
/* Its members, in the open object. */
void gateway_record_members(struct json *j, const struct gateway_record *p);
/* The member @m of the object @o, such as one of raw[] that is an object itself; empty: there is
 * none, or of another type. */
struct slice gateway_record_member(struct slice o, enum report_member m);
/* The date that a raw member is. */
bool gateway_record_date(struct slice raw, int64_t *ns);

#endif
