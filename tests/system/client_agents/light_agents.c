/* Runs many protocol-level client agents in one process, for tests of scale and of misbehavior.
 *
 *     light-agents [-n COUNT] [-s SERVICES] [-k KEY] [-t TOKEN] [-p PREFIX] [-i SEED] [-m MODE]
 *                  [-d DIALS] IP:PORT...
 *
 * Each agent connects, subscribes like a real agent, registers its services, and responds to
 * heartbeats. It reconnects with the real retry policy. The agents are named PREFIX-0, PREFIX-1 and
 * so on, and their IDs follow from their names and SEED. One core serves all agents, so at most
 * DIALS of them (default 32) are in a handshake at the same time.
 *
 * The program prints "ready" whenever all agents are connected and registered. It also prints each
 * refusal and each rejected command. With MODE, an agent misbehaves once it is ready, and prints
 * the result. The table `modes` lists the modes. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/hash.h"
#include "cluster/client/dial/retry.h"
#include "cluster/connection.h"
#include "registry/cache/update.h"
#include "transport/keyring.h"

enum {
    SERVERS_MAX = 8,
    NAME_SIZE = 64,
    CALL_REGISTER = 1, /* the IDs of calls */
    CALL_MISBEHAVE = 2,
    HUGE_SIZE = 5 * 1024 * 1024
};

struct light_agent {
    char name[NAME_SIZE];
    char id[UUID_LEN + 1];
    uint64_t incarnation;
    struct retry retries[SERVERS_MAX];
    size_t server;
    struct cluster_conn *conn;
    uv_timer_t timer;
    uint8_t ticket[AGENT_TICKET];
    struct list waiting; /* for a handshake to end */
    bool dialing;
    bool registered;
    bool ready;
};

struct mode {
    const char *name;
    void (*encode)(const struct light_agent *agent, struct buf *command); /* to be proposed */
    void (*act)(struct light_agent *agent);
};

static struct {
    unsigned count;
    unsigned dials_max;
    unsigned services;
    const char *key;
    const char *token;
    const char *prefix;
    const char *seed;
    const char *mode;
    struct sockaddr_in servers[SERVERS_MAX];
    size_t n_servers;
} options = {.count = 1, .dials_max = 32, .token = "", .prefix = "light", .seed = "", .mode = ""};

static struct cluster_trust trust;
static struct rng rng;
static unsigned n_ready;
static unsigned n_dialing;
static struct list waiting_agents = {&waiting_agents, &waiting_agents};
static char huge[HUGE_SIZE];

static bool mode_is(const char *name)
{
    return strcmp(options.mode, name) == 0;
}

/* Sends and frees @payload. After a failure, the connection's `failed` event follows. */
static void send_frame(struct cluster_conn *conn, enum agent_frame type, struct buf *payload)
{
    (void)cluster_conn_send(conn, type, buf_slice(payload));
    buf_fini(payload);
}

static void send_call(struct light_agent *agent, uint64_t id, uint8_t kind, struct slice body)
{
    struct buf payload = BUF_INIT;
    agent_call_encode(&payload, &(struct agent_call){.id = id, .kind = kind, .body = body});
    send_frame(agent->conn, AGENT_CALL, &payload);
}

/* Moves @command to the @body of a call. */
static void add_command(struct buf *body, struct buf *command)
{
    agent_command_encode(body, &(struct agent_command){.token = slice_str(options.token),
                                                       .address = SLICE_LIT("127.0.0.9"),
                                                       .note = SLICE_LIT("light agent"),
                                                       .command = buf_slice(command)});
    buf_fini(command);
}

/* ---- registrations ---- */

struct registration {
    struct reg_register command;
    struct reg_check check;
};

static void define_service(struct registration *out, const char *node, const char *name)
{
    out->check = (struct reg_check){.check_id = slice_str(name),
                                    .name = slice_str(name),
                                    .status = SLICE_LIT("passing"),
                                    .service_id = slice_str(name),
                                    .type = SLICE_LIT("ttl"),
                                    .origin = REG_ORIGIN_AGENT};
    out->command = (struct reg_register){.flags = REG_REG_SERVICE | REG_REG_KEEP_STATUS,
                                         .node.name = slice_str(node),
                                         .service = {.id = slice_str(name),
                                                     .name = slice_str(name),
                                                     .port = 80,
                                                     .weight_passing = 1,
                                                     .weight_warning = 1,
                                                     .origin = REG_ORIGIN_AGENT},
                                         .checks = &out->check,
                                         .n_checks = 1};
}

static void register_services(struct light_agent *agent)
{
    struct buf body = BUF_INIT;
    for (unsigned i = 0; i < options.services; i++) {
        char name[NAME_SIZE];
        struct registration registration;
        struct buf command = BUF_INIT;
        (void)snprintf(name, sizeof name, "service-%u", i);
        define_service(&registration, agent->name, name);
        reg_command_register(&command, &registration.command);
        add_command(&body, &command);
    }
    send_call(agent, CALL_REGISTER, AGENT_CALL_PROPOSE, buf_slice(&body));
    buf_fini(&body);
}

/* ---- modes ---- */

static void encode_other_node(const struct light_agent *agent, struct buf *command)
{
    (void)agent;
    struct registration registration;
    define_service(&registration, "victim-0", "intruder");
    reg_command_register(command, &registration.command);
}

static void encode_system_origin(const struct light_agent *agent, struct buf *command)
{
    struct registration registration;
    define_service(&registration, agent->name, "consul");
    registration.command.service.origin = REG_ORIGIN_SYSTEM;
    reg_command_register(command, &registration.command);
}

static void encode_serf_health(const struct light_agent *agent, struct buf *command)
{
    reg_command_check_status(command,
                             &(struct reg_check_status){.node = slice_str(agent->name),
                                                        .check_id = slice_str("serfHealth"),
                                                        .status = SLICE_LIT("critical")});
}

static void encode_key(const struct light_agent *agent, struct buf *command)
{
    (void)agent;
    reg_command_kv(command, &(struct reg_kv_op){.verb = REG_KV_SET, .key = SLICE_LIT("intruder")});
}

/* A command cannot be encoded above its limit, so the excess follows it. */
static void encode_huge_command(const struct light_agent *agent, struct buf *command)
{
    struct registration registration;
    define_service(&registration, agent->name, "intruder");
    reg_command_register(command, &registration.command);
    buf_add(command, huge, sizeof huge);
}

static void encode_deregistration(const struct light_agent *agent, struct buf *command)
{
    reg_command_deregister(command, &(struct reg_deregister){.node = slice_str(agent->name),
                                                             .service_id = SLICE_LIT("service-0")});
}

/* The result depends on a registration in the same call. */
static void send_dependent_commands(struct light_agent *agent)
{
    struct buf body = BUF_INIT;
    struct buf command = BUF_INIT;
    struct registration registration;
    define_service(&registration, agent->name, "web");
    reg_command_register(&command, &registration.command);
    add_command(&body, &command);
    reg_command_check_status(&command, &(struct reg_check_status){.node = slice_str(agent->name),
                                                                  .check_id = SLICE_LIT("web"),
                                                                  .status = SLICE_LIT("warning")});
    add_command(&body, &command);
    send_call(agent, CALL_MISBEHAVE, AGENT_CALL_PROPOSE, buf_slice(&body));
    buf_fini(&body);
}

static void send_many_calls(struct light_agent *agent)
{
    for (unsigned i = 0; i < 100 * AGENT_CALLS_MAX; i++) {
        send_call(agent, 0, AGENT_CALL_READ_BARRIER, SLICE_LIT("\1"));
    }
}

struct light_tunnel {
    struct light_agent *agent;
    struct cluster_conn *conn;
};

static unsigned n_tunnels;
static void open_tunnel(struct light_agent *agent);

static void tunnel_on_open(void *owner)
{
    const struct light_tunnel *tunnel = owner;
    struct agent_tunnel_hello hello;
    struct buf payload = BUF_INIT;
    memcpy(hello.ticket, tunnel->agent->ticket, sizeof hello.ticket);
    hello.ticket[AGENT_TICKET - 1] ^= mode_is("wrong-ticket");
    agent_tunnel_hello_encode(&payload, &hello);
    send_frame(tunnel->conn, AGENT_HELLO, &payload);
}

/* The tunnels stay open until the program exits. */
static void tunnel_on_frame(void *owner, uint8_t type, struct slice payload)
{
    const struct light_tunnel *tunnel = owner;
    struct agent_refusal refusal;
    if (type == AGENT_WELCOME) {
        n_tunnels++;
        open_tunnel(tunnel->agent);
    } else if (agent_refusal_decode(payload, &refusal) == 0) {
        printf("tunnel refused after %u: %.*s\n", n_tunnels, SLICE_ARGS(refusal.text));
    }
}

static void tunnel_on_failed(void *owner, const struct cluster_conn_error *error)
{
    (void)error;
    struct light_tunnel *tunnel = owner;
    cluster_conn_close(tunnel->conn);
    free(tunnel);
}

/* Opens one tunnel after the other, until the server refuses one. */
static void open_tunnel(struct light_agent *agent)
{
    static const struct cluster_conn_events events = {
        .open = tunnel_on_open, .frame = tunnel_on_frame, .failed = tunnel_on_failed};
    struct light_tunnel *tunnel = malloc(sizeof *tunnel);
    if (tunnel == NULL) {
        abort();
    }
    tunnel->agent = agent;
    tunnel->conn = cluster_conn_dial(uv_default_loop(), &trust,
                                     (const struct sockaddr *)&options.servers[agent->server],
                                     CLUSTER_HTTP_TUNNEL, &events, tunnel);
}

/* The modes without a function take effect in other places. */
static const struct mode modes[] = {
    {.name = ""},
    {.name = "huge-hello"},
    {.name = "no-heartbeat"},
    {.name = "other-node", .encode = encode_other_node},
    {.name = "system-origin", .encode = encode_system_origin},
    {.name = "serf-health", .encode = encode_serf_health},
    {.name = "key", .encode = encode_key},
    {.name = "huge-command", .encode = encode_huge_command},
    {.name = "deregister", .encode = encode_deregistration},
    {.name = "dependent-commands", .act = send_dependent_commands},
    {.name = "many-calls", .act = send_many_calls},
    {.name = "many-tunnels", .act = open_tunnel},
    {.name = "wrong-ticket", .act = open_tunnel},
};

static const struct mode *find_mode(void)
{
    for (size_t i = 0; i < sizeof modes / sizeof modes[0]; i++) {
        if (mode_is(modes[i].name)) {
            return &modes[i];
        }
    }
    return NULL;
}

static void misbehave(struct light_agent *agent)
{
    const struct mode *mode = find_mode();
    if (mode->act != NULL) {
        mode->act(agent);
    } else if (mode->encode != NULL) {
        struct buf body = BUF_INIT;
        struct buf command = BUF_INIT;
        mode->encode(agent, &command);
        add_command(&body, &command);
        send_call(agent, CALL_MISBEHAVE, AGENT_CALL_PROPOSE, buf_slice(&body));
        buf_fini(&body);
    }
}

/* ---- the control connection ---- */

static void dial(uv_timer_t *timer);

static void end_handshake(struct light_agent *agent)
{
    if (!agent->dialing) {
        return;
    }
    agent->dialing = false;
    n_dialing--;
    while (n_dialing < options.dials_max && !list_empty(&waiting_agents)) {
        dial(&container_of(list_pop(&waiting_agents), struct light_agent, waiting)->timer);
    }
}

static void become_ready(struct light_agent *agent)
{
    agent->registered = agent->ready = true;
    if (++n_ready == options.count) {
        printf("ready\n");
    }
    misbehave(agent);
}

static void disconnect(struct light_agent *agent)
{
    end_handshake(agent);
    cluster_conn_close(agent->conn);
    n_ready -= agent->ready;
    agent->conn = NULL;
    agent->ready = false;
    (void)uv_timer_start(&agent->timer, dial, rng_below(&rng, RETRY_FIRST_MS), 0);
}

static void subscribe(struct light_agent *agent, enum reg_cache_kind kind, const char *name)
{
    struct buf payload = BUF_INIT;
    reg_subscribe_encode(&payload,
                         &(struct reg_subscribe){.kind = (uint8_t)kind, .name = slice_str(name)});
    send_frame(agent->conn, AGENT_SUBSCRIBE, &payload);
}

static void on_welcome(struct light_agent *agent, const struct agent_welcome *welcome)
{
    memcpy(agent->ticket, welcome->ticket, sizeof agent->ticket);
    retry_succeeded(&agent->retries[agent->server]);
    cluster_conn_admit(agent->conn);
    subscribe(agent, REG_CACHE_SYSTEM, "");
    subscribe(agent, REG_CACHE_NODE, agent->name);
    subscribe(agent, REG_CACHE_SERVICE, "consul");
    if (agent->registered || options.services == 0) {
        become_ready(agent);
    } else {
        register_services(agent);
    }
}

static void register_again(uv_timer_t *timer)
{
    register_services(container_of(timer, struct light_agent, timer));
}

static void on_response(struct light_agent *agent, const struct agent_response *response)
{
    struct agent_result result;
    bool must_repeat = response->status != 0;
    for (struct rd in = rd_of(response->body);
         rd_left(&in) > 0 && agent_result_decode(&in, &result) == 0;) {
        if (result.status != 0 || result.rejection == E_NOTFOUND) {
            must_repeat = true;
        }
        if (result.rejection != 0) {
            printf("rejected %s: %.*s\n", err_name(result.rejection), SLICE_ARGS(result.text));
        } else if (response->id == CALL_MISBEHAVE && result.status == 0) {
            printf("applied\n");
        }
    }
    if (response->id == CALL_REGISTER && must_repeat) {
        (void)uv_timer_start(&agent->timer, register_again, RETRY_FIRST_MS, 0);
    } else if (response->id == CALL_REGISTER) {
        become_ready(agent);
    }
}

static void on_refusal(struct light_agent *agent, const struct agent_refusal *refusal)
{
    struct retry *retry = &agent->retries[agent->server];
    printf("refused %u: %.*s\n", refusal->reason, SLICE_ARGS(refusal->text));
    if (refusal->reason == AGENT_REFUSED_BUSY) {
        retry_failed(retry, uv_now(uv_default_loop()), options.count, &rng);
    } else {
        retry_rejected(retry, uv_now(uv_default_loop()), &rng);
    }
    disconnect(agent);
}

static void on_frame(void *owner, uint8_t type, struct slice payload)
{
    struct light_agent *agent = owner;
    struct agent_welcome welcome;
    struct agent_response response;
    struct agent_refusal refusal;
    if (type == AGENT_WELCOME && agent_welcome_decode(payload, &welcome) == 0) {
        on_welcome(agent, &welcome);
    } else if (type == AGENT_RESPONSE && agent_response_decode(payload, &response) == 0) {
        on_response(agent, &response);
    } else if (type == AGENT_REFUSED && agent_refusal_decode(payload, &refusal) == 0) {
        on_refusal(agent, &refusal);
    } else if (type == AGENT_HEARTBEAT && !mode_is("no-heartbeat")) {
        send_frame(agent->conn, AGENT_HEARTBEAT, &(struct buf)BUF_INIT);
    }
}

static void on_open(void *owner)
{
    struct light_agent *agent = owner;
    struct buf payload = BUF_INIT;
    const struct agent_hello hello = {.feature_version = FEATURE_VERSION,
                                      .incarnation = agent->incarnation,
                                      .datacenter = SLICE_LIT("dc1"),
                                      .version = SLICE_LIT("1.16.4"),
                                      .release = SLICE_LIT("0.0.0"),
                                      .node = {.id = slice_str(agent->id),
                                               .name = slice_str(agent->name),
                                               .address = SLICE_LIT("127.0.0.9")},
                                      .tokens.agent = slice_str(options.token)};
    end_handshake(agent);
    agent_hello_encode(&payload, &hello);
    if (mode_is("huge-hello")) {
        cluster_conn_admit(agent->conn);
        buf_add(&payload, huge, sizeof huge);
    }
    send_frame(agent->conn, AGENT_HELLO, &payload);
}

static void on_failed(void *owner, const struct cluster_conn_error *error)
{
    struct light_agent *agent = owner;
    struct retry *retry = &agent->retries[agent->server];
    const uint64_t now_ms = uv_now(uv_default_loop());
    if (options.count == 1) {
        printf("failed: %s\n", error->why.text);
    }
    if (error->status == E_BUSY) {
        retry_delayed(retry, now_ms, error->retry_after_ms, &rng);
    } else {
        retry_failed(retry, now_ms, options.count, &rng);
    }
    disconnect(agent);
}

static void dial(uv_timer_t *timer)
{
    static const struct cluster_conn_events events = {
        .open = on_open, .frame = on_frame, .failed = on_failed};
    struct light_agent *agent = container_of(timer, struct light_agent, timer);
    const uint64_t now_ms = uv_now(timer->loop);
    uint64_t next_ms = 0;
    const size_t server = retry_choose(agent->retries, options.n_servers, now_ms, &next_ms);
    if (server == options.n_servers) {
        (void)uv_timer_start(timer, dial, next_ms - now_ms, 0);
        return;
    }
    if (n_dialing == options.dials_max) {
        list_push(&waiting_agents, &agent->waiting);
        return;
    }
    n_dialing++;
    agent->dialing = true;
    agent->server = server;
    retry_started(&agent->retries[server], now_ms);
    agent->conn =
        cluster_conn_dial(timer->loop, &trust, (const struct sockaddr *)&options.servers[server],
                          CLUSTER_CONTROL, &events, agent);
    if (agent->conn == NULL) {
        abort();
    }
}

/* ---- startup ---- */

static void start_agent(struct light_agent *agent, unsigned number)
{
    (void)snprintf(agent->name, sizeof agent->name, "%s-%u", options.prefix, number);
    const uint64_t hash = hash64_mix(hash64_pair(slice_str(agent->name), slice_str(options.seed)));
    (void)snprintf(agent->id, sizeof agent->id, "%08x-0000-4000-8000-0000%08x",
                   (unsigned)(hash >> 32), (unsigned)hash);
    agent->incarnation = rng_next(&rng);
    for (size_t i = 0; i < options.n_servers; i++) {
        const struct slice server =
            slice_of((const char *)&options.servers[i], sizeof options.servers[i]);
        agent->retries[i].rank = retry_rank(server, slice_str(agent->id));
    }
    (void)uv_timer_init(uv_default_loop(), &agent->timer);
    (void)uv_timer_start(&agent->timer, dial, 0, 0);
}

static bool add_server(char *address)
{
    char *colon = strrchr(address, ':');
    if (colon == NULL || options.n_servers == SERVERS_MAX) {
        return false;
    }
    *colon = '\0';
    const int port = (int)strtol(colon + 1, NULL, 10);
    return uv_ip4_addr(address, port, &options.servers[options.n_servers++]) == 0;
}

static bool parse_options(int argc, char **argv)
{
    for (int option; (option = getopt(argc, argv, "n:d:s:k:t:p:i:m:")) != -1;) {
        switch (option) {
            case 'n':
                options.count = (unsigned)strtoul(optarg, NULL, 10);
                break;
            case 'd':
                options.dials_max = (unsigned)strtoul(optarg, NULL, 10);
                break;
            case 's':
                options.services = (unsigned)strtoul(optarg, NULL, 10);
                break;
            case 'k':
                options.key = optarg;
                break;
            case 't':
                options.token = optarg;
                break;
            case 'p':
                options.prefix = optarg;
                break;
            case 'i':
                options.seed = optarg;
                break;
            case 'm':
                options.mode = optarg;
                break;
            default:
                return false;
        }
    }
    for (int i = optind; i < argc; i++) {
        if (!add_server(argv[i])) {
            return false;
        }
    }
    return options.count > 0 && options.n_servers > 0 && options.services <= AGENT_COMMANDS_MAX &&
           find_mode() != NULL;
}

int main(int argc, char **argv)
{
    struct errmsg error;
    struct rlimit files;
    uint64_t seed = 0;
    if (!parse_options(argc, argv)) {
        (void)fprintf(stderr, "light-agents: invalid arguments; see the top of light_agents.c\n");
        return 2;
    }
    const struct keyring_options keys = {
        .key = options.key, .verify_incoming = true, .verify_outgoing = true};
    if (keyring_new(&trust.keys, &keys, &error) != 0) {
        (void)fprintf(stderr, "light-agents: %s\n", error.text);
        return 2;
    }
    if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
        files.rlim_cur = files.rlim_max;
        (void)setrlimit(RLIMIT_NOFILE, &files);
    }
    (void)signal(SIGPIPE, SIG_IGN);
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    rand_bytes(&seed, sizeof seed);
    rng_seed(&rng, seed);
    struct light_agent *agents = calloc(options.count, sizeof *agents);
    if (agents == NULL) {
        return 1;
    }
    for (unsigned i = 0; i < options.count; i++) {
        start_agent(&agents[i], i);
    }
    (void)uv_run(uv_default_loop(), UV_RUN_DEFAULT);
    free(agents);
    return 1; /* the agents never stop by themselves */
}
