/* api/json/content_hash.h: the expected values are what mitchellh/hashstructure gives for the same
 * api.AgentService of HashiCorp's Go module, version 1.34.5. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/json/content_hash.h"
#include "api/json/decode.h"
#include "registry/ports.h"

static struct reg_list list(struct buf *b, const char *const *items)
{
    struct reg_list_builder lb;
    reg_list_begin(&lb, b);
    for (; *items != NULL; items++) {
        reg_list_add(&lb, slice_str(*items));
    }
    return reg_list_end(&lb);
}

static struct reg_service plain(void)
{
    return (struct reg_service){
        .id = SLICE_LIT("s"), .name = SLICE_LIT("s"), .weight_passing = 1, .weight_warning = 1};
}

static void a_service_has_the_hash_that_consul_gives_it(void **state)
{
    (void)state;
    struct buf tags = BUF_INIT;
    struct buf meta = BUF_INIT;
    struct buf tagged = BUF_INIT;
    struct buf ports = BUF_INIT;
    struct reg_service s = plain();
    s.id = s.name = SLICE_LIT("foo");
    s.port = 8000;
    s.tags = list(&tags, (const char *const[]){"bar", "baz", NULL});
    assert_int_equal(content_hash_service(&s), 0x1d5d568c14309fa8u);

    const struct reg_service rich = {
        .kind = SLICE_LIT("typical"),
        .id = SLICE_LIT("web-1"),
        .name = SLICE_LIT("web"),
        .port = -1,
        .address = SLICE_LIT("10.0.0.1"),
        .socket_path = SLICE_LIT("/s"),
        .meta = list(&meta, (const char *const[]){"a", "1", "b", "2", NULL}),
        .weight_passing = 10,
        .weight_warning = 2,
        .enable_tag_override = true,
    };
    s = rich;
    struct reg_list_builder lb;
    reg_list_begin(&lb, &tagged);
    reg_list_add(&lb, SLICE_LIT("lan"));
    reg_list_add(&lb, SLICE_LIT("10.0.0.1\00080"));
    reg_list_add(&lb, SLICE_LIT("wan"));
    reg_list_add(&lb, SLICE_LIT("1.2.3.4\00081"));
    s.tagged = reg_list_end(&lb);
    assert_int_equal(content_hash_service(&s), 0x709d1195a7e50657u);

    s = plain();
    reg_ports_add(&ports, &(struct reg_port){SLICE_LIT("http"), 80, true});
    reg_ports_add(&ports, &(struct reg_port){SLICE_LIT("admin"), 81, false});
    s.ports = buf_slice(&ports);
    assert_int_equal(content_hash_service(&s), 0x61c2b803b825a040u);
    buf_fini(&tags);
    buf_fini(&meta);
    buf_fini(&tagged);
    buf_fini(&ports);
}

static void whatever_is_shown_counts(void **state)
{
    (void)state;
    const struct reg_service was = plain();
    struct reg_service s[4] = {was, was, was, was};
    s[0].proxy = SLICE_LIT("{\"Mode\":\"direct\"}");
    s[1].connect = SLICE_LIT("{\"Native\":true}");
    s[2].locality = SLICE_LIT("{\"Region\":\"a\"}");
    s[3].locality = SLICE_LIT("{\"Region\":\"b\"}");
    for (int i = 0; i < 4; i++) {
        assert_int_not_equal(content_hash_service(&s[i]), content_hash_service(&was));
    }
    assert_int_not_equal(content_hash_service(&s[2]), content_hash_service(&s[3]));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_service_has_the_hash_that_consul_gives_it),
        cmocka_unit_test(whatever_is_shown_counts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
