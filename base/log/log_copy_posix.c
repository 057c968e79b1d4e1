/* Syslog gets a datagram for each line, as syslog(3) writes it (RFC 3164, 4.1.2), but without its
 * lock and without waiting for a daemon that is behind. The socket is not connected, so a daemon
 * that comes back is found again. */
#include "base/log/log_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <syslog.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/rotation.h"
#include "base/vector.h"

static struct {
    struct log_file o;
    int fd;
    uint64_t size;
    uint64_t since_ms;
    pthread_mutex_t lock;
} file = {.fd = -1, .lock = PTHREAD_MUTEX_INITIALIZER};

static struct {
    int fd;
    int facility;
    const char *tag;
    struct sockaddr_un to;
} syslog_at;

/* ---- the file ---- */

static int open_file(void)
{
    struct stat st;
    int fd = open(file.o.path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0640);
    file.size = fd >= 0 && fstat(fd, &st) == 0 ? (uint64_t)st.st_size : 0;
    file.since_ms = clock_mono_ms();
    return fd;
}

/* When the file cannot be renamed it goes on, until as much again has come or the time has passed.
 */
static void rotate_file(void)
{
    const size_t keep =
        file.o.files_max == 0 ? ROTATION_KEEP_ALL : (size_t)MAX(file.o.files_max, 0);
    file.since_ms = clock_mono_ms();
    if (rotation_rotate(file.o.path, clock_wall_ns(), keep) != 0) {
        file.size = 0;
        return;
    }
    int fd = open_file();
    if (fd >= 0) {
        (void)close(file.fd); /* all is written */
        file.fd = fd;
    }
}

static void copy_to_file(enum log_level level, struct slice line)
{
    (void)level;
    pthread_mutex_lock(&file.lock);
    bool large = file.o.rotate_bytes > 0 && file.size + line.len > file.o.rotate_bytes;
    bool aged = file.o.rotate_ms > 0 && clock_mono_ms() - file.since_ms >= file.o.rotate_ms;
    if (file.size > 0 && (large || aged)) {
        rotate_file();
    }
    ssize_t n = write(file.fd, line.p, line.len);
    file.size += n > 0 ? (uint64_t)n : 0; /* a full disk: the output has the line, too */
    pthread_mutex_unlock(&file.lock);
}

int log_copy_to_file(const struct log_file *o, struct errmsg *e)
{
    file.o = *o;
    file.fd = open_file();
    if (file.fd < 0) {
        return err_set(e, err_from_errno(errno), "cannot open %s: %s", o->path, strerror(errno));
    }
    log_add_copy(copy_to_file);
    return 0;
}

/* ---- syslog ---- */

int log_facility(const char *name)
{
    static const struct {
        const char *name;
        int facility;
    } rows[] = {{"AUTH", LOG_AUTH},     {"AUTHPRIV", LOG_AUTHPRIV}, {"CRON", LOG_CRON},
                {"DAEMON", LOG_DAEMON}, {"FTP", LOG_FTP},           {"KERN", LOG_KERN},
                {"LPR", LOG_LPR},       {"MAIL", LOG_MAIL},         {"NEWS", LOG_NEWS},
                {"SYSLOG", LOG_SYSLOG}, {"USER", LOG_USER},         {"UUCP", LOG_UUCP},
                {"LOCAL0", LOG_LOCAL0}, {"LOCAL1", LOG_LOCAL1},     {"LOCAL2", LOG_LOCAL2},
                {"LOCAL3", LOG_LOCAL3}, {"LOCAL4", LOG_LOCAL4},     {"LOCAL5", LOG_LOCAL5},
                {"LOCAL6", LOG_LOCAL6}, {"LOCAL7", LOG_LOCAL7}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (strcasecmp(name, rows[i].name) == 0) {
            return rows[i].facility;
        }
    }
    return -1;
}

static void copy_to_syslog(enum log_level level, struct slice line)
{
    static const int priorities[] = {[LOG_LEVEL_TRACE] = LOG_DEBUG,
                                     [LOG_LEVEL_DEBUG] = LOG_INFO,
                                     [LOG_LEVEL_INFO] = LOG_NOTICE,
                                     [LOG_LEVEL_WARN] = LOG_WARNING,
                                     [LOG_LEVEL_ERROR] = LOG_ERR};
    char text[LOG_LINE_MAX + 128];
    char when[32] = "";
    struct tm tm;
    time_t now = time(NULL);
    if (localtime_r(&now, &tm) != NULL) {
        (void)strftime(when, sizeof when, "%b %e %H:%M:%S", &tm);
    }
    int n = snprintf(text, sizeof text, "<%d>%s %.64s[%ld]: %.*s",
                     syslog_at.facility | priorities[level], when, syslog_at.tag, (long)getpid(),
                     (int)line.len - 1, line.p); /* it fits; without the newline */
    (void)sendto(syslog_at.fd, text, (size_t)n, MSG_DONTWAIT | MSG_NOSIGNAL,
                 (const struct sockaddr *)&syslog_at.to, sizeof syslog_at.to);
}

int log_copy_to_syslog(const char *path, const char *facility, const char *tag, struct errmsg *e)
{
    syslog_at.facility = log_facility(facility);
    syslog_at.tag = tag;
    syslog_at.to = (struct sockaddr_un){.sun_family = AF_UNIX};
    if (syslog_at.facility < 0 || strlen(path) >= sizeof syslog_at.to.sun_path) {
        return err_set(e, E_INVAL, "unknown syslog facility: %.32s", facility);
    }
    memcpy(syslog_at.to.sun_path, path, strlen(path) + 1);
    syslog_at.fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (syslog_at.fd < 0) {
        return err_set(e, E_IO, "cannot open a socket: %s", strerror(errno));
    }
    log_add_copy(copy_to_syslog);
    return 0;
}
