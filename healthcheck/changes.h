/* Records which parts of the store have changed, and paces their reading. Probe thread only. */
#ifndef HEALTHCHECK_CHANGES_H_
#define HEALTHCHECK_CHANGES_H_

#include "healthcheck/probes/schedule.h"
#include "registry/query/query.h"

enum hc_topic {
    HC_TOPIC_CHECKS, /* the checks of this node */
    HC_TOPIC_SESSIONS,
    HC_TOPIC_EXTERNAL, /* external checks, and the servers that share them */
    HC_TOPIC_ALIASES   /* the sources of alias checks */
};

struct hc_changes;

/* Marks a topic whenever a watch key is touched. All members are private. */
struct hc_subscription {
    struct reg_sub sub;
    struct hc_changes *changes;
    enum hc_topic topic;
};

/* All members are private. */
struct hc_changes {
    struct reg_reader *reader;
    struct hc_schedule *schedule;
    unsigned topics; /* one bit for each marked topic */
    struct hc_timer timer;
    uint64_t next_read_ns;
    bool is_stopped;
    struct hc_subscription checks;
    struct hc_subscription statuses;
    struct hc_subscription sessions;
    struct hc_subscription nodes;
    struct hc_subscription servers;
};

struct hc_changes_options {
    struct reg_reader *reader;
    struct hc_schedule *schedule;
    struct slice node;
    bool is_client_agent;
    bool probes_external_nodes;
    void (*read)(struct hc_timer *timer, uint64_t now_ns); /* reads the marked topics */
};

/* Subscribes to the store, and marks all topics for a first reading. Returns 0, or E_NOMEM and
 * keeps nothing. */
int hc_changes_open(struct hc_changes *changes, const struct hc_changes_options *options);
/* Cancels the next reading, and schedules no further one. */
void hc_changes_stop(struct hc_changes *changes);
void hc_changes_close(struct hc_changes *changes);

/* Marks @topic, and schedules a reading. */
void hc_changes_mark(struct hc_changes *changes, enum hc_topic topic);
bool hc_changes_has(const struct hc_changes *changes, enum hc_topic topic);
bool hc_changes_has_any(const struct hc_changes *changes);
/* Returns true if @topic was marked, and removes the mark. */
bool hc_changes_take(struct hc_changes *changes, enum hc_topic topic);
/* Reports a reading from @started_ns until now, which determines the pause before the next one. */
void hc_changes_were_read(struct hc_changes *changes, uint64_t started_ns);

/* Reports that a status proposal of this process was applied at the registry index @index. */
void hc_changes_status_applied(struct hc_changes *changes, uint64_t index);

#endif
