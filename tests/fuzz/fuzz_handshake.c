/* The handshake between a client agent and a server (cluster/handshake.h).
 *
 * The first byte selects the subject: a decoder on the agent, the signer, or a real acceptor behind
 * a socket pair. The acceptor receives a preamble, and then frames that the input gives as u8 type,
 * u8 length and payload. No input can prove the key, so an acceptor with one must admit nobody. */
#include <assert.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

#include "agent/authority.h"
#include "cluster/connection_parts.h"
#include "tests/fuzz/quiet.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define KEY "YWFhYWFhYWFhYWFhYWFhYQ=="

enum { INPUT_MAX = 8192, TURNS = 6, TYPE_AT = 5 /* in a frame */ };
enum subject { AGENT_DECODERS, SIGNER, OPEN_ACCEPTOR, KEYED_ACCEPTOR, SUBJECTS };

static uv_loop_t loop;
static struct server_keys keys;
static struct certificate_signer *signer;
static struct cluster_conn *admitted;

static unsigned issuers(void *arg, struct certificate_issuer out[CERTIFICATE_ISSUERS_MAX])
{
    return authority_issuers(arg, out);
}

static unsigned issuers_version(void *arg)
{
    return server_keys_version(arg);
}

static void begin(void)
{
    const struct keyring_options key = {.key = KEY, .verify_incoming = true};
    const struct certificate_signer_options options = {.datacenter = "dc1",
                                                       .domain = "consul.",
                                                       .issuers = issuers,
                                                       .issuers_version = issuers_version,
                                                       .arg = &keys};
    quiet();
    (void)signal(SIGPIPE, SIG_IGN);
    if (uv_loop_init(&loop) != 0 || keyring_new(&keys.given, &key, NULL) != 0) {
        abort();
    }
    signer = certificate_signer_new(&options);
}

static void decode_on_agent(struct slice in)
{
    struct handshake_reply reply;
    struct certificate_grant grant;
    struct keyring_talk talk = {.agent = true, .caller = {1}};
    struct buf proof = BUF_INIT;
    struct keyring *ring;
    (void)handshake_reply_decode(in, &reply);
    (void)certificate_grant_decode(in, &grant);
    if (keyring_from_list(&ring, KEY, NULL) != 0) {
        abort();
    }
    (void)keyring_answer(ring, &talk, in, &proof);
    (void)keyring_assign(ring, in, NULL);
    assert(!keyring_is_empty(ring));
    keyring_free(ring);
    buf_fini(&proof);
}

static void issue(struct slice in)
{
    struct certificate_request request;
    struct buf chain = BUF_INIT;
    if (certificate_request_decode(in, &request) == 0) {
        const int rc = certificate_signer_issue(signer, &request, true, 0, &chain, NULL);
        assert((rc == 0) == (chain.len > 0));
    }
    buf_fini(&chain);
}

static void on_frame(void *owner, uint8_t type, struct slice payload)
{
    (void)owner;
    (void)payload;
    assert(type >= AGENT_HELLO);
}

static void on_failed(void *owner, const struct cluster_conn_error *error)
{
    (void)owner;
    assert(error->status != 0);
}

static void on_accepted(void *arg, struct cluster_conn *conn, enum cluster_purpose purpose)
{
    static const struct cluster_conn_events events = {.frame = on_frame, .failed = on_failed};
    const struct cluster_trust *trust = arg;
    assert(trust->keys == NULL);
    assert(purpose >= CLUSTER_CONTROL && purpose <= CLUSTER_DNS_TUNNEL);
    admitted = conn;
    cluster_conn_own(conn, &events, NULL);
}

static void write_stream(int fd, struct slice in)
{
    struct buf stream = BUF_INIT;
    struct rd rd = rd_of(in);
    buf_add_slice(&stream,
                  rd_raw(&rd, in.len < HANDSHAKE_PREAMBLE_SIZE ? in.len : HANDSHAKE_PREAMBLE_SIZE));
    while (rd_left(&rd) >= 2) {
        const size_t at = frame_begin(&stream, FRAME_HELLO);
        stream.p[at + TYPE_AT] = (char)rd_u8(&rd); /* any type, also one without a name */
        const size_t len = rd_u8(&rd);
        buf_add_slice(&stream, rd_raw(&rd, len < rd_left(&rd) ? len : rd_left(&rd)));
        frame_end(&stream, at);
    }
    (void)send(fd, stream.p, stream.len, MSG_DONTWAIT); /* a part is also an input */
    buf_fini(&stream);
}

static void accept_stream(struct slice in, struct keyring *ring)
{
    struct cluster_trust trust = {.keys = ring};
    struct cluster_acceptor *acceptor = cluster_acceptor_new(&(struct cluster_acceptor_options){
        .loop = &loop, .trust = &trust, .accepted = on_accepted, .arg = &trust});
    int pair[2];
    if (acceptor == NULL || socketpair(AF_UNIX, SOCK_STREAM, 0, pair) != 0) {
        abort();
    }
    write_stream(pair[0], in);
    cluster_acceptor_add(acceptor, pair[1]);
    (void)usleep(1100); /* the handshake starts after a millisecond */
    for (unsigned i = 0; i < TURNS; i++) {
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    }
    close(pair[0]);
    cluster_acceptor_close(acceptor);
    if (admitted != NULL) {
        cluster_conn_close(admitted);
        admitted = NULL;
    }
    (void)uv_run(&loop, UV_RUN_DEFAULT);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (signer == NULL) {
        begin();
    }
    if (size == 0 || size > INPUT_MAX) {
        return 0;
    }
    const struct slice in = slice_of((const char *)data + 1, size - 1);
    const int subject = data[0] % SUBJECTS;
    if (subject == AGENT_DECODERS) {
        decode_on_agent(in);
    } else if (subject == SIGNER) {
        issue(in);
    } else {
        accept_stream(in, subject == KEYED_ACCEPTOR ? keys.given : NULL);
    }
    return 0;
}
