/*
 * The command `share` of krg-user-files. Copies the open file descriptions that a migrating tree shares with
 * other processes, on the tree's home node, and passes them to a file server or a shim. See
 * docs/design/shared-files.md.
 */
#include "base/io/root-socket.h"
#include "base/system/errors.h"
#include "migration/user-files/user-files.h"
#include "sandbox/common/lock-copies.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

/* A shim listens only once it has read its plan. */
static int connect_to_receiver(const char *address) {
    enum { ATTEMPTS = 1000, RETRY_DELAY_MS = 2 };
    int receiver = connect_to_root(address);
    for (int attempt = 1; receiver < 0 && attempt < ATTEMPTS; attempt++) {
        poll(NULL, 0, RETRY_DELAY_MS);
        receiver = connect_to_root(address);
    }
    if (receiver < 0) die(EXIT_REFUSED, "cannot pass on a shared file: %m");
    return receiver;
}

/*
 * Returns a description to its offset at a checkpoint. The exception is an offset at the end of output that
 * is newer than the checkpoint and has survived the rollback, because the job would overwrite that output.
 */
static void rewind_file(int fd, int64_t offset, int64_t checkpoint_ms) {
    struct stat file;
    if (fstat(fd, &file) != 0) die(EXIT_REFUSED, "cannot examine a shared file: %m");
    const bool is_newer = file.st_mtim.tv_sec * 1000 + file.st_mtim.tv_nsec / 1000000 > checkpoint_ms;
    const bool is_output = (fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDONLY;
    if (is_output && is_newer && lseek(fd, 0, SEEK_CUR) == file.st_size) return;
    if (lseek(fd, offset, SEEK_SET) < 0) die(EXIT_REFUSED, "cannot rewind a shared file: %m");
}

void share_files(const SharedFiles *request) {
    require_entries(request->n_files);
    const int receiver = request->to == NULL ? -1 : connect_to_receiver(request->to);
    confine_command(HANDOVER);
    for (size_t i = 0; i < request->n_files; i++) {
        const SharedFile *file = request->files[i];
        struct lock_copy message = {.id = file->channel, .pid = request->pid, .kind = LOCK_KIND_SHARED_FILE};
        int unused_fd;
        const int fd = copy_expected_descriptor(file->descriptor);
        if (fd < 0) die(EXIT_REFUSED, "cannot copy a shared file: %s", failure());
        if (receiver < 0) rewind_file(fd, file->offset, request->checkpoint_ms);
        else if (send_lock_copy(receiver, &message, fd) != 0 ||
                 receive_lock_copy(receiver, &message, &unused_fd) != 0)
            die(EXIT_REFUSED, "cannot pass on a shared file: %m");
        close(fd);
    }
}
