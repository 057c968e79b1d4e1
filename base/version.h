/* Which Rollcall this is, and which Consul it speaks for. */
#ifndef BASE_VERSION_H_
#define BASE_VERSION_H_

#include "revision.h" /* made by the Makefile: ROLLCALL_REVISION, ROLLCALL_BUILD_DATE (RFC 3339) */

#define ROLLCALL_VERSION "0.5.0"
/* The API that clients meet, and are told of unless `consul_version` names another. */
#define CONSUL_VERSION "2.1.0"

#endif
