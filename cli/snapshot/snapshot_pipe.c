/* Snapshots by pipes: "-" in the place of a file. What comes in is copied to a file without a name,
 * because its size must be known before it is sent, and `snapshot decode` reads it twice. What goes
 * out cannot be taken back: it is verified on its way, and the exit status tells whether it is
 * whole. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/request.h"
#include "cli/progress.h"
#include "cli/snapshot/snapshot.h"
#include "registry/snapshot/snapshot.h"

/* Returns 0 or an errno. */
static int copy_all(FILE *to, FILE *from)
{
    char piece[64 * 1024];
    size_t n;
    errno = 0;
    while ((n = fread(piece, 1, sizeof piece, from)) > 0) {
        if (fwrite(piece, 1, n, to) != n) {
            return errno;
        }
    }
    return ferror(from) || fflush(to) != 0 || fseek(to, 0, SEEK_SET) != 0 ? errno : 0;
}

FILE *cli_snapshot_open(const char *path)
{
    struct stat st;
    if (strcmp(path, "-") != 0) {
        return fopen(path, "rbe");
    }
    if (fstat(STDIN_FILENO, &st) == 0 && S_ISREG(st.st_mode) && ftell(stdin) == 0) {
        return stdin;
    }
    FILE *f = tmpfile();
    int sys = f == NULL ? errno : copy_all(f, stdin);
    if (f != NULL && sys != 0) {
        (void)fclose(f); /* nobody will read it */
        f = NULL;
    }
    errno = sys;
    return f;
}

static int on_header(void *arg, const struct state_header *h, struct slice body)
{
    bool *past = arg;
    (void)body;
    *past = reg_snapshot_past(h) != 0;
    return E_CANCELED; /* nothing else matters */
}

bool cli_snapshot_has_past(const char *path)
{
    bool past = false;
    const struct state_visitor visitor = {on_header, state_pass_over.row, &past};
    struct archive_reader *r = archive_reader_new(&visitor, UINT64_MAX);
    FILE *f = fopen(path, "rbe");
    char piece[4096];
    size_t n = 0;
    while (r != NULL && f != NULL && (n = fread(piece, 1, sizeof piece, f)) > 0 &&
           archive_reader_feed(r, slice_of(piece, n), NULL) == 0) {
    }
    if (f != NULL) {
        (void)fclose(f); /* only read from */
    }
    archive_reader_free(r);
    return past;
}

struct outpour {
    struct archive_reader *reader;
    struct cli_progress progress;
    struct errmsg e; /* what passing on a piece failed of */
};

static int on_passing(void *arg, struct slice piece)
{
    struct outpour *o = arg;
    uint64_t done;
    uint64_t size;
    if (fwrite(piece.p, 1, piece.len, stdout) != piece.len) {
        return err_set(&o->e, E_IO, "Error writing snapshot: %s", strerror(errno));
    }
    int rc = archive_reader_feed(o->reader, piece, &o->e);
    archive_reader_progress(o->reader, &done, &size);
    cli_progress_at(&o->progress, done, size);
    return rc;
}

const char *cli_snapshot_path(const struct snapshot_wish *wish)
{
    return wish->history ? "/v1/snapshot?history" : "/v1/snapshot";
}

static int pour(struct outpour *o, const struct http_client *c, const char *path, struct errmsg *e)
{
    struct archive_meta meta;
    struct http_answer a = {.status = 0};
    const struct http_transfer t = {.take = on_passing, .arg = o};
    uint64_t rows;
    int rc = http_transfer(c, "GET", path, &t, &a, e);
    buf_fini(&a.body);
    if (rc != 0 && o->e.text[0] != '\0') {
        *e = o->e;
        return rc;
    }
    if (rc == 0 && fflush(stdout) != 0) {
        return err_set(e, E_IO, "Error writing snapshot: %s", strerror(errno));
    }
    rc = rc == 0 ? archive_reader_end(o->reader, &meta, &rows, e) : rc;
    if (rc != 0) {
        err_prefix(e, "Error saving snapshot: the output is incomplete");
    }
    return rc;
}

int cli_snapshot_print(const struct http_client *c,
                       const struct snapshot_wish *wish,
                       struct errmsg *e)
{
    struct outpour o = {.reader = archive_reader_new(&state_pass_over, UINT64_MAX)};
    if (o.reader == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    archive_reader_accept_consul(o.reader, NULL);
    cli_progress_begin(&o.progress, "Saving", wish->quiet);
    int rc = pour(&o, c, cli_snapshot_path(wish), e);
    cli_progress_end(&o.progress);
    archive_reader_free(o.reader);
    return rc;
}
