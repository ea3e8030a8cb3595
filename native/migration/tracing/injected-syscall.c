/*
 * Injects one system call; see injected-syscall.h. The thread executes a single instruction of its vDSO, so
 * no code is patched. The call is chosen at the entry stop, so a user who has changed the vDSO cannot make
 * another call, such as execve(2), under root's ptrace.
 */
#include "migration/tracing/injected-syscall.h"

#include "base/files/read-line.h"
#include "base/system/errors.h"
#include "migration/memory/mappings.h"
#include "migration/tracing/traced-process.h"

#include <errno.h>
#include <linux/audit.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/wait.h>
#include <unistd.h>

enum { CODE_SEGMENT_64 = 0x33, SYSCALL_STOP = SIGTRAP | 0x80, MAX_VDSO_BYTES = 16384 };

/* Returns the address of a two-byte instruction in the thread's vDSO, or 0. */
static unsigned long find_in_vdso(pid_t tid, const char *instruction) {
    char path[64], line[4608], code[MAX_VDSO_BYTES];
    struct mapping vdso;
    bool is_found = false;
    snprintf(path, sizeof path, "/proc/%d/maps", tid);
    FILE *maps = fopen(path, "re");
    if (maps == NULL) return 0;
    while (!is_found && read_line(line, sizeof line, maps))
        is_found = parse_mapping(line, &vdso) && strcmp(vdso.name, "[vdso]") == 0;
    fclose(maps);
    const int memory = is_found ? open_memory(tid) : -1;
    if (memory < 0) return 0;
    const size_t size = vdso.end - vdso.start;
    const ssize_t length = pread(memory, code, size < sizeof code ? size : sizeof code, (off_t)vdso.start);
    close(memory);
    const char *match = length > 0 ? memmem(code, (size_t)length, instruction, 2) : NULL;
    return match == NULL ? 0 : vdso.start + (unsigned long)(match - code);
}

/*
 * Sets the registers, and runs the thread until it enters or leaves a system call. SIGSTOP cannot be blocked
 * and is delivered, so that the process stops after the detach. A failure also leaves the thread stopped.
 */
static bool run_to_syscall_stop(pid_t tid, const struct user_regs_struct *registers) {
    int status = 0;
    bool has_timed_out = false;
    if (!set_registers(tid, registers)) return false;
    do {
        if (control_thread(PTRACE_SYSCALL, tid, (void *)(status >> 8 == SIGSTOP ? SIGSTOP : 0L)) != 0)
            return false;
        while (waitpid(tid, &status, __WALL) < 0) {
            if (errno != EINTR) return false;
            has_timed_out = true;
            ptrace(PTRACE_INTERRUPT, tid, 0, 0);
        }
        if (!WIFSTOPPED(status)) return false;
    } while (status >> 8 == SIGSTOP || (status >> 16 == PTRACE_EVENT_STOP && !has_timed_out));
    return WSTOPSIG(status) == SYSCALL_STOP;
}

static bool make_call(pid_t tid, struct user_regs_struct call, const struct injected_syscall *request,
                      int *result) {
    struct __ptrace_syscall_info entry;
    call.rip =
        find_in_vdso(tid, call.cs == CODE_SEGMENT_64 ? "\x0f\x05" : "\xcd\x80"); /* syscall, int 0x80 */
    call.orig_rax = call.rax = ~0UL; /* no restart of the interrupted call, and no new call yet */
    if (call.rip == 0) return fail("process %d has no vDSO", tid);
    if (!run_to_syscall_stop(tid, &call) || ptrace(PTRACE_GET_SYSCALL_INFO, tid, sizeof entry, &entry) <= 0)
        return false;
    call.orig_rax = entry.arch == AUDIT_ARCH_X86_64 ? request->number_64 : request->number_32;
    call.rdi = call.rbx = request->arguments[0];
    call.rsi = call.rcx = request->arguments[1];
    call.rdx = request->arguments[2];
    if (!run_to_syscall_stop(tid, &call) || ptrace(PTRACE_GETREGS, tid, 0, &call) != 0) return false;
    *result = (int)call.rax;
    return true;
}

bool inject_syscall(pid_t tid, const struct injected_syscall *request, int *result) {
    struct thread thread = {.tid = tid};
    const struct tracee tracee = {.pid = tid, .count = 1, .threads = &thread};
    if (ptrace(PTRACE_GETREGS, tid, 0, &thread.registers) != 0 ||
        ptrace(PTRACE_GETSIGMASK, tid, sizeof thread.mask, &thread.mask) != 0)
        return fail("cannot read the state of process %d: %m", tid);
    if (!abort_rseq(tid, &thread.registers)) return false;
    const bool ok = block_signals(&tracee) && make_call(tid, thread.registers, request, result);
    if (!restore_threads(&tracee)) return fail("cannot restore process %d: %m", tid);
    return ok || fail("process %d did not complete the injected call", tid);
}
