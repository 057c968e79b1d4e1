/* The greatest common divisor, which reduces weights to the smallest whole numbers. */
#ifndef BASE_DIVISOR_H_
#define BASE_DIVISOR_H_

#include <stdint.h>

/* If one number is 0, the result is the other one. */
static inline uint64_t greatest_common_divisor(uint64_t a, uint64_t b)
{
    while (b != 0) {
        const uint64_t rest = a % b;
        a = b;
        b = rest;
    }
    return a;
}

#endif
