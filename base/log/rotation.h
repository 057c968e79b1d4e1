/* Rotation of log files. A rotated file is named PATH.<Unix time in ns>. Any thread. */
#ifndef BASE_ROTATION_H_
#define BASE_ROTATION_H_

#include <stddef.h>
#include <stdint.h>

#define ROTATION_KEEP_ALL SIZE_MAX

/* Rename @path, then delete all rotated files except the newest @keep. The new name has the number
 * @now_ns, or a higher one if the wall clock was set back. Files with short numbers, such as
 * logrotate's PATH.1, are never deleted. Returns 0, or -1 with errno if the rename failed. */
int rotation_rotate(const char *path, int64_t now_ns, size_t keep);

#endif
