/* The command leads a new process group, and writes to two pipes. The thread polls the pipes and
 * the state of the process, which needs neither a signal handler nor pidfd_open(). The process is
 * reaped only after its group was killed, so the group's ID cannot have been reused. */
#include "transport/discovery/lookup.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/param.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/escape.h"
#include "base/net/ip.h"
#include "base/process/spawn.h"
#include "transport/address.h"

enum {
    COMMAND_POLL_MS = 20,
    COMMAND_ERRORS_SHOWN = 256, /* bytes of standard error in a message */
    COMMAND_SECRET_MIN = 4      /* shorter parts of an argument are not hidden */
};
enum { STREAM_OUTPUT, STREAM_ERRORS, STREAM_COUNT };

struct command {
    pid_t pid;
    struct pollfd pipes[STREAM_COUNT]; /* fd is -1 after the end of the stream */
    struct buf text[STREAM_COUNT];     /* grows no further once it exceeds DISCOVERY_OUTPUT_MAX */
    siginfo_t exit;
};

static void command_close_fd(int *fd)
{
    if (*fd >= 0) {
        (void)close(*fd); /* a pipe has nothing to lose */
        *fd = -1;
    }
}

/* Returns 0 or an errno value. */
static int command_start(struct command *command, const struct discovery_entry *entry)
{
    const char *argv[DISCOVERY_ENTRY_SIZE / 2 + 1] = {entry->words};
    for (size_t i = 1; i < entry->n_words; i++) {
        argv[i] = argv[i - 1] + strlen(argv[i - 1]) + 1;
    }
    int output[2] = {-1, -1};
    int errors[2] = {-1, -1};
    int rc = pipe2(output, O_CLOEXEC) == 0 && pipe2(errors, O_CLOEXEC) == 0 ? 0 : errno;
    if (rc == 0) {
        const struct spawn_options options = {.argv = argv,
                                              .input_fd = -1,
                                              .output_fd = output[1],
                                              .error_fd = errors[1],
                                              .new_group = true};
        rc = spawn_process(&options, &command->pid);
    }
    command_close_fd(&output[1]);
    command_close_fd(&errors[1]);
    command->pipes[STREAM_OUTPUT] = (struct pollfd){.fd = output[0], .events = POLLIN};
    command->pipes[STREAM_ERRORS] = (struct pollfd){.fd = errors[0], .events = POLLIN};
    return rc;
}

/* Waits up to @wait_ms for output, and reads it. Returns whether it kept any. */
static bool command_read(struct command *command, int wait_ms)
{
    bool kept = false;
    const bool ready = poll(command->pipes, STREAM_COUNT, wait_ms) > 0;
    for (unsigned i = 0; ready && i < STREAM_COUNT; i++) {
        char chunk[4096];
        if (command->pipes[i].revents == 0) {
            continue;
        }
        const ssize_t size = TEMP_FAILURE_RETRY(read(command->pipes[i].fd, chunk, sizeof chunk));
        if (size <= 0) {
            command_close_fd(&command->pipes[i].fd);
        } else if (command->text[i].len <= DISCOVERY_OUTPUT_MAX) {
            buf_add(&command->text[i], chunk, (size_t)size);
            kept = kept || buf_ok(&command->text[i]);
        }
    }
    return kept;
}

/* If this process inherited an ignored SIGCHLD, the exit status is lost and counts as 0. */
static bool command_has_exited(struct command *command)
{
    return waitid(P_PID, (id_t)command->pid, &command->exit, WEXITED | WNOHANG | WNOWAIT) != 0 ||
           command->exit.si_pid != 0;
}

/* Waits for the command, and ends its process group. Returns 0 if it has succeeded. */
static int command_wait(struct command *command, struct discovery_lookup *lookup)
{
    const struct buf *output = &command->text[STREAM_OUTPUT];
    const uint64_t deadline_ms = clock_mono_ms() + lookup->timeout_ms;
    bool exited = false;
    while (!exited && output->len <= DISCOVERY_OUTPUT_MAX && clock_mono_ms() < deadline_ms &&
           !atomic_load(&lookup->canceled)) {
        (void)command_read(command, COMMAND_POLL_MS);
        exited = command_has_exited(command);
    }
    (void)kill(-command->pid, SIGKILL); /* the group may be empty */
    if (!exited) {
        (void)kill(command->pid, SIGKILL); /* it may have left its group */
    }
    (void)TEMP_FAILURE_RETRY(waitpid(command->pid, NULL, 0));
    while (TEMP_FAILURE_RETRY(waitpid(-command->pid, NULL, 0)) > 0) {
        /* As PID 1 of a container, this process has adopted the command's children. */
    }
    while (command_read(command, 0)) {
    }
    struct errmsg *why = &lookup->result.why;
    if (output->len > DISCOVERY_OUTPUT_MAX) {
        return err_set(why, E_IO, "the command printed more than %d bytes", DISCOVERY_OUTPUT_MAX);
    }
    if (!exited) {
        return err_set(why, E_TIMEOUT, "the command did not finish within %g s, and was killed",
                       lookup->timeout_ms / 1000.0);
    }
    if (command->exit.si_status != 0) {
        return err_set(
            why, E_IO, "the command %s %d",
            command->exit.si_code == CLD_EXITED ? "exited with status" : "was terminated by signal",
            command->exit.si_status);
    }
    return 0;
}

/* Parses "IP", "IPv4:port" or "[IPv6]:port", optionally in double quotes. A zone is dropped. */
static bool command_parse_address(char *word, struct discovery_address *out)
{
    const size_t length = strlen(word);
    if (length >= 2 && word[0] == '"' && word[length - 1] == '"') {
        word[length - 1] = '\0';
        word++;
    }
    struct server_address parsed;
    const bool has_port = server_address_parse(word, 0, 0, &parsed) == 0;
    if (!has_port && server_address_parse(word, 1, 0, &parsed) != 0) {
        return false;
    }
    parsed.host[strcspn(parsed.host, "%")] = '\0';
    out->port = has_port ? parsed.port : 0;
    struct ip ip;
    return ip_parse(slice_str(parsed.host), &ip) && ip_format(ip, out->ip)[0] != '\0';
}

/* One invalid word fails the lookup, because the output is then probably an error message. */
static int command_parse_output(struct buf *output, struct discovery_result *result)
{
    buf_add_char(output, '\0');
    if (!buf_ok(output)) {
        return err_set(&result->why, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    if (strlen(output->p) + 1 != output->len) {
        return err_set(&result->why, E_PROTO, "the command's output is not text");
    }
    char *rest = output->p;
    unsigned number = 0;
    for (char *word; (word = strtok_r(rest, " \t\r\n\v\f", &rest)) != NULL;) {
        struct discovery_address address;
        number++;
        if (!command_parse_address(word, &address)) {
            result->count = 0;
            return err_set(&result->why, E_PROTO,
                           "word %u of the command's output is not an IP address", number);
        }
        discovery_result_add(result, &address);
    }
    return number > 0 ? result->status
                      : err_set(&result->why, E_NOTFOUND, "the command printed no address");
}

/* Returns the length of the longest part of an argument with which @text begins, or 0. */
static size_t command_match_argument(const struct discovery_entry *entry, struct slice text)
{
    size_t longest = 0;
    const char *part = entry->words + strlen(entry->words) + 1;
    for (size_t word = 1; word < entry->n_words;) {
        const size_t length = strcspn(part, "=,:@\"'");
        if (length >= COMMAND_SECRET_MIN && slice_starts(text, slice_of(part, length))) {
            longest = MAX(longest, length);
        }
        word += part[length] == '\0';
        part += length + 1;
    }
    return longest;
}

/* Appends the start of @errors to @why. Programs repeat their arguments in error messages, and any
 * argument can be a credential, so the arguments are hidden. */
static void command_add_errors(struct errmsg *why,
                               const struct discovery_entry *entry,
                               struct slice errors)
{
    while (errors.len > 0 && errors.p[errors.len - 1] == '\n') {
        errors.len--;
    }
    struct buf shown = BUF_INIT;
    while (errors.len > 0 && shown.len < COMMAND_ERRORS_SHOWN && buf_ok(&shown)) {
        char scratch[ESCAPE_SIZE];
        const size_t hidden = command_match_argument(entry, errors);
        errors = slice_from(errors, hidden);
        const struct slice next =
            hidden > 0 ? SLICE_LIT("[hidden]") : escape_next(&errors, ESCAPE_FIELD, scratch);
        /* A double quote would end the value in the log line. */
        buf_add_slice(&shown, slice_is(next, "\"") ? SLICE_LIT("'") : next);
    }
    if (shown.len > 0 && buf_ok(&shown)) {
        const struct errmsg cause = *why;
        (void)err_set(why, 0, "%s: %.*s", cause.text, (int)shown.len, shown.p);
    }
    buf_fini(&shown);
}

void discovery_lookup_command(struct discovery_lookup *lookup)
{
    struct discovery_result *result = &lookup->result;
    struct command command = {.text = {BUF_INIT, BUF_INIT}};
    const int sys = command_start(&command, &lookup->entry);
    int rc = sys != 0 ? err_set(&result->why, E_IO, "cannot run the command: %s", strerror(sys))
                      : command_wait(&command, lookup);
    rc = rc == 0 ? command_parse_output(&command.text[STREAM_OUTPUT], result) : rc;
    if (result->count == 0) {
        command_add_errors(&result->why, &lookup->entry, buf_slice(&command.text[STREAM_ERRORS]));
    }
    result->status = rc;
    for (unsigned i = 0; i < STREAM_COUNT; i++) {
        command_close_fd(&command.pipes[i].fd);
        buf_fini(&command.text[i]);
    }
}
