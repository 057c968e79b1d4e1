/* Keyring operations in other datacenters (keyring_protocol.h). The receiver of a call works in two
 * steps, each of which is a request to the servers of its cluster:
 *
 *     list the keys ─► judge the change ─► authorize ─► change the keys ─► respond
 *
 * The judgment needs no token, so datacenters with separate ACLs can still rotate their key. */
#include "cluster/federation/federation_private.h"

#include "base/clock.h"
#include "cluster/federation/keyring_protocol.h"
#include "registry/acl/acl_replica.h"
#include "transport/keyring.h"

/* A server runs KEYRING_CALLS_MAX operations of other datacenters at once. Further ones fail. */
enum { KEYRING_CALLS_MAX = 16, KEYRING_TIMEOUT_TICKS = 15, KEYRING_ERROR_MAX = 200 };

static void keyring_erase(struct buf *plain)
{
    if (plain->len > 0) {
        explicit_bzero(plain->p, plain->len);
    }
    buf_fini(plain);
}

/* Appends the seal of @plain to @out, and erases @plain. Returns 0 or E_NOMEM. */
static int keyring_seal_message(const struct federation *federation,
                                struct buf *plain,
                                struct buf *out)
{
    keyring_seal(federation->options.trust->keys, buf_slice(plain), out);
    const bool is_sealed = buf_ok(plain) && buf_ok(out);
    keyring_erase(plain);
    return is_sealed ? 0 : E_NOMEM;
}

/* ---- the caller ---- */

struct keyring_call {
    struct list link;
    struct reg_cluster_req *request;
    uint64_t id;
    unsigned waited_ticks;
};

static void keyring_reply(struct reg_cluster_req *request, int code, struct slice why)
{
    why.len = MIN(why.len, (size_t)KEYRING_ERROR_MAX);
    request->code = err_set(&request->why, code, "%.*s", SLICE_ARGS(why));
    (void)queue_push_reply(request->reply.to, &request->reply.link); /* the requester waits */
}

static void keyring_call_finish(struct keyring_call *call, int code, struct slice why)
{
    keyring_reply(call->request, code, why);
    list_remove(&call->link);
    free(call);
}

static int keyring_call_send(struct federation *federation,
                             struct wan_link *link,
                             struct keyring_call *call)
{
    struct reg_reader *reader = federation->options.state.reader;
    struct reg_keyring request = *call->request->keyring;
    struct buf plain = BUF_INIT;
    struct buf sealed = BUF_INIT;
    reg_read_begin(reader);
    if (acl_secret_is_local(reader, request.token)) {
        request.token = slice_of(NULL, 0);
    }
    reg_read_end(reader);
    keyring_request_encode(&plain, &request);
    int rc = keyring_seal_message(federation, &plain, &sealed);
    if (rc == 0) {
        rc = wan_link_call(link, AGENT_CALL_KEYRING, buf_slice(&sealed), &call->id);
    }
    buf_fini(&sealed);
    return rc;
}

void keyring_calls_add(struct federation *federation, struct reg_cluster_req *request)
{
    char datacenter[REG_DATACENTER_SIZE] = "";
    if (request->target.len < sizeof datacenter) {
        memcpy(datacenter, request->target.p, request->target.len);
    }
    const struct wan_member *target = directory_target(&federation->directory, datacenter);
    if (target == NULL || !target->alive) {
        keyring_reply(
            request, E_CONN,
            SLICE_LIT(
                "it is unreachable; wait for it, or remove it with `rollcall force-leave -wan`"));
        return;
    }
    /* Each call belongs to an HTTP request, and those are limited. */
    struct keyring_call *call = calloc(1, sizeof *call);
    if (call == NULL) {
        keyring_reply(request, E_NOMEM, slice_str(err_text(E_NOMEM)));
        return;
    }
    call->request = request;
    list_push(&federation->keyring_calls, &call->link);
    const int rc = keyring_call_send(federation, target->link, call);
    if (rc != 0) {
        keyring_call_finish(call, rc, slice_str(err_text(rc)));
    }
}

static void keyring_call_take_response(const struct federation *federation,
                                       struct keyring_call *call,
                                       const struct agent_response *response)
{
    struct buf plain = BUF_INIT;
    if (response->status != 0) {
        keyring_call_finish(call, response->status, response->body);
    } else if (!keyring_unseal(federation->options.trust->keys, response->body, &plain) ||
               keyring_result_decode(buf_slice(&plain), call->request->keyring) != 0) {
        keyring_call_finish(call, E_PROTO,
                            SLICE_LIT("its primary key is not installed in this datacenter"));
    } else {
        keyring_call_finish(call, 0, SLICE_LIT(""));
    }
    keyring_erase(&plain);
}

void keyring_calls_on_response(struct federation *federation, const struct agent_response *response)
{
    struct list *calls = &federation->keyring_calls;
    for (struct list *link = calls->next; link != calls; link = link->next) {
        struct keyring_call *call = container_of(link, struct keyring_call, link);
        if (call->id == response->id) {
            keyring_call_take_response(federation, call, response);
            return;
        }
    }
}

void keyring_calls_tick(struct federation *federation)
{
    struct list *calls = &federation->keyring_calls;
    for (struct list *link = calls->next, *next; link != calls; link = next) {
        struct keyring_call *call = container_of(link, struct keyring_call, link);
        next = link->next;
        if (federation->stopped) {
            keyring_call_finish(call, E_CANCELED, SLICE_LIT("this server is stopping"));
        } else if (++call->waited_ticks >= KEYRING_TIMEOUT_TICKS) {
            keyring_call_finish(call, E_TIMEOUT, SLICE_LIT("it did not respond in time"));
        }
    }
}

/* ---- the receiver ---- */

struct keyring_task {
    struct list link;
    struct federation *federation;
    struct cluster_conn *conn; /* NULL after it has closed */
    uint64_t call_id;
    struct buf plain;
    struct reg_keyring request; /* points into `plain` */
    struct reg_keyring step;    /* the current request to the cluster */
    struct reg_cluster_req submitted;
};

/* Responds with the keys of the last step, or with the error @why, and frees @task. */
static void keyring_task_finish(struct keyring_task *task, int code, const char *why)
{
    struct buf plain = BUF_INIT;
    struct buf body = BUF_INIT;
    if (code == 0) {
        task->step.n_keys = task->request.op == REG_KEYRING_LIST ? task->step.n_keys : 0;
        keyring_result_encode(&plain, &task->step);
        code = keyring_seal_message(task->federation, &plain, &body);
    } else {
        buf_add_str(&body, why);
    }
    if (task->conn != NULL) { /* if this fails, the caller times out */
        (void)wan_respond(task->conn,
                          &(struct agent_response){task->call_id, code, buf_slice(&body)});
    }
    buf_fini(&body);
    keyring_erase(&task->plain);
    list_remove(&task->link);
    task->federation->n_keyring_tasks--;
    explicit_bzero(task, sizeof *task);
    free(task);
}

static bool keyring_task_is_allowed(const struct keyring_task *task)
{
    struct acl_book *tokens = task->federation->options.state.tokens;
    const struct reg_keyring *request = &task->request;
    struct acl_who *who = NULL;
    if (tokens == NULL || !acl_book_mode(tokens).on) {
        return true;
    }
    const struct slice secret = request->token.len > 0 ? request->token : SLICE_LIT("anonymous");
    const bool is_allowed = acl_book_find(tokens, secret, clock_wall_ns(), &who) == 0 &&
                            acl_may(who->acl, ACL_KEYRING, slice_of(NULL, 0),
                                    request->op == REG_KEYRING_LIST ? ACL_READ : ACL_WRITE);
    acl_who_unref(who);
    return is_allowed;
}

static void keyring_task_submit(struct keyring_task *task, enum reg_keyring_op op);

static void keyring_task_on_listed(struct keyring_task *task)
{
    const struct reg_keyring *request = &task->request;
    const enum keyring_step step = request->op == REG_KEYRING_LIST
                                       ? KEYRING_STEP_SAFE
                                       : keyring_judge_step(request, &task->step);
    const bool acts = step == KEYRING_STEP_SAFE && !request->only_verifies;
    if (step == KEYRING_STEP_UNSAFE) {
        keyring_task_finish(
            task, E_INVAL,
            request->op == REG_KEYRING_USE
                ? "not all of its servers have the key; run `rollcall keyring -install` first"
                : "the key is its primary key; run `rollcall keyring -use` with another key first");
    } else if (acts && !keyring_task_is_allowed(task)) {
        keyring_task_finish(task, E_DENIED, "the token lacks the keyring permission there");
    } else if (acts && request->op != REG_KEYRING_LIST) {
        keyring_task_submit(task, request->op);
    } else {
        keyring_task_finish(task, 0, "");
    }
}

static void keyring_task_on_step(struct reg_reply *reply)
{
    struct keyring_task *task = container_of(reply, struct keyring_task, submitted.reply);
    struct errmsg e;
    if (task->submitted.code != 0 || task->conn == NULL) {
        keyring_task_finish(task, E_IO, task->submitted.why.text);
    } else if (task->step.n_failed > 0) {
        (void)err_set(&e, E_IO, "%s: %.150s", task->step.failed, task->step.why.text);
        keyring_task_finish(task, E_IO, e.text);
    } else if (task->step.op == REG_KEYRING_LIST) {
        keyring_task_on_listed(task);
    } else {
        keyring_task_finish(task, 0, "");
    }
}

static void keyring_task_submit(struct keyring_task *task, enum reg_keyring_op op)
{
    const struct federation_options *options = &task->federation->options;
    task->step = (struct reg_keyring){.op = op, .key = task->request.key};
    task->submitted = (struct reg_cluster_req){
        .reply = {.to = options->state.replies, .done = keyring_task_on_step},
        .op = REG_CLUSTER_KEYRING,
        .keyring = &task->step};
    list_init(&task->submitted.reply.link);
    const int rc = options->cluster->submit(options->cluster, &task->submitted);
    if (rc != 0) {
        keyring_task_finish(task, rc, err_text(rc));
    }
}

int keyring_tasks_add(struct federation *federation,
                      struct cluster_conn *conn,
                      const struct agent_call *call)
{
    struct keyring_task *task =
        federation->n_keyring_tasks < KEYRING_CALLS_MAX ? calloc(1, sizeof *task) : NULL;
    if (task == NULL) {
        return wan_respond(
            conn, &(struct agent_response){call->id, E_BUSY, SLICE_LIT("it is busy; try again")});
    }
    task->federation = federation;
    task->conn = conn;
    task->call_id = call->id;
    list_push(&federation->keyring_tasks, &task->link);
    federation->n_keyring_tasks++;
    if (!federation->port.shares_keyring ||
        !keyring_unseal(federation->options.trust->keys, call->body, &task->plain) ||
        keyring_request_decode(buf_slice(&task->plain), &task->request) != 0) {
        keyring_task_finish(task, E_PROTO, "it lacks the primary key of this datacenter");
    } else {
        keyring_task_submit(task, REG_KEYRING_LIST);
    }
    return 0;
}

void keyring_tasks_detach(struct federation *federation, const struct cluster_conn *conn)
{
    struct list *tasks = &federation->keyring_tasks;
    for (struct list *link = tasks->next; link != tasks; link = link->next) {
        struct keyring_task *task = container_of(link, struct keyring_task, link);
        task->conn = task->conn == conn ? NULL : task->conn;
    }
}
