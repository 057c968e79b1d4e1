/* A whole cluster in one process, on a clock, a network and disks that are made of memory; for
 * tests/sim/ only.
 *
 * Everything that happens is an event of one queue, and everything random comes from one seed: the
 * same seed is the same run. Real are the consensus library, the guard, the entry map, the wire
 * encoding of messages, the read index and the steward; the rest is modelled after what raft/ does.
 * Memory that the library takes for a server is freed as a whole when the server dies.
 *
 * A violated invariant prints a sentence and ends the process with SIM_VIOLATED. */
#ifndef SIM_SIM_H_
#define SIM_SIM_H_

#include <setjmp.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/param.h>

#include "base/list.h"
#include "base/rand.h"
#include "base/slice.h"
#include "healthcheck/lease.h"
#include "raft/admission/election.h"
#include "raft/guard/guard.h"
#include "raft/log/compat.h"
#include "raft/log/entrymap.h"
#include "raft/membership/forming.h"
#include "raft/proposer.h"
#include "raft/readindex.h"
#include "raft/stall.h"

enum {
    SERVERS_MAX = 10, /* in the life of a cluster, those that come later included */
    KEYS = 8,
    SESSIONS = 3,
    QUEUE_MAX = 16, /* commands that wait at a leader */
    ELECTION_MS = 500,
    HEARTBEAT_MS = 100,
    CONFIGURATION_MAX = SERVERS_MAX,
    SIM_VIOLATED = 3
};
#define MS UINT64_C(1000) /* the clock counts microseconds */
#define SECOND (1000 * MS)

/* ---- world.c: the clock and what is to come ---- */

struct server;

/* Embed it. run() is its last use: it frees the embedder. @alive: the server that it was for still
 * lives the life in which it was planned (always true without a server). */
struct event {
    uint64_t at;
    uint64_t seq;
    struct server *server;
    unsigned life;
    void (*run)(struct event *e, bool alive);
};

/* What is switched on in this run; a bit of `faults`. */
enum fault {
    FAULT_CRASH,
    FAULT_POWER, /* everything that was not synced is at stake, the state machine's store too */
    FAULT_CRASH_IN_IO,
    FAULT_PAUSE,
    FAULT_CUT,
    FAULT_RESET,
    FAULT_LATENCY,
    FAULT_SLOW_DISK,
    FAULT_BAD_DISK,
    FAULT_TRANSFER,
    FAULT_MEMBERS,
    FAULTS
};

/* Rules of the guard that can be taken away; a bit of `without`. */
enum rule {
    RULE_S1,
    RULE_S2,
    RULE_S3,
    RULE_S4,
    RULE_S5,
    RULE_S7,
    RULE_S14,
    RULE_S16,
    RULE_L2,
    RULE_L3,
    RULE_L11,
    RULE_ALL,
    /* Not the guard's; they matter with --sessions: */
    RULE_TERM,  /* a leader's decision is valid only in its term */
    RULE_STALL, /* a stall of the leader extends the leases */
    RULE_HOLD,  /* a command waits no longer than the hold timeout */
    RULE_ADMISSION, /* with --disasters: servers compare their histories */
    RULE_ELECTION,  /* with --reverts: no vote for a candidate that lacks newer data */
    RULES
};

/* What a run adds to the ordinary faults. Each has its file. */
enum mode { MODE_ORDINARY, MODE_SESSIONS, MODE_DISASTERS, MODE_REVERTS, MODE_PARTIAL, MODES };

struct world {
    uint64_t seed;
    uint64_t now; /* microseconds */
    struct rng rng;
    bool trace;
    unsigned without; /* bits of enum rule */
    unsigned faults;  /* bits of enum fault */
    bool sessions;    /* sessions.c runs, too */
    bool disasters;   /* disasters.c or reverts.c runs, too */
    bool forked;      /* one of their events has happened */
    bool partial;     /* partial.c runs, too */
    bool healing;     /* no faults any more */
    jmp_buf died;     /* where a server goes that ends in the middle of something */
    struct server *running;
    unsigned n_servers;
    struct server *servers[SERVERS_MAX];
    /* Counts for the summary: that something happened at all. */
    unsigned acked, reads, elections, crashes, installs, changes, transfers, lost, renewed, expired;
    unsigned diverged;
};
extern struct world w;

void world_init(uint64_t seed, bool trace, unsigned without);
/* Let @e happen after @delay, to @s (may be NULL). */
void plan(struct event *e,
          struct server *s,
          uint64_t delay,
          void (*run)(struct event *e, bool alive));
/* The next event, at or before @until; false when there is none, and the clock stands at @until. */
bool world_step(uint64_t until);
void world_run(uint64_t duration);
uint64_t below(uint64_t n); /* uniform in [0, n) */
uint64_t between(uint64_t from, uint64_t to);
bool chance(unsigned percent);
bool one_in(unsigned n);
bool without(enum rule r);
bool fault(enum fault f);
void *must(void *p);
void trace(const struct server *s, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* An invariant is broken. */
void violated(const char *fmt, ...) __attribute__((format(printf, 1, 2), noreturn));

/* ---- kv.c: the state machine ---- */

enum command_kind {
    SET,
    COMPARE_AND_SET,
    APPEND,
    REGISTER_COMMANDS,
    /* `key` is the slot of a session, and `value` is its id. */
    SESSION_CREATE = REGISTER_COMMANDS,
    SESSION_DESTROY,
    LOCK_ACQUIRE
};

struct command {
    uint64_t id;  /* of the command; never twice */
    uint8_t what; /* enum command_kind */
    uint8_t key;
    uint8_t pad[6];
    uint64_t value;
    uint64_t expect;
};
struct kv {
    uint64_t applied; /* index of the last command in it */
    uint64_t term;
    uint64_t chain; /* hash of all commands and their places */
    uint64_t last;  /* id of the last command */
    uint64_t value[KEYS];
    uint64_t session[SESSIONS]; /* id of the command that created it; 0: none */
    uint64_t holder;            /* the session that holds the lock; 0: none */
};
void kv_apply(struct kv *kv, uint64_t index, uint64_t term, const void *data, size_t len);
struct command kv_command(uint64_t id);
struct command kv_session_command(enum command_kind kind, unsigned slot, uint64_t session);

/* ---- disk.c ---- */

struct stored {
    raft_term term;
    unsigned short type;
    uint32_t len;
    unsigned char *data;
    uint64_t chain; /* of the log up to here, see check_append() */
};
struct stored_log {
    raft_index first;
    size_t n;
    size_t cap;
    struct stored *entries;
};
struct stored_server {
    raft_id id;
    int role;
};
struct stored_snapshot {
    raft_index index; /* 0: none */
    raft_term term;
    raft_index first; /* of the log behind it */
    raft_index configuration_index;
    unsigned n;
    struct stored_server servers[CONFIGURATION_MAX];
    uint64_t token; /* the last command in it */
};

struct disk {
    /* Durable. */
    raft_term term;
    raft_id vote;
    struct stored_log log;
    struct stored_snapshot snapshot;
    struct lineage lineage;
    struct kv checkpoint;
    struct kv fetched; /* a copy of another server's state, not in use yet */
    struct kv live;    /* survives the process, not a loss of power */
    /* On its way. */
    struct list pending;
    struct list syncing;
    /* Ill. */
    uint64_t latency; /* of a sync, typical, microseconds */
    uint64_t slow_until;
    uint64_t stalled_since; /* no write completes between these two times */
    uint64_t stalled_until;
    uint64_t stalls_at_change_until; /* a leader's barrier or configuration starts this stall */
    bool fail_next_sync;
    bool fail_next_vote;
};
void disk_init(struct disk *d);
void disk_append(struct server *s,
                 struct raft_io_append *req,
                 const struct raft_entry *entries,
                 unsigned n);
/* Copies the durable contents of @from. */
void disk_copy(struct disk *to, const struct disk *from);
void disk_append_offline(struct disk *d, const struct stored *entry);
void disk_truncate(struct server *s, raft_index index);
/* Store @snapshot behind what was written before; @discard the log. */
void disk_put(struct server *s,
              struct raft_io_snapshot_put *req,
              const struct stored_snapshot *snapshot,
              bool discard);
/* What is left: a prefix of what was on its way. */
void disk_crash(struct server *s, bool power);
/* The term and hash of @index are there for good. */
bool disk_has(const struct disk *d, raft_index index, uint64_t chain);

/* ---- net.c ---- */

enum packet_kind { PACKET_RAFT, PACKET_ASK, PACKET_ANSWER, PACKET_STATUS };

void net_init(void);
/* Queue a packet on the connection to @to; @bytes is taken over (malloc()ed). False: there is no
 * connection. */
bool net_send(struct server *from, unsigned to, enum packet_kind kind, char *bytes, size_t len);
void net_cut(unsigned from, unsigned to, bool cut);
bool net_is_cut(unsigned from, unsigned to);
void net_reset(unsigned from, unsigned to);
/* Both directions of all connections of @server: it died. */
void net_server_died(unsigned server);
void net_latency(unsigned from, unsigned to, uint64_t typical);
/* Delays the first connection from @from to @to after the next start of @to. */
void net_connect_late(unsigned from, unsigned to, uint64_t delay);
void net_server_started(unsigned server);
void net_heal(void);

/* ---- server.c, io.c: one server ---- */

struct server_status {
    uint64_t term;
    uint64_t last_index;
    bool leaving;
};

/* A log as its owner sees it, synced or not. */
struct known_entry {
    raft_term term;
    uint64_t chain;
};

/* A command of sessions.c that waits in a server. */
struct pending {
    struct reg_proposal proposal;
    struct command command;
    uint64_t sent_at; /* when it was first submitted, to any server */
    bool used;
};

struct server_sessions {
    struct pending pending[QUEUE_MAX];
    struct proposer proposer;
    struct stall_detector stalls;
    uint64_t led_term;    /* the term in which it leads, as the core last published it; or 0 */
    uint64_t leases_term; /* the same, as the health checker last saw it */
    struct hc_schedule schedule;
    struct hc_leases leases;
};

struct server {
    raft_id id; /* its place + 1 */
    char address[24];
    struct disk disk;
    bool up;
    bool gone;    /* for good, its disk too */
    bool leaving; /* it says so */
    bool diverged; /* it has exited for that reason, and does not start again */
    bool founder; /* begins with the first configuration */
    bool is_previous_release; /* it lacks the rules of raft/admission/election.h */
    unsigned life;
    uint64_t asleep_until; /* the core does not run until then */
    uint64_t paused_until; /* nor does any other thread */
    uint64_t start_at;  /* when it is not up */
    int64_t skew_ppm;   /* of its clock */
    struct list memory; /* what the library took */
    /* Of one life: */
    struct raft raft;
    struct raft_io io;
    struct raft_fsm fsm;
    struct guard guard;
    raft_io_tick_cb tick;
    raft_io_recv_cb recv;
    raft_io_recv_cb library_recv; /* see unguard.c */
    raft_io_tick_cb library_tick;
    raft_id true_vote;
    bool vote_hidden;
    raft_index true_uncommitted;
    raft_index true_commit;
    struct entrymap entries;
    struct known_entry *known; /* by index; sound from entries.first - 1 to entries.next - 1 */
    size_t known_cap;
    struct raft_message held; /* an InstallSnapshot whose state is being copied; type 0: none */
    uint64_t held_token;
    unsigned copying; /* number of the copy under way */
    /* Commands and reads. */
    struct command queue[QUEUE_MAX];
    unsigned n_queue;
    bool in_flight;
    struct readindex reads;
    struct list waiting; /* reads that wait for the state machine */
    struct list all_reads;
    uint64_t voters[CONFIGURATION_MAX];
    struct server_sessions sessions;
    /* As steward. */
    struct raft_change change;
    struct raft_transfer transfer;
    bool changing;
    bool transferring;
    uint64_t led_since_ms;
    raft_term led_term;
    struct server_status status[SERVERS_MAX];
    uint64_t heard_ms[SERVERS_MAX];
    bool alive[SERVERS_MAX];
    uint64_t since_ms[SERVERS_MAX];
    /* admission.c */
    struct lineage base;
    struct peer_report report;
    struct peer_report *published; /* NULL: outdated */
    const struct peer_report *reports[SERVERS_MAX];
    uint64_t reported_ms[SERVERS_MAX];
    uint64_t started_ms;
    uint64_t quorum_ms;
    uint64_t overruled_since_ms;
    bool abstains;
    /* What the checks saw last. */
    int seen_state;
    raft_term seen_term;
    raft_index seen_commit;
};

struct server *server_add(bool founder);
void server_start(struct server *s);
/* End its life, as a process that is killed, or with the power. */
void server_die(struct server *s, bool power);
/* Inside of it: end its life now. */
void server_end(const char *why) __attribute__((noreturn));
/* Run @e in @s; ends its life when it says so. */
void server_run(struct server *s, struct event *e);
void server_receive(struct server *s,
                    unsigned from,
                    enum packet_kind kind,
                    const char *bytes,
                    size_t len);
uint64_t server_ms(const struct server *s); /* its clock */
unsigned server_place(const struct server *s);
bool server_leads(const struct server *s); /* and may serve */
raft_index server_applied(const struct server *s);
struct server *leader_now(void); /* of the highest term; NULL */
void servers_show(void);         /* in the trace */
void io_init(struct server *s);
/* Forget the library's memory of @s. */
void memory_init(void);
void memory_drop(struct server *s);
void install_hold(struct server *s, struct raft_message *m);
void install_forget(struct server *s);
void known_set(struct server *s, raft_index index, raft_term term, uint64_t chain);
/* unguard.c: the guard's rules taken away; with none taken away they just pass on. */
void unguard(struct server *s); /* after raft_start() */
void low_started(struct server *s);
void low_tick(struct server *s);
void low_recv(struct server *s, struct raft_message *m);
void low_appended(struct server *s, struct raft_io_append *req, int status);

/* ---- client.c, reads.c, member.c, faults.c, check.c ---- */

void clients_start(void);
void clients_pump(struct server *s); /* after each event */
/* Propose where somebody believes the leader is; false when nobody is believed to lead. */
bool client_write(void);
/* Appends @c to the log of the leader @s, which has no entry in flight. */
void clients_propose(struct server *s, const struct command *c);
uint64_t clients_next_id(void);
void reads_init(struct server *s);
void reads_start(struct server *s);
void reads_step(struct server *s); /* after each event */
void reads_died(struct server *s);
void reads_packet(struct server *s, unsigned from, enum packet_kind kind, const char *p, size_t n);

void member_tick(struct server *s);
void member_status(struct server *s, unsigned from, const char *p, size_t n);
void member_transfer(struct server *s);
void member_transfer_to(struct server *s, raft_id id); /* 0: libraft chooses */
const struct raft_server *member_of(const struct server *s, raft_id id); /* NULL */

void faults_start(uint64_t until);
void faults_heal(void);
void faults_isolate(const struct server *s, uint64_t duration);

/* admission.c */
const struct kv *newest_state(const struct disk *d);
void admit_load(struct server *s);
const struct peer_report *admit_publish(struct server *s);
/* Returns true if @s accepts a packet that follows this @report. */
bool admit_packet(struct server *s, unsigned from, const struct peer_report *report);
/* Stores the lineage of @source up to the given entry. */
void admit_set_base(struct server *s, const struct server *source, uint64_t index, uint64_t term);
/* Returns true if libraft may receive @m. */
bool admit_message(struct server *s, struct raft_message *m);
void admit_check_leader(struct server *s); /* after each event */
void admit_tick(struct server *s);

/* disasters.c */
void disasters_start(void);
void disasters_check_apply(uint64_t previous_id, const struct kv *state);
void disasters_check_successor(const struct kv *old, const struct kv *new);
/* Follows the manual until there is a leader that admits all servers. */
void disasters_repair(void);
bool disasters_have_converged(const struct server *leader);
void disasters_on_transfer(struct server *s); /* before it installs a snapshot */
void disasters_recover_alone(struct server *s);

/* reverts.c, partial.c: each finish() replaces the healing at the end of the ordinary faults. */
void reverts_start(void);
/* Returns false if the servers wait for the operator to restore a snapshot into a new cluster. */
bool reverts_finish(void);
void partial_finish(void);

/* rare_states.c, which describes each state */
enum rare_state {
    RARE_REUSED_TERM,
    RARE_COMMITTED_CONFLICT,
    RARE_LEADER_CONFLICT,
    RARE_RECOVERY_REFUSED,
    RARE_RECOVERY_IGNORED,
    RARE_RECOVERY_AWAITED,
    RARE_EXIT_MORE_RECOVERIES,
    RARE_EXIT_EQUAL_RECOVERIES,
    RARE_EXIT_FEWER_RECOVERIES,
    RARE_VOTE_DURING_TRANSFER,
    RARE_LEADER_DURING_TRANSFER,
    RARE_LACKS_COMMITTED,
    RARE_USED_TERM,
    RARE_SHORTER_LOG,
    RARE_UNHEARD_VOTER,
    RARE_EMPTY_MAJORITY,
    RARE_NEWEST_IN_TRANSFER,
    RARE_STATES
};
void rare_states_init(void); /* before the first fork() */
void rare_state_reached(enum rare_state state);
/* Prints the counts of the states of @mode, and returns the number that no run has reached. */
unsigned rare_states_report(enum mode mode);

/* sessions.c */
void sessions_start(void);
void sessions_init(struct server *s);
void sessions_died(struct server *s);
void sessions_step(struct server *s);     /* after each event */
void sessions_check(const struct kv *kv); /* after each applied command */
bool sessions_all_expired(void);

void check_init(void);
/* The hash of the log of @s up to @index, which was appended just now. */
uint64_t check_append(struct server *s,
                      raft_index index,
                      raft_term term,
                      unsigned type,
                      const void *data,
                      size_t len);
/* The hash of the log up to @index, which somebody has had; its term there is @term. */
uint64_t check_chain(raft_index index, raft_term term);
void check_state(const struct kv *kv, const char *what);
/* Checks that a log that ends at @last lacks a committed entry. */
void check_lacks_committed(struct log_position last);
void check_acked(const struct server *s, raft_index index, uint64_t id);
void check_read(const struct server *s, uint64_t floor);
uint64_t check_floor(void); /* what a read that begins now must see */
raft_index check_last_acked(void);
void check_server(struct server *s); /* after each event */
void check_commits(const struct server *s); /* also after an event that ends the server */
void check_end(const struct server *leader);

#endif
