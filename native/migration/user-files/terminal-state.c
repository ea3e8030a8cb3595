/* Finds the states of a pty that CRIU would not restore, for the `descriptors` query of krg-user-files. */
#include "base/process/process-handle.h"
#include "migration/user-files/user-files.h"

#include <linux/major.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

/*
 * FIONREAD counts only the line discipline's buffer of 4 KiB, and there only complete lines. Once that buffer
 * is full, more data waits in other buffers than CRIU can read and write back.
 */
enum { MAX_UNREAD_BYTES = 3072, PTMX_MINOR = 2 };

static bool is_master(const struct stat *file) {
    return S_ISCHR(file->st_mode) && file->st_rdev == makedev(TTYAUX_MAJOR, PTMX_MINOR);
}

static bool is_pty(const struct stat *file) {
    return is_master(file) || (S_ISCHR(file->st_mode) && major(file->st_rdev) == UNIX98_PTY_SLAVE_MAJOR);
}

static TerminalState state_of(int fd, const struct stat *file) {
    struct pollfd events = {.fd = fd, .events = POLLIN};
    int unread = 0, is_packet_mode = 0;
    poll(&events, 1, 0);
    if (ioctl(fd, FIONREAD, &unread) == 0 && unread > MAX_UNREAD_BYTES) return TERMINAL_STATE__QUEUE_FULL;
    if (!is_master(file)) return 0;
    if ((events.revents & POLLHUP) != 0) return TERMINAL_STATE__SLAVE_CLOSED;
    ioctl(fd, TIOCGPKT, &is_packet_mode);
    return is_packet_mode != 0 && (events.revents & POLLIN) != 0 ? TERMINAL_STATE__UNREAD_PACKET : 0;
}

/* The descriptor may have been replaced, so the copy is checked before root sends it an ioctl. */
TerminalState read_terminal_state(const struct process_handle *process, int number,
                                  const struct stat *listed) {
    struct stat file;
    const int copy = is_pty(listed) ? copy_process_descriptor(process, number) : -1;
    if (copy < 0) return 0;
    const TerminalState state = fstat(copy, &file) == 0 && is_pty(&file) ? state_of(copy, &file) : 0;
    close(copy);
    return state;
}
