/*
 * The stub: x86-64 machine code that krg-inject copies into a frozen process and runs there with ptrace.
 * inject.h describes the entry points.
 */
#include "migration/inject/inject.h"

/*
 * Register arguments of stub_start: r12 is the descriptor list, ebp the F_SETFD flag, r13 the path, r14 argv
 * and r15 envp. For stub_hold, r12 is the name of the memory holder. rbx receives the result of execve or
 * clone. The syscall instruction clobbers rcx and r11.
 */
__asm__(".macro call_clone\n"
        "    xor %esi, %esi\n"
        "    xor %edx, %edx\n"
        "    xor %r10d, %r10d\n"
        "    xor %r8d, %r8d\n"
        "    mov $56, %eax\n"
        "    syscall\n"
        ".endm\n"
        ".pushsection .rodata\n"
        ".globl stub_start, stub_hold, stub_forget, stub_idle, stub_end\n"
        "stub_start:\n"
        "    movslq (%r12), %rdi\n"
        "    test %edi, %edi\n"
        "    js 1f\n"
        "    mov $2, %esi\n" /* F_SETFD */
        "    mov %ebp, %edx\n"
        "    mov $72, %eax\n" /* fcntl */
        "    syscall\n"
        "    add $4, %r12\n"
        "    jmp stub_start\n"
        "1:  test %r13, %r13\n"
        "    jz stub_idle\n"
        "    mov %r13, %rdi\n"
        "    mov %r14, %rsi\n"
        "    mov %r15, %rdx\n"
        "    mov $59, %eax\n" /* execve */
        "    syscall\n"
        "    mov %rax, %rbx\n"
        "    jmp stub_idle\n"
        "stub_hold:\n"
        "    mov $0x100, %edi\n" /* CLONE_VM, with no exit signal */
        "    call_clone\n"
        "    mov %rax, %rbx\n"
        "    test %rax, %rax\n"
        "    js stub_idle\n"
        "    jz 2f\n"
        "    mov %rax, %rdi\n"
        "    xor %esi, %esi\n"
        "    mov $0x40000000, %edx\n" /* __WALL */
        "    xor %r10d, %r10d\n"
        "    mov $61, %eax\n" /* wait4 */
        "    syscall\n"
        "    jmp stub_idle\n"
        "2:  xor %edi, %edi\n"
        "    mov $-1, %esi\n"
        "    xor %edx, %edx\n"
        "    mov $436, %eax\n" /* close_range */
        "    syscall\n"
        "    mov $15, %edi\n" /* PR_SET_NAME */
        "    mov %r12, %rsi\n"
        "    mov $157, %eax\n" /* prctl */
        "    syscall\n"
        "    mov $112, %eax\n" /* setsid */
        "    syscall\n"
        "    mov $0x500, %edi\n" /* CLONE_VM | CLONE_FILES; the descriptor table is empty */
        "    call_clone\n"
        "    test %rax, %rax\n"
        "    jz stub_idle\n"
        "    xor %edi, %edi\n"
        "    test %rax, %rax\n"
        "    jns 3f\n"
        "    sub %eax, %edi\n"
        "3:  mov $231, %eax\n" /* exit_group, with the errno of clone or 0 */
        "    syscall\n"
        "stub_forget:\n"
        "    xor %edi, %edi\n"
        "    mov $218, %eax\n" /* set_tid_address */
        "    syscall\n"
        "    xor %edi, %edi\n"
        "    mov $24, %esi\n"
        "    mov $273, %eax\n" /* set_robust_list */
        "    syscall\n"
        "stub_idle:\n"
        "    mov $34, %eax\n" /* pause */
        "    syscall\n"
        "    jmp stub_idle\n"
        "stub_end:\n"
        ".popsection\n");

/*
 * An orig_rax of -1 prevents the kernel from restarting the thread's interrupted system call. A restart would
 * move rip back.
 */
static const unsigned long long NO_SYSCALL = ~0ULL;

struct user_regs_struct stub_registers(const struct user_regs_struct *saved, const struct stub_call *call) {
    struct user_regs_struct registers = *saved;
    registers.orig_rax = NO_SYSCALL;
    registers.rax = 0;
    registers.rip = call->code;
    registers.r12 = call->descriptors;
    registers.rbp = (unsigned long long)call->close_on_exec;
    registers.r13 = call->path;
    registers.r14 = call->arguments;
    registers.r15 = call->environment;
    return registers;
}

unsigned long stub_entry_offset(const unsigned char *entry) {
    return (unsigned long)(entry - stub_start);
}

struct user_regs_struct entry_registers(const struct user_regs_struct *saved, const struct stub_call *call,
                                        unsigned long entry) {
    struct user_regs_struct registers = *saved;
    registers.orig_rax = NO_SYSCALL;
    registers.rax = 0;
    registers.rip = call->code + entry;
    registers.r12 = call->holder_name;
    return registers;
}

struct user_regs_struct idle_registers(const struct user_regs_struct *saved, unsigned long code) {
    struct stub_call call = {.code = code};
    return entry_registers(saved, &call, stub_entry_offset(stub_idle));
}

int stub_error(const struct user_regs_struct *after) {
    return (int)-(long long)after->rbx;
}
