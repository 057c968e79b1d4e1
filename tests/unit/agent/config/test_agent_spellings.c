/* Configuration files as people and programs save them: what works, and what the keys come to. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "agent/config/loader.h"

/* Write @text into a file of the kind @suffix and load it. */
static int load_file(struct config *c,
                     const char *suffix,
                     const char *text,
                     size_t len,
                     struct errmsg *e)
{
    char dir[] = "/tmp/test-spellings-XXXXXX";
    char path[64];
    assert_non_null(mkdtemp(dir));
    (void)snprintf(path, sizeof path, "%s/f.%s", dir, suffix);
    FILE *f = fopen(path, "w");
    assert_non_null(f);
    assert_int_equal(fwrite(text, 1, len, f), len);
    assert_int_equal(fclose(f), 0);
    config_init(c, true);
    int rc = config_load_file(c, path, "", e);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(rmdir(dir), 0);
    return rc;
}

#define TEXT(s) s, sizeof(s) - 1

static void encodings_and_line_ends_are_taken(void **state)
{
    (void)state;
    static const struct {
        const char *what, *suffix, *text;
        size_t len;
    } rows[] = {
        {"plain", "json", TEXT("{\"datacenter\": \"\xc3\xa9\"}")},
        {"a mark before UTF-8", "json", TEXT("\xef\xbb\xbf{\"datacenter\": \"\xc3\xa9\"}")},
        {"a mark, HCL", "hcl",
         TEXT("\xef\xbb\xbf"
              "datacenter = \"\xc3\xa9\"\r\n")},
        {"UTF-16, little end first", "hcl",
         TEXT("\xff\xfe"
              "d\0a\0t\0a\0c\0e\0n\0t\0e\0r\0=\0\"\0\xe9\0\"\0")},
        {"UTF-16, big end first", "hcl",
         TEXT("\xfe\xff"
              "\0d\0a\0t\0a\0c\0e\0n\0t\0e\0r\0=\0\"\0\xe9\0\"")},
        {"letter case", "json", TEXT("{\"DataCenter\": \"\xc3\xa9\"}")},
        {"a list of one", "json", TEXT("{\"datacenter\": [\"\xc3\xa9\"]}")},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        int rc = load_file(&c, rows[i].suffix, rows[i].text, rows[i].len, &e);
        if (rc != 0 || strcmp(c.datacenter, "\xc3\xa9") != 0) {
            fail_msg("%s: %d, %s, datacenter \"%s\"", rows[i].what, rc, e.text, c.datacenter);
        }
        config_fini(&c);
    }
}

static void an_empty_file_says_nothing(void **state)
{
    (void)state;
    static const char *const texts[] = {"", " \r\n", "null", "{}"};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        if (load_file(&c, "json", texts[i], strlen(texts[i]), &e) != 0) {
            fail_msg("\"%s\": %s", texts[i], e.text);
        }
        config_fini(&c);
    }
}

static void numbers_have_several_spellings(void **state)
{
    (void)state;
    static const struct {
        const char *suffix, *text;
        int64_t port; /* 0: refused */
    } rows[] = {
        {"json", "{\"ports\": {\"http\": 80.0}}", 80},
        {"json", "{\"ports\": [{\"http\": [8e1]}]}", 80},
        {"hcl", "ports { http = 0x50 }", 80},
        {"hcl", "ports { http = 8e1 }", 80},
        {"json", "{\"ports\": {\"http\": 80.5}}", 0},
        {"json", "{\"ports\": {\"http\": 1e300}}", 0},
        {"json", "{\"ports\": {\"http\": \"80\"}}", 0},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        int rc = load_file(&c, rows[i].suffix, rows[i].text, strlen(rows[i].text), &e);
        if ((rc == 0) != (rows[i].port != 0) || (rc == 0 && c.port_http != rows[i].port)) {
            fail_msg("%s: %d, %s, port %lld", rows[i].text, rc, e.text, (long long)c.port_http);
        }
        config_fini(&c);
    }
}

/* They are in files of today's Consul, or of old ones; none may stop a start. */
static void documented_keys_are_taken(void **state)
{
    (void)state;
    static const char text[] =
        "acl_enforce_version_8 = true\ndiscard_check_output = true\nraft_boltdb {}\n"
        "disable_kv_key_validation = true\nraft_prevote_disabled = true\nserver_rejoin_age_max = "
        "\"168h\"\n"
        "default_intention_policy = \"deny\"\nfeature_gates { bootstrap {} }\n"
        "reporting { license { enabled = false }, snapshot_retention_time = \"9600h\" }\n"
        "limits { grpc_max_conns_per_client = 100, http_max_request_body_size = 524288 }\n"
        "telemetry { disable_per_tenancy_usage_metrics = true, certificate { enabled = true } }\n"
        "tls { defaults { tls_ecdh_curves = \"X25519\" }, https { use_auto_cert = false } }\n"
        "performance { enable_xds_load_balancing = false }\nauto_encrypt { allow_tls = true }\n"
        "http_config { read_timeout = \"15m\", write_timeout = \"15m\", read_header_timeout = "
        "\"5s\","
        " idle_timeout = \"1m\" }\n";
    struct config c;
    struct errmsg e = {""};
    if (load_file(&c, "hcl", TEXT(text), &e) != 0 || config_finish(&c, &e) != 0) {
        fail_msg("%s", e.text);
    }
    assert_int_equal(c.http.body_ns, INT64_C(900000000000));
    assert_int_equal(c.http.send_ns, INT64_C(900000000000));
    assert_int_equal(c.http.header_ns, INT64_C(5000000000));
    assert_int_equal(c.http.idle_ns, INT64_C(60000000000));
    unsigned told = 0;
    for (size_t i = 0; i < c.given.n; i++) {
        const struct config_given_key *setting = &c.given.items[i];
        assert_true(setting->reason == NULL ||
                    strcmp(setting->path, "auto_encrypt.allow_tls") != 0); /* it has an effect */
        told += setting->warn && strcmp(setting->path, "raft_prevote_disabled") == 0;
    }
    assert_int_equal(told, 1);
    config_fini(&c);
}

static void log_levels_have_several_spellings(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int level; /* -1: none */
    } rows[] = {{"WARN", LOG_LEVEL_WARN},
                {"warning", LOG_LEVEL_WARN},
                {" Debug ", LOG_LEVEL_DEBUG},
                {"err", LOG_LEVEL_ERROR},
                {"", -1},
                {"loud", -1}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct config c = {.log_level = rows[i].text};
        enum log_level level = LOG_LEVEL_TRACE;
        struct errmsg e = {""};
        int rc = config_log_level(&c, &level, &e);
        assert_int_equal(rc, rows[i].level < 0 ? E_INVAL : 0);
        assert_true(rc != 0 || (int)level == rows[i].level);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(encodings_and_line_ends_are_taken),
        cmocka_unit_test(an_empty_file_says_nothing),
        cmocka_unit_test(numbers_have_several_spellings),
        cmocka_unit_test(documented_keys_are_taken),
        cmocka_unit_test(log_levels_have_several_spellings),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
