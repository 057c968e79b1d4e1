/* Frames that a client agent receives on a shared tunnel with three calls. */
#include <assert.h>
#include <stddef.h>
#include <stdint.h>

#include "api/http/forward/tunnel_h2.h"

enum { CALLS = 3, READ_SIZE = 23 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void finish_calls(struct tunnel_h2 *h2)
{
    for (struct list *link; (link = list_pop(&h2->ready)) != NULL;) {
        struct tunnel_call *call = container_of(link, struct tunnel_call, ready_link);
        assert(call->failure != 0 ||
               (call->response.http.status >= 200 && call->response.http.has_head));
        if (call->failure != 0 || call->response.http.complete) {
            tunnel_h2_remove(h2, call);
        } else {
            tunnel_h2_pause(h2, call, !call->paused);
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tunnel_h2 *h2 = tunnel_h2_new();
    struct tunnel_call calls[CALLS] = {
        {.kind = TUNNEL_WRITE}, {.kind = TUNNEL_READ}, {.kind = TUNNEL_WATCH}};
    assert(h2 != NULL);
    for (size_t i = 0; i < CALLS; i++) {
        struct buf head = BUF_INIT;
        buf_add_str(&head, "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\n\r\n");
        forward_response_init(&calls[i].response);
        tunnel_h2_submit(h2, &calls[i], &head, slice_of("ab", i));
        buf_fini(&head);
    }
    for (size_t at = 0; at < size; at += READ_SIZE) {
        const size_t length = size - at < READ_SIZE ? size - at : READ_SIZE;
        tunnel_h2_receive(h2, slice_of((const char *)data + at, length), at);
        finish_calls(h2);
        assert(h2->n_streams <= CALLS);
    }
    for (size_t i = 0; i < CALLS; i++) {
        tunnel_h2_remove(h2, &calls[i]);
        forward_response_fini(&calls[i].response);
    }
    tunnel_h2_free(h2);
    return 0;
}
