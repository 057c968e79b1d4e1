/* Extends base/codec.h with the registry's lists, records and commands. */
#ifndef REGISTRY_CODEC_H_
#define REGISTRY_CODEC_H_

#include "base/codec.h"
#include "registry/command.h"

/* A struct reg_list. Only the second row checks its content. */
#define LIST(member) BYTES(member.raw) /* NOLINT(bugprone-macro-parentheses): a member's name */
#define VALID_LIST(member) (LIST(member), CHECK(reg_list_valid(m->member)))

NESTABLE(reg_node);
NESTABLE(reg_service);
NESTABLE(reg_check);
NESTABLE(reg_session);

/* Defines @encoder, which appends a whole command of @type, and name_decode() for its body. */
#define COMMAND_CODEC(name, encoder, type, ...)         \
    FIELDS(name, __VA_ARGS__);                          \
    void encoder(struct buf *out, const struct name *m) \
    {                                                   \
        const size_t at = reg_command_begin(out, type); \
        name##_pack(out, m);                            \
        reg_command_end(out, at);                       \
    }                                                   \
    DECODER(name##_decode, name, E_CORRUPT, REJECT_TRAILING)

#endif
