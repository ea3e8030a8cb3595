/* What a library preloaded into CRIU has in place of a C library: system calls, variables of the
 * environment, numbers. */
#pragma once
#include <stddef.h>

/* Whatever C library the program has: it has these. */
__attribute__((visibility("default"))) extern int *__errno_location(void);
__attribute__((visibility("default"))) extern char **environ;

/* A system call; -errno when it fails. */
static inline long preload_syscall(long number, long a, long b, long c, long d) {
    long result;
    register long fourth __asm__("r10") = d;
    __asm__ volatile("syscall"
                     : "=a"(result)
                     : "a"(number), "D"(a), "S"(b), "d"(c), "r"(fourth)
                     : "rcx", "r11", "memory");
    return result;
}

/* Its result as the C library gives it: -1 with errno. */
static inline long preload_set_errno(long result) {
    if (result >= 0 || result < -4095) return result;
    *__errno_location() = (int)-result;
    return -1;
}

enum { PRELOAD_PATH_BYTES = 32 };

/* Writes "/proc/self/fd/FD". */
static inline const char *preload_fd_path(char path[PRELOAD_PATH_BYTES], int fd) {
    static const char FD_DIR[] = "/proc/self/fd/";
    size_t end = 0;
    int divisor = 1;
    for (; FD_DIR[end] != '\0'; end++) path[end] = FD_DIR[end];
    while (fd / divisor >= 10) divisor *= 10;
    for (; divisor > 0; divisor /= 10) path[end++] = (char)('0' + fd / divisor % 10);
    path[end] = '\0';
    return path;
}

/* The value of a variable, whose name is given with its "="; NULL: not set. */
static inline const char *preload_getenv(const char *name) {
    for (char **entry = environ; entry != NULL && *entry != NULL; entry++) {
        size_t i = 0;
        while (name[i] != '\0' && (*entry)[i] == name[i]) i++;
        if (name[i] == '\0') return *entry + i;
    }
    return NULL;
}
