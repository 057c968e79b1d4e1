/* The driver of codecs.py. For each line "NAME xHEX", it decodes the bytes as that message and
 * prints the error code. After a success, it also prints the struct and its encoding. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "cluster/coordinates.h"
#include "cluster/federation/fallback_protocol.h"
#include "cluster/federation/keyring_protocol.h"
#include "cluster/federation/wan_protocol.h"
#include "cluster/handshake.h"
#include "cluster/server/membership_protocol.h"
#include "raft/net/wire.h"
#include "registry/acl/acl_object.h"
#include "registry/cache/update.h"
#include "registry/catalog/move.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/superseded.h"
#include "registry/history/history.h"
#include "registry/prepared/prepared.h"
#include "registry/routes/route.h"
#if __has_include("registry/kv/event.h")
#include "registry/history/cluster_event.h"
#include "registry/kv/event.h"
#include "registry/operator/autopilot.h"
#include "registry/operator/migration.h"
#else
#include "registry/autopilot.h"
#include "registry/cluster_event.h"
#include "registry/event.h"
#include "registry/migration.h"
#endif

enum { INPUT_MAX = 4096 };

/* The linker defines the limits of the program's image. */
/* NOLINTNEXTLINE(clang-diagnostic-reserved-identifier) */
extern const char __executable_start[], edata[];

/* Prints the words of a struct. A pointer to a literal is printed as its text. */
static void print_value(const void *value, size_t size)
{
    for (size_t at = 0; at < size; at += sizeof(char *)) {
        const char *word = NULL;
        memcpy(&word, (const char *)value + at, size - at < sizeof word ? size - at : sizeof word);
        if ((uintptr_t)word >= (uintptr_t)__executable_start &&
            (uintptr_t)word < (uintptr_t)edata) {
            printf(" '%s'", word);
        } else if (word != NULL) {
            printf(" %zu:%p", at, (const void *)word);
        }
    }
}

static void print_encoding(struct buf *out)
{
    printf(" %s ", buf_ok(out) ? "encoded" : "failed");
    for (size_t i = 0; buf_ok(out) && i < out->len; i++) {
        printf("%02x", (unsigned char)out->p[i]);
    }
    buf_fini(out);
}

/* The second decoding starts from a filled struct, so a field that it omits changes the encoding.
 */
#define RUN(label, type, decode, encode)       \
    if (strcmp(name, #label) == 0) {           \
        struct type value;                     \
        struct buf out = BUF_INIT;             \
        struct rd in = rd_of(input);           \
        memset(&value, 0, sizeof value);       \
        const int rc = (decode);               \
        printf("%d", rc);                      \
        if (rc == 0) {                         \
            printf(" left %zu", rd_left(&in)); \
            print_value(&value, sizeof value); \
            memset(&value, 1, sizeof value);   \
            in = rd_of(input);                 \
            (void)(decode);                    \
            (encode);                          \
            print_encoding(&out);              \
        }                                      \
    }
#define MESSAGE_AS(label, type) \
    RUN(label, type, label##_decode(input, &value), label##_encode(&out, &value))
#define MESSAGE(type) MESSAGE_AS(type, type)
#define ITEM(type) RUN(type, type, type##_decode(&in, &value), type##_encode(&out, &value))
#define COMMAND(type, encode) RUN(type, type, type##_decode(input, &value), encode(&out, &value))

/* Prints whether the record equals the previous valid record with the same length. */
#define SAME(type)                                                               \
    if (strcmp(name, #type) == 0) {                                              \
        static char saved[INPUT_MAX][INPUT_MAX];                                 \
        struct type first;                                                       \
        struct type value;                                                       \
        if (type##_decode(input, &value) != 0) {                                 \
            return;                                                              \
        }                                                                        \
        if (type##_decode(slice_of(saved[input.len], input.len), &first) == 0) { \
            printf(" same %d", type##_same(&first, &value));                     \
        }                                                                        \
        memcpy(saved[input.len], input.p, input.len);                            \
    }

static void run_codec(const char *name, struct slice input)
{
    MESSAGE(reg_node);
    MESSAGE(reg_service);
    MESSAGE(reg_check);
    MESSAGE(reg_kv);
    MESSAGE(reg_session);
    MESSAGE(reg_prepared);
    MESSAGE(reg_acl);
    MESSAGE(reg_event);
    MESSAGE(reg_route);
    COMMAND(reg_deregister, reg_command_deregister);
    COMMAND(reg_check_status, reg_command_check_status);
    COMMAND(reg_kv_op, reg_command_kv);
    COMMAND(reg_session_op, reg_command_session);
    COMMAND(reg_acl_op, reg_command_acl);
    COMMAND(reg_prepared_op, reg_command_prepared);
    COMMAND(reg_rehome, reg_command_rehome);
    COMMAND(reg_move, reg_command_move);
    COMMAND(reg_supersede, reg_command_supersede);
    COMMAND(reg_history_op, reg_command_history);
    COMMAND(reg_election, reg_command_election);
    COMMAND(reg_migration_op, reg_command_migration);
    RUN(reg_restore, reg_restore, reg_restore_decode(input, &value),
        reg_command_restore(&out, REG_CMD_KV, &value));
    RUN(reg_autopilot_op, reg_autopilot_op, reg_autopilot_op_decode(input, &value),
        reg_command_autopilot(&out, &value.a, value.cas, value.index));
    MESSAGE(reg_subscribe);
    MESSAGE(reg_inventory);
    RUN(reg_update, reg_update, reg_update_decode_header(input, &value),
        reg_update_encode(&out, &value));
    MESSAGE(agent_hello);
    MESSAGE(agent_tunnel_hello);
    MESSAGE(agent_status);
    MESSAGE(agent_welcome);
    MESSAGE(agent_refusal);
    MESSAGE(agent_call);
    MESSAGE(agent_response);
    ITEM(agent_command);
    ITEM(agent_result);
    MESSAGE(member_claim);
    ITEM(connection_event);
    MESSAGE(membership_message);
    ITEM(member_verdict);
    ITEM(member_departure);
    MESSAGE(membership_summary);
    MESSAGE(certificate_request);
    MESSAGE(certificate_grant);
    MESSAGE(fallback_request);
    MESSAGE_AS(keyring_request, reg_keyring);
    MESSAGE(reg_coord);
    MESSAGE(coordinate_survey);
    MESSAGE(wan_hello);
    MESSAGE(wan_status);
    MESSAGE(wire_hello);
    MESSAGE(wire_status);
    MESSAGE_AS(wire_message, raft_message);
    SAME(reg_node);
    SAME(reg_service);
    SAME(reg_check);
}

int main(void)
{
    /* The decoded slices point into the input, which has the same address in both builds. */
    char *input = mmap((void *)0x200000000000, INPUT_MAX, PROT_READ | PROT_WRITE,
                       MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE, -1, 0);
    char name[64];
    char hex[INPUT_MAX];
    assert(input != MAP_FAILED);
    while (scanf("%63s %4095s", name, hex) == 2) {
        const size_t size = strlen(hex) / 2;
        for (size_t i = 0; i < size; i++) {
            input[i] = (char)strtol((char[]){hex[1 + 2 * i], hex[2 + 2 * i], '\0'}, NULL, 16);
        }
        run_codec(name, slice_of(input, size));
        printf("\n");
    }
    return 0;
}
