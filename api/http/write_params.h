/* Strict query parameters for Rollcall's own writing endpoints. Pure.
 *
 * Consul ignores unknown parameters and the value of a switch. For a write, that would turn a
 * mistyped ?dry-run into a real change, and ?force=false into ?force. */
#ifndef API_HTTP_WRITE_PARAMS_H_
#define API_HTTP_WRITE_PARAMS_H_

#include "api/http/endpoint.h"

/* Checks the *@n parameters against @accepted, a list of names separated by spaces. A name that
 * ends in "=" has a value, and any other name is a switch. The name "*" accepts unknown parameters.
 * Parameters that all endpoints share, such as dc and token, are always accepted.
 *
 * Removes the switches whose value is false, so that api_flag() reports them as absent. Returns
 * false, with a message in @error, for an unknown parameter or a switch with an invalid value. */
bool write_params_check(const char *accepted,
                        struct api_param *params,
                        unsigned *n,
                        struct buf *error);

#endif
