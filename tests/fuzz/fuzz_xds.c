/* The protobuf reader, and the decoders of xDS requests, nodes and target names.
 *
 * Each input is read as all three. The results lie inside the input and within their limits. A
 * message that the writer has encoded again has the same fields, and gives the same request. */
#include <assert.h>

#include "api/xds/request.h"
#include "api/xds/target.h"
#include "base/protobuf.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_inside(struct slice part, struct slice whole)
{
    assert(part.len == 0 || (part.p >= whole.p && part.p + part.len <= whole.p + whole.len));
}

/* A name that is composed of the parts has the same parts. */
static void check_target(struct slice name)
{
    const struct xds_target target = xds_target_parse(name, SLICE_LIT("dc1"));
    check_inside(target.tag, name);
    check_inside(target.service, name);
    check_inside(target.port, name);

    struct buf composed = BUF_INIT;
    buf_add_slice(&composed, target.tag);
    buf_add_char(&composed, '.');
    buf_add_slice(&composed, target.service);
    buf_add_str(&composed, target.tag.len > 0 ? ".service.consul:" : ":");
    buf_add_slice(&composed, target.port);
    const struct xds_target again = xds_target_parse(buf_slice(&composed), SLICE_LIT("dc1"));
    assert(slice_eq(again.tag, target.tag));
    assert(slice_eq(again.service, target.service));
    assert(slice_eq(again.port, target.port));
    buf_fini(&composed);
}

static void check_node(struct slice encoded)
{
    struct xds_node node;
    if (!xds_node_decode(encoded, &node)) {
        return;
    }
    const struct slice parts[] = {node.id,    node.cluster,    node.zone,
                                  node.token, node.user_agent, node.user_agent_version};
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++) {
        check_inside(parts[i], encoded);
    }
}

static void check_same_bytes(struct slice original, struct slice copy, struct slice message)
{
    check_inside(original, message);
    assert(slice_eq(original, copy));
}

/* @copy is the rewritten @message. */
static void check_request(struct slice message, struct slice copy)
{
    struct xds_request request;
    struct xds_request again;
    struct errmsg e = {""};
    const int rc = xds_request_decode(message, &request, &e);
    if (rc != 0) {
        assert((rc == E_PROTO || rc == E_TOOBIG) && e.text[0] != '\0');
        return;
    }
    const int copy_rc = xds_request_decode(copy, &again, &e);
    assert(copy_rc == 0 && request.is_rejection == again.is_rejection);
    check_same_bytes(request.type_url, again.type_url, message);
    check_same_bytes(request.version, again.version, message);
    check_same_bytes(request.nonce, again.nonce, message);
    check_same_bytes(request.error, again.error, message);
    check_same_bytes(request.node, again.node, message);
    check_node(request.node);

    struct rd names = rd_of(request.message);
    unsigned count = 0;
    for (struct slice name; xds_request_next_name(&names, &name); count++) {
        assert(name.len <= XDS_NAME_MAX);
        check_inside(name, message);
        check_target(name);
    }
    assert(count <= XDS_REQUEST_NAMES_MAX && rd_done(&names));
}

/* Appends @field, and reads it back. A field of a fixed size becomes a varint. */
static void rewrite_field(struct buf *out, const struct protobuf_field *field)
{
    const unsigned number = (unsigned)field->number;
    const size_t start = out->len;
    if (field->type == PROTOBUF_BYTES) {
        const size_t nested = protobuf_begin(out, number);
        buf_add_slice(out, field->bytes);
        protobuf_end(out, nested);
        assert(out->len - start == protobuf_field_size(number, field->bytes.len));
    } else {
        protobuf_add_uint(out, number, field->value);
    }
    struct rd in = rd_of(slice_from(buf_slice(out), start));
    struct protobuf_field again;
    const bool is_read = protobuf_next(&in, &again);
    assert(is_read && rd_done(&in));
    assert(again.number == field->number && again.value == field->value);
    assert(slice_eq(again.bytes, field->bytes));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice input = slice_of((const char *)data, size);
    struct rd in = rd_of(input);
    struct buf copy = BUF_INIT;
    const size_t frame = grpc_frame_begin(&copy);
    for (struct protobuf_field field; protobuf_next(&in, &field);) {
        check_inside(field.bytes, input);
        if (field.number <= UINT32_MAX) { /* the reader also accepts larger numbers */
            rewrite_field(&copy, &field);
        }
    }
    grpc_frame_end(&copy, frame, 0);
    assert(buf_ok(&copy) && grpc_frame_size(copy.p) == copy.len - frame);

    check_request(input, slice_from(buf_slice(&copy), frame));
    check_node(input);
    check_target(input);
    buf_fini(&copy);
    return 0;
}
