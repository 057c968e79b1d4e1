/* Skips a unit test with a reason, which cmocka's skip() lacks. Include it after cmocka.h. */
#ifndef TESTS_SUPPORT_SKIP_H_
#define TESTS_SUPPORT_SKIP_H_

/* Ends the test as skipped. tests/run finds the reason by the name of the function, so use this
 * in the test function itself. */
#define SKIP(reason)                                      \
    do {                                                  \
        print_message("skip %s: %s\n", __func__, reason); \
        skip();                                           \
    } while (0)

#endif
