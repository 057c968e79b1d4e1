/* A table has the programs whose use of a signal is known. For the others, the signal masks exclude
 * the signals that can have no effect. */
#include "cli/run/run_signals.h"

#include <signal.h>
#include <string.h>
#include <strings.h>

#include "base/slice.h"

static const struct {
    int number;
    const char *name;
} stop_signals[] = {
    {SIGTERM, "SIGTERM"}, {SIGINT, "SIGINT"},   {SIGQUIT, "SIGQUIT"}, {SIGWINCH, "SIGWINCH"},
    {SIGUSR1, "SIGUSR1"}, {SIGUSR2, "SIGUSR2"}, {SIGHUP, "SIGHUP"},
};

static const struct {
    const char *name; /* for run_name_matches() */
    int number;
    enum run_meaning meaning;
} known_programs[] = {
    {"nginx", SIGQUIT, RUN_STOP},        {"openresty", SIGQUIT, RUN_STOP},
    {"php-fpm", SIGQUIT, RUN_STOP},      {"httpd", SIGWINCH, RUN_STOP},
    {"apache2", SIGWINCH, RUN_STOP},     {"haproxy", SIGUSR1, RUN_STOP},
    {"nginx-debug", SIGQUIT, RUN_STOP},  {"java", SIGQUIT, RUN_NO_STOP}, /* a thread dump */
    {"gunicorn", SIGWINCH, RUN_NO_STOP}, /* these ignore it unless they are daemons */
    {"nginx", SIGWINCH, RUN_NO_STOP},    {"nginx-debug", SIGWINCH, RUN_NO_STOP},
};

int run_signal_parse(const char *text, int *number, struct errmsg *e)
{
    for (size_t i = 0; i < sizeof stop_signals / sizeof stop_signals[0]; i++) {
        const char *name = stop_signals[i].name;
        if (strcasecmp(text, name) == 0 || strcasecmp(text, name + strlen("SIG")) == 0) {
            *number = stop_signals[i].number;
            return 0;
        }
    }
    return err_set(e, E_INVAL,
                   "-stop-signal %.32s: expected TERM, INT, QUIT, WINCH, USR1, USR2 or HUP", text);
}

const char *run_signal_name(int number)
{
    for (size_t i = 0; i < sizeof stop_signals / sizeof stop_signals[0]; i++) {
        if (stop_signals[i].number == number) {
            return stop_signals[i].name;
        }
    }
    return NULL;
}

bool run_signal_is_ambiguous(int number)
{
    return number == SIGQUIT || number == SIGWINCH || number == SIGUSR1;
}

/* Accepts a version after @known, as in "php-fpm8.2", and a title, as in "gunicorn: master".
 * Scripts such as httpd-foreground need no entry, because they execute the server. */
static bool run_name_matches(const char *name, const char *known)
{
    if (!slice_starts(slice_str(name), slice_str(known))) {
        return false;
    }
    const char *version = name + strlen(known);
    const char end = version[strspn(version, "0123456789.-")];
    return end == '\0' || end == ':';
}

enum run_meaning run_signal_meaning(int number, const struct run_processes *list)
{
    const uint64_t bit = run_signal_bit(number);
    bool may_stop = list->count == 0 && number == SIGQUIT;
    for (size_t i = 0; i < list->count; i++) {
        const struct run_process *process = &list->items[i];
        const bool is_caught = (process->caught & bit) != 0;
        for (size_t k = 0; is_caught && k < sizeof known_programs / sizeof known_programs[0]; k++) {
            if (known_programs[k].number == number &&
                run_name_matches(process->name, known_programs[k].name)) {
                return known_programs[k].meaning;
            }
        }
        /* By default, SIGQUIT ends a process and SIGWINCH does not. SIGUSR1 mostly reopens logs. */
        may_stop = may_stop || (number == SIGQUIT && (process->ignored & bit) == 0) ||
                   (number == SIGWINCH && is_caught);
    }
    return may_stop ? RUN_POSSIBLE_STOP : RUN_NO_STOP;
}
