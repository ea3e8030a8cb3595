/*
 * The `semaphore-user` command of krg-user-files, which finds a process that uses System V semaphores.
 * /proc/sysvipc/sem lists the sets, but only semctl(2) reports who last changed a semaphore.
 */
#include "user-files/user-files.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sem.h>

enum { MAX_SEMAPHORES_PER_SET = 256 };

/* Returns true if `list`, which has the form ",1,2,3,", contains `pid`. */
static bool contains_pid(const char *list, int pid) {
    char item[16];
    snprintf(item, sizeof item, ",%d,", pid);
    return strstr(list, item) != NULL;
}

void find_semaphore_user(const char *pids, char *const *sets) {
    confine_command(SEMAPHORES);
    for (; *sets != NULL; sets++) {
        /* GETPID fails after the last semaphore of the set, and for a set that no longer exists. */
        for (int i = 0, pid; i < MAX_SEMAPHORES_PER_SET && (pid = semctl(atoi(*sets), i, GETPID)) >= 0; i++) {
            if (!contains_pid(pids, pid)) continue;
            fprintf(stderr, "%d\n", pid);
            return;
        }
    }
}
