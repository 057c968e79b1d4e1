/* The clock for leases that a client holds, and for the log clock. Any thread. */
#ifndef BASE_CLOCK_BOOT_H_
#define BASE_CLOCK_BOOT_H_

#include <stdint.h>

/* Returns monotonic time that, unlike clock_mono_ms(), advances while the machine is suspended.
 * Timeouts of poll() and similar calls do not, so wait for a deadline in short intervals. */
uint64_t clock_boot_ms(void);
uint64_t clock_boot_ns(void);

#endif
