/* A check that names the new file ("{}") gets it beside the old one, as NAME.new. One that does
 * not, such as "nginx -t", looks at the gateway's whole configuration, to which the file belongs by
 * its name. For that it takes its place first; the one before waits as NAME.last-good, and comes
 * back unless the check is passed:
 *
 *     NAME ─► NAME.last-good       ┌► passed:  NAME.last-good goes
 *     NAME.new ─► NAME ─► check ───┴► refused: NAME.last-good ─► NAME
 *
 * Signals that end us wait meanwhile. If we are killed all the same, the next start finds
 * NAME.last-good and puts it back. */
#include "cli/gateway/gateway_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/durable.h"
#include "cli/child_posix.h"

const char *gateway_check_of(const char *format)
{
    /* Kong reads only files with a known extension. */
    static const char kong[] =
        "ln -f {} {}.json && kong config parse {}.json; "
        "status=$?; rm -f {}.json; exit $status";
    /* The file has one server, and Caddy validates only a whole configuration. */
    static const char caddy[] =
        "(echo '{\"apps\":{\"http\":{\"servers\":{\"rollcall\":'; cat {}; "
        "echo '}}}}') | caddy validate --config -";
    /* The main file is not in /etc/haproxy in a container, for example. */
    static const char haproxy[] =
        "main=$(dirname {})/haproxy.cfg; "
        "[ -f \"$main\" ] || main=/etc/haproxy/haproxy.cfg; "
        "haproxy -c -f \"$main\" -f {}";
    static const char *const checks[][2] = {
        {"caddy", caddy},           {"envoy", "envoy --mode validate -l error -c {}"},
        {"haproxy", haproxy},       {"kong", kong},
        {"kong-expressions", kong}, {"nginx", "nginx -t"},
    };
    for (size_t i = 0; i < sizeof checks / sizeof checks[0]; i++) {
        if (strcmp(format, checks[i][0]) == 0) {
            return checks[i][1];
        }
    }
    return NULL;
}

#define FRESH_SUFFIX ".new"

/* ---- names ---- */

static int file_fault(const char *path, struct errmsg *e)
{
    const int sys = errno;
    return err_set(e, err_from_errno(sys), "\"%s\": %s", path, strerror(sys));
}

static void file_add_name(struct buf *b, const char *path, const char *end)
{
    buf_add_str(b, path);
    buf_add(b, end, strlen(end) + 1);
}

int gateway_file_open(struct gateway_file *f, struct errmsg *e)
{
    char *real = realpath(f->path, NULL); /* NULL: there is none yet */
    const char *path = real != NULL ? real : f->path;
    file_add_name(&f->target, path, "");
    file_add_name(&f->fresh, path, FRESH_SUFFIX);
    file_add_name(&f->before, path, ".last-good");
    free(real);
    if (!buf_ok(&f->target) || !buf_ok(&f->fresh) || !buf_ok(&f->before)) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    if (rename(f->before.p, f->target.p) != 0 && errno != ENOENT) {
        return file_fault(f->before.p, e);
    }
    return 0;
}

void gateway_file_close(struct gateway_file *f)
{
    buf_fini(&f->said);
    buf_fini(&f->target);
    buf_fini(&f->fresh);
    buf_fini(&f->before);
}

/* ---- writing ---- */

/* Write @text to a synced file beside the current one, with the same mode and owner. */
static int file_write_fresh(const struct gateway_file *f, struct slice text, struct errmsg *e)
{
    struct stat was;
    const struct durable_file file = {.path = f->target.p,
                                      .suffix = FRESH_SUFFIX,
                                      .access = stat(f->target.p, &was) == 0 ? &was : NULL,
                                      .mode = 0666,
                                      .must_stay_readable = true};
    if (f->is_polled && file.access != NULL && was.st_ctime >= time(NULL)) {
        (void)sleep(1); /* only a signal that ends the command shortens it */
    }
    return durable_prepare(&file, text) == 0 ? 0 : file_fault(f->fresh.p, e);
}

/* ---- checking ---- */

/* @f->check with the new file's name, quoted if it needs that. */
static void add_check(struct buf *line, const struct gateway_file *f)
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-+@%,:=";
    const bool bare = strspn(f->fresh.p, plain) == strlen(f->fresh.p);
    const char *at = f->check;
    for (const char *place; (place = strstr(at, "{}")) != NULL; at = place + 2) {
        buf_add(line, at, (size_t)(place - at));
        buf_add_str(line, bare ? "" : "'");
        for (const char *p = f->fresh.p; *p != '\0'; p++) {
            buf_add_str(line, *p == '\'' ? "'\\'" : ""); /* ends the quote, and begins one anew */
            buf_add_char(line, *p);
        }
        buf_add_str(line, bare ? "" : "'");
    }
    file_add_name(line, at, "");
}

static int check_run(struct gateway_file *f, struct errmsg *e)
{
    char shell[] = "/bin/sh";
    char option[] = "-c";
    struct buf line = BUF_INIT;
    add_check(&line, f);
    char *const args[] = {shell, option, line.p};
    const struct child c = {.args = args, .n_args = 3, .input = -1};
    int rc = buf_ok(&line) ? child_run(&c, f->limit_s, &f->said, e)
                           : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    buf_fini(&line);
    f->refused = rc == E_INVAL || rc == E_TIMEOUT;
    return rc;
}

/* Let the file of now be under its other name, too. Who does not own it may have no right to that,
 * but to rename it: then there is none for a moment. False: there was none, or errno says why. */
static bool keep_before(const struct gateway_file *f)
{
    return link(f->target.p, f->before.p) == 0 ||
           (errno == EPERM && rename(f->target.p, f->before.p) == 0);
}

/* The check looks at the file in its place. */
static int check_in_place(struct gateway_file *f, struct errmsg *e)
{
    sigset_t signals;
    child_signals_hold(&signals);
    const bool had = keep_before(f);
    int rc = !had && errno != ENOENT ? file_fault(f->before.p, e) : 0;
    if (rc == 0 && rename(f->fresh.p, f->target.p) != 0) {
        rc = file_fault(f->target.p, e);
    } else if (rc == 0 && (rc = check_run(f, e)) != 0 && !had) {
        (void)unlink(f->target.p); /* as before */
    }
    if (had && (rc == 0 ? unlink(f->before.p) : rename(f->before.p, f->target.p)) != 0) {
        rc = file_fault(f->before.p, e);
    }
    child_signals_let(&signals);
    return rc;
}

int gateway_file_put(struct gateway_file *f, struct slice text, struct errmsg *e)
{
    f->refused = false;
    int rc = file_write_fresh(f, text, e);
    if (rc != 0) {
        return rc;
    }
    if (f->check != NULL && strstr(f->check, "{}") == NULL) {
        rc = check_in_place(f, e);
        /* Also after a failed check, which has put the previous file back. */
        if (durable_sync_parent(f->target.p) != 0 && rc == 0) {
            rc = file_fault(f->target.p, e);
        }
    } else {
        struct durable_file file = {.path = f->target.p, .suffix = FRESH_SUFFIX};
        rc = f->check != NULL ? check_run(f, e) : 0;
        if (rc == 0 && durable_commit(&file) != 0) {
            rc = file_fault(f->target.p, e);
        }
    }
    if (rc != 0) {
        (void)unlink(f->fresh.p); /* it may have gone already */
    }
    return rc;
}
