/* The tables that `routes split` prints. Both functions are formatters (cli/show.h). */
#ifndef CLI_SPLIT_SPLIT_OUTPUT_H_
#define CLI_SPLIT_SPLIT_OUTPUT_H_

#include "cli/object.h"

/* Appends one split, or an array of them, with their warnings. */
void split_pretty(struct buf *out, const json_t *root);
/* Appends the versions of a split's key. */
void split_history_pretty(struct buf *out, const json_t *root);

#endif
