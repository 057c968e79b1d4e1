/* Random changes of a catalog with two large services, "web" and "db", for property tests. */
#ifndef TESTS_SUPPORT_CHURN_H_
#define TESTS_SUPPORT_CHURN_H_

#include "base/rand.h"
#include "tests/support/store.h"

enum { CHURN_NODES = 12, CHURN_IDS = 40 }; /* the nodes are "n0", ..., and the IDs "i0", ... */

struct churn {
    struct test_store store;
    struct rng rng;
};

/* Opens the store, and registers most instances. The seed is $SEED, and is printed. */
void churn_open(struct churn *churn);
/* Returns a random number below @limit. */
unsigned churn_pick(struct churn *churn, unsigned limit);
/* Applies one change. A few are lazy deletes, failed transactions or state transfers. */
void churn_step(struct churn *churn);

#endif
