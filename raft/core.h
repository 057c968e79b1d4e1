/* The core's inside: one struct, and the files that share it. For raft/ only. Core thread only, but
 * for what is said to be shared or for any thread: core_step() and the core_on_*() functions,
 * through which events get here, assert it.
 *
 *     repl_uv.c    start and stop
 *     core_uv.c    the loop: what wakes it, what it does then
 *     propose.c    commands: entries in flight, waiting for a leader, forwarding, remote ones
 *     vetting.c    what other servers want to have in the log
 *     reads.c      the read barrier: lease, read-index rounds, questions to the leader
 *     calls.c      the table of calls between servers
 *     renew.c      renewals of sessions and reports of TTL checks that another server keeps
 *     ping.c       contact with the leader, without which heartbeats are refused
 *     relay.c      calls between followers through the leader
 *     begin.c      how a cluster begins
 *     members.c    servers taken in and out, leadership given away
 *     admin.c      what operators ask
 *     keys.c       the join secrets of all servers
 *     install.c    a state that is received, and streams that are sent
 *     view.c       what other threads may know: repl_info(), the cluster view
 *     status.c     the term and the stalls of the core, for threads that propose commands
 *     freshness.c  the age of the store, for stale reads
 *     disk.c       nearly full disks
 *     problem_exchange.c  the problems of the other servers
 *     retire.c     this server is about to stop
 *
 * After each event everything that may have become possible is tried, in core_step(). */
#ifndef RAFT_CORE_H_
#define RAFT_CORE_H_

#include <pthread.h>
#include <stdatomic.h>

#include <uv.h>

#include "base/mailbox.h"
#include "base/owner.h"
#include "base/rand.h"
#include "raft/calls.h"
#include "raft/contact.h"
#include "raft/election_watch.h"
#include "raft/erasure.h"
#include "raft/guard/guard.h"
#include "raft/link_checks.h"
#include "raft/log/io_uv.h"
#include "raft/machine.h"
#include "raft/membership/admission.h"
#include "raft/membership/forming.h"
#include "raft/membership/keyring_sync.h"
#include "raft/membership/saved_addresses.h"
#include "raft/membership/upgrade.h"
#include "raft/net/peers_uv.h"
#include "raft/net/state_stream.h"
#include "raft/passing.h"
#include "raft/proposer.h"
#include "raft/readindex.h"
#include "raft/repl.h"
#include "raft/stall.h"
#include "raft/trim.h"

enum {
    CORE_BEAT_MS = 50,     /* core_step() runs this often even when nothing happens */
    CORE_CALL_MS = 10000,  /* a forwarded command without an answer is unknown after this */
    CORE_ASK_MS = 2000,    /* questions that may be repeated */
    CORE_FORWARDS_MAX = 8, /* calls with commands under way at once */
    CORE_READ_BARRIERS_MAX = 65536, /* reads that wait for a leader, and as many admin requests */
    CORE_STEWARD_MS = 500,          /* the leader looks after the servers this often */
    CORE_DISMISSED_MAX = 16,        /* servers; beyond it the oldest may come back earlier */
    CORE_DISMISSED_MS = 60000       /* as with Consul, whose leader looks once a minute */
};

/* The entry in flight, which is proposed and not applied yet: at most one (L1, C1). */
struct flight {
    struct raft_apply req;
    struct proposer_batch batch; /* its proposals move to the state machine with the entry */
    bool busy;
    uint64_t began_ns;
};

/* The series of a thread's load, and its previous sample. */
struct saturation {
    unsigned id;
    uint64_t sampled_ns, idle_ns;
};

/* Series, by base/log/metrics.h. */
struct repl_metrics {
    unsigned apply, commands, commit_time, leader, follower, forwarded, turn;
    unsigned candidate, last_contact, install;
    struct saturation core_saturation, fsm_saturation;
    bool was_candidate, was_in_pre_vote; /* at the previous step */
    uint64_t election_ms;                /* the start of the election timer at that step */
};

struct propose {
    struct queue in;         /* from any thread */
    struct proposer waiting; /* for the flight, or for a leader */
    struct flight flight;
    struct queue remote;      /* replies to what other servers forwarded to us */
    struct list applied;      /* committed by the leader, not yet applied here: struct forward */
    unsigned forwards;        /* calls under way */
    uint64_t calls;           /* sent since the start */
    uint64_t retry_ms;        /* no forwarding before this */
    uint64_t gather_ms;       /* nor before this, unless the last call has returned */
    bool leader_is_slow;      /* the last call took too long for commands to wait for one */
    uint64_t scan_ms;         /* when all waiting proposals are next checked for staleness */
    struct reg_proposal sweep; /* so that rows are swept while nobody writes */
    bool sweep_busy;
    struct election_watch elections;
    struct reg_proposal election_report;
    struct passing passing;
    uint64_t entries; /* proposed since start */
    uint64_t commands;
};

struct status {
    uint64_t goal_index; /* the commit index at @goal_ms, which the store has to reach */
    uint64_t goal_ms;
    /* Shared, under the lock. Only the core writes. */
    pthread_mutex_t lock;
    struct stall_detector stalls;
    struct contact contact;
    enum reg_contact_cause cause;
    uint64_t term;
    bool leads;
    bool lags;
};

struct freshness {
    uint64_t goal_index; /* the commit index at @goal_ms, the time of a contact with the leader */
    uint64_t goal_ms;
    atomic_uint_fast64_t confirmed_ms; /* shared: the latest goal that was reached; 0: none */
    atomic_bool has_leader;            /* shared */
};

struct disk {
    bool low;             /* nearly full */
    uint64_t check_ms;    /* time of the next measurement */
    uint64_t transfer_ms; /* earliest time of the next leadership transfer */
};

struct clock_offset {
    double samples_s[PEERS_MAX]; /* of this round, in the order of their absolute values */
    unsigned n_samples;
    unsigned n_pending; /* calls of this round */
    uint64_t round_ms;  /* time of the next round */
    unsigned metric;
};

struct problem_exchange {
    uint64_t step_ms; /* time of the next step */
    struct problem_peer {
        uint64_t raft_id;
        uint64_t call_ms;     /* time of the next call */
        uint64_t response_ms; /* 0: it has not responded */
        bool has_backups;
    } peers[PEERS_MAX]; /* in the order of peers_at() */
};

struct certificates {
    bool expired;      /* the chain for connections between servers */
    uint64_t check_ms; /* time of the next check */
};

struct own_keys {
    bool asking;
    uint64_t asked;  /* the leader that was asked last */
    uint64_t due_ms; /* it is asked again, or a key is tried to be made again */
};

struct vetting {
    struct reg_decoded *room; /* NULL: not needed yet */
    unsigned refused;         /* since the log told last */
    uint64_t log_ms;          /* when it may tell again */
};

struct reads {
    struct queue in;     /* from any thread: struct reg_read_barrier_req */
    struct list waiting; /* for a leader: struct read_wait */
    struct list applied; /* may be answered when their index is applied here */
    unsigned count;      /* in both lists, in rounds and in calls */
    struct readindex rounds;
    bool asking[2]; /* a question is on its way to the leader: default, consistent */
    uint64_t retry_ms;
    atomic_uint_fast64_t lease_ms; /* shared: clock_mono_ms() until which we may serve */
    atomic_bool sole;              /* shared: the only voter, and it leads */
    atomic_bool standalone;        /* shared: sole, and no other server can be ahead of the store */
    /* Since the start the store has caught up, so that it may answer stale reads: */
    atomic_bool filled;  /* shared */
    uint64_t fill_index; /* it has when this is applied; 0: the leader has not told yet */
    uint64_t old_ms;     /* or at this time, if there is no leader then; 0: never */
};

struct ping {
    uint64_t sent_ms; /* of the latest ping */
    uint64_t term;    /* status_term() at the previous step */
    bool unavailable; /* see struct reg_server */
    bool logged;      /* the log says that heartbeats are refused */
};

struct remote_probes {
    struct reg_remote_prober prober;         /* any thread */
    struct reg_remote_prober *_Atomic local; /* runs the queries of other servers; may be NULL */
    atomic_bool closed;                      /* any thread */
    struct list calls;                       /* struct outgoing_call whose sender still waits */
    struct remote_load {
        uint64_t raft_id;
        unsigned n_calls; /* 0: this entry is free */
    } loads[PEERS_MAX];
};

struct lookup_merge {
    struct queue in;                /* struct reg_reply, from any thread */
    struct lookup_round *round;     /* the merge in progress, or NULL */
    struct lookup_export *outgoing; /* the report that is being encoded, or NULL */
};

struct leader_calls {
    struct reg_leader_calls port;
    /* The lock protects the following fields. Only the core writes @leadership. */
    pthread_mutex_t lock;
    const struct reg_leader_handler *handler;
    struct reg_leadership leadership;
};

/* What the last status said, as far as it cannot wait for the next beat. */
struct told {
    uint64_t at_ms;
    uint64_t leader;
    uint64_t proposal;
    uint64_t commit_index; /* a server that connects catches up to this index before it serves */
    bool pristine;
    bool leaving;
    bool stopping;
    bool idle;
};

struct members {
    uint64_t proposal; /* forming.h; 0: none */
    uint64_t found_ms; /* since when enough servers for a bootstrap are known; 0: they are not */
    struct raft_change change;
    bool changing; /* a change of the configuration is under way */
    struct told told;
    struct reg_cluster_req *change_request; /* waits for the end of the change; may be NULL */
    struct raft_transfer transfer;
    bool transferring;
    bool draining;     /* a transfer waits until its target has our whole log */
    uint64_t drain_id; /* 0: any */
    uint64_t drain_until_ms;
    struct reg_cluster_req *transfer_request;
    struct reg_reader *reader; /* of autopilot's rules; NULL without a free slot */
    struct steward_rules rules;
    unsigned last_contact_ms; /* autopilot's threshold */
    uint64_t rules_ms;        /* when they were read */
    uint64_t steward_ms;      /* when it acts next */
    uint64_t leading_since_ms;
    struct dismissed {
        uint64_t id;
        uint64_t at_ms;
    } dismissed[CORE_DISMISSED_MAX]; /* whom operators took out: not taken in again at once, unless
                                      * they begin anew */
    unsigned next_dismissed;
    uint64_t formed_ms;   /* when the first configuration was offered last */
    atomic_bool leaving;  /* shared */
    atomic_bool stopping; /* shared; repl_retire() */
    atomic_bool spare;    /* shared: ... and the others can go on without this server */
    atomic_uint_fast64_t address_lost_ms; /* shared; repl_set_address_lost() */
    uint64_t stopping_ms;                 /* when the core noticed */
    bool serves;                          /* ready.h */
    atomic_int handover;                  /* shared: enum core_handover */
    uint64_t handed_ms;                   /* since when it is done */
};

enum core_handover { HANDOVER_NONE, HANDOVER_WANTED, HANDOVER_DONE };

struct install {
    bool busy;
    uint64_t began_ns;           /* when the message arrived */
    struct raft_message message; /* held until its state is here */
    struct snapshot_token token; /* its own */
    char address[WIRE_ADDRESS];  /* its sender's */
    pthread_t keeper;            /* makes a checkpoint of a state that is here already */
    bool keeping;
    atomic_bool kept; /* shared: the thread is done */
    int keep_status;
    struct errmsg keep_why;
    struct stream_fetch fetch;
    bool fetching;
    bool placing;   /* the state-machine thread puts it in place */
    uint64_t noted; /* the store holds this entry, the log not yet (installing.h); 0: it does */
    atomic_bool fetched; /* shared: the thread is done */
    struct stream_senders senders;
};

struct repl {
    struct reg_proposer proposer;
    atomic_uint_fast64_t log_bytes; /* its backlog(), as of the last step */
    struct reg_read_barrier read_barrier;
    struct reg_cluster cluster;
    struct reg_prober prober;
    struct reg_prober *local_prober;
    struct repl_options options;
    char *dir;
    char *address;
    char **join;
    int lock_fd;
    uv_loop_t loop;
    struct mailbox wake;
    uv_timer_t beat;
    uv_check_t check; /* with the next: how long a turn of the loop takes */
    uv_prepare_t prepare;
    uint64_t turn_ns;
    pthread_t core;
    atomic_bool stopping;
    struct owner owner; /* the core thread */
    /* Core thread only. */
    struct raft raft;
    struct guard guard;
    struct io io;
    struct machine machine;
    struct rng rng;
    struct repl_metrics metrics;
    struct peers *peers; /* NULL: alone */
    struct wire_hello self;
    bool running;        /* the library was started: there is a log, or a leader that sends one */
    bool stepping;       /* in core_step() */
    bool led;            /* what on_leader() was told last */
    uint64_t reach_ms;   /* time of the next reach_inspect() */
    uint64_t waiting_ms; /* when it says next that there is no leader; 0: there is one */
    bool closed;         /* raft_close() was called */
    struct propose propose;
    struct status status;
    struct vetting vetting;
    struct freshness freshness;
    struct disk disk;
    struct erasure erasure;
    struct trim trim;
    struct certificates certificates;
    struct clock_offset clock_offset;
    struct problem_exchange problem_exchange;
    struct link_checks link_checks;
    struct keyring_sync keyring_sync;
    struct reads reads;
    struct calls calls;
    struct list renewals; /* renew.c: heartbeats that wait for their next call */
    struct remote_probes remote_probes;
    struct lookup_merge lookups;
    struct leader_calls leader_calls;
    struct ping ping;
    uint64_t relay_inquiry_ms; /* when the leader is next asked about silent servers */
    struct members members;
    struct saved_addresses saved_addresses;
    struct install install;
    struct own_keys own_keys;
    struct upgrade upgrade;
    struct admission admission;
    uint64_t server_key_warn_ms; /* server_key.c: the time of the next warning */
    /* Shared, under the lock. */
    pthread_mutex_t lock;
    pthread_cond_t changed;
    enum { REPL_STARTING, REPL_RUNNING, REPL_FAILED } state;
    int start_error; /* the library's */
    struct repl_info info;
    struct reg_cluster_view view;
    void (*adopt_agent)(void *arg, int fd); /* repl_pass_agents() */
    void *adopt_agent_arg;
};

/* ---- core_uv.c ---- */

uint64_t core_now_ms(const struct repl *repl);
/* Any thread. */
void core_wake(void *arg);
/* Try what has become possible. Not from inside the library's calls, except through the guard. */
void core_step(struct repl *repl);
/* The library has a log, or will be sent one: let it run. 0 or the library's error. */
int core_run(struct repl *repl);
bool core_leads(const struct repl *repl); /* leader, and the barrier of its term is applied */
/* The leader's id when it is another server that can be reached; else 0. */
uint64_t core_leader(const struct repl *repl);
/* Voters of the configuration, at most FOLLOWERS_MAX. */
unsigned core_voters(const struct repl *repl, uint64_t out[FOLLOWERS_MAX]);
bool core_sole_voter(const struct repl *repl);
/* This server is about to stop, and there is no leader: no request is kept waiting for one. */
bool core_retired(struct repl *repl);

void *core_thread(void *arg);
void core_on_wake(uv_async_t *handle);
void core_on_stepped(void *arg); /* this and the next: the guard's */
void core_on_refused(void *arg, uint64_t from, const char *why);
/* Close the loop's own handles; it ends then. */
void core_close_handles(void *arg);
/* struct peers_events. */
void core_on_message(void *arg, struct raft_message *message);
void core_on_peers_changed(void *arg);
void core_on_peer_died(void *arg, uint64_t id);
void core_on_stream(void *arg, int fd, struct tls *tls, const struct wire_hello *from);

/* ---- server_key.c ---- */

void server_key_step(struct repl *repl);

/* ---- own_keys.c ---- */

void own_keys_step(struct repl *repl);
int own_keys_serve(struct repl *repl, struct incoming_call *call);

/* ---- propose.c ---- */

int propose_push(struct reg_proposer *self, struct reg_proposal *proposal); /* any thread */
uint64_t propose_backlog(struct reg_proposer *self);                        /* likewise */
void propose_init(struct repl *repl);
void propose_fini(struct repl *repl);
void propose_step(struct repl *repl);
/* The entry @index is about to be applied: machine_options.claim. */
struct list *propose_claim(void *arg, uint64_t index, unsigned *n);
void propose_call(struct repl *repl, struct peer_call *call, uint64_t from, struct slice body);
/* Everything that waits is refused. */
void propose_refuse(struct repl *repl, int status);

/* ---- status.c ---- */

void status_init(struct repl *repl);
void status_fini(struct repl *repl);
/* Records a step of the core and publishes the status. */
void status_step(struct repl *repl);
void status_read(struct reg_proposer *self, struct reg_proposer_status *out); /* any thread */
/* Returns the term of the current leader, or 0 if no leader is known. */
uint64_t status_term(struct repl *repl);
/* Returns the highest commit index that this server has heard of. */
uint64_t status_commit_index(struct repl *repl);
/* Returns true if this server leads and its store has applied all entries of earlier terms. */
bool status_leads_with_store(struct repl *repl);
/* Returns true if a call from another server may have waited through a stall of this server. */
bool status_is_draining(const struct repl *repl);
/* Returns true if a request has waited for the hold timeout since @submitted_ms. */
bool status_is_overdue(const struct repl *repl, uint64_t submitted_ms);

/* ---- freshness.c ---- */

void freshness_step(struct repl *repl);
struct reg_freshness freshness_read(struct reg_read_barrier *self); /* any thread */

/* ---- clock_offset.c ---- */

void clock_offset_init(struct repl *repl);
void clock_offset_step(struct repl *repl);
int clock_offset_serve(struct repl *repl, struct incoming_call *call);

/* ---- problem_exchange.c ---- */

void problem_exchange_step(struct repl *repl);
int problem_exchange_serve(struct repl *repl, struct incoming_call *call);
/* Sets `has_sent_problems` in @view, and adds the problems that follow from comparing servers. */
void problem_exchange_judge(struct repl *repl, struct reg_cluster_view *view);

/* ---- certificates.c ---- */

void certificates_step(struct repl *repl);
/* Adds a problem to @view if the chain of this server or of a voter has expired. Readiness is
 * not affected, so call it after ready_judge(). */
void certificates_judge(const struct repl *repl, struct reg_cluster_view *view);

/* ---- disk.c ---- */

void disk_step(struct repl *repl);
/* Sets `disks_full` of @view, and adds a problem if a voter's disk is nearly full. Readiness is not
 * affected, so call it after ready_judge(). */
void disk_judge(struct reg_cluster_view *view);

/* ---- vetting.c: no bytes of another server may end this one ---- */

/* May @command of server @from be proposed? 0; E_FULL without memory; else @out says why not. */
int vetting_command(struct repl *repl, uint64_t from, struct slice command, struct reg_result *out);
/* May the library have @message? */
bool vetting_message(struct repl *repl, const struct raft_message *message);
/* Log that something of server @from was refused. */
void vetting_refuse(struct repl *repl, uint64_t from, const char *why);

/* ---- reads.c ---- */

bool reads_open(struct reg_read_barrier *self, bool consistent);                   /* any thread */
bool reads_has_lease(struct repl *repl);                                           /* any thread */
bool reads_filled(struct reg_read_barrier *self);                                  /* any thread */
int reads_submit(struct reg_read_barrier *self, struct reg_read_barrier_req *req); /* any thread */
void reads_init(struct repl *repl);
void reads_fini(struct repl *repl);
void reads_step(struct repl *repl);
int reads_serve(struct repl *repl, struct incoming_call *call);
int reads_serve_term(struct repl *repl, struct incoming_call *call);
void reads_refuse(struct repl *repl, int status);

/* ---- renew.c ---- */

enum { REPORT_TIMEOUT_MS = 1000 }; /* of a call and of all retries; the check may move */

int renew_submit(struct reg_prober *self, struct reg_probe_req *req); /* any thread */
void renew_start(struct repl *repl, struct reg_reply *reply);
void renew_step(struct repl *repl);
int renew_serve(struct repl *repl, struct incoming_call *call);

/* ---- remote_probe.c ---- */

void remote_probe_init(struct repl *repl);
void remote_probe_start(struct repl *repl, struct reg_reply *reply);
/* Cancels the queries in flight after close(), or if the server is stopping. */
void remote_probe_step(struct repl *repl);
int remote_probe_serve(struct repl *repl, struct incoming_call *call);

/* ---- lookup_merge.c ---- */

enum { LOOKUPS_TIMEOUT_MS = 1000 };

void lookup_merge_init(struct repl *repl);
int lookup_merge_submit(struct reg_cluster *self, struct reg_reply *reply); /* any thread */
/* Starts a merge if requests wait for one. Releases them at once if the server is stopping. */
void lookup_merge_step(struct repl *repl);
int lookup_merge_serve(struct repl *repl, struct incoming_call *call);

/* ---- leader_calls.c ---- */

void leader_calls_init(struct repl *repl);
/* Publishes the leadership. Call it before calls_step(), which delivers calls to the handler. */
void leader_calls_publish(struct repl *repl);
void leader_calls_start(struct repl *repl, struct reg_reply *reply);
int leader_calls_serve(struct repl *repl, struct incoming_call *call);

/* ---- ping.c ---- */

/* Updates status.contact. Call it after reads_step(), which renews the leader's lease. */
void ping_step(struct repl *repl);

/* ---- relay.c ---- */

enum { RELAY_TIMEOUT_MAX_MS = 60000 }; /* the leader waits no longer for the target */
enum { RELAY_SILENT_MS = 750 };        /* a connection that is silent for this long is cut */

/* Returns true if call_send() has a route to @peer. */
bool relay_reaches(const struct repl *repl, const struct peer *peer);
/* Returns the id of the server with this node name if there is a route to it, and otherwise 0. */
uint64_t relay_find(const struct repl *repl, struct slice name);
/* Sends @call through the leader if the link to its target is cut. Returns false if it did not. */
bool relay_send(struct outgoing_call *call,
                struct slice body,
                void (*done)(void *call, int status, struct slice body));
/* Asks the leader about servers that have become silent. */
void relay_step(struct repl *repl);
int relay_serve(struct repl *repl, struct incoming_call *call);
int relay_serve_peer(struct repl *repl, struct incoming_call *call);

/* ---- replay.c ---- */

/* Before anything runs: bring the store to where it was shown before it was opened. */
void replay_shown(struct repl *repl);

/* ---- begin.c ---- */

/* A new directory that expects no other server becomes a cluster. 0 or the library's error. */
int begin_alone(struct repl *repl);
/* Without a log: agree with the others on a first configuration, or go on waiting. */
void begin_form_cluster(struct repl *repl);
/* With a log but no leader: hand the configuration to its members that have no log yet, now and
 * then. */
void begin_offer_configuration(struct repl *repl);
/* Learn the cluster's id from the log's configuration, if there is no note of it: a crash came
 * between the two. */
void begin_identify_cluster(struct repl *repl);
/* A leader's message has come. If this server is in no cluster, it is now in that of @from. */
void begin_adopt_cluster(struct repl *repl, uint64_t from);
int begin_serve_form(struct repl *repl, struct incoming_call *call);

/* ---- members.c ---- */

void members_init(struct repl *repl);
void members_fini(struct repl *repl);
void members_step(struct repl *repl);
/* The servers as forming.h sees them, configured ones first. Returns how many. */
unsigned members_list(struct repl *repl, struct steward_server out[FORMING_SERVERS_MAX]);
struct steward_state members_state(const struct repl *repl);
/* Begin a change of the configuration. 0: members.change_request, which may be set then, gets a
 * reply when it is over. The library's errors; RAFT_BUSY. */
int members_change(struct repl *repl, enum steward_act act, uint64_t id, const char *address);
/* An operator takes @id out: it stays out for a while, or until it begins anew. */
void members_dismiss(struct repl *repl, uint64_t id);
/* Begin to give leadership to @id, or to any for 0. 0: members.transfer_request, which may be set
 * then, gets a reply when it is over. RAFT_BUSY. */
int members_transfer(struct repl *repl, uint64_t id);
int members_code(int raft_error); /* one of ours for one of the library's */

/* Returns the Raft ID of the server that the catalog lists as @name, or 0. */
uint64_t members_stored_id(struct repl *repl, struct slice name);
/* Copies the name that the catalog has for the server @id to @name, if there is one. */
void members_stored_name(struct repl *repl, uint64_t id, char name[WIRE_NAME]);

/* ---- retire.c ---- */

/* While this server stops: look whether the others can go on without it. */
void retire_step(struct repl *repl);
/* Is there another voter that is there and stays? */
bool retire_has_successor(struct repl *repl);
/* We lead: who was stopped long ago, and said that this means to leave, has left. */
void retire_forget_gone(struct repl *repl);

/* ---- keys.c ---- */

/* Carries out @request on this server and on all live servers, and then replies. */
void keys_start(struct repl *repl, struct reg_cluster_req *request);
int keys_serve(struct repl *repl, struct incoming_call *call);

/* ---- admin.c ---- */

int admin_submit(struct reg_cluster *self, struct reg_cluster_req *request); /* any thread */
void admin_start(struct repl *repl, struct reg_reply *reply);
/* Replies to @request, which may be NULL. */
void admin_reply(struct reg_cluster_req *request, int code, const char *why);
int admin_serve(struct repl *repl, struct incoming_call *call);
int admin_serve_forget(struct repl *repl, struct incoming_call *call);
/* Marks the failed server @id as left, on this server and on all reachable servers. */
void admin_forget(struct repl *repl, uint64_t id, bool prune);

/* ---- install.c ---- */

void install_init(struct repl *repl);
/* Hold the snapshot message @message, whose content is taken over, until its state is here. */
void install_message(struct repl *repl, struct raft_message *message);
void install_step(struct repl *repl);
void install_stop(struct repl *repl);
bool install_sending(void *arg); /* machine_options.sending */

/* ---- repl_metrics.c ---- */

/* Declares the series. Call it before the loop runs. */
void repl_metrics_init(struct repl *repl);
/* Counts an election that has started since the previous step. Call it before `led` is updated. */
void repl_metrics_count_elections(struct repl *repl);
/* Samples the contact with the followers and the load of the threads. Call it at each beat. */
void repl_metrics_sample(struct repl *repl);

/* ---- view.c ---- */

void view_cluster(struct reg_cluster *self, struct reg_cluster_view *out); /* any thread */
void view_publish(struct repl *repl);
void view_rebuild(struct repl *repl); /* the cluster view: with every beat and change */
/* Rebuilds the view if the leader or the number of servers has changed. */
void view_step(struct repl *repl);
/* With every beat: while there is no leader, log now and then what this server waits for. */
void view_tell_waiting(struct repl *repl);
/* Returns the server of @view that @peer is, or NULL. A join address that has not completed a
 * handshake stands for the configured server at that address. */
const struct reg_server *view_server_of(const struct repl *repl,
                                        const struct reg_cluster_view *view,
                                        const struct peer *peer);

#endif
