/* Counting wrappers for the C library's file and socket functions.
 *
 * Each passes six integer arguments on, which suits all of these functions on 64-bit Linux. Their
 * headers must not be included, because the declarations would conflict.
 */
#define _GNU_SOURCE
#include <dlfcn.h>

#include "shared.h"

#define WRAP(name, before)                                      \
    long name(long a, long b, long c, long d, long e, long f) { \
        before;                                                 \
        COUNT("system_calls " #name);                           \
        return REAL(name)(a, b, c, d, e, f);                    \
    }
#define CALL(name) WRAP(name, )
#define LARGE_FILE_CALL(name) CALL(name) CALL(name##64)
#define SYNC(name) WRAP(name, COUNT("syncs " #name))

WRAP(read, if ((int)a == 0) wait_for_input())
SYNC(fsync) SYNC(fdatasync) SYNC(msync)
CALL(write) CALL(readv) CALL(writev) CALL(close) CALL(ioctl) CALL(epoll_ctl)
CALL(send) CALL(sendto) CALL(sendmsg) CALL(recv) CALL(recvfrom) CALL(recvmsg)
CALL(socket) CALL(connect) CALL(accept4) CALL(getsockopt) CALL(setsockopt)
CALL(getsockname) CALL(getpeername) CALL(rename) CALL(unlink) CALL(mkdir) CALL(opendir)
LARGE_FILE_CALL(open) LARGE_FILE_CALL(openat) LARGE_FILE_CALL(fcntl) LARGE_FILE_CALL(lseek)
LARGE_FILE_CALL(pread) LARGE_FILE_CALL(pwrite) LARGE_FILE_CALL(pwritev) LARGE_FILE_CALL(ftruncate)
LARGE_FILE_CALL(stat) LARGE_FILE_CALL(fstat) LARGE_FILE_CALL(lstat) LARGE_FILE_CALL(statvfs)
