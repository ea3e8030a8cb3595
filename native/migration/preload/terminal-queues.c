/* Part of krg-skip.so and krg-ctty.so. See terminal-queues.h. */
#include "migration/preload/terminal-queues.h"

#include "base/system/no-libc.h"

#include <asm/ioctls.h>
#include <asm/termbits.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/major.h>
#include <poll.h>
#include <stdbool.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>

enum { PTMX_MINOR = 2 };
enum pty_side { NO_PTY, MASTER, SLAVE };

/*
 * Returns which side of a pty `fd` is, and reads the slave's settings. Uses cached attributes, so a file on
 * homefs costs no round trip.
 */
static enum pty_side read_settings(int fd, struct termios *settings) {
    struct statx file;
    if (preload_syscall5(SYS_statx, fd, (long)"", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_TYPE,
                         (long)&file) != 0 ||
        !S_ISCHR(file.stx_mode))
        return NO_PTY;
    const bool is_master = file.stx_rdev_major == TTYAUX_MAJOR && file.stx_rdev_minor == PTMX_MINOR;
    if (!is_master && file.stx_rdev_major != UNIX98_PTY_SLAVE_MAJOR) return NO_PTY;
    if (preload_syscall(SYS_ioctl, fd, TCGETS, (long)settings, 0) != 0) return NO_PTY;
    return is_master ? MASTER : SLAVE;
}

static void apply_settings(int fd, const struct termios *settings) {
    preload_syscall(SYS_ioctl, fd, TCSETS, (long)settings, 0);
}

/* A kernel thread processes the input. Polling the slave waits for that thread unless input is readable. */
static void await_input_processing(int master) {
    const long slave = preload_syscall(SYS_ioctl, master, TIOCGPTPEER, O_RDONLY | O_NOCTTY | O_CLOEXEC, 0);
    if (slave < 0) return;
    struct pollfd input = {.fd = (int)slave, .events = POLLIN};
    preload_syscall(SYS_ppoll, (long)&input, 1, (long)&(struct timespec){0}, 0);
    preload_syscall(SYS_close, slave, 0, 0, 0);
}

long write_verbatim(int fd, const void *bytes, size_t size) {
    struct termios settings;
    const enum pty_side side = read_settings(fd, &settings);
    if (side == NO_PTY) return preload_syscall(SYS_write, fd, (long)bytes, (long)size, 0);
    struct termios plain = settings;
    if (side == SLAVE) plain.c_oflag &= ~(tcflag_t)OPOST;
    else {
        plain.c_iflag &= ~(tcflag_t)(ICRNL | INLCR | IGNCR | ISTRIP | IUCLC | PARMRK);
        plain.c_lflag &= ~(tcflag_t)(ECHO | ECHONL | ISIG);
        plain.c_cc[VERASE] = plain.c_cc[VWERASE] = plain.c_cc[VKILL] = plain.c_cc[VLNEXT] = 0;
    }
    apply_settings(fd, &plain);
    const long result = preload_syscall(SYS_write, fd, (long)bytes, (long)size, 0);
    if (side == MASTER) await_input_processing(fd);
    apply_settings(fd, &settings);
    return result;
}

static bool ends_line(cc_t byte, const struct termios *settings) {
    return byte == '\n' || (byte != 0 && (byte == settings->c_cc[VEOL] || byte == settings->c_cc[VEOL2]));
}

/* In canonical mode, read(2) returns only complete lines. `fd` is non-blocking. */
static long read_unfinished_line(int fd, void *buffer, size_t size, const struct termios *settings) {
    struct termios raw = *settings;
    raw.c_lflag &= ~(tcflag_t)ICANON;
    apply_settings(fd, &raw);
    const long count = preload_syscall(SYS_read, fd, (long)buffer, (long)size, 0);
    apply_settings(fd, settings);
    return count;
}

long read_verbatim(int fd, void *buffer, size_t size) {
    struct termios settings;
    cc_t *bytes = buffer;
    const long count = preload_syscall(SYS_read, fd, (long)buffer, (long)size, 0);
    if ((count < 0 && count != -EAGAIN) || (size_t)count == size || read_settings(fd, &settings) != SLAVE ||
        (settings.c_lflag & (ICANON | EXTPROC)) != ICANON)
        return count;
    if (count < 0) return read_unfinished_line(fd, buffer, size, &settings);
    if (settings.c_cc[VEOF] == 0 || (count > 0 && ends_line(bytes[count - 1], &settings))) return count;
    bytes[count] = settings.c_cc[VEOF];
    return count + 1;
}
