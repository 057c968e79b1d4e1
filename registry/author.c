/* An encoded author is its accessor, address, server and note, each as a u8 length and bytes. In a
 * command, the u16 length of all four follows. */
#include "registry/author.h"

#include <string.h>

#include "base/err.h"
#include "registry/command.h"

enum { SIGNED = 0x80, HEAD = 5, TYPE_OFFSET = 4, LENGTH_SIZE = 2 };

static void put_field(struct buf *b, struct slice s)
{
    s.len = s.len < REG_AUTHOR_MAX ? s.len : REG_AUTHOR_MAX;
    buf_put_u8(b, (uint8_t)s.len);
    buf_add_slice(b, s);
}

static void set_length(char *head, size_t len)
{
    for (size_t i = 0; i < 4; i++) {
        head[i] = (char)(len >> 8 * i);
    }
}

void reg_command_sign(struct buf *command, const struct reg_author *by)
{
    const size_t before = command->len;
    if (!buf_ok(command) || (command->p[TYPE_OFFSET] & SIGNED) != 0) {
        return;
    }
    put_field(command, by->accessor);
    put_field(command, by->address);
    put_field(command, by->server);
    put_field(command, by->note);
    buf_put_u16(command, (uint16_t)(command->len - before));
    if (!buf_ok(command) || command->len - 4 > REG_COMMAND_SIZE_MAX) {
        command->failed = false;
        command->len = before;
        return;
    }
    command->p[TYPE_OFFSET] = (char)(command->p[TYPE_OFFSET] | SIGNED);
    set_length(command->p, command->len - 4);
}

static struct slice reg_command_unsigned(struct slice command, char head[5])
{
    memcpy(head, command.p, HEAD);
    uint8_t type = (uint8_t)head[TYPE_OFFSET];
    struct slice body = slice_of(command.p + HEAD, command.len - HEAD);
    struct slice by;
    if (reg_author_split(&type, &body, &by) == 0) {
        head[TYPE_OFFSET] = (char)type;
        set_length(head, body.len + 1);
    }
    return body;
}

void reg_command_unsign(struct buf *command)
{
    if (command->len < HEAD) {
        return;
    }
    char head[HEAD];
    command->len = HEAD + reg_command_unsigned(buf_slice(command), head).len;
    memcpy(command->p, head, HEAD);
}

int reg_author_split(uint8_t *type, struct slice *body, struct slice *by)
{
    struct slice scope;
    *by = slice_of(NULL, 0);
    if (write_scope_split(type, body, &scope) != 0) {
        return E_CORRUPT;
    }
    if ((*type & SIGNED) == 0) {
        return 0;
    }
    if (body->len < LENGTH_SIZE) {
        return E_CORRUPT;
    }
    struct rd end = rd_of(slice_of(body->p + body->len - LENGTH_SIZE, LENGTH_SIZE));
    const size_t len = rd_u16(&end);
    if (len > body->len - LENGTH_SIZE) {
        return E_CORRUPT;
    }
    body->len -= LENGTH_SIZE + len;
    *by = slice_of(body->p + body->len, len);
    *type &= REG_COMMAND_TYPE;
    struct reg_author author;
    return reg_author_decode(*by, &author);
}

int reg_author_decode(struct slice s, struct reg_author *out)
{
    struct rd in = rd_of(s);
    out->accessor = rd_raw(&in, rd_u8(&in));
    out->address = rd_raw(&in, rd_u8(&in));
    out->server = rd_raw(&in, rd_u8(&in));
    out->note = rd_raw(&in, rd_u8(&in));
    return rd_done(&in) ? 0 : E_CORRUPT;
}
