/* A preloaded scheduler that makes a group of real processes deterministic.
 *
 * One thread of the group runs at a time. It keeps its turn until it would block, and the turn then
 * passes to the next thread that can continue, in the order of their creation. All clocks stand
 * still until no thread can continue, and then jump to the earliest deadline. Random bytes come
 * from a fixed seed. Files and sockets are real.
 *
 * Note: a thread that waits for another in a function that is not replaced here keeps its turn, and
 * the group hangs. Replace that function as well.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

#include "shared.h"

#define NEVER INT64_MAX
#define S 1000000000LL
#define MS 1000000LL
#define START_NS (1000 * S)
#define WALL_OFFSET_NS (1800000000 * S)

struct shared *shared;
static __thread struct thread *self;
static int pid;
static unsigned seed; /* 0 in the first process, which needs real randomness to choose ports */

static void fail(const char *message) {
    fprintf(stderr, "lockstep: %s\n", message);
    abort();
}

/* ------------------------------------------------------------ turns */

static struct thread *add_thread(int owner) {
    if (shared->threads_count == THREADS_MAX) fail("too many threads; raise THREADS_MAX");
    struct thread *thread = &shared->threads[shared->threads_count];
    *thread = (struct thread){.pid = owner, .is_woken = 1};
    __atomic_add_fetch(&shared->threads_count, 1, __ATOMIC_RELEASE);
    return thread;
}

static void pass_turn(void) {
    for (;;) {
        int64_t earliest_ns = NEVER;
        for (int distance = 1; distance <= shared->threads_count; distance++) {
            int index = (shared->running + distance) % shared->threads_count;
            struct thread *next = &shared->threads[index];
            if (!next->pid) continue;
            int must_poll = next->waits_for_io && next->polled_step != shared->step;
            if (next->is_woken || must_poll || next->deadline_ns <= shared->now_ns) {
                shared->running = index;
                __atomic_store_n(&next->has_turn, 1, __ATOMIC_RELEASE);
                syscall(SYS_futex, &next->has_turn, FUTEX_WAKE, 1);
                return;
            }
            if (next->deadline_ns < earliest_ns) earliest_ns = next->deadline_ns;
        }
        if (earliest_ns == NEVER) fail("every thread waits without a deadline");
        shared->now_ns = earliest_ns;
    }
}

static int has_exited(int process) {
    struct pollfd exited = {syscall(SYS_pidfd_open, process, 0), POLLIN, 0};
    if (exited.fd < 0) return errno == ESRCH;
    int result = REAL(poll)(&exited, 1, 0);
    syscall(SYS_close, exited.fd);
    return result > 0;
}

/* Pass the turn on if a process that has exited holds it. */
static void recover_turn(void) {
    int running = shared->running, owner = shared->threads[running].pid;
    if (!owner || !has_exited(owner) || running != shared->running) return;
    for (int index = 0; index < shared->threads_count; index++)
        if (shared->threads[index].pid == owner) shared->threads[index].pid = 0;
    shared->step++;
    pass_turn();
}

static void await_turn(void) {
    int is_first = self == shared->threads;
    struct timespec interval = {0, 50 * MS};
    while (!__atomic_exchange_n(&self->has_turn, 0, __ATOMIC_ACQUIRE))
        if (syscall(SYS_futex, &self->has_turn, FUTEX_WAIT, 0, is_first ? &interval : NULL) &&
            errno == ETIMEDOUT)
            recover_turn();
}

static void yield(int64_t deadline_ns, void *semaphore, int waits_for_io) {
    self->deadline_ns = deadline_ns, self->semaphore = semaphore, self->waits_for_io = waits_for_io;
    self->is_woken = 0, self->polled_step = shared->step;
    pass_turn();
    await_turn();
    on_turn();
}

/* Let other threads run until `attempt` is not 0 or the deadline has come. Returns `attempt`. */
#define WAIT(attempt, deadline, semaphore, waits_for_io)                   \
    ({                                                                     \
        int64_t until_ns = (deadline);                                     \
        int result;                                                        \
        shared->step++;                                                    \
        while (!(result = (attempt)) && shared->now_ns < until_ns)         \
            yield(until_ns, semaphore, waits_for_io);                      \
        result;                                                            \
    })

/* Give turns to a child process. It must call `join` or exit. */
void add_process(int child) { add_thread(child); }

/* Join the group that shares the file `path`, and wait for the first turn. */
void join(const char *path) {
    int file = open(path, O_RDWR);
    if (file < 0 || ftruncate(file, sizeof *shared)) fail("cannot open the shared file");
    struct shared *memory = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (memory == MAP_FAILED) fail("cannot map the shared file");
    close(file);
    pid = getpid(), shared = memory;
    if (!shared->threads_count) {
        shared->now_ns = START_NS;
        add_thread(pid)->has_turn = 1;
    }
    for (; !self; usleep(1000)) /* until the parent has called `add_process` */
        for (int index = 0; index < shared->threads_count; index++)
            if (shared->threads[index].pid == pid) self = &shared->threads[seed = index];
    await_turn();
}

/* ------------------------------------------------------------ threads */

struct start {
    void *(*function)(void *), *argument;
    struct thread *thread;
};

static void *run_thread(void *argument) {
    struct start start = *(struct start *)argument;
    free(argument);
    self = start.thread;
    await_turn();
    void *result = start.function(start.argument);
    self->pid = 0, self = NULL, shared->step++;
    pass_turn();
    return result;
}

int pthread_create(pthread_t *id, const pthread_attr_t *attributes, void *(*function)(void *),
                   void *argument) {
    if (!self) return REAL(pthread_create)(id, attributes, function, argument);
    struct start *start = malloc(sizeof *start);
    struct thread *thread = add_thread(pid);
    *start = (struct start){function, argument, thread};
    int error = REAL(pthread_create)(id, attributes, run_thread, start);
    thread->id = *id;
    return error;
}

int pthread_join(pthread_t id, void **result) {
    for (int index = 0; self && index < shared->threads_count; index++) {
        struct thread *thread = &shared->threads[index];
        if (thread->pid == pid && thread->id == id) WAIT(!thread->pid, NEVER, NULL, 1);
    }
    return REAL(pthread_join)(id, result);
}

/* Python's locks and queues are semaphores. */
int sem_post(sem_t *semaphore) {
    for (int index = 0; self && index < shared->threads_count; index++) {
        struct thread *thread = &shared->threads[index];
        if (thread->pid == pid && thread->semaphore == semaphore) thread->is_woken = 1;
    }
    return REAL(sem_post)(semaphore);
}

static int acquire(sem_t *semaphore, int64_t deadline_ns) {
    if (!sem_trywait(semaphore)) return 0;
    COUNT("system_calls futex");
    if (WAIT(!sem_trywait(semaphore), deadline_ns, semaphore, 0)) return 0;
    errno = ETIMEDOUT;
    return -1;
}

static int64_t to_ns(const struct timespec *time) { return time->tv_sec * S + time->tv_nsec; }

int sem_wait(sem_t *semaphore) {
    return self ? acquire(semaphore, NEVER) : REAL(sem_wait)(semaphore);
}

int sem_timedwait(sem_t *semaphore, const struct timespec *deadline) {
    if (!self) return REAL(sem_timedwait)(semaphore, deadline);
    return acquire(semaphore, to_ns(deadline) - WALL_OFFSET_NS);
}

int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *deadline) {
    if (!self) return REAL(sem_clockwait)(semaphore, clock, deadline);
    return acquire(semaphore, to_ns(deadline));
}

/* ------------------------------------------------------------ input and output */

static int64_t after_ms(int timeout_ms) {
    return timeout_ms < 0 ? NEVER : shared->now_ns + timeout_ms * MS;
}

int epoll_pwait(int epoll, struct epoll_event *events, int size, int timeout_ms,
                const sigset_t *mask) {
    if (!self) return REAL(epoll_pwait)(epoll, events, size, timeout_ms, mask);
    COUNT("system_calls epoll_wait");
    return WAIT(REAL(epoll_pwait)(epoll, events, size, 0, mask), after_ms(timeout_ms), NULL, 1);
}

int epoll_wait(int epoll, struct epoll_event *events, int size, int timeout_ms) {
    return epoll_pwait(epoll, events, size, timeout_ms, NULL);
}

int poll(struct pollfd *files, nfds_t count, int timeout_ms) {
    if (!self) return REAL(poll)(files, count, timeout_ms);
    COUNT("system_calls poll");
    return WAIT(REAL(poll)(files, count, 0), after_ms(timeout_ms), NULL, 1);
}

/* A query worker waits for its next job in a blocking read of standard input. */
void wait_for_input(void) {
    struct pollfd input = {STDIN_FILENO, POLLIN, 0};
    if (self) WAIT(REAL(poll)(&input, 1, 0), NEVER, NULL, 1);
}

/* ------------------------------------------------------------ time and randomness */

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!self) return REAL(clock_gettime)(clock, time);
    int64_t ns = shared->now_ns;
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) ns += WALL_OFFSET_NS;
    if (clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID) ns = 0;
    *time = (struct timespec){ns / S, ns % S};
    return 0;
}

/* OpenSSL checks certificates against this clock. */
time_t time(time_t *result) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return result ? *result = now.tv_sec : now.tv_sec;
}

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time,
                    struct timespec *remaining) {
    if (!self) return REAL(clock_nanosleep)(clock, flags, time, remaining);
    return WAIT(0, to_ns(time) + (flags & TIMER_ABSTIME ? 0 : shared->now_ns), NULL, 0);
}

ssize_t getrandom(void *buffer, size_t size, unsigned flags) {
    if (!seed) return REAL(getrandom)(buffer, size, flags);
    COUNT("system_calls getrandom");
    for (size_t index = 0; index < size; index++) ((char *)buffer)[index] = rand_r(&seed);
    return size;
}
