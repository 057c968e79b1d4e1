/* Empties an LMDB file without releasing its disk space. */
#ifndef REGISTRY_STORAGE_TABLES_RESET_H_
#define REGISTRY_STORAGE_TABLES_RESET_H_

#include <stdbool.h>

/* Makes the existing file @path, which must not be open, an empty database. Its old pages become
 * unused, but are not erased. Returns false on any error; the content is then undefined. */
bool tables_reset_file(const char *path);

#endif
