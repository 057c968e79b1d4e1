/* Base64 is implemented here because OpenSSL's functions report neither the position of an error
 * nor the padding, and have no URL alphabet. */
#include "base/encoding.h"

#include <stdint.h>

void hex_encode(char *out, const void *bytes, size_t size)
{
    const unsigned char *in = bytes;
    for (size_t i = 0; i < size; i++) {
        out[2 * i] = hex_digit(in[i] >> 4);
        out[2 * i + 1] = hex_digit(in[i]);
    }
}

void percent_add(struct buf *out, char c)
{
    static const char digits[] = "0123456789ABCDEF";
    const unsigned char byte = (unsigned char)c;
    const char escape[3] = {'%', digits[byte >> 4], digits[byte & 15]};
    buf_add(out, escape, sizeof escape);
}

int64_t digits_value(struct slice text, size_t count, int base)
{
    int64_t value = 0;
    for (size_t i = 0; i < count; i++) {
        const int digit = i < text.len ? hex_value(text.p[i]) : -1;
        if (digit < 0 || digit >= base) {
            return -1;
        }
        value = (value * base) + digit;
    }
    return value;
}

int percent_at(struct slice text, size_t at)
{
    const bool is_escape = at < text.len && text.p[at] == '%';
    return is_escape ? (int)digits_value(slice_from(text, at + 1), 2, 16) : -1;
}

void percent_decode(struct buf *out, struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        const int byte = percent_at(text, i);
        if (byte < 0) {
            buf_add_char(out, text.p[i]);
        } else {
            buf_add_char(out, (char)byte);
            i += 2;
        }
    }
}

void base64_encode(char *out, struct slice bytes)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    const unsigned char *in = (const unsigned char *)bytes.p;
    for (size_t i = 0; i < bytes.len; i += 3, out += 4) {
        const size_t left = bytes.len - i;
        const unsigned second = left > 1 ? in[i + 1] : 0;
        const unsigned third = left > 2 ? in[i + 2] : 0;
        const unsigned group = (unsigned)in[i] << 16 | second << 8 | third;
        out[0] = digits[group >> 18];
        out[1] = digits[group >> 12 & 63];
        out[2] = (char)(left > 1 ? digits[group >> 6 & 63] : '=');
        out[3] = (char)(left > 2 ? digits[group & 63] : '=');
    }
}

void base64_add(struct buf *out, struct slice bytes)
{
    const size_t length = base64_length(bytes.len);
    char *to = length > 0 ? buf_reserve(out, length) : NULL;
    if (to != NULL) {
        base64_encode(to, bytes);
        out->len += length;
    }
}

/* Return the value of a base64 digit, or -1. The alphabets differ in their last two digits. */
static int base64_value(char c, const char last_digits[2])
{
    if (c >= 'A' && c <= 'Z') {
        return c - 'A';
    }
    if (c >= 'a' && c <= 'z') {
        return c - 'a' + 26;
    }
    if (c >= '0' && c <= '9') {
        return c - '0' + 52;
    }
    if (c == last_digits[0]) {
        return 62;
    }
    return c == last_digits[1] ? 63 : -1;
}

bool base64_decode(struct slice text, char *out, size_t *size)
{
    uint32_t group = 0;
    unsigned count = 0;   /* characters of the current group of four */
    unsigned padding = 0; /* stays set after its group, because nothing may follow */
    size_t written = 0;
    for (size_t i = 0; i < text.len; i++) {
        const char c = text.p[i];
        if (c == '\r' || c == '\n') {
            continue;
        }
        int value = base64_value(c, "+/");
        if (c == '=' && count >= 2) {
            padding++;
            value = 0;
        } else if (value < 0 || padding > 0) {
            *size = i;
            return false;
        }
        group = group << 6 | (uint32_t)value;
        if (++count == 4) {
            for (unsigned k = 0; k < 3 - padding; k++) {
                out[written++] = (char)(group >> (16 - 8 * k));
            }
            count = 0;
        }
    }
    *size = count == 0 ? written : text.len;
    return count == 0;
}

bool base64url_decode(struct slice text, struct buf *out)
{
    unsigned bits = 0;
    unsigned count = 0;
    for (size_t i = 0; i < text.len; i++) {
        const int value = base64_value(text.p[i], "-_");
        if (value < 0) {
            return false;
        }
        bits = bits << 6 | (unsigned)value;
        count += 6;
        if (count >= 8) {
            count -= 8;
            buf_add_char(out, (char)(bits >> count));
        }
    }
    return count < 6 && buf_ok(out);
}
