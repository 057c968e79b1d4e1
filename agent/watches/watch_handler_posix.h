/* Running the program of a watch: one process, its input, its output, its end. */
#ifndef AGENT_WATCH_HANDLER_POSIX_H_
#define AGENT_WATCH_HANDLER_POSIX_H_

#include <stdatomic.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"

enum { WATCH_OUTPUT_MAX = 4096 /* bytes that are kept; the rest is read and dropped */ };

/* Run @args (a program, looked up in PATH, and its arguments, then NULL) with @input as its
 * standard input and CONSUL_INDEX=@index in its environment, and wait for its end; its standard
 * output and errors go to @output. When *@stop turns true its process group is ended. Returns 0
 * with the exit status in *@status (128 and the signal's number when one ended it), or E_IO,
 * E_NOMEM, E_NOTFOUND: it did not run, @e says why. */
int watch_handler_run(const char *const *args,
                      struct slice input,
                      uint64_t index,
                      const atomic_bool *stop,
                      struct buf *output,
                      int *status,
                      struct errmsg *e);

#endif
