/*
 * The `semaphore-user` command of krg-user-files, which finds a process that uses System V semaphores.
 * /proc/sysvipc/sem lists the sets, but only semctl(2) reports who last changed a semaphore.
 */
#include "migration/user-files/user-files.h"

#include <sys/sem.h>

enum { MAX_SEMAPHORES_PER_SET = 256 };

static bool contains_pid(const SemaphoreSearch *request, int pid) {
    for (size_t i = 0; i < request->n_outer_pids; i++)
        if (request->outer_pids[i] == pid) return true;
    return false;
}

void find_semaphore_user(const SemaphoreSearch *request) {
    require_entries(request->n_set_ids);
    confine_command(SEMAPHORES);
    for (size_t set = 0; set < request->n_set_ids; set++) {
        const int id = request->set_ids[set];
        /* GETPID fails after the last semaphore of the set, and for a set that no longer exists. */
        for (int i = 0, pid; i < MAX_SEMAPHORES_PER_SET && (pid = semctl(id, i, GETPID)) >= 0; i++) {
            if (!contains_pid(request, pid)) continue;
            write_reply(CONTROL(semaphore_user, .outer_pid = pid));
            return;
        }
    }
}
