/* Snapshots on standard input and output, for the file name "-". Input is copied to a temporary
 * file, because a restore must know its size and `snapshot decode` reads it twice. Output is
 * verified while it is written, and the exit status shows whether it is complete. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/progress.h"
#include "cli/snapshot/snapshot.h"

/* Returns 0 or an errno. */
static int copy_all(FILE *to, FILE *from)
{
    char piece[64 * 1024];
    size_t n;
    errno = 0;
    while (!feof(from) && !ferror(from) && (n = fread(piece, 1, sizeof piece, from)) > 0) {
        if (fwrite(piece, 1, n, to) != n) {
            return errno;
        }
    }
    return ferror(from) || fflush(to) != 0 || fseek(to, 0, SEEK_SET) != 0 ? errno : 0;
}

/* Returns a temporary copy of @from, or NULL with errno set. */
static FILE *open_copy(FILE *from)
{
    FILE *f = tmpfile();
    int sys = f == NULL ? errno : copy_all(f, from);
    if (f != NULL && sys != 0) {
        (void)fclose(f); /* the copy is incomplete */
        f = NULL;
    }
    errno = sys;
    return f;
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
    return open_copy(stdin);
}

FILE *cli_snapshot_open_seekable(const char *path)
{
    struct stat st;
    FILE *f = cli_snapshot_open(path);
    if (f == NULL || fstat(fileno(f), &st) != 0 || !S_ISFIFO(st.st_mode)) {
        return f;
    }
    FILE *copy = open_copy(f);
    const int sys = errno;
    (void)fclose(f); /* only read from */
    errno = sys;
    return copy;
}

struct snapshot_output {
    struct archive_reader *reader;
    struct cli_progress progress;
    struct errmsg e; /* the error of writing or verifying a piece */
};

static int on_output_piece(void *arg, struct slice piece)
{
    struct snapshot_output *o = arg;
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

struct cli_request *cli_snapshot_request(struct cli_call *call,
                                         const struct snapshot_options *options,
                                         const struct http_transfer *transfer)
{
    struct cli_request *q = cli_request(call, "GET", "/v1/snapshot");
    cli_param_if(q, options->history, "history");
    q->transfer = transfer;
    return q;
}

static int snapshot_output_stream(struct snapshot_output *o, struct cli_request *q)
{
    struct archive_meta meta;
    uint64_t rows;
    if (!cli_try(q) && o->e.text[0] != '\0') {
        return q->rc;
    }
    if (q->rc == 0 && fflush(stdout) != 0) {
        return err_set(&o->e, E_IO, "Error writing snapshot: %s", strerror(errno));
    }
    const int rc = q->rc == 0 ? archive_reader_end(o->reader, &meta, &rows, &q->error) : q->rc;
    return rc == 0 ? 0
                   : err_set(&o->e, rc, "Error saving snapshot: the output is incomplete: %s",
                             q->error.text);
}

int cli_snapshot_print(struct cli_call *call, const struct snapshot_options *options)
{
    struct snapshot_output o = {.reader = archive_reader_new(&state_pass_over, UINT64_MAX)};
    if (o.reader == NULL) {
        return cli_error("%s", err_text(E_NOMEM));
    }
    const struct http_transfer transfer = {.take = on_output_piece, .arg = &o};
    archive_reader_accept_consul(o.reader, NULL);
    cli_progress_begin(&o.progress, "Saving", options->quiet);
    const int rc = snapshot_output_stream(&o, cli_snapshot_request(call, options, &transfer));
    cli_progress_end(&o.progress);
    archive_reader_free(o.reader);
    return rc == 0 ? 0 : cli_error("%s", o.e.text);
}
