/* The state files of data format 1. */
#ifndef REGISTRY_CONVERT_OLD_FILES_H_
#define REGISTRY_CONVERT_OLD_FILES_H_

#include <stdint.h>

#include "base/err.h"

/* Sets *@raft_index to the last entry of such files in @dir, or to 0. Changes nothing. */
int old_files_inspect(const char *dir, uint64_t *raft_index, struct errmsg *e);

/* Replaces such files in @dir, if there are any, with a data file and its checkpoint. */
int old_files_adopt(const char *dir, struct errmsg *e);

#endif
