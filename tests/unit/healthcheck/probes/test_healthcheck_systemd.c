/* healthcheck/: checks of systemd units, against a bus with nobody on it but a systemd of the test.
 */
#include "tests/unit/healthcheck/hc_targets.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <systemd/sd-bus.h>
#include <unistd.h>

static struct fake {
    char path[64];
    int listener;
    uv_poll_t accept;
    uv_poll_t *talk; /* NULL: nobody has called */
    sd_bus *bus;
    const char *states[3]; /* load, active, sub; NULL: the call is refused */
    char asked[64];        /* the unit */
    bool silent;
    unsigned absences; /* calls that fail as if systemd had left the bus */
} fake;

static int answer_hello(sd_bus_message *call)
{
    return sd_bus_reply_method_return(call, "s", ":1.7");
}

static int answer_units(sd_bus_message *call)
{
    const char *unit;
    sd_bus_message *reply;
    assert_true(sd_bus_message_enter_container(call, 'a', "s") > 0);
    assert_true(sd_bus_message_read(call, "s", &unit) > 0);
    (void)snprintf(fake.asked, sizeof fake.asked, "%s", unit);
    if (fake.absences > 0) {
        const bool odd = fake.absences-- % 2 != 0;
        return sd_bus_reply_method_errorf(
            call, odd ? SD_BUS_ERROR_SERVICE_UNKNOWN : SD_BUS_ERROR_NO_REPLY, "absent");
    }
    if (fake.states[0] == NULL) {
        return sd_bus_reply_method_errorf(call, SD_BUS_ERROR_ACCESS_DENIED, "no");
    }
    assert_true(sd_bus_message_new_method_return(call, &reply) >= 0);
    assert_true(sd_bus_message_append(reply, "a(ssssssouso)", 1, unit, "A unit", fake.states[0],
                                      fake.states[1], fake.states[2], "", "/u", 0, "", "/") >= 0);
    int rc = sd_bus_send(NULL, reply, NULL);
    sd_bus_message_unref(reply);
    return rc;
}

static int on_call(sd_bus_message *m, void *arg, sd_bus_error *e)
{
    (void)arg;
    (void)e;
    if (fake.silent) {
        return 1;
    }
    if (sd_bus_message_is_method_call(m, "org.freedesktop.DBus", "Hello")) {
        return answer_hello(m) < 0 ? -1 : 1;
    }
    if (!sd_bus_message_is_method_call(m, "org.freedesktop.systemd1.Manager", "ListUnitsByNames")) {
        return 0; /* the library tells that the client has gone */
    }
    return answer_units(m) < 0 ? -1 : 1;
}

static void on_hung_up(uv_handle_t *h)
{
    free(h);
}

static void hang_up(void)
{
    if (fake.talk != NULL) {
        sd_bus_close_unref(fake.bus);
        uv_close((uv_handle_t *)fake.talk, on_hung_up);
        fake.talk = NULL;
    }
}

static void on_talk(uv_poll_t *h, int status, int events)
{
    (void)status;
    (void)events;
    int rc = 1;
    while (rc > 0) {
        rc = sd_bus_process(fake.bus, NULL);
    }
    if (rc < 0) { /* the client has gone */
        uv_poll_stop(h);
    }
}

static void on_client(uv_poll_t *h, int status, int events)
{
    (void)h;
    (void)status;
    (void)events;
    hang_up();
    int fd = accept4(fake.listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    assert_true(fd >= 0);
    assert_true(sd_bus_new(&fake.bus) >= 0);
    assert_true(sd_bus_set_fd(fake.bus, fd, fd) >= 0);
    assert_true(sd_bus_set_server(fake.bus, 1, (sd_id128_t){.bytes = {1}}) >= 0);
    assert_true(sd_bus_add_filter(fake.bus, NULL, on_call, NULL) >= 0);
    assert_true(sd_bus_start(fake.bus) >= 0);
    fake.talk = calloc(1, sizeof *fake.talk);
    assert_non_null(fake.talk);
    assert_int_equal(uv_poll_init(&loop.uv, fake.talk, fd), 0);
    assert_int_equal(uv_poll_start(fake.talk, UV_READABLE, on_talk), 0);
    on_talk(fake.talk, 0, 0); /* starting has read the first lines already */
}

static int open_bus(void **state)
{
    char address[128];
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    (void)set_up(state);
    fake = (struct fake){.states = {"loaded", "active", "running"}};
    (void)snprintf(fake.path, sizeof fake.path, "/tmp/test_bus.%d", (int)getpid());
    (void)snprintf(address, sizeof address, "unix:path=%s", fake.path);
    assert_int_equal(setenv("DBUS_SYSTEM_BUS_ADDRESS", address, 1), 0);
    memcpy(at.sun_path, fake.path, strlen(fake.path));
    fake.listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    assert_int_equal(bind(fake.listener, (const struct sockaddr *)&at, sizeof at), 0);
    assert_int_equal(listen(fake.listener, 8), 0);
    assert_int_equal(uv_poll_init(&loop.uv, &fake.accept, fake.listener), 0);
    assert_int_equal(uv_poll_start(&fake.accept, UV_READABLE, on_client), 0);
    return 0;
}

static int close_bus(void **state)
{
    hang_up();
    uv_close((uv_handle_t *)&fake.accept, NULL);
    (void)close(fake.listener);
    (void)unlink(fake.path);
    return tear_down(state);
}

static void a_unit_passes_while_it_is_active(void **state)
{
    (void)state;
    static const struct {
        const char *states[3];
        enum reg_status status;
        const char *output;
    } rows[] = {
        {{"loaded", "active", "running"}, REG_PASSING, "Service \"web\" is healthy"},
        {{"loaded", "reloading", "reload"}, REG_PASSING, "Service \"web\" is healthy"},
        {{"loaded", "refreshing", "refresh"}, REG_PASSING, "Service \"web\" is healthy"},
        {{"loaded", "activating", "auto-restart"},
         REG_CRITICAL,
         "Service \"web\" is unhealthy: activating (auto-restart)"},
        {{"loaded", "failed", "failed"},
         REG_CRITICAL,
         "Service \"web\" is unhealthy: failed (failed)"},
        {{"not-found", "inactive", "dead"},
         REG_CRITICAL,
         "Service \"web\" is unhealthy: not-found (inactive)"},
        {{NULL}, REG_CRITICAL, "Cannot query systemd for \"web\": org.freedesktop.DBus.Error.*"},
    };
    const struct reg_probe def = {.kind = REG_PROBE_OS_SERVICE, .target = SLICE_LIT("web")};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        memcpy(fake.states, rows[i].states, sizeof fake.states);
        expect(&def, rows[i].status, rows[i].output);
        assert_string_equal(fake.asked, "web.service");
    }
}

static void other_units_are_named_in_full(void **state)
{
    (void)state;
    const struct reg_probe def = {.kind = REG_PROBE_OS_SERVICE, .target = SLICE_LIT("a.timer")};
    expect(&def, REG_PASSING, "Service \"a.timer\" is healthy");
    assert_string_equal(fake.asked, "a.timer");
}

static void a_bus_that_says_nothing_times_out(void **state)
{
    (void)state;
    const struct reg_probe def = {
        .kind = REG_PROBE_OS_SERVICE, .timeout_ns = SHORT_NS, .target = SLICE_LIT("web")};
    fake.silent = true;
    expect(&def, REG_CRITICAL, "Cannot query systemd for \"web\": D-Bus: Connection timed out");
}

static void without_a_bus_the_check_says_so(void **state)
{
    (void)state;
    const struct reg_probe def = {.kind = REG_PROBE_OS_SERVICE, .target = SLICE_LIT("web")};
    (void)unlink(fake.path);
    expect(&def, REG_CRITICAL,
           "Cannot query systemd for \"web\": D-Bus: No such file or directory");
}

static void an_absent_systemd_is_queried_until_the_timeout(void **state)
{
    (void)state;
    struct reg_probe def = {.kind = REG_PROBE_OS_SERVICE, .target = SLICE_LIT("web")};
    fake.absences = 2;
    expect(&def, REG_PASSING, "Service \"web\" is healthy");
    assert_string_equal(fake.asked, "web.service");
    fake.absences = 1000;
    def.timeout_ns = 350000000;
    expect(&def, REG_CRITICAL, "Cannot query systemd for \"web\": *");
}

#define U(name) cmocka_unit_test_setup_teardown(name, open_bus, close_bus)

int main(void)
{
    const struct CMUnitTest tests[] = {
        U(a_unit_passes_while_it_is_active),
        U(other_units_are_named_in_full),
        U(a_bus_that_says_nothing_times_out),
        U(without_a_bus_the_check_says_so),
        U(an_absent_systemd_is_queried_until_the_timeout),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
