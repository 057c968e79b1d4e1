/* Erases purged data from this server's Raft log, and reports the erasure on all servers.
 *
 * The store erases its own files (registry/disk/erasure.h). This module removes the log entries
 * up to the purge, and combines both results into the status that servers exchange. All functions
 * run on the core thread. */
#ifndef RAFT_ERASURE_H_
#define RAFT_ERASURE_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "raft/log/writer.h"
#include "registry/cluster.h"

struct repl;

struct erasure {
    struct writer_job job;
    bool job_busy;      /* the writer thread has the job */
    uint64_t job_index; /* the registry index of the purge that the job erases */

    /* Private. */
    uint64_t log_index; /* purges up to this registry index are erased from the log */
    uint64_t boundary;  /* the log must be trimmed to start at this entry; 0: no trim is due */
    bool trim_requested;
    uint64_t retry_ms;   /* the earliest time of the next job */
    bool no_space;       /* the disk has no space for a new segment */
    uint64_t seen_index; /* the newest purge that the compactor was woken for */
    struct reg_erasure_status status;
    struct list waiters; /* struct reg_cluster_req, oldest first */
    unsigned n_waiters;
};

void erasure_init(struct repl *repl);
/* Advance the erasure, update `status`, and reply to the waiters whose result is known. */
void erasure_step(struct repl *repl);
/* Reply to @request when no server can make further progress with its purge, or after a timeout. */
void erasure_await(struct repl *repl, struct reg_cluster_req *request);
/* Reply to all waiters. */
void erasure_release_waiters(struct repl *repl);

#endif
