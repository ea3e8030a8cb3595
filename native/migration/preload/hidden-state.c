/*
 * Part of krg-skip.so, which is preloaded into `criu dump`. Reads the state that the kernel reports only to
 * the process itself: PR_SET_MDWE, PR_SET_MEMORY_MERGE, and whether the process is in a Landlock domain.
 *
 * CRIU makes the main thread of each process execute a few system calls, and this file adds its own calls
 * before the first one. Unlike a probe before the freeze, the calls interrupt nothing, and see the final
 * state of every dumped process. A Landlock domain belongs to a thread, so each other thread makes one call
 * too, when CRIU runs its parasite code in that thread.
 *
 * The results go into the file that KRG_ANSWERS names in the image directory, for
 * agent/platform/criu/image-prctl.ts. KRG_OUTSIDER is the PID for the Landlock check
 * (migration/tracing/outsider.h).
 */
#include "migration/preload/hidden-state.h"

#include "base/system/prctl-options.h"
#include "migration/preload/injected-calls.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>

static bool has_passed_check; /* the current process is known to be in no Landlock domain */

/* The results of a thread's system calls, or -errno. A call that the thread has not made has the result 0. */
struct answers {
    int32_t tid, mdwe, memory_merge, outsider_access;
};

/* CRIU's code for one system call is `syscall` or `int 0x80`, followed by `int3`. */
static bool is_criu_call(long tid, const struct user_regs_struct *registers) {
    long code = 0;
    preload_syscall(SYS_ptrace, PTRACE_PEEKTEXT, tid, (long)registers->rip, (long)&code);
    return (code & 0xffffff) == 0xcc050f || (code & 0xffffff) == 0xcc80cd;
}

static bool ask(long tid, struct user_regs_struct *start, struct call_numbers numbers, unsigned long argument,
                int32_t *answer) {
    long result = 0;
    if (!run_to_syscall_stop(tid, start) ||
        !replace_call(tid, numbers, (const unsigned long[3]){argument, 0, 0}, &result))
        return false;
    *answer = (int32_t)result;
    return true;
}

static unsigned long outsider_pid(void) {
    unsigned long pid = 0;
    for (const char *at = preload_getenv("KRG_OUTSIDER="); at != NULL && *at != '\0'; at++)
        pid = pid * 10 + (unsigned long)(*at - '0');
    return pid;
}

static bool append(const char *name, const struct answers *answers) {
    const long flags = O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW | O_CLOEXEC;
    const long fd = preload_syscall(SYS_openat, criu_get_image_dir(), (long)name, flags, 0600);
    if (fd < 0) return false;
    const long size = preload_syscall(SYS_write, fd, (long)answers, sizeof *answers, 0);
    preload_syscall(SYS_close, fd, 0, 0, 0);
    return size == sizeof *answers;
}

/*
 * Runs a thread other than the main thread up to the first system call of CRIU's parasite code, and makes the
 * Landlock check in place of that call. The thread repeats the parasite's call when it continues.
 */
static bool query_other_thread(const char *name, long tid, struct user_regs_struct *start) {
    const unsigned long outsider = outsider_pid();
    struct user_regs_struct entry = {0};
    long result = 0;
    if (outsider == 0) return true;
    if (!run_to_syscall_stop(tid, start) || !access_registers(PTRACE_GETREGS, tid, &entry) ||
        !replace_call(tid, CALL_GET_ROBUST_LIST, (const unsigned long[3]){outsider, 0, 0}, &result))
        return false;
    rewind_call(&entry);
    return access_registers(PTRACE_SETREGS, tid, &entry) &&
           append(name, &(struct answers){.tid = (int32_t)tid, .outsider_access = (int32_t)result});
}

static bool is_thread_of(long pid, long tid) {
    return pid > 0 && preload_syscall(SYS_tgkill, pid, tid, 0, 0) != -ESRCH;
}

bool query_hidden_state(long tid) {
    static long current_pid; /* CRIU dumps one process at a time */
    struct user_regs_struct start = {0};
    const char *name = preload_getenv("KRG_ANSWERS=");
    if (name == NULL || criu_get_image_dir == NULL || tid == current_pid ||
        !access_registers(PTRACE_GETREGS, tid, &start))
        return true;
    if (is_thread_of(current_pid, tid)) return query_other_thread(name, tid, &start);
    has_passed_check = false;
    if (!is_criu_call(tid, &start)) return true;
    current_pid = tid;
    const unsigned long outsider = outsider_pid();
    struct answers answers = {.tid = (int32_t)tid};
    const bool ok =
        ask(tid, &start, CALL_PRCTL, PR_GET_MDWE, &answers.mdwe) &&
        ask(tid, &start, CALL_PRCTL, PR_GET_MEMORY_MERGE, &answers.memory_merge) &&
        (outsider == 0 || ask(tid, &start, CALL_GET_ROBUST_LIST, outsider, &answers.outsider_access)) &&
        access_registers(PTRACE_SETREGS, tid, &start) && append(name, &answers);
    has_passed_check = answers.outsider_access == -EFAULT;
    return ok;
}

bool may_map_parasite(void) {
    /* In a tree of root's, a process with other credentials fails the check too. */
    return has_passed_check || outsider_pid() == 0 || preload_syscall(SYS_getuid, 0, 0, 0, 0) == 0;
}
