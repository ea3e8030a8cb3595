/*
 * Part of krg-skip.so, which is preloaded into `criu dump`. CRIU peeks at the unread messages of each Unix
 * socket, and dumps the descriptors in those messages as files of the tree. The preflight refuses such
 * messages, but a freeze does not stop a socket's peer, which can belong to another user. That user could add
 * any file to the images after all checks, and the restore would recreate the file with the tree's
 * privileges.
 */
#include "base/system/no-libc.h"

#include <errno.h>
#include <sys/socket.h>
#include <sys/syscall.h>

/*
 * Peeks without a control buffer, so that CRIU gets no descriptor, and fails if the message has control data.
 * agent/migration/source/dump.ts recognizes CRIU's resulting error.
 */
__attribute__((visibility("default"))) ssize_t recvmsg(int fd, struct msghdr *message, int flags) {
    if ((flags & MSG_PEEK) == 0)
        return preload_set_errno(preload_syscall(SYS_recvmsg, fd, (long)message, flags, 0));
    message->msg_control = NULL;
    message->msg_controllen = 0;
    const long length = preload_syscall(SYS_recvmsg, fd, (long)message, flags, 0);
    return preload_set_errno(length > 0 && (message->msg_flags & MSG_CTRUNC) != 0 ? -ETOOMANYREFS : length);
}
