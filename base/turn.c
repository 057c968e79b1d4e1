#include "base/turn.h"

void turn_init(struct turn *t)
{
    *t = (struct turn){.next = 0};
    pthread_mutex_init(&t->lock, NULL); /* these fail only for attributes */
    pthread_cond_init(&t->over, NULL);
}

void turn_fini(struct turn *t)
{
    pthread_mutex_destroy(&t->lock);
    pthread_cond_destroy(&t->over);
}

void turn_take(struct turn *t)
{
    pthread_mutex_lock(&t->lock);
    uint64_t mine = t->next++;
    while (t->now != mine) {
        pthread_cond_wait(&t->over, &t->lock);
    }
    pthread_mutex_unlock(&t->lock);
}

void turn_give(struct turn *t)
{
    pthread_mutex_lock(&t->lock);
    t->now++;
    if (t->now != t->next) {
        pthread_cond_broadcast(&t->over);
    }
    pthread_mutex_unlock(&t->lock);
}
