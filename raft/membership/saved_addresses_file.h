/* The file of saved_addresses.h. These functions need no running server. */
#ifndef RAFT_MEMBERSHIP_SAVED_ADDRESSES_FILE_H_
#define RAFT_MEMBERSHIP_SAVED_ADDRESSES_FILE_H_

#include <limits.h>
#include <stdbool.h>

/* Writes the path of the file in the log directory @dir to @out. Returns false if it is too long.
 */
bool saved_addresses_path(const char *dir, char out[PATH_MAX]);

/* Deletes the file. The server must be stopped. */
void saved_addresses_remove(const char *dir);

#endif
