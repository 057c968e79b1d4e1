/* base/codec.h, with two made-up messages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/codec.h"

struct record {
    int32_t port;
    uint64_t index;
    struct slice first;
    struct slice second;
};
void record_encode(struct buf *out, const struct record *m);
int record_decode(struct slice input, struct record *m);
bool record_same(const struct record *m, const struct record *other);
COMPARABLE_CODEC(record,
                 E_CORRUPT,
                 REJECT_TRAILING,
                 VERSION(1),
                 I32(port),
                 UNCOMPARED(U64(index)),
                 EXTRA(first),
                 EXTRA(second));

struct label {
    char text[3];
};
FIELDS(label, TEXT(text));

struct message {
    unsigned count;
    struct label labels[2];
    uint8_t flags;
};
void message_encode(struct buf *out, const struct message *m);
int message_decode(struct slice input, struct message *m);
CODEC(message,
      E_PROTO,
      ALLOW_TRAILING,
      ENUM8(count),
      EACH(label, labels, count),
      DEFAULT(flags, 7),
      OPTIONAL(m->flags != 7, U8(flags), CHECK(m->flags < 9)));

static void a_record_ends_with_its_last_extra_field(void **state)
{
    struct buf out = BUF_INIT;
    struct record decoded;
    (void)state;
    record_encode(&out, &(struct record){.port = -2, .index = 5});
    assert_true(slice_eq(buf_slice(&out), SLICE_LIT("\1\376\377\377\377\5\0\0\0\0\0\0\0")));
    buf_reset(&out);
    record_encode(&out, &(struct record){.second = SLICE_LIT("x")});
    assert_int_equal(out.p[0], 3);
    assert_int_equal(record_decode(buf_slice(&out), &decoded), 0);
    assert_true(record_same(&decoded, &(struct record){.index = 9, .second = SLICE_LIT("x")}));
    assert_false(record_same(&decoded, &(struct record){.second = SLICE_LIT("y")}));
    for (char version = 0; version <= 4; version++) {
        out.p[0] = version;
        assert_int_equal(record_decode(buf_slice(&out), &decoded), version == 3 ? 0 : E_CORRUPT);
    }
    buf_fini(&out);
}

static void a_decoder_applies_defaults_and_limits(void **state)
{
    struct message decoded;
    (void)state;
    assert_int_equal(message_decode(SLICE_LIT("\1\2\0\0\0ok"), &decoded), 0);
    assert_string_equal(decoded.labels[0].text, "ok");
    assert_int_equal(decoded.flags, 7);
    assert_int_equal(message_decode(SLICE_LIT("\0\10trailing"), &decoded), 0);
    assert_int_equal(decoded.flags, 8);
    assert_int_equal(message_decode(SLICE_LIT("\0\11"), &decoded), E_PROTO);
    assert_int_equal(message_decode(SLICE_LIT("\1\3\0\0\0not"), &decoded), E_PROTO);
    assert_int_equal(message_decode(SLICE_LIT("\3\0\0\0\0\0\0\0\0\0\0\0\0"), &decoded), E_PROTO);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_record_ends_with_its_last_extra_field),
        cmocka_unit_test(a_decoder_applies_defaults_and_limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
