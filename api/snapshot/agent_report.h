/* The reports of `rollcall snapshot agent`, from which the servers learn that its backups fail or
 * have stopped.
 *
 * Like the report of a gateway, a report is a JSON object in a key, SNAPSHOT_AGENT_PREFIX NAME. Any
 * writer can store any value there, so an invalid report counts as missing. A report never expires,
 * because a dead agent must stay visible. Deleting the key retires the agent. */
#ifndef API_SNAPSHOT_AGENT_REPORT_H_
#define API_SNAPSHOT_AGENT_REPORT_H_

#include "api/http/endpoint.h"
#include "registry/kv/reserved_keys.h"

enum { SNAPSHOT_AGENTS_MAX = 64, SNAPSHOT_AGENT_NAME_MAX = 80, SNAPSHOT_AGENT_TEXT_SIZE = 256 };

struct snapshot_agent_report {
    struct slice key, name; /* valid in the read transaction */
    uint64_t modify_index;
    char host[SNAPSHOT_AGENT_TEXT_SIZE];
    char path[SNAPSHOT_AGENT_TEXT_SIZE];
    char file[SNAPSHOT_AGENT_TEXT_SIZE];  /* the newest snapshot in @path; "": none is known */
    char error[SNAPSHOT_AGENT_TEXT_SIZE]; /* of the last attempt; "": it has succeeded */
    int64_t interval_ms;
    /* The last success, or else the first report. */
    int64_t since_ns;
    uint64_t since_index;
};

/* Returns 0 if @name is a valid name of an agent, and otherwise E_INVAL. @e may be NULL. */
int snapshot_agent_name_check(struct slice name, struct errmsg *e);

/* Reads the report in @entry, whose key has the prefix. Returns false if it is invalid. */
bool snapshot_agent_report_read(struct reg_reader *reader,
                                const struct reg_kv *entry,
                                struct snapshot_agent_report *out);
/* Appends the value for @report. A since_index of 0 stands for the index of this write. */
void snapshot_agent_report_encode(struct buf *out, const struct snapshot_agent_report *report);

/* Calls @each for every valid report. @reader has an open transaction. */
void snapshot_agent_reports_each(struct reg_reader *reader,
                                 void (*each)(void *arg,
                                              const struct snapshot_agent_report *report),
                                 void *arg);

/* Returns true if the next snapshot is so late that the agent has probably stopped. */
bool snapshot_agent_is_overdue(struct reg_reader *reader,
                               const struct snapshot_agent_report *report);

/* PUT x/snapshot-agents/NAME */
void snapshot_agent_put(struct api_req *r);

#endif
