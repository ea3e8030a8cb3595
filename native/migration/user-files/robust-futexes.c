/*
 * The `clear-robust-lists` command of krg-user-files, which clears the robust futex lists of frozen
 * processes. When a thread exits, the kernel marks its robust mutexes in shared memory as abandoned
 * (set_robust_list(2)). That must not happen when a migration kills the old copy of a process that continues
 * elsewhere.
 */
#include "base/process/process-handle.h"
#include "migration/user-files/user-files.h"

#include <dirent.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static void clear_robust_list(int memory, long tid) {
    struct robust_list_head *head = NULL, empty;
    size_t size;
    if (syscall(SYS_get_robust_list, tid, &head, &size) != 0 || head == NULL || size != sizeof empty) return;
    off_t at = (off_t)(uintptr_t)head;
    if (pread(memory, &empty, sizeof empty, at) != (ssize_t)sizeof empty) return;
    empty.list.next = &head->list;
    empty.list_op_pending = NULL;
    if (pwrite(memory, &empty, sizeof empty, at) < 0) return; /* best effort */
}

/* Unlike open_process_memory(), also accepts a non-dumpable process, because the user gets no data. */
static void clear_lists_of(const struct process_handle *process) {
    int memory = openat(process->directory, "mem", O_RDWR | O_CLOEXEC);
    if (memory < 0) return;
    if (!verify_process(process)) {
        close(memory);
        return;
    }
    DIR *tasks = fdopendir(openat(process->directory, "task", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    for (struct dirent *task; tasks != NULL && (task = readdir(tasks)) != NULL;)
        if (atol(task->d_name) > 0) clear_robust_list(memory, atol(task->d_name));
    if (tasks != NULL) closedir(tasks);
    close(memory);
}

void clear_robust_lists(const ExpectedProcesses *request) {
    require_entries(request->n_processes);
    for (size_t i = 0; i < request->n_processes; i++) {
        struct process_handle process;
        if (!open_expected_process(&process, request->processes[i])) continue;
        clear_lists_of(&process);
        close_process(&process);
    }
}
