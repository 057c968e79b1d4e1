/* The state of test_local_model.c, and the outcomes that its history allows. */
#ifndef TESTS_UNIT_CLUSTER_LOCAL_MODEL_H_
#define TESTS_UNIT_CLUSTER_LOCAL_MODEL_H_

#include "base/rand.h"
#include "tests/unit/cluster/local_host.h"

enum {
    HOSTS = 2,
    SERVICES = 3,
    EVENTS = 300,
    HOLD_MS = 7000, /* after this time a command no longer enters the log */
    ANY = -1        /* the history allows more than one outcome */
};

static const char *const service_ids[SERVICES] = {"a", "b", "c"};
static const char *const extra_ids[] = {"x", "y", NULL}; /* checks that move between services */
static const char *const statuses[] = {"passing", "warning", "critical"};

/* The expected value of a port (0: absent) or a status. */
struct expectation {
    int value;
    uint64_t since; /* the number of the event that decided it; earlier replies do not count */
    bool
        revocable; /* a remote deregistration, which the loss of the node or a new attempt undoes */
};

struct model {
    struct host host;
    struct expectation port[SERVICES];
    struct expectation status[SERVICES];
    struct buf backup; /* an earlier copy of the file */
    bool disk_failed;  /* the file may hold reverted changes, and lack later statuses */
};

struct request {
    struct reg_proposal proposal;
    struct expectation *expectation; /* may be NULL */
    int value;
    uint64_t event;
};

struct late_command {
    struct buf command;
    uint64_t due_ms;
};

static struct catalog catalog;
static struct model models[HOSTS];
static VECTOR(struct late_command) late;
static struct buf applied; /* the commands of the log, as buf_put_bytes() writes them */
static struct rng rng;
static uint64_t seed;
static uint64_t event;
static size_t exact_outcomes;
static bool tracing;
static char boots; /* gives each boot its own ID */

static inline unsigned pick(unsigned n)
{
    return (unsigned)rng_below(&rng, n);
}

static inline void trace(const char *what, int service, int value)
{
    if (tracing) {
        print_message("    %s %s %d\n", what, service_ids[service], value);
    }
}

/* ---- expectations ---- */

static inline void expect(struct expectation *expectation, int value)
{
    *expectation = (struct expectation){.value = value, .since = event};
}

static inline void allow_any(struct expectation *expectations)
{
    for (int i = 0; i < SERVICES; i++) {
        expect(&expectations[i], ANY);
    }
}

static inline void expect_node_loss(struct model *m)
{
    for (int i = 0; i < SERVICES; i++) {
        if (m->port[i].revocable) {
            expect(&m->port[i], ANY);
        }
    }
}

static inline void on_reply(struct reg_reply *reply)
{
    struct request *request = container_of(reply, struct request, proposal.reply);
    struct expectation *expectation = request->expectation;
    const bool canceled = request->proposal.status != 0;
    if (expectation != NULL && request->event >= expectation->since &&
        (canceled || request->proposal.result.ok)) {
        *expectation = (struct expectation){canceled ? ANY : request->value, request->event, false};
    }
    buf_fini(&request->proposal.cmd);
    free(request);
}

/* An instance without its check would look healthy. */
static inline void assert_instances_have_checks(void)
{
    for (int h = 0; h < HOSTS; h++) {
        for (int i = 0; i < SERVICES; i++) {
            if (host_port(&models[h].host, &catalog.store, service_ids[i]) != 0 &&
                host_status(&models[h].host, &catalog.store, service_ids[i]) == REG_STATUS_OTHER) {
                fail_msg("seed %llu: %s has no check", (unsigned long long)seed, service_ids[i]);
            }
        }
    }
}

static inline void on_applied(struct slice command)
{
    buf_put_bytes(&applied, command);
    assert_instances_have_checks();
}

static inline void assert_outcome(const char *what,
                                  const char *id,
                                  int local,
                                  int remote,
                                  int expected)
{
    if (local != remote || (expected != ANY && local != expected)) {
        fail_msg(
            "seed %llu, event %llu: the %s of %s is %d on the agent and %d in the catalog; "
            "expected %d",
            (unsigned long long)seed, (unsigned long long)event, what, id, local, remote, expected);
    }
    exact_outcomes += expected != ANY;
}

static inline void assert_converged(struct model *m)
{
    struct host *host = &m->host;
    assert_true(local_node_ready(host->node));
    for (int i = 0; i < SERVICES; i++) {
        const char *id = service_ids[i];
        const int port = host_port(host, &host->cache, id);
        const int status = (int)host_status(host, &host->cache, id);
        assert_outcome("port", id, port, host_port(host, &catalog.store, id), m->port[i].value);
        assert_outcome("status", id, status, (int)host_status(host, &catalog.store, id),
                       port != 0 ? m->status[i].value : REG_STATUS_OTHER);
        expect(&m->port[i], port);
        expect(&m->status[i], port != 0 ? status : ANY);
    }
    for (const char *const *id = extra_ids; *id != NULL; id++) {
        assert_outcome("status", *id, (int)host_status(host, &host->cache, *id),
                       (int)host_status(host, &catalog.store, *id), ANY);
    }
    assert_int_equal(local_node_unsynced(host->node), 0);
}

#endif
