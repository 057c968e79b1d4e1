/* Compatibility with the earlier meaning of `routes render -ca-file`.
 *
 * The flag once named the CA file for the gateway's upstreams, which is now -upstream-ca-file. It
 * keeps that meaning, with a warning, on command lines where it cannot be meant for the server. */
#ifndef CLI_GATEWAY_LEGACY_CA_FILE_H_
#define CLI_GATEWAY_LEGACY_CA_FILE_H_

#include <stdbool.h>

#include "cli/request.h"

enum ca_file_use {
    CA_FILE_FOR_SERVER,
    CA_FILE_FOR_UPSTREAMS,
    CA_FILE_UNDECIDED, /* no server responded, with or without the file */
};

/* Determines the use of @flags->ca_file, which must be set. Connects to the server if it has an
 * HTTPS address. For CA_FILE_UNDECIDED, @e has the error of the attempt with the file. */
enum ca_file_use legacy_ca_file_use(const struct http_flag_values *flags, struct errmsg *e);

/* Prints a warning if an upstream CA file would change the output of the request @rendering.
 * Returns true if it printed the warning. */
bool legacy_ca_file_warn_if_ambiguous(const struct cli_request *rendering);

#endif
