/* Part of krg-skip.so and krg-ctty.so. See terminal-queues.h. */
#include "preload/terminal-queues.h"

#include "preload/no-libc.h"

#include <asm/ioctls.h>
#include <asm/termbits.h>
#include <fcntl.h>
#include <linux/major.h>
#include <stdbool.h>
#include <sys/stat.h>
#include <sys/syscall.h>

/* Returns false unless `fd` is a pty's slave. Uses cached attributes, so a file on homefs costs no round
 * trip. */
static bool read_slave_settings(int fd, struct termios *settings) {
    struct statx file;
    return preload_syscall5(SYS_statx, fd, (long)"", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_TYPE,
                            (long)&file) == 0 &&
           S_ISCHR(file.stx_mode) && file.stx_rdev_major == UNIX98_PTY_SLAVE_MAJOR &&
           preload_syscall(SYS_ioctl, fd, TCGETS, (long)settings, 0) == 0;
}

long write_verbatim(int fd, const void *bytes, size_t size) {
    struct termios settings;
    if (!read_slave_settings(fd, &settings) || (settings.c_oflag & OPOST) == 0)
        return preload_syscall(SYS_write, fd, (long)bytes, (long)size, 0);
    settings.c_oflag &= ~(tcflag_t)OPOST;
    preload_syscall(SYS_ioctl, fd, TCSETS, (long)&settings, 0);
    const long result = preload_syscall(SYS_write, fd, (long)bytes, (long)size, 0);
    settings.c_oflag |= OPOST;
    preload_syscall(SYS_ioctl, fd, TCSETS, (long)&settings, 0);
    return result;
}

static bool ends_line(cc_t byte, const struct termios *settings) {
    return byte == '\n' || (byte != 0 && (byte == settings->c_cc[VEOL] || byte == settings->c_cc[VEOL2]));
}

long read_verbatim(int fd, void *buffer, size_t size) {
    struct termios settings;
    cc_t *bytes = buffer;
    const long count = preload_syscall(SYS_read, fd, (long)buffer, (long)size, 0);
    if (count < 0 || (size_t)count == size || !read_slave_settings(fd, &settings) ||
        (settings.c_lflag & (ICANON | EXTPROC)) != ICANON || settings.c_cc[VEOF] == 0 ||
        (count > 0 && ends_line(bytes[count - 1], &settings)))
        return count;
    bytes[count] = settings.c_cc[VEOF];
    return count + 1;
}
