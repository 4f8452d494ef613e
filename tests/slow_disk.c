// Preloaded by `make slow-disk`: delays each fdatasync of a Coffer server by a random time.
// On a fast disk, a test that doesn't wait for replication or for background work usually passes all the same.
#define _GNU_SOURCE
#include <errno.h>
#include <string.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { SHORT_DELAY_US = 10000, LONG_DELAY_US = 120000, LONG_DELAY_ONE_IN = 4 };

static unsigned random_below(unsigned limit) {
    unsigned number;
    return getrandom(&number, sizeof number, 0) == sizeof number ? number % limit : 0;
}

int fdatasync(int fd) {
    if (strcmp(program_invocation_short_name, "coffer") == 0) {
        usleep(random_below(random_below(LONG_DELAY_ONE_IN) == 0 ? LONG_DELAY_US : SHORT_DELAY_US));
    }
    return syscall(SYS_fdatasync, fd);
}
