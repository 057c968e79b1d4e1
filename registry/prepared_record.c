/* Encodes and decodes prepared queries. */
#include "registry/prepared_record.h"

#include "registry/codec.h"

CODEC(reg_prepared,
      E_CORRUPT,
      REJECT_TRAILING,
      VERSION(1),
      BYTES(id),
      BYTES(name),
      BYTES(session),
      BYTES(token),
      BYTES(template_type),
      BYTES(template_regexp),
      BOOL(remove_empty_tags),
      BYTES(service),
      I32(failover_nearest),
      VALID_LIST(failover_dcs),
      BOOL(only_passing),
      VALID_LIST(ignore_checks),
      BYTES(near),
      VALID_LIST(tags),
      VALID_LIST(node_meta),
      VALID_LIST(service_meta),
      BOOL(connect),
      BYTES(ttl),
      U64(create_index),
      U64(modify_index));

COMMAND_CODEC(reg_prepared_op,
              reg_command_prepared,
              REG_CMD_PREPARED,
              U8(verb),
              FIELD(reg_prepared, q));
