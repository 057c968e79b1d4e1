/* The decoders ignore trailing bytes, so that a later version can append fields. */
#include "cluster/certificates/messages.h"

#include "base/codec.h"

CODEC(certificate_request,
      E_PROTO,
      ALLOW_TRAILING,
      BOOL(due),
      BYTES(node),
      BYTES(token),
      BYTES(public_key),
      BYTES(dns_names),
      BYTES(addresses));

CODEC(certificate_grant, E_PROTO, ALLOW_TRAILING, BYTES(chain), BYTES(error));
