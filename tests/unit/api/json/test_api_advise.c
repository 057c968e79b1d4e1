/* api/: what Consul takes and what does not work all the same is named, with what to write instead.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "api/json/advice.h"
#include "api/json/registration.h"
#include "tests/unit/api/api_memory.h"

/* A body of agent/service/register, with ' for ", and the beginnings of the sentences about it. */
struct row {
    const char *body;
    const char *said[4];
};

static void expect(const struct advice *a, const struct row *row)
{
    const char *at = a->text;
    for (size_t i = 0; i < 4 && row->said[i] != NULL; i++) {
        if (strncmp(at, row->said[i], strlen(row->said[i])) != 0) {
            fail_msg("%s: \"%s\" instead of \"%s\"", row->body, at, row->said[i]);
        }
        const char *next = strstr(at, "; ");
        at = next != NULL ? next + 2 : at + strlen(at);
    }
    if (*at != '\0') {
        fail_msg("%s: also \"%s\"", row->body, at);
    }
}

static void judge(const struct row *row)
{
    struct test_memory memory = {0};
    struct decode_memory m = test_memory(&memory);
    struct define_service *d = test_alloc(&memory, sizeof *d);
    struct define_rules rules = {.scripts = true, .files = true};
    struct define_error e;
    struct reg_service s;
    struct reg_check *checks;
    unsigned n;
    struct advice a = {.full = false};
    char *body = test_alloc(&memory, strlen(row->body) + 1);
    for (size_t i = 0; row->body[i] != '\0'; i++) {
        body[i] = row->body[i] == '\'' ? '"' : row->body[i];
    }
    assert_int_equal(decode_body(&m, slice_str(body), &define_service_body, d, &e.text), 0);
    assert_int_equal(define_agent_service(&m, &rules, d, &s, &checks, &n, &e), 0);
    advise_service(&a, &s);
    for (unsigned i = 0; i < n; i++) {
        advise_check(&a, &checks[i]);
    }
    expect(&a, row);
    test_memory_fini(&memory);
}

static void what_works_is_not_spoken_of(void **state)
{
    (void)state;
    static const char *const bodies[] = {
        "{'Name':'web'}",
        "{'Name':'web','Address':'http://db/a','Check':{'HTTP':'http://:80','Interval':'1s'}}",
        "{'Name':'my_web-2','Port':65535,'Address':'10.0.0.5','Weights':{'Passing':1,'Warning':0}}",
        "{'Name':'web','Address':'fd00::5','Port':80}",
        "{'Name':'web','Address':'db-1.example.com.','TaggedAddresses':"
        "{'wan':{'Address':'198.51.100.1','Port':443}}}",
        "{'Name':'web','Check':{'HTTP':'https://[::1]:8443/x?y','Interval':'10s','Timeout':'1s',"
        "'DeregisterCriticalServiceAfter':'1m'}}",
        "{'Name':'web','Checks':[{'TCP':'db:5432','Interval':'1s'},{'UDP':':53','Interval':'1s'},"
        "{'GRPC':'a:1/svc','Interval':'1s'},{'H2PING':'[::1]:1','Interval':'1s'}]}",
        "{'Name':'web','Checks':[{'TTL':'20ms'},{'Args':['true'],'Interval':'1m'},"
        "{'AliasService':'db'}]}",
    };
    for (size_t i = 0; i < sizeof bodies / sizeof bodies[0]; i++) {
        judge(&(struct row){.body = bodies[i]});
    }
}

static void what_does_not_work_is_named_with_its_cure(void **state)
{
    (void)state;
    static const struct row rows[] = {
        {"{'Name':'Web.Api'}", {"Name \"Web.Api\" is not a valid DNS label: use letters, digits"}},
        {"{'Name':'web api'}", {"Name \"web api\" is not a valid"}},
        {"{'Name':'web','Port':80800}",
         {"Port 80800 is not a valid port, so DNS returns port 0: use a value from 1 to 65535"}},
        {"{'Name':'web','Port':-1}", {"Port -1 is not a valid port"}},
        {"{'Name':'web','Address':'10.0.0.300'}",
         {"Address \"10.0.0.300\" is not a valid IP address or host name: use a value"}},
        {"{'Name':'web','Address':'10.0.0.5:80'}", {"Address \"10.0.0.5:80\" is more than a host"}},
        {"{'Name':'web','Address':'http://*:80'}", {"Address \"http://*:80\" is not a valid"}},
        {"{'Name':'web','TaggedAddresses':{'wan':{'Address':'a b','Port':70000}}}",
         {"TaggedAddresses \"a b\" is not a valid",
          "Port of TaggedAddresses 70000 is not a valid port"}},
        {"{'Name':'web','Meta':{'warmup':'60'}}",
         {"Meta warmup \"60\" has no effect: use a duration"}},
        {"{'Name':'web','Check':{'HTTP':'/health','Interval':10}}",
         {"HTTP of check \"service:web\" is not a complete URL, so the check can never pass:",
          "Interval of check \"service:web\" is 10ns, because a number means nanoseconds: use a "
          "string such as \"10s\""}},
        {"{'Name':'web','Check':{'HTTP':'localhost:80/health','Interval':'10s'}}",
         {"HTTP of check \"service:web\" is not a complete URL"}},
        {"{'Name':'web','Check':{'HTTP':'http://a:99999/','Interval':'500ms'}}",
         {"HTTP of", "Interval of check \"service:web\" is 500ms, so the minimum of 1s applies"}},
        {"{'Name':'web','Check':{'TCP':'db','Interval':'10s','Timeout':5}}",
         {"TCP of check \"service:web\" is not of the form host:port", "Timeout of check"}},
        {"{'Name':'web','Check':{'UDP':'db:0','Interval':'10s'}}", {"UDP of check"}},
        {"{'Name':'web','Check':{'GRPC':'db/svc','Interval':'10s'}}", {"GRPC of check"}},
        {"{'Name':'web','Check':{'H2PING':'https://db:1','Interval':'10s'}}", {"H2PING of check"}},
        {"{'Name':'web','Check':{'TTL':30}}", {"TTL of check \"service:web\" is 30ns"}},
        {"{'Name':'web','Check':{'TTL':'1m','DeregisterCriticalServiceAfter':'30s'}}",
         {"DeregisterCriticalServiceAfter of check \"service:web\" is 30s, so the minimum of "
          "1m0s"}},
        {"{'Name':'web','Check':{'Args':['true'],'DockerContainerID':'d','Interval':'9s'}}",
         {"DockerContainerID of check \"service:web\": Docker checks are not supported"}},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        judge(&rows[i]);
    }
}

/* The catalog takes what agents refuse. */
static void records_of_the_catalog_are_judged_likewise(void **state)
{
    (void)state;
    struct advice a = {.full = false};
    advise_node(&a,
                &(struct reg_node){.name = SLICE_LIT("a b"), .address = SLICE_LIT("1.2.3.4:5")});
    expect(&a, &(struct row){"node",
                             {"Node \"a b\" is not a valid", "Address of the node \"1.2.3.4:5\""}});
    a = (struct advice){.full = false};
    advise_node(&a, &(struct reg_node){.name = SLICE_LIT("db.example.com")});
    advise_weights(&a, &(struct define_weights){0, 0});
    advise_check(&a, &(struct reg_check){.check_id = SLICE_LIT("c"),
                                         .status = SLICE_LIT("up"),
                                         .probe.deregister_after_ns = INT64_MAX});
    expect(&a, &(struct row){"catalog",
                             {"Weights.Passing 0 counts as 1",
                              "DeregisterCriticalServiceAfter of check \"c\" has no effect without",
                              "Status \"up\" of check \"c\" is not valid"}});
}

static void users_text_breaks_neither_line_nor_bound(void **state)
{
    (void)state;
    struct advice a = {.full = false};
    char name[2000];
    memset(name, 'x', sizeof name);
    advise_service(&a, &(struct reg_service){.name = SLICE_LIT("a\r\nX: \"y\\ token=z \x80")});
    assert_ptr_equal(strstr(a.text, "Name \"a??X: ?y? token?z ?\""), a.text);
    for (int i = 0; i < 100; i++) {
        advise_service(&a, &(struct reg_service){.name = slice_of(name, sizeof name)});
    }
    assert_true(a.full);
    assert_true(strlen(a.text) < ADVICE_MAX);
    assert_string_equal(a.text + strlen(a.text) - 10, "; and more");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_works_is_not_spoken_of),
        cmocka_unit_test(what_does_not_work_is_named_with_its_cure),
        cmocka_unit_test(records_of_the_catalog_are_judged_likewise),
        cmocka_unit_test(users_text_breaks_neither_line_nor_bound),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
