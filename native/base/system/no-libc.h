/*
 * Minimal replacements for the C library, for the libraries that krg preloads into CRIU: raw system calls,
 * errno, environment variables and /proc/self/fd paths. Those libraries link no C library, because they are
 * also loaded into the shell and the ld.so that start CRIU.
 */
#pragma once
#include <stddef.h>

/* These symbols come from the C library of the host program; every C library provides them. */
__attribute__((visibility("default"))) extern int *__errno_location(void);
__attribute__((visibility("default"))) extern char **environ;

/* Makes a system call with up to five arguments. Returns -errno on failure. */
static inline long preload_syscall5(long number, long a, long b, long c, long d, long e) {
    long result;
    register long fourth __asm__("r10") = d;
    register long fifth __asm__("r8") = e;
    __asm__ volatile("syscall"
                     : "=a"(result)
                     : "a"(number), "D"(a), "S"(b), "d"(c), "r"(fourth), "r"(fifth)
                     : "rcx", "r11", "memory");
    return result;
}

static inline long preload_syscall(long number, long a, long b, long c, long d) {
    return preload_syscall5(number, a, b, c, d, 0);
}

/* Converts a raw system call result to the C library's convention: -errno becomes -1 with errno set. */
static inline long preload_set_errno(long result) {
    if (result >= 0 || result < -4095) return result;
    *__errno_location() = (int)-result;
    return -1;
}

enum { PRELOAD_PATH_BYTES = 32 };

/* Writes `prefix`, `number` in decimal and `suffix` into `path`, where they must fit. Returns `path`. */
static inline const char *preload_numbered_path(char path[PRELOAD_PATH_BYTES], const char *prefix, int number,
                                                const char *suffix) {
    size_t end = 0;
    int divisor = 1;
    while (*prefix != '\0') path[end++] = *prefix++;
    while (number / divisor >= 10) divisor *= 10;
    for (; divisor > 0; divisor /= 10) path[end++] = (char)('0' + number / divisor % 10);
    while (*suffix != '\0') path[end++] = *suffix++;
    path[end] = '\0';
    return path;
}

/* Writes "/proc/self/fd/FD" into `path` and returns `path`. */
static inline const char *preload_fd_path(char path[PRELOAD_PATH_BYTES], int fd) {
    return preload_numbered_path(path, "/proc/self/fd/", fd, "");
}

/*
 * Returns the value of an environment variable, or NULL if it is unset. `name` must include the trailing "=".
 */
static inline const char *preload_getenv(const char *name) {
    for (char **entry = environ; entry != NULL && *entry != NULL; entry++) {
        size_t i = 0;
        while (name[i] != '\0' && (*entry)[i] == name[i]) i++;
        if (name[i] == '\0') return *entry + i;
    }
    return NULL;
}

/* Makes a system call with the six arguments in `a`. Returns the result or -errno. */
static inline long preload_syscall6(long number, const long *a) {
    long result;
    register long fourth __asm__("r10") = a[3];
    register long fifth __asm__("r8") = a[4];
    register long sixth __asm__("r9") = a[5];
    __asm__ volatile("syscall"
                     : "=a"(result)
                     : "a"(number), "D"(a[0]), "S"(a[1]), "d"(a[2]), "r"(fourth), "r"(fifth), "r"(sixth)
                     : "rcx", "r11", "memory");
    return result;
}
