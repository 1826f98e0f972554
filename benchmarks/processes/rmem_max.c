// Caps a process's receive buffers at BENCHMARK_RMEM_MAX bytes, as a lower net.core.rmem_max would. A network namespace
// cannot change that setting, and a node reads its buffer's size as it starts, so measure.py preloads this library.

#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int setsockopt(int descriptor, int level, int name, const void *value, socklen_t length) {
    const char *setting = getenv("BENCHMARK_RMEM_MAX");
    const int limit = setting ? atoi(setting) : 0;
    const bool sets_receive_buffer = level == SOL_SOCKET && name == SO_RCVBUF && length == sizeof limit;

    if (setting && sets_receive_buffer && *(const int *)value > limit) {
        value = &limit;
    }
    return (int)syscall(SYS_setsockopt, descriptor, level, name, value, length);
}
