/* What people hand to commands: texts, files, standard input. */
#ifndef CLI_INPUT_H_
#define CLI_INPUT_H_

#include <jansson.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/file_read.h"

/* The content of the file @path into @out, or of standard input for "-". E_TOOBIG above
 * HTTP_ANSWER_MAX; @e says why it cannot be read. */
int input_file(const char *path, struct buf *out, struct errmsg *e);
/* Like input_file(), but decodes the content with text_file_decode() and its @options. */
int input_text_file(const char *path, unsigned options, struct buf *out, struct errmsg *e);

/* An argument that is the text itself, "@path", or "-" for standard input. */
int input_argument(const char *arg, struct buf *out, struct errmsg *e);
/* Like input_argument(), but decodes the content with text_file_decode(). */
int input_text_argument(const char *arg, struct buf *out, struct errmsg *e);

/* Decode base64 text in place; line ends in it do not count. E_INVAL: it is none. */
int input_base64(struct buf *b);

/* Parse JSON of people or of an agent. Whole numbers that are larger than jansson's become strings
 * of their digits: input_u64() reads both. NULL: @e names line and column. */
json_t *input_json(struct slice text, struct errmsg *e);
/* False when @v is no whole number from 0 on. */
bool input_u64(const json_t *v, uint64_t *out);

#endif
