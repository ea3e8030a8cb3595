/*
 * Mounts the cluster-wide /proc as a FUSE file system. krg-procfs uses this module for the node's shared
 * mount. krg-proc-view uses it for a non-root user, who gets a private mount with a dedicated krg-procfs
 * server.
 */
#include "commands/cluster-proc/fuse-mount.h"

#include "base/io/passed-descriptor.h"
#include "base/privileges/exempt-mounts.h"
#include "base/system/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

int mount_fuse_view(const char *directory) {
    char options[128];
    int device = open("/dev/fuse", O_RDWR | O_CLOEXEC);
    if (device < 0) return -1;
    snprintf(options, sizeof options,
             "fd=%d,rootmode=40555,user_id=%u,group_id=%u,allow_other,default_permissions", device, geteuid(),
             getegid());
    if (exempt_mount("krg", directory, "fuse.krg-procfs",
                     MS_NOSUID | MS_NODEV | MS_NOEXEC | MS_RDONLY | MS_NOATIME, options) == 0)
        return device;
    int saved_errno = errno;
    close(device);
    errno = saved_errno;
    return -1;
}

/*
 * Runs in the forked child: waits for the FUSE device on `socket`, and executes krg-procfs. The server gets
 * its own session, so that a Ctrl-C or Ctrl-Z meant for the tool (such as top) does not kill or stop the
 * server.
 */
_Noreturn static void serve_view(const char *program, int socket, pid_t parent) {
    char fd_text[16], byte;
    int device, null_fd = open("/dev/null", O_RDWR);
    for (int fd = 0; fd <= 2; fd++) dup2(null_fd, fd);
    setsid();
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) _exit(0);
    poll(&(struct pollfd){.fd = socket, .events = POLLIN}, 1, -1);
    if (receive_with_fd(socket, &byte, sizeof byte, &device) != 0) _exit(0);
    fcntl(device, F_SETFD, 0);
    snprintf(fd_text, sizeof fd_text, "%d", device);
    execl(program, "krg-procfs", "--serve", fd_text, (char *)NULL);
    _exit(127);
}

int start_private_server(void) {
    char self[4096], program[4200];
    int ends[2];
    pid_t parent = getpid();
    ssize_t length = readlink("/proc/self/exe", self, sizeof self - 1);
    if (length <= 0) die(EXIT_REFUSED, "cannot locate the krg installation: %m");
    self[length] = '\0';
    snprintf(program, sizeof program, "%s/krg-procfs", dirname(self));
    pid_t child = socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) == 0 ? fork() : -1;
    if (child < 0) die(EXIT_REFUSED, "cannot start %s: %m", program);
    if (child == 0) serve_view(program, ends[1], parent);
    close(ends[1]);
    return ends[0];
}

void mount_private_view(const char *directory, int server) {
    int device = mount_fuse_view(directory);
    if (device < 0) die(EXIT_REFUSED, "cannot open /dev/fuse, which a live view of the cluster requires: %m");
    if (send_with_fd(server, "", 1, device) != 0) die(EXIT_REFUSED, "cannot start krg-procfs: %m");
    close(device);
    close(server);
}
