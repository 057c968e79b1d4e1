/* The reports of `rollcall snapshot agent`, from which the servers learn that its backups fail or
 * have stopped.
 *
 * api/endpoints/job_report.h stores them. A report never expires, because a dead agent must stay
 * visible. Deleting the key retires the agent. */
#ifndef API_SNAPSHOT_AGENT_REPORT_H_
#define API_SNAPSHOT_AGENT_REPORT_H_

#include "api/endpoints/job_report.h"
#include "registry/kv/reserved_keys.h"

enum { SNAPSHOT_AGENTS_MAX = 64, SNAPSHOT_AGENT_NAME_MAX = 80, SNAPSHOT_AGENT_TEXT_SIZE = 256 };

struct snapshot_agent_report {
    struct slice key, name; /* valid in the read transaction */
    char host[SNAPSHOT_AGENT_TEXT_SIZE];
    char path[SNAPSHOT_AGENT_TEXT_SIZE];
    char file[SNAPSHOT_AGENT_TEXT_SIZE];  /* the newest snapshot in @path; "": none is known */
    char error[SNAPSHOT_AGENT_TEXT_SIZE]; /* of the last attempt; "": it has succeeded */
    int64_t interval_ms;
    /* The last success, or else the first report. */
    int64_t since_ns;
    uint64_t since_index;
    int64_t age_ms;
};

extern const struct job_kind snapshot_agent_jobs;

/* Returns 0 if @name is a valid name of an agent, and otherwise E_INVAL. @e may be NULL. */
int snapshot_agent_name_check(struct slice name, struct errmsg *e);

/* Decodes @stored, a report of the kind snapshot_agent_jobs. */
void snapshot_agent_report_decode(struct reg_reader *reader,
                                  const struct job_report *stored,
                                  struct snapshot_agent_report *out);
/* Appends the value for @report. A since_index of 0 stands for the index of this write. */
void snapshot_agent_report_encode(struct buf *out, const struct snapshot_agent_report *report);

/* Calls @each for every valid report. @reader has an open transaction. */
void snapshot_agent_reports_each(struct reg_reader *reader,
                                 void (*each)(void *arg,
                                              const struct snapshot_agent_report *report),
                                 void *arg);

/* Returns true if the next snapshot is so late that the agent has probably stopped. */
bool snapshot_agent_is_overdue(const struct snapshot_agent_report *report);

/* PUT x/snapshot-agents/NAME */
void snapshot_agent_put(struct api_req *r);

#endif
