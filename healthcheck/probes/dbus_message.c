/* The format is that of the D-Bus Specification, sections "Message Protocol", "Authentication
 * Protocol" and "Server Addresses". After the lines of the authentication, each message is:
 *
 *   u8 byte order | u8 type | u8 flags | u8 version | u32 body size | u32 serial | u32 fields size
 *   header fields, each aligned to 8: u8 code | signature | value
 *   body, aligned to 8
 *
 * A string is a u32 length, the bytes and a NUL. A signature is the same with a u8 length. Each
 * value is aligned to its size, counted from the start of the message. */
#include "healthcheck/probes/dbus_message.h"

#include <stddef.h>
#include <string.h>
#include <sys/socket.h>

#include "base/encoding.h"
#include "base/err.h"

enum { DBUS_VERSION = 1, DBUS_HEADER_SIZE = 16, DBUS_SERIAL_HELLO = 1, DBUS_SERIAL_QUERY = 2 };
enum { DBUS_METHOD_CALL = 1, DBUS_METHOD_RETURN = 2, DBUS_ERROR = 3 };
enum {
    DBUS_FIELD_PATH = 1,
    DBUS_FIELD_INTERFACE = 2,
    DBUS_FIELD_MEMBER = 3,
    DBUS_FIELD_ERROR_NAME = 4,
    DBUS_FIELD_REPLY_SERIAL = 5,
    DBUS_FIELD_DESTINATION = 6,
    DBUS_FIELD_SIGNATURE = 8
};

/* ---- addresses ---- */

/* Removes the text up to the next @separator from *@rest, and returns it. */
static struct slice dbus_address_next(struct slice *rest, char separator)
{
    size_t length = 0;
    while (length < rest->len && rest->p[length] != separator) {
        length++;
    }
    const struct slice item = slice_of(rest->p, length);
    *rest = slice_from(*rest, length < rest->len ? length + 1 : length);
    return item;
}

/* Stores the percent-encoded @name at @offset of the socket path. Returns the address size or 0. */
static size_t dbus_address_fill(struct sockaddr_un *out, size_t offset, struct slice name)
{
    struct buf decoded = BUF_INIT;
    percent_decode(&decoded, name);
    const bool fits = buf_ok(&decoded) && decoded.len > 0 && decoded.len < sizeof out->sun_path;
    const size_t size = offsetof(struct sockaddr_un, sun_path) + decoded.len + 1;
    *out = (struct sockaddr_un){.sun_family = AF_UNIX};
    if (fits) {
        memcpy(out->sun_path + offset, decoded.p, decoded.len);
    }
    buf_fini(&decoded);
    return fits ? size : 0;
}

size_t hc_dbus_address_parse(struct slice addresses, struct sockaddr_un *out)
{
    while (addresses.len > 0) {
        struct slice options = dbus_address_next(&addresses, ';');
        const bool is_unix = slice_is(dbus_address_next(&options, ':'), "unix");
        while (is_unix && options.len > 0) {
            struct slice value = dbus_address_next(&options, ',');
            const struct slice key = dbus_address_next(&value, '=');
            if (slice_is(key, "path") || slice_is(key, "abstract")) {
                return dbus_address_fill(out, slice_is(key, "path") ? 0 : 1, value);
            }
        }
    }
    return 0;
}

/* ---- requests ---- */

struct dbus_call {
    uint32_t serial;
    const char *destination;
    const char *path;
    const char *interface;
    const char *member;
    struct slice argument; /* the only element of an array of strings; empty: no arguments */
};

static void dbus_put_padding(struct buf *out, size_t alignment)
{
    while (buf_ok(out) && out->len % alignment != 0) {
        buf_put_u8(out, 0);
    }
}

static void dbus_put_field(struct buf *out, uint8_t code, char type, const char *value)
{
    const char head[] = {(char)code, 1, type, '\0'};
    dbus_put_padding(out, 8);
    buf_add(out, head, sizeof head);
    if (type == 'g') {
        buf_put_u8(out, (uint8_t)strlen(value));
    } else {
        buf_put_u32(out, (uint32_t)strlen(value));
    }
    buf_add(out, value, strlen(value) + 1);
}

static void dbus_put_call(struct buf *out, const struct dbus_call *call)
{
    struct buf fields = BUF_INIT; /* they start at a multiple of 8, so their alignment is kept */
    dbus_put_field(&fields, DBUS_FIELD_PATH, 'o', call->path);
    dbus_put_field(&fields, DBUS_FIELD_INTERFACE, 's', call->interface);
    dbus_put_field(&fields, DBUS_FIELD_MEMBER, 's', call->member);
    dbus_put_field(&fields, DBUS_FIELD_DESTINATION, 's', call->destination);
    const bool has_body = call->argument.len > 0;
    if (has_body) {
        dbus_put_field(&fields, DBUS_FIELD_SIGNATURE, 'g', "as");
    }
    const uint32_t array_size = (uint32_t)(sizeof(uint32_t) + call->argument.len + 1);
    const char head[] = {'l', DBUS_METHOD_CALL, 0, DBUS_VERSION};
    buf_add(out, head, sizeof head);
    buf_put_u32(out, has_body ? (uint32_t)sizeof(uint32_t) + array_size : 0);
    buf_put_u32(out, call->serial);
    buf_put_u32(out, (uint32_t)fields.len);
    dbus_put_padding(&fields, 8);
    buf_add_slice(out, buf_slice(&fields));
    out->failed = out->failed || !buf_ok(&fields);
    buf_fini(&fields);
    if (has_body) {
        buf_put_u32(out, array_size);
        buf_put_bytes(out, call->argument);
        buf_put_u8(out, 0);
    }
}

bool hc_dbus_request_encode(struct buf *out, struct slice unit)
{
    bool valid = unit.len > 0 && unit.len <= HC_DBUS_UNIT_NAME_MAX;
    for (size_t i = 0; valid && i < unit.len; i++) {
        valid = unit.p[i] > ' ' && unit.p[i] <= '~';
    }
    if (!valid) {
        return false;
    }
    /* With empty DATA, the bus uses the user ID of the socket, which is also right in a user
     * namespace. */
    buf_add_char(out, '\0');
    buf_add_str(out, "AUTH EXTERNAL\r\nDATA\r\nBEGIN\r\n");
    dbus_put_call(out, &(struct dbus_call){.serial = DBUS_SERIAL_HELLO,
                                           .destination = "org.freedesktop.DBus",
                                           .path = "/org/freedesktop/DBus",
                                           .interface = "org.freedesktop.DBus",
                                           .member = "Hello"});
    dbus_put_call(out, &(struct dbus_call){.serial = DBUS_SERIAL_QUERY,
                                           .destination = "org.freedesktop.systemd1",
                                           .path = "/org/freedesktop/systemd1",
                                           .interface = "org.freedesktop.systemd1.Manager",
                                           .member = "ListUnitsByNames",
                                           .argument = unit});
    return true;
}

/* ---- responses ---- */

/* Reads a part of a message that starts at a multiple of 8. Errors are sticky. */
struct dbus_reader {
    struct rd in;
    size_t size;
    bool big_endian;
};

struct dbus_message {
    uint8_t type;
    uint32_t reply_serial;
    struct slice error_name;
    struct slice signature;
    struct dbus_reader body;
};

static struct dbus_reader dbus_reader_of(struct slice part, bool big_endian)
{
    return (struct dbus_reader){.in = rd_of(part), .size = part.len, .big_endian = big_endian};
}

static void dbus_skip_padding(struct dbus_reader *r, size_t alignment)
{
    const size_t offset = r->size - rd_left(&r->in);
    (void)rd_raw(&r->in, (alignment - offset % alignment) % alignment);
}

static uint32_t dbus_read_u32(struct dbus_reader *r)
{
    dbus_skip_padding(r, sizeof(uint32_t));
    const uint32_t value = rd_u32(&r->in);
    return r->big_endian ? __builtin_bswap32(value) : value;
}

/* Reads a value of @type, which is 's', 'o' or 'g'. */
static struct slice dbus_read_text(struct dbus_reader *r, char type)
{
    const size_t len = type == 'g' ? rd_u8(&r->in) : dbus_read_u32(r);
    const struct slice text = rd_raw(&r->in, len);
    if (rd_u8(&r->in) != 0) {
        r->in.failed = true;
    }
    return text;
}

/* Every field that the specification defines is a u32 or a text, and the bus removes others. */
static bool dbus_read_fields(struct dbus_reader *r, struct dbus_message *message)
{
    while (rd_ok(&r->in) && rd_left(&r->in) > 0) {
        dbus_skip_padding(r, 8);
        const uint8_t code = rd_u8(&r->in);
        const struct slice type = dbus_read_text(r, 'g');
        if (slice_is(type, "u")) {
            const uint32_t value = dbus_read_u32(r);
            message->reply_serial = code == DBUS_FIELD_REPLY_SERIAL ? value : message->reply_serial;
        } else if (slice_is(type, "s") || slice_is(type, "o") || slice_is(type, "g")) {
            const struct slice value = dbus_read_text(r, type.p[0]);
            message->error_name = code == DBUS_FIELD_ERROR_NAME ? value : message->error_name;
            message->signature = code == DBUS_FIELD_SIGNATURE ? value : message->signature;
        } else {
            return false;
        }
    }
    return rd_ok(&r->in);
}

/* Removes one message from *@input. Returns 0, E_AGAIN, E_TOOBIG or E_PROTO. */
static int dbus_read_message(struct slice *input, struct dbus_message *message)
{
    if (input->len < DBUS_HEADER_SIZE) {
        return E_AGAIN;
    }
    const char order = input->p[0];
    if ((order != 'l' && order != 'B') || input->p[3] != DBUS_VERSION) {
        return E_PROTO;
    }
    *message = (struct dbus_message){.type = (uint8_t)input->p[1]};
    struct dbus_reader r = dbus_reader_of(*input, order == 'B');
    (void)dbus_read_u32(&r); /* the four bytes above */
    const uint32_t body_size = dbus_read_u32(&r);
    (void)dbus_read_u32(&r); /* the serial */
    const uint32_t fields_size = dbus_read_u32(&r);
    if ((uint64_t)body_size + fields_size > HC_DBUS_RESPONSE_MAX) {
        return E_TOOBIG;
    }
    struct dbus_reader fields = dbus_reader_of(rd_raw(&r.in, fields_size), r.big_endian);
    dbus_skip_padding(&r, 8);
    message->body = dbus_reader_of(rd_raw(&r.in, body_size), r.big_endian);
    if (!rd_ok(&r.in)) {
        return E_AGAIN;
    }
    *input = slice_from(*input, input->len - rd_left(&r.in));
    return dbus_read_fields(&fields, message) ? 0 : E_PROTO;
}

/* Removes the lines of the authentication from *@input. Returns 0, E_AGAIN, E_DENIED or E_PROTO. */
static int dbus_read_authentication(struct slice *input)
{
    for (;;) {
        const char *end = input->len == 0 ? NULL : memmem(input->p, input->len, "\r\n", 2);
        if (end == NULL) {
            return E_AGAIN;
        }
        const struct slice line = slice_of(input->p, (size_t)(end - input->p));
        *input = slice_from(*input, line.len + 2);
        if (slice_starts(line, SLICE_LIT("OK "))) {
            return 0;
        }
        if (!slice_starts(line, SLICE_LIT("DATA"))) {
            return slice_starts(line, SLICE_LIT("REJECTED")) ? E_DENIED : E_PROTO;
        }
    }
}

static int dbus_read_error(struct dbus_message *message, struct hc_dbus_unit *out)
{
    out->error_name = message->error_name;
    if (slice_starts(message->signature, SLICE_LIT("s"))) {
        out->error_text = dbus_read_text(&message->body, 's');
    }
    return rd_ok(&message->body.in) && out->error_name.len > 0 ? 0 : E_PROTO;
}

static int dbus_read_unit(struct dbus_message *message, struct hc_dbus_unit *out)
{
    struct dbus_reader *r = &message->body;
    const uint32_t array_size = dbus_read_u32(r);
    if (!rd_ok(&r->in) || !slice_is(message->signature, "a(ssssssouso)")) {
        return E_PROTO;
    }
    if (array_size == 0) {
        return E_NOTFOUND;
    }
    dbus_skip_padding(r, 8);
    (void)dbus_read_text(r, 's'); /* the name */
    (void)dbus_read_text(r, 's'); /* the description */
    out->load_state = dbus_read_text(r, 's');
    out->active_state = dbus_read_text(r, 's');
    out->sub_state = dbus_read_text(r, 's');
    return rd_ok(&r->in) ? 0 : E_PROTO;
}

int hc_dbus_response_decode(struct slice input, struct hc_dbus_unit *out)
{
    const bool at_limit = input.len >= HC_DBUS_RESPONSE_MAX;
    struct dbus_message message;
    *out = (struct hc_dbus_unit){0};
    int rc = dbus_read_authentication(&input);
    /* The reply to Hello() and signals such as NameAcquired are skipped. */
    while (rc == 0 && (rc = dbus_read_message(&input, &message)) == 0) {
        if (message.type == DBUS_ERROR) {
            return dbus_read_error(&message, out);
        }
        if (message.type == DBUS_METHOD_RETURN && message.reply_serial == DBUS_SERIAL_QUERY) {
            return dbus_read_unit(&message, out);
        }
    }
    return rc == E_AGAIN && at_limit ? E_TOOBIG : rc;
}
