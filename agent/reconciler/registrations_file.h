/* The file in which agent/reconciler/registrations.c saves a node's registrations across restarts.
 *
 * A server also works without the file, for example on a full disk. These functions therefore log
 * an error as a warning and do not return it. */
#ifndef AGENT_REGISTRATIONS_FILE_H_
#define AGENT_REGISTRATIONS_FILE_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"

/* Durably saves the @commands of the node @node_id, whose CreateIndex is @created. */
void registrations_file_write(const char *path,
                              const char *node_id,
                              uint64_t created,
                              struct slice commands);

/* Appends the saved commands to @commands. Returns false if the file is missing or damaged, or
 * belongs to another node ID. */
bool registrations_file_read(const char *path,
                             const char *node_id,
                             uint64_t *created,
                             struct buf *commands);

/* Durably removes the file, if it exists. */
void registrations_file_remove(const char *path);

#endif
