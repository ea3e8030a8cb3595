/* The child of the shim that leads the guest's process group; see group-leader.h. */
#include "guests/shim/group-leader.h"

#include "base/system/errors.h"
#include "base/system/linux-calls.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>

static pid_t leader, group, shim_pid;
static pid_t shared_session; /* 0: the shim leads its session, or has left */

/* The child has no input: no descriptors, and the shim's mask, which blocks all signals. */
_Noreturn static void idle(void) {
    close_from(0);
    prctl(PR_SET_NAME, "krg-shim-group");
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != shim_pid) _exit(EXIT_REFUSED);
    for (;;) pause();
}

static bool join_shared_group(const struct plan *plan, const struct stand_in_spec *stand_ins) {
    const struct stand_in_spec spec = {stand_ins->shim_program, stand_ins->socket_prefix, plan->group,
                                       plan->has_group_leader_exited};
    return spec.pid != 0 && spec.socket_prefix != NULL && link_to_group_leader(&spec) &&
           setpgid(leader, spec.pid) == 0;
}

bool start_group_leader(const struct plan *plan, const struct stand_in_spec *stand_ins) {
    const bool shares_session = plan->session != 0 && plan->session == getsid(0);
    shared_session = shares_session ? plan->session : 0;
    if (shares_session) setpgid(0, 0);
    else setsid();
    link_to_session_leader(stand_ins);
    shim_pid = getpid();
    const pid_t child = fork();
    if (child < 0) return fail("cannot fork: %m");
    if (child == 0) idle();
    leader = child;
    atexit(end_group_leader); /* the child's session would keep the shim's PID from the next shim */
    group = shares_session && join_shared_group(plan, stand_ins) ? plan->group : leader;
    return setpgid(leader, group) == 0 || fail("cannot create a process group: %m");
}

pid_t leader_group(void) {
    return group;
}

void continue_group_stand_in(void) {
    /* The child's membership keeps any other process from getting the group's ID as its PID. */
    if (leader > 0 && group != leader && getpgid(leader) == group) kill(group, SIGCONT);
}

void follow_root_group(pid_t root) {
    if (leader > 0) setpgid(leader, getpgid(root));
}

void end_group_leader(void) {
    if (leader > 0 && getpid() == shim_pid && kill(leader, SIGKILL) == 0) waitpid(leader, NULL, 0);
    leader = 0;
}

void leave_shared_session(void) {
    if (shared_session == 0) return;
    if (getpid() == shim_pid) setpgid(0, shared_session); /* a group leader cannot create a session */
    setsid();
    shared_session = 0;
}

void forget_group_leader(pid_t reaped) {
    if (reaped == leader) leader = 0;
}
