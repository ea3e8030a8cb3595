/* What the files of krg-inject know of each other. */
#pragma once
#include "lib/traced-process.h"

#include <stdbool.h>
#include <sys/types.h>
#include <sys/user.h>

/* machine-code.c: the machine code that runs inside the frozen program. */

/* What the code does: fcntl(fd, F_SETFD, flag) for each int of a list that ends with -1; then, given a
 * path, execve; if that fails, or without a path, pause(2) for ever. Were the injector to die half-way,
 * the program would thus become the deputy or sleep: it can never go on as itself. From stub_hold on: a
 * child that shares the memory is made, closes its descriptors and makes another such process; the first
 * ends, is waited for, and the other sleeps like everybody (it is stopped from its birth on, so it does
 * not even do that). From stub_forget on: the thread forgets where the kernel would write at its end. */
extern const unsigned char stub_start[], stub_hold[], stub_forget[], stub_idle[], stub_end[];

struct stub_call {
    unsigned long code;                         /* where stub_start lies in the program */
    unsigned long descriptors;                  /* address of the list */
    int close_on_exec;                          /* the flag to set: 0 or FD_CLOEXEC */
    unsigned long path, arguments, environment; /* path 0: no execve */
    unsigned long holder_name;                  /* address of what the holder is called */
};

/* Registers with which a thread that had `before` runs the call. */
struct user_regs_struct stub_registers(const struct user_regs_struct *saved, const struct stub_call *call);

/* How far an entry of the stub lies behind its start. */
unsigned long stub_entry_offset(const unsigned char *entry);

/* Registers with which a thread that had `before` runs the stub from that entry on. */
struct user_regs_struct entry_registers(const struct user_regs_struct *saved, const struct stub_call *call,
                                        unsigned long entry);

/* Registers with which a thread that had `before` sleeps for ever in the stub at `code`. */
struct user_regs_struct idle_registers(const struct user_regs_struct *saved, unsigned long code);

/* After the code has come to pause: the errno of execve. */
int stub_error(const struct user_regs_struct *after);

/* main.c: the command line of krg-inject as a structure. */

enum { MAX_VARIABLES = 64 };

struct inject_options {
    pid_t pid;
    const char *
        holder_cgroup_procs; /* cgroup.procs for the holder of its memory; NULL: nobody needs that any more */
    const char *path;        /* what to execute */
    bool wake;               /* if it is stopped, it goes on as what it executes */
    bool was_stopped;        /* when it was dumped */
    const char *run_cgroup_procs; /* cgroup.procs of the cgroup in which it executes */
    const char
        *final_cgroup_procs; /* of the one it is put into afterwards, which may be frozen; NULL: none */
    char *environment[MAX_VARIABLES + 2]; /* ends with NULL; one is krg-inject's own */
    char **arguments;                     /* ends with NULL */
};

/* payload.c: what the stub needs inside the program: its code, the strings of exec, the list of descriptors.
 */

enum { MAX_DESCRIPTORS = 256 };

struct payload {
    struct memory_patch code, data;
    struct stub_call call;
    int descriptors[MAX_DESCRIPTORS + 1]; /* what exec would close and the deputy needs; ends with -1 */
};

/* Writes everything into the stopped program's memory. False after fail(); what was borrowed is in
 * `payload`. */
bool install_payload(struct payload *payload, const struct inject_options *options, int memory);

/* Gives the memory back as it was. */
bool remove_payload(struct payload *payload, int memory);

/* memory-holder.c: a process that keeps the memory of the stopped program when that executes something else.
 * It never runs. */

/* Makes the holder: it shares the program's memory, has no descriptors, a session of its own, init for
 * parent, and is in the (frozen) cgroup of `procs`. Its PID, or -1 after fail(): then nothing of it is
 * left. The leader sleeps in the stub afterwards. */
pid_t create_memory_holder(const struct tracee *tracee, const struct payload *payload,
                           const char *cgroup_procs, bool *stop_pending);

/* Makes every thread forget the places in memory that the kernel would write to when it ends: the word
 * that pthread_join waits for, and its list of robust mutexes. Without a holder nobody is left to read
 * them. All threads sleep in the stub afterwards. */
bool clear_exit_futexes(const struct tracee *tracee, const struct payload *payload, bool *stop_pending);

/* For a program that is put back. */
void kill_memory_holder(pid_t holder);
