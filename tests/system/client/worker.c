/* A service that does all that librollcall offers, all the time, and says at its end what went
 * wrong:
 *
 *     worker NAME ADDRESS SERVICE
 *
 * registers as NAME, keeps a lock, counts in a key, follows it, and picks instances of SERVICE.
 * SIGTERM ends it; the last line is JSON. A conditional write whose outcome is unknown is repeated,
 * as rollcall.h describes. */
#include <err.h>
#include <rollcall.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static atomic_uint lost;
static atomic_uint seen;

static void on_lost(void *arg)
{
    (void)arg;
    atomic_fetch_add(&lost, 1);
}

static void on_change(void *arg, const struct rollcall_value *const *values, size_t count)
{
    (void)arg;
    if (count > 0) {
        atomic_store(&seen, (unsigned)strtoul(values[0]->data, NULL, 10));
    }
}

static void log_line(void *arg, const char *line)
{
    fprintf(stderr, "%s: %s\n", (const char *)arg, line);
}

static uint64_t now_ms(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

/* What the key holds; its index in @index, 0 when there is none. */
static int read_count(struct rollcall *c,
                      const char *key,
                      unsigned *n,
                      uint64_t *index,
                      struct rollcall_error *e)
{
    struct rollcall_value *v = NULL;
    int rc = rollcall_get(c, key, &v, e);
    *n = v != NULL ? (unsigned)strtoul(v->data, NULL, 10) : 0;
    *index = v != NULL ? v->index : 0;
    rollcall_value_free(v);
    return rc == ROLLCALL_ENOTFOUND ? 0 : rc;
}

/* Add one to the key, which nobody else writes. Returns 0 when that is known to have happened once.
 */
static int count_up(struct rollcall *c,
                    const char *key,
                    unsigned from,
                    unsigned *unknown,
                    struct rollcall_error *e)
{
    char text[16];
    unsigned n;
    uint64_t index;
    int rc = read_count(c, key, &n, &index, e);
    if (rc == 0 && n != from) {
        snprintf(e->text, sizeof e->text, "the key is %u, not %u", n, from);
        return -1;
    }
    if (rc != 0) {
        return rc;
    }
    const unsigned unknown_before = *unknown;
    const int size = snprintf(text, sizeof text, "%u", from + 1);
    while ((rc = rollcall_cas(c, key, text, (size_t)size, index, e)) == ROLLCALL_EUNKNOWN) {
        ++*unknown;
    }
    if (rc == ROLLCALL_ECONFLICT && *unknown > unknown_before) {
        rc = read_count(c, key, &n, &index, e); /* an earlier attempt must have been applied */
        return rc == 0 && n != from + 1 ? ROLLCALL_ECONFLICT : rc;
    }
    return rc;
}

int main(int argc, char **argv)
{
    const struct timespec pause = {.tv_nsec = 5000000};
    struct rollcall *c;
    struct rollcall_lock *lock;
    struct rollcall_watch *watch;
    struct rollcall_discovery *others;
    struct rollcall_error e = {""};
    sigset_t end;
    if (argc != 4) {
        errx(2, "usage: worker NAME ADDRESS SERVICE");
    }
    const struct rollcall_options how = {.size = sizeof how, .log = log_line, .log_arg = argv[1]};
    const struct rollcall_service me = {
        .size = sizeof me,
        .name = "worker",
        .id = argv[1],
        .address = argv[2],
        .port = 1,
        .ttl_ms = 15000,
        .routes = (const char *const[]){"work POST /work prio=5", NULL}};
    sigemptyset(&end);
    sigaddset(&end, SIGTERM);
    sigprocmask(SIG_BLOCK, &end, NULL);
    if (rollcall_new(&how, &c, &e) != 0 || rollcall_register(c, &me, NULL, &e) != 0 ||
        rollcall_lock(c, "worker/lock", argv[1], 30000, on_lost, NULL, &lock, &e) != 0 ||
        rollcall_watch(c, argv[1], on_change, NULL, &watch, &e) != 0 ||
        rollcall_discover(c, argv[3], NULL, NULL, NULL, &others, &e) != 0) {
        errx(1, "%s", e.text);
    }
    unsigned rounds = 0;
    unsigned unknown = 0;
    unsigned unpicked = 0;
    uint64_t longest_ms = 0;
    int rc = 0;
    while (rc == 0 && sigtimedwait(&end, NULL, &pause) < 0) {
        const struct rollcall_instance *i;
        uint64_t begin = now_ms();
        rc = count_up(c, argv[1], rounds, &unknown, &e);
        rounds += rc == 0 ? 1 : 0;
        longest_ms = now_ms() - begin > longest_ms ? now_ms() - begin : longest_ms;
        if (rollcall_pick(others, &i, NULL) == 0) {
            rollcall_release(i);
        } else {
            unpicked++;
        }
    }
    for (unsigned i = 0; i < 2000 && atomic_load(&seen) != rounds; i++) {
        nanosleep(&pause, NULL); /* the watch may be behind */
    }
    bool held = rollcall_locked(lock);
    rollcall_free(c);
    printf(
        "{\"error\": \"%s\", \"rounds\": %u, \"unknown\": %u, \"unpicked\": %u, \"longest_ms\": "
        "%llu, "
        "\"lock_lost\": %u, \"lock_held\": %s, \"watched\": %u}\n",
        rc != 0 ? e.text : "", rounds, unknown, unpicked, (unsigned long long)longest_ms,
        atomic_load(&lost), held ? "true" : "false", atomic_load(&seen));
    return 0;
}
