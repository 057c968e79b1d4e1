/* Dotted names as the labels of DNS (RFC 1035 3.1). Pure. */
#ifndef BASE_LABELS_H_
#define BASE_LABELS_H_

#include <stddef.h>
#include <stdint.h>

#include "base/slice.h"

enum {
    LABELS_EACH_MAX = 63, /* bytes of one */
    LABELS_MAX = 254      /* of all, each with its length, without the root's */
};

/* Write dotted @text (a dot at the end is fine) as labels, without the root's zero. Returns their
 * length, or 0 when @text is empty, has an empty label or one above LABELS_EACH_MAX, or does not
 * fit into @max bytes. */
size_t labels_encode(struct slice text, uint8_t *out, size_t max);

#endif
