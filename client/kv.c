/* Each call is a task that sends one request until a server completes it. A check-and-set is sent
 * only once, because a repetition could overwrite another client's write. */
#include <stdlib.h>
#include <string.h>

#include "base/list.h"
#include "client/call.h"
#include "client/client.h"
#include "client/fail.h"
#include "client/values.h"

/* The arguments of a public function. */
struct kv_operation {
    const char *method;
    const char *key;
    struct slice data;
    const uint64_t *cas_index; /* NULL: the write is unconditional */
};

struct kv_call {
    struct task task;
    struct request request;
    uint64_t until_ms;
    char key[];
};

static struct kv_call *kv_call_of(struct task *t)
{
    return container_of(t, struct kv_call, task);
}

/* ---- the task ---- */

static bool on_due(struct task *t, const struct server *to, struct request *r, uint64_t now_ms)
{
    const struct kv_call *call = kv_call_of(t);
    struct rollcall_result *result = &t->completion.result;
    (void)to;
    if (t->is_throttled && now_ms >= call->until_ms) {
        if (result->code == 0) {
            result->code = fail(&result->error, ROLLCALL_ETIMEOUT,
                                "the call timed out in the queue, behind earlier calls");
        }
        t->closing = true;
        return false;
    }
    r->method = call->request.method;
    r->once = call->request.once;
    r->limit_ms = call->request.limit_ms;
    call_limit_request(r, call->until_ms, now_ms);
    buf_add_slice(&r->target, buf_slice(&call->request.target));
    buf_add_slice(&r->body, buf_slice(&call->request.body));
    return true;
}

static int kv_decode_read(const struct answer *a, const char *key, struct rollcall_result *result)
{
    struct rollcall_error *e = &result->error;
    struct values v = {.count = 0};
    int rc = 0;
    if (a->http.status == 404) {
        rc = fail(e, ROLLCALL_ENOTFOUND, "key %s does not exist", key);
    } else if (a->http.status != 200) {
        rc = refused(a, e);
    } else if (!values_decode(buf_slice(&a->http.body), &v) || v.count != 1) {
        rc = fail(e, ROLLCALL_EREFUSED, "the server's response is not a valid KV entry");
    } else {
        result->value = v.all[0];
        v.count = 0;
    }
    values_fini(&v);
    return rc;
}

static int kv_decode_write(const struct answer *a, const char *key, struct rollcall_error *e)
{
    if (a->http.status != 200) {
        const int rc = refused(a, e);
        return answer_is_trouble(a) ? ROLLCALL_EUNKNOWN : rc;
    }
    return slice_starts(buf_slice(&a->http.body), SLICE_LIT("true"))
               ? 0
               : fail(e, ROLLCALL_ECONFLICT, "key %s was changed by another client", key);
}

static bool on_response(struct task *t, const struct answer *a, uint64_t now_ms)
{
    const struct kv_call *call = kv_call_of(t);
    struct rollcall_result *result = &t->completion.result;
    (void)now_ms;
    /* With 429 or 503, the server has not started the write. */
    if (answer_is_trouble(a) &&
        (!call->request.once || a->http.status == 429 || a->http.status == 503)) {
        return false;
    }
    result->error.text[0] = '\0';
    result->code = strcmp(call->request.method, "GET") == 0
                       ? kv_decode_read(a, call->key, result)
                       : kv_decode_write(a, call->key, &result->error);
    t->closing = true;
    return true;
}

static void on_failure(struct task *t, int code, const char *why, uint64_t now_ms)
{
    struct rollcall_result *result = &t->completion.result;
    result->code = fail(&result->error, code, "%s", why);
    t->closing = !call_schedule_retry(t, code, kv_call_of(t)->until_ms, now_ms);
}

static void on_task_free(struct task *t)
{
    struct kv_call *call = kv_call_of(t);
    request_fini(&call->request);
    free(call);
}

/* ---- starting a call ---- */

static int kv_start(struct rollcall *c,
                    const struct kv_operation *op,
                    rollcall_done_fn *done,
                    void *arg,
                    struct rollcall_error *e)
{
    static const struct task_kind kind = {on_due, on_response, on_failure, NULL, on_task_free};
    const bool blocks = done == call_wake;
    const size_t key_size = strlen(op->key) + 1;
    int rc = key_size > 1 ? loop_usable(&c->loop, blocks, e)
                          : fail(e, ROLLCALL_EINVAL, "the key is empty");
    struct kv_call *call = rc == 0 ? calloc(1, sizeof *call + key_size) : NULL;
    if (call == NULL) {
        return rc != 0 ? rc : fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    call->task.kind = &kind;
    call->task.is_throttled = !blocks; /* the program's threads limit its blocking calls */
    call->until_ms = client_until(c);
    memcpy(call->key, op->key, key_size);
    request_init(&call->request, op->method, "/v1/kv/", op->key);
    if (op->cas_index != NULL) {
        request_param_u64(&call->request, "cas", *op->cas_index);
        call->request.once = true;
    }
    buf_add_slice(&call->request.body, op->data);
    rc = buf_ok(&call->request.target) && buf_ok(&call->request.body)
             ? task_start_async(&c->loop, &call->task, done, arg, e)
             : fail(e, ROLLCALL_ENOMEM, "out of memory");
    if (rc != 0) {
        on_task_free(&call->task);
    }
    return rc;
}

int rollcall_get_async(struct rollcall *c,
                       const char *key,
                       rollcall_done_fn *done,
                       void *arg,
                       struct rollcall_error *e)
{
    const struct kv_operation op = {.method = "GET", .key = key};
    return done != NULL ? kv_start(c, &op, done, arg, e)
                        : fail(e, ROLLCALL_EINVAL, "done is NULL, but must receive the value");
}

int rollcall_put_async(struct rollcall *c,
                       const char *key,
                       const void *data,
                       size_t size,
                       rollcall_done_fn *done,
                       void *arg,
                       struct rollcall_error *e)
{
    const struct kv_operation op = {.method = "PUT", .key = key, .data = slice_of(data, size)};
    return kv_start(c, &op, done, arg, e);
}

int rollcall_cas_async(struct rollcall *c,
                       const char *key,
                       const void *data,
                       size_t size,
                       uint64_t index,
                       rollcall_done_fn *done,
                       void *arg,
                       struct rollcall_error *e)
{
    const struct kv_operation op = {
        .method = "PUT", .key = key, .data = slice_of(data, size), .cas_index = &index};
    return kv_start(c, &op, done, arg, e);
}

int rollcall_delete_async(struct rollcall *c,
                          const char *key,
                          rollcall_done_fn *done,
                          void *arg,
                          struct rollcall_error *e)
{
    const struct kv_operation op = {.method = "DELETE", .key = key};
    return kv_start(c, &op, done, arg, e);
}

/* ---- the blocking forms ---- */

int rollcall_get(struct rollcall *c,
                 const char *key,
                 struct rollcall_value **out,
                 struct rollcall_error *e)
{
    struct call_waiter waiter = {.loop = &c->loop};
    int rc = rollcall_get_async(c, key, call_wake, &waiter, e);
    rc = rc == 0 ? call_wait(&waiter, e) : rc;
    if (rc == 0) {
        *out = waiter.result.value;
    }
    return rc;
}

void rollcall_value_free(struct rollcall_value *v)
{
    free(v); /* one block */
}

int rollcall_put(struct rollcall *c,
                 const char *key,
                 const void *data,
                 size_t size,
                 struct rollcall_error *e)
{
    struct call_waiter waiter = {.loop = &c->loop};
    const int rc = rollcall_put_async(c, key, data, size, call_wake, &waiter, e);
    return rc == 0 ? call_wait(&waiter, e) : rc;
}

int rollcall_cas(struct rollcall *c,
                 const char *key,
                 const void *data,
                 size_t size,
                 uint64_t index,
                 struct rollcall_error *e)
{
    struct call_waiter waiter = {.loop = &c->loop};
    const int rc = rollcall_cas_async(c, key, data, size, index, call_wake, &waiter, e);
    return rc == 0 ? call_wait(&waiter, e) : rc;
}

int rollcall_delete(struct rollcall *c, const char *key, struct rollcall_error *e)
{
    struct call_waiter waiter = {.loop = &c->loop};
    const int rc = rollcall_delete_async(c, key, call_wake, &waiter, e);
    return rc == 0 ? call_wait(&waiter, e) : rc;
}
