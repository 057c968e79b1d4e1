/* Errors that the state machine cannot recover from. Only registry/ may use this header. */
#ifndef REGISTRY_STORAGE_STORED_H_
#define REGISTRY_STORAGE_STORED_H_

#include "base/err.h"

/* Exits the process unless @rc is 0. @what names the stored item that could not be decoded or
 * encoded. Continuing would make this server's state differ from the others. */
void stored_must(int rc, const char *what);

#endif
