/* Prints the nanoseconds for one rollcall_pick() and rollcall_release() of the service "web":
 *
 *     bench-pick LIBRARY THREADS [avoid]
 *
 * LIBRARY is the path of a librollcall.so, so that one program can compare two builds. With
 * `avoid`, one instance has a reported failure. The result is the CPU time of all threads, divided
 * by the number of picks. */
#include <dlfcn.h>
#include <err.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "client/rollcall.h"

enum { PICKS = 1000000, THREADS_MAX = 16 };

#define LOAD(library, name) (__extension__(__typeof__(name) *) load(library, #name))

static __typeof__(rollcall_pick) *pick;
static __typeof__(rollcall_release) *release;

static void *load(void *library, const char *name)
{
    void *function = dlsym(library, name);
    if (function == NULL) {
        errx(1, "the library lacks %s", name);
    }
    return function;
}

static const struct rollcall_instance *must_pick(struct rollcall_discovery *discovery)
{
    const struct rollcall_instance *instance;
    struct rollcall_error e;
    if (pick(discovery, &instance, &e) != 0) {
        errx(1, "%s", e.text);
    }
    return instance;
}

static void *run_picks(void *discovery)
{
    for (int n = 0; n < PICKS; n++) {
        release(must_pick(discovery));
    }
    return NULL;
}

static double cpu_ns(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now); /* this clock always exists */
    return (double)now.tv_sec * 1e9 + (double)now.tv_nsec;
}

int main(int argc, char **argv)
{
    const long n_threads = argc >= 3 ? strtol(argv[2], NULL, 10) : 0;
    if (n_threads < 1 || n_threads > THREADS_MAX) {
        errx(2, "usage: bench-pick LIBRARY THREADS [avoid]");
    }
    void *library = dlopen(argv[1], RTLD_NOW);
    if (library == NULL) {
        errx(1, "cannot load %s", argv[1]);
    }
    pick = LOAD(library, rollcall_pick);
    release = LOAD(library, rollcall_release);
    struct rollcall *client;
    struct rollcall_discovery *discovery;
    struct rollcall_error e;
    if (LOAD(library, rollcall_new)(NULL, &client, &e) != 0 ||
        LOAD(library, rollcall_discover)(client, "web", NULL, NULL, NULL, &discovery, &e) != 0) {
        errx(1, "%s", e.text);
    }
    const struct rollcall_instance *first = must_pick(discovery);
    if (argc > 3) {
        LOAD(library, rollcall_report_call)(first, false);
    }
    release(first);

    pthread_t threads[THREADS_MAX];
    const double start_ns = cpu_ns();
    for (long i = 0; i < n_threads; i++) {
        if (pthread_create(&threads[i], NULL, run_picks, discovery) != 0) {
            errx(1, "cannot start a thread");
        }
    }
    for (long i = 0; i < n_threads; i++) {
        pthread_join(threads[i], NULL);
    }
    printf("%.1f\n", (cpu_ns() - start_ns) / PICKS / (double)n_threads);
    LOAD(library, rollcall_free)(client);
    return 0;
}
