/*
 * Part of krg-skip.so, which is preloaded into `criu dump`. If KRG_PAGE_STREAM is set, redirects the memory
 * images to krg-criu-worker; see migration/criu/page-stream.h.
 */
#include "migration/criu/page-stream.h"

#include "base/system/no-libc.h"
#include "migration/preload/skip.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/syscall.h>

__attribute__((visibility("default"))) int close(int fd);

static long image_fd = -1;

/* Sends `number` to the worker, and waits for the confirmation. */
static bool announce(uint32_t number) {
    long size = preload_syscall(SYS_write, PAGE_STREAM_SOCKET, (long)&number, sizeof number, 0);
    if (size != sizeof number) return false;
    do size = preload_syscall(SYS_read, PAGE_STREAM_SOCKET, (long)&number, sizeof number, 0);
    while (size == -EINTR);
    return size == sizeof number;
}

uint32_t streamed_image_number(const char *name, int flags) {
    uint32_t number = 0;
    for (const char *prefix = "pages-"; *prefix != '\0';)
        if (*name++ != *prefix++) return 0;
    for (; *name >= '0' && *name <= '9'; name++) number = number * 10 + (uint32_t)(*name - '0');
    return (flags & O_CREAT) != 0 && preload_getenv("KRG_PAGE_STREAM=") != NULL ? number : 0;
}

long open_streamed_image(uint32_t number) {
    if (image_fd >= 0) return -EBUSY;
    if (!announce(number)) return -EIO;
    return image_fd = preload_syscall(SYS_dup, PAGE_STREAM_PIPE, 0, 0, 0);
}

/*
 * The pipe holds references to the tree's pages, and not copies. CRIU must therefore not continue, and change
 * those pages, before the worker has stored them. The worker fails the dump if it could not.
 */
int close(int fd) {
    if (fd >= 0 && fd == image_fd) {
        image_fd = -1;
        announce(END_OF_IMAGE);
    }
    return (int)preload_set_errno(preload_syscall(SYS_close, fd, 0, 0, 0));
}
