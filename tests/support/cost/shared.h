/* The memory that all processes of a measurement share. Only one thread runs at a time, so it needs
 * no lock. `probe.py` reads the fields before `now_ns`. */
#include <stdint.h>

#define COUNTERS_MAX 131072
#define NAME_BYTES 184
#define THREADS_MAX 512

struct counter {
    int64_t count;
    char name[NAME_BYTES]; /* "kind detail"; several counters can have the same name */
};

struct thread {
    unsigned long id; /* its `pthread_t` */
    int pid;             /* 0 once the thread has ended */
    uint32_t has_turn;   /* a futex */
    int is_woken;        /* it is new, or its semaphore was posted */
    void *semaphore;     /* what it waits for, if anything */
    int waits_for_io;    /* if so, it polls again whenever another thread has run */
    int64_t polled_step; /* the value of `step` when it last polled */
    int64_t deadline_ns;
};

struct shared {
    int64_t is_counting, counters_count;
    struct counter counters[COUNTERS_MAX];
    int64_t now_ns;
    int64_t step; /* how often a thread has run */
    int threads_count, running;
    struct thread threads[THREADS_MAX];
};

#define INTERNAL __attribute__((visibility("hidden")))
INTERNAL extern struct shared *shared; /* null until this process has called `join` */
INTERNAL void count_system_call(struct counter **counter, const char *name);
INTERNAL void on_turn(void);
INTERNAL void wait_for_input(void);

/* The C library's function of this name. */
#define REAL(name) \
    ({ static __typeof__(&name) real; real ? real : (real = dlsym(RTLD_NEXT, #name)); })
#define COUNT(name) \
    do { static struct counter *counter; count_system_call(&counter, name); } while (0)
