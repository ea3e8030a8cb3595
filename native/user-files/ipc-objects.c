/*
 * The `ipc-objects` command of krg-user-files, which finds objects in the IPC namespace of a sandbox. The
 * agent's /proc/sysvipc shows only the node's own namespace.
 */
#include "lib/errors.h"
#include "user-files/user-files.h"

#include <dirent.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/msg.h>
#include <sys/sem.h>
#include <sys/shm.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool has_posix_queue(void) {
    int context = (int)syscall(SYS_fsopen, "mqueue", FSOPEN_CLOEXEC);
    if (context < 0 || syscall(SYS_fsconfig, context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) != 0) return false;
    int mount_fd = (int)syscall(SYS_fsmount, context, FSMOUNT_CLOEXEC, 0);
    DIR *queues = fdopendir(openat(mount_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (queues == NULL) die(EXIT_REFUSED, "cannot list the POSIX message queues: %m");
    const struct dirent *entry;
    while ((entry = readdir(queues)) != NULL && entry->d_type == DT_DIR) continue;
    return entry != NULL;
}

/* The three *_INFO commands return the number of objects in these fields; see msgctl(2). */
static const char *find_object(void) {
    struct msginfo queues = {.msgpool = 0};
    struct seminfo sets = {.semusz = 0};
    struct shm_info segments = {.used_ids = 0};
    msgctl(0, MSG_INFO, (struct msqid_ds *)&queues);
    semctl(0, 0, SEM_INFO, &sets);
    shmctl(0, SHM_INFO, (struct shmid_ds *)&segments);
    if (queues.msgpool > 0) return "a System V message queue";
    if (sets.semusz > 0) return "a System V semaphore";
    if (segments.used_ids > 0) return "System V shared memory";
    return has_posix_queue() ? "a POSIX message queue" : NULL;
}

void find_ipc_object(const IpcSearch *request) {
    const int pid = request->outer_pid;
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/ns/ipc", pid);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return; /* the process has exited */
    if (setns(fd, CLONE_NEWIPC) != 0) die(EXIT_REFUSED, "cannot enter the IPC namespace of %d: %m", pid);
    const char *object = find_object();
    if (object != NULL) write_reply(CONTROL(ipc_object, .description = control_string(object)));
}
