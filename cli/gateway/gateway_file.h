/* The file that a gateway reads, and the command by which the gateway judges it.
 *
 * Under its name there is always a whole file, synced, with the mode and the owner of the one
 * before. What the check refuses never stays there. One thread. */
#ifndef CLI_GATEWAY_FILE_H_
#define CLI_GATEWAY_FILE_H_

#include "base/buf.h"
#include "base/err.h"

struct gateway_file {
    const char *path;  /* borrowed, as the next */
    const char *check; /* a line for /bin/sh, "{}" in it is the new file; NULL: there is none */
    unsigned limit_s;  /* that it may take */
    bool is_polled;    /* the gateway detects a change by the file's time, in whole seconds */
    bool refused;      /* the last file was, ... */
    struct buf said;   /* ... and this is the end of what the check printed */
    /* Private. */
    struct buf target; /* where @path leads; the texts end with a NUL */
    struct buf fresh;
    struct buf before;
};

/* The line that checks a configuration of @format with the gateway's own means; NULL: there is none
 * that needs no more than the file. */
const char *gateway_check_of(const char *format);

/* The first four fields are set, the others zeroed. What a run that was cut short has left there
 * is put in order. E_NOMEM, E_IO, ... */
int gateway_file_open(struct gateway_file *f, struct errmsg *e);
void gateway_file_close(struct gateway_file *f);

/* Put @text in the place of the file. An error: the check refused it, or it could not be written.
 * Then all is as it was. */
int gateway_file_put(struct gateway_file *f, struct slice text, struct errmsg *e);

#endif
