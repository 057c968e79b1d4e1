/* Startup checks of the LMDB library. The store depends on LMDB's file format and on behavior that
 * its API does not promise, and the library is linked dynamically. */
#ifndef REGISTRY_SELFTEST_H_
#define REGISTRY_SELFTEST_H_

#include "base/err.h"

/* Checks the library's version, then runs a self-test on a scratch file in @dir. If the disk is too
 * full for the scratch file, it logs a warning and checks only the version.
 *
 * Returns E_UNSUPPORTED if the store must not be opened with this library, or the system's error
 * if the test could not run. Call it during startup: it forks. */
int selftest_lmdb(const char *dir, struct errmsg *e);

#endif
