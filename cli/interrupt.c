/* The handler makes only calls that are safe there. It runs once: the signal's own effect, which
 * tells a shell what has ended the process, comes after it (SA_RESETHAND). The kernel drops a
 * signal without a handler for PID 1, which therefore exits with the status that a shell reports. */
#include "cli/interrupt.h"

#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <string.h>
#include <unistd.h>

static const char *volatile to_remove;
static const char *volatile to_say;

static void on_signal(int signal)
{
    if (to_remove != NULL) {
        (void)unlink(to_remove);
    }
    if (to_say != NULL) {
        (void)!write(STDERR_FILENO, to_say, strlen(to_say)); /* nobody is left to hear of it */
    }
    if (getpid() == 1) {
        _exit(128 + signal);
    }
    (void)raise(signal);
}

void cli_interrupt(const char *unfinished, const char *text)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
    struct sigaction act = {.sa_flags = (int)SA_RESETHAND};
    to_remove = unfinished;
    to_say = text;
    for (size_t i = 0; i < sizeof signals / sizeof signals[0]; i++) {
        const bool stops_pid_1 = getpid() == 1 && signals[i] != SIGHUP;
        act.sa_handler = text != NULL || stops_pid_1 ? on_signal : SIG_DFL;
        (void)sigaction(signals[i], &act, NULL); /* these signals may be handled */
    }
}

void cli_interrupt_init(void)
{
    if (getpid() == 1) {
        cli_interrupt(NULL, NULL);
    }
}
