/* Names of rotated files: PATH.<Unix time in ns>. Any thread. */
#ifndef BASE_ROTATION_H_
#define BASE_ROTATION_H_

#include <stdint.h>

/* Returns the number for the next rotated copy of @path: @now_ns, or one more than the highest
 * existing number if that is higher. Retention deletes the lowest numbers, so they must increase
 * even if the wall clock is set back. */
int64_t rotation_next_number(const char *path, int64_t now_ns);

#endif
