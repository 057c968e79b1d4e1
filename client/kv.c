/* Each is one call. What may undo the work of others when it is done twice goes out only once. */
#include <stdlib.h>
#include <string.h>

#include "client/call.h"
#include "client/client.h"
#include "client/fail.h"
#include "client/values.h"

static int key_good(const char *key, struct rollcall_error *e)
{
    return key[0] != '\0' ? 0 : fail(e, ROLLCALL_EINVAL, "the key is empty");
}

int rollcall_get(struct rollcall *c,
                 const char *key,
                 struct rollcall_value **out,
                 struct rollcall_error *e)
{
    struct request r;
    struct answer a;
    int rc = key_good(key, e);
    if (rc != 0) {
        return rc;
    }
    request_init(&r, "GET", "/v1/kv/", key);
    rc = call(&c->loop, &r, client_until(c), &a, e);
    if (rc != 0) {
        return rc;
    }
    struct values v = {.count = 0};
    if (a.http.status == 404) {
        rc = fail(e, ROLLCALL_ENOTFOUND, "key %s does not exist", key);
    } else if (a.http.status != 200) {
        rc = refused(&a, e);
    } else if (!values_decode(buf_slice(&a.http.body), &v) || v.count != 1) {
        rc = fail(e, ROLLCALL_EREFUSED, "the server's response is not a valid KV entry");
    } else {
        *out = v.all[0];
        v.count = 0;
    }
    values_fini(&v);
    answer_fini(&a);
    return rc;
}

void rollcall_value_free(struct rollcall_value *v)
{
    free(v); /* one block */
}

/* Ask @r, which answers true or false. */
static int change(struct rollcall *c, struct request *r, const char *key, struct rollcall_error *e)
{
    struct answer a;
    int rc = call(&c->loop, r, client_until(c), &a, e);
    if (rc != 0) {
        return rc;
    }
    if (a.http.status != 200) {
        rc = refused(&a, e);
    } else if (!slice_starts(buf_slice(&a.http.body), SLICE_LIT("true"))) {
        rc = fail(e, ROLLCALL_ECONFLICT, "key %s was changed by another client", key);
    }
    answer_fini(&a);
    return rc;
}

int rollcall_put(struct rollcall *c,
                 const char *key,
                 const void *data,
                 size_t size,
                 struct rollcall_error *e)
{
    struct request r;
    int rc = key_good(key, e);
    if (rc != 0) {
        return rc;
    }
    request_init(&r, "PUT", "/v1/kv/", key);
    buf_add(&r.body, data, size);
    return change(c, &r, key, e);
}

int rollcall_cas(struct rollcall *c,
                 const char *key,
                 const void *data,
                 size_t size,
                 uint64_t index,
                 struct rollcall_error *e)
{
    struct request r;
    int rc = key_good(key, e);
    if (rc != 0) {
        return rc;
    }
    request_init(&r, "PUT", "/v1/kv/", key);
    request_param_u64(&r, "cas", index);
    buf_add(&r.body, data, size);
    r.once = true;
    return change(c, &r, key, e);
}

int rollcall_delete(struct rollcall *c, const char *key, struct rollcall_error *e)
{
    struct request r;
    int rc = key_good(key, e);
    if (rc != 0) {
        return rc;
    }
    request_init(&r, "DELETE", "/v1/kv/", key);
    return change(c, &r, key, e);
}
