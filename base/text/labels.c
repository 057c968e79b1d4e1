/* The length of each label is written when its end is found. */
#include "base/text/labels.h"

size_t labels_encode(struct slice text, uint8_t *out, size_t max)
{
    if (text.len != 0 && text.p[text.len - 1] == '.') {
        text.len--;
    }
    if (text.len == 0 || text.len + 1 > max) {
        return 0;
    }
    size_t start = 0; /* of the length byte of the label in progress */
    for (size_t i = 0; i <= text.len; i++) {
        if (i < text.len && text.p[i] != '.') {
            out[i + 1] = (uint8_t)text.p[i];
            continue;
        }
        size_t n = i - start;
        if (n == 0 || n > LABELS_EACH_MAX) {
            return 0;
        }
        out[start] = (uint8_t)n;
        start = i + 1;
    }
    return text.len + 1;
}
