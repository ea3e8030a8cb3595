/*
 * Part of krg-skip.so and krg-ctty.so, which are preloaded into CRIU. A CRIU that was compiled with
 * _FORTIFY_SOURCE, the default of Ubuntu's compiler, calls checking variants such as __recv_chk() instead of
 * recv(). The C library implements those variants internally, so the calls would bypass krg's wrappers. This
 * file forwards each variant to the plain function, which is krg's wrapper if the library has one.
 */
#include <stddef.h>

#define EXPORTED __attribute__((visibility("default")))
EXPORTED long recv(int fd, void *buffer, size_t size, int flags);
EXPORTED long read(int fd, void *buffer, size_t size);
EXPORTED long pread64(int fd, void *buffer, size_t size, long offset);
EXPORTED long readlink(const char *path, char *link, size_t size);
EXPORTED int open64(const char *path, int flags, ...);
EXPORTED int openat64(int directory, const char *path, int flags, ...);

EXPORTED long __recv_chk(int fd, void *buffer, size_t size, size_t capacity, int flags);
EXPORTED long __read_chk(int fd, void *buffer, size_t size, size_t capacity);
EXPORTED long __pread64_chk(int fd, void *buffer, size_t size, long offset, size_t capacity);
EXPORTED long __readlink_chk(const char *path, char *link, size_t size, size_t capacity);
EXPORTED int __open64_2(const char *path, int flags);
EXPORTED int __openat64_2(int directory, const char *path, int flags);

/* On x86-64, the functions with and without "64" in their names are identical. */
EXPORTED __typeof__(__pread64_chk) __pread_chk __attribute__((alias("__pread64_chk")));
EXPORTED __typeof__(__open64_2) __open_2 __attribute__((alias("__open64_2")));
EXPORTED __typeof__(__openat64_2) __openat_2 __attribute__((alias("__openat64_2")));

/* Keeps the protection that the checking variants provide: an overflow ends the process. */
static size_t checked(size_t size, size_t capacity) {
    if (size > capacity) __builtin_trap();
    return size;
}

long __recv_chk(int fd, void *buffer, size_t size, size_t capacity, int flags) {
    return recv(fd, buffer, checked(size, capacity), flags);
}

long __read_chk(int fd, void *buffer, size_t size, size_t capacity) {
    return read(fd, buffer, checked(size, capacity));
}

long __pread64_chk(int fd, void *buffer, size_t size, long offset, size_t capacity) {
    return pread64(fd, buffer, checked(size, capacity), offset);
}

long __readlink_chk(const char *path, char *link, size_t size, size_t capacity) {
    return readlink(path, link, checked(size, capacity));
}

/* The compiler uses these two variants for calls without a mode. */
int __open64_2(const char *path, int flags) {
    return open64(path, flags, 0);
}

int __openat64_2(int directory, const char *path, int flags) {
    return openat64(directory, path, flags, 0);
}
