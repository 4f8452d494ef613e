// Preloaded into a node: stops its monotonic clocks, shifts its wall clock, and delays its syncs. The file PRELOAD_FILE has the settings.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define NANOS 1000000000

// In nanoseconds. `paused` changes only while the process is stopped.
static const volatile struct { int64_t paused, wall_offset, sync_delay; } *settings;

__attribute__((constructor)) static void map_file(void) {
    const char *path = getenv("PRELOAD_FILE");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    void *mapped = mmap(NULL, sizeof *settings, PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) abort();
    settings = mapped;
    close(file);
}

static int64_t paused_nanos(void) { return settings ? settings->paused : 0; }

static struct timespec shifted(struct timespec time, int64_t by) {
    int64_t nanos = time.tv_nsec + by % NANOS + NANOS;
    return (struct timespec){.tv_sec = time.tv_sec + by / NANOS + nanos / NANOS - 1, .tv_nsec = nanos % NANOS};
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int64_t before;
    // A pause between both readings would make the clock jump.
    do {
        before = paused_nanos();
        if (real(clock, time) != 0) return -1;
    } while (before != paused_nanos());
    if (clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE || clock == CLOCK_BOOTTIME) *time = shifted(*time, -before);
    if (settings && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) *time = shifted(*time, settings->wall_offset);
    return 0;
}

static int sync_slowly(long call, int file) {
    if (settings && settings->sync_delay) usleep(settings->sync_delay / 1000);
    return syscall(call, file);
}

int fsync(int file) { return sync_slowly(SYS_fsync, file); }

int fdatasync(int file) { return sync_slowly(SYS_fdatasync, file); }

// Rust's standard library waits with absolute deadlines, which the kernel compares with the clock that was not stopped.
long syscall(long number, ...) {
    static long (*real)(long, ...);
    if (!real) real = dlsym(RTLD_NEXT, "syscall");
    long args[6];
    va_list list;
    va_start(list, number);
    for (int at = 0; at < 6; at++) args[at] = va_arg(list, long);
    va_end(list);
    struct timespec deadline;
    if (number == SYS_futex && ((int)args[1] & ~FUTEX_PRIVATE_FLAG) == FUTEX_WAIT_BITSET && args[3]) {
        deadline = shifted(*(struct timespec *)args[3], paused_nanos());
        args[3] = (long)&deadline;
    }
    return real(number, args[0], args[1], args[2], args[3], args[4], args[5]);
}
