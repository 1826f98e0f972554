// A preloaded library that lets the calls of one kind hang or fail for some files.
// While the file that FAULT names exists, it holds the kind and a pattern for the path, such as `stat */lock`.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

constexpr int POLL_MICROSECONDS = 20'000;

static bool has_fault(const char *kind, const char *path) {
    FILE *file = fopen(getenv("FAULT"), "re");
    if (file == nullptr) return false;

    char faulty_kind[16];
    char pattern[64];
    int fields = fscanf(file, "%15s %63s", faulty_kind, pattern);
    fclose(file);
    return fields == 2 && strcmp(kind, faulty_kind) == 0 && fnmatch(pattern, path, 0) == 0;
}

// Returns false once the fault has ended, because the call then succeeds.
static bool hangs(const char *kind, long descriptor) {
    char link[64];
    char path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", (int)descriptor);
    if (readlink(link, path, sizeof path - 1) < 0) return false;

    while (has_fault(kind, path)) usleep(POLL_MICROSECONDS);
    return false;
}

static bool fails(const char *kind, long path) {
    if (path == 0 || !has_fault(kind, (const char *)path)) return false;
    errno = EIO;
    return true;
}

// No wrapped function takes more than five arguments, and each of those fits into a register.
typedef long Call(long, long, long, long, long);
#define WRAP(name, is_refused) \
    Call wrap_##name __asm__(#name); \
    long wrap_##name(long a, long b, long c, long d, long e) { \
        return is_refused ? -1 : ((Call *)dlsym(RTLD_NEXT, #name))(a, b, c, d, e); \
    }

WRAP(write, hangs("write", a))
WRAP(fsync, hangs("fsync", a))
WRAP(fdatasync, hangs("fsync", a))
WRAP(access, fails("stat", a))
WRAP(stat, fails("stat", a))
WRAP(stat64, fails("stat", a))
WRAP(lstat, fails("stat", a))
WRAP(lstat64, fails("stat", a))
WRAP(statx, fails("stat", b))

// Programs that were built for a C library before glibc 2.33 call these instead.
long __xstat64(long, long path, long status) { return wrap_stat64(path, status, 0, 0, 0); }
long __lxstat64(long, long path, long status) { return wrap_lstat64(path, status, 0, 0, 0); }
