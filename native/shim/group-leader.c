/* The child of the shim that leads the guest's process group; see group-leader.h. */
#include "shim/group-leader.h"

#include "lib/errors.h"
#include "lib/linux-calls.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>

static pid_t leader, shim_pid;

/* The child has no input: no descriptors, and the shim's mask, which blocks all signals. */
_Noreturn static void idle(void) {
    close_from(0);
    prctl(PR_SET_NAME, "krg-shim-group");
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != shim_pid) _exit(EXIT_REFUSED);
    for (;;) pause();
}

bool start_group_leader(void) {
    shim_pid = getpid();
    const pid_t child = fork();
    if (child < 0) return fail("cannot fork: %m");
    if (child == 0) idle();
    leader = child;
    atexit(end_group_leader); /* the child's session would keep the shim's PID from the next shim */
    return setpgid(leader, leader) == 0 || fail("cannot create a process group: %m");
}

pid_t leader_group(void) {
    return leader;
}

void follow_root_group(pid_t root) {
    if (leader > 0) setpgid(leader, getpgid(root));
}

void end_group_leader(void) {
    if (leader > 0 && getpid() == shim_pid && kill(leader, SIGKILL) == 0) waitpid(leader, NULL, 0);
    leader = 0;
}

void forget_group_leader(pid_t reaped) {
    if (reaped == leader) leader = 0;
}
