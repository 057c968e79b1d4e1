/* Discovers services with librollcall, and prints the instances that its picks return.
 *
 *     client-picker SERVICE...
 *
 * Each line of standard input has a request number and a service. The response is one line:
 *
 *     7 ok 10.0.0.1:8080 10.0.0.2:8080
 *     7 error MESSAGE
 *
 * The program calls no instance, so its picks never avoid one. */
#include <err.h>
#include <rollcall.h>
#include <stdio.h>
#include <string.h>

/* An instance with 0.5% of the picks is returned 20 times. */
enum { PICKS = 4096, SERVICES_MAX = 32, INSTANCES_MAX = 256 };

struct picked {
    const struct rollcall_instance *instances[INSTANCES_MAX];
    size_t count;
};

/* Takes ownership of @i, and adds it to @picked unless its address and port are there. */
static void picked_add(struct picked *picked, const struct rollcall_instance *i)
{
    for (size_t n = 0; n < picked->count; n++) {
        const struct rollcall_instance *known = picked->instances[n];
        if (known->port == i->port && strcmp(known->address, i->address) == 0) {
            rollcall_release(i);
            return;
        }
    }
    if (picked->count == INSTANCES_MAX) {
        errx(1, "a service has more than %d instances", INSTANCES_MAX);
    }
    picked->instances[picked->count++] = i;
}

static void print_picks(struct rollcall_discovery *d, const char *request)
{
    struct picked picked = {0};
    struct rollcall_error e;
    int code = 0;
    for (int n = 0; n < PICKS && code == 0; n++) {
        const struct rollcall_instance *i;
        code = rollcall_try_pick(d, &i, &e);
        if (code == 0) {
            picked_add(&picked, i);
        }
    }
    if (code == 0 || code == ROLLCALL_ENOTFOUND) {
        printf("%s ok", request);
    } else {
        printf("%s error %s", request, e.text);
    }
    for (size_t n = 0; n < picked.count; n++) {
        printf(" %s:%u", picked.instances[n]->address, picked.instances[n]->port);
        rollcall_release(picked.instances[n]);
    }
    if (putchar('\n') == EOF || fflush(stdout) != 0) {
        err(1, "cannot print the picks");
    }
}

static void log_line(void *arg, const char *line)
{
    (void)arg;
    warnx("%s", line);
}

int main(int argc, char **argv)
{
    char *const *names = argv + 1;
    const int count = argc - 1;
    if (count < 1 || count > SERVICES_MAX) {
        errx(2, "usage: client-picker SERVICE...");
    }
    const struct rollcall_options options = {.size = sizeof options, .log = log_line};
    struct rollcall *c;
    struct rollcall_error e;
    if (rollcall_new(&options, &c, &e) != 0) {
        errx(1, "%s", e.text);
    }
    struct rollcall_discovery *discoveries[SERVICES_MAX];
    for (int n = 0; n < count; n++) {
        if (rollcall_discover(c, names[n], NULL, NULL, NULL, &discoveries[n], &e) != 0) {
            errx(1, "%s", e.text);
        }
    }
    for (char request[32], name[256]; scanf("%31s %255s", request, name) == 2;) {
        int n = 0;
        while (n < count && strcmp(names[n], name) != 0) {
            n++;
        }
        if (n == count) {
            errx(2, "the service %s is not among the arguments", name);
        }
        print_picks(discoveries[n], request);
    }
    rollcall_free(c);
    return 0;
}
