/*
 * Internal interfaces of krg-inject, which uses ptrace to make a frozen process execute krg-deputy after a
 * migration. See main.c.
 */
#pragma once
#include "migration/tracing/traced-process.h"

#include <stdbool.h>
#include <sys/types.h>
#include <sys/user.h>

/* machine-code.c: the stub, the machine code that runs inside the frozen process. */

/*
 * Entry points of the stub.
 * - stub_start calls fcntl(fd, F_SETFD, flag) for each descriptor in a list that ends with -1, and then calls
 *   execve if a path is given. Without a path, or if execve fails, the thread idles. If krg-inject dies
 *   midway, the process thus becomes the deputy or sleeps, and never resumes the original program.
 * - stub_hold creates the memory holder. The thread clones an intermediate child that shares the address
 *   space. That child closes its descriptors, clones the holder in the same way and exits, and the thread
 *   reaps the child. The holder would idle, but is stopped before its first instruction.
 * - stub_forget clears the addresses that the kernel writes to when the thread exits.
 * - stub_idle calls pause(2) forever.
 */
extern const unsigned char stub_start[], stub_hold[], stub_forget[], stub_idle[], stub_end[];

struct stub_call {
    unsigned long code;                         /* address of stub_start in the traced process */
    unsigned long descriptors;                  /* address of the descriptor list */
    int close_on_exec;                          /* the flag to set: 0 or FD_CLOEXEC */
    unsigned long path, arguments, environment; /* addresses for execve; path 0: no execve */
    unsigned long holder_name;                  /* address of the memory holder's process name */
};

/*
 * Returns the registers that make a thread run stub_start with the arguments in `call`. `saved` holds the
 * thread's original registers.
 */
struct user_regs_struct stub_registers(const struct user_regs_struct *saved, const struct stub_call *call);

/* Returns the offset of an entry point from stub_start. */
unsigned long stub_entry_offset(const unsigned char *entry);

/* Returns the registers that make a thread run the stub from the offset `entry`. */
struct user_regs_struct entry_registers(const struct user_regs_struct *saved, const struct stub_call *call,
                                        unsigned long entry);

/* Returns the registers that make a thread sleep forever in the stub that is installed at `code`. */
struct user_regs_struct idle_registers(const struct user_regs_struct *saved, unsigned long code);

/*
 * Returns the errno of the failed execve or clone, given the registers of a thread that has reached pause(2).
 */
int stub_error(const struct user_regs_struct *after);

/* main.c: the parsed command line. */

enum { MAX_VARIABLES = 64 };

struct inject_options {
    pid_t pid;
    long start_ticks; /* the start time that the process must have; -1: any */
    long uid, gid;    /* the only user and group that the process may have; -1: any */
    /* cgroup.procs file for the memory holder; NULL if the memory is no longer needed */
    const char *holder_cgroup_procs;
    const char *path;             /* the program to execute */
    bool wake;                    /* if the process is stopped by a signal, continue it after execve */
    bool was_stopped;             /* the process was stopped at the time of the dump */
    const char *run_cgroup_procs; /* cgroup.procs file of the unfrozen cgroup in which execve runs */
    /* cgroup.procs file of the cgroup to join after execve, which may be frozen; NULL: none */
    const char *final_cgroup_procs;
    /* NULL-terminated; one slot is reserved for KRG_WOKEN, which tells the deputy that `wake` sent SIGCONT */
    char *environment[MAX_VARIABLES + 2];
    char **arguments; /* NULL-terminated */
};

/*
 * payload.c: the data that krg-inject writes into the traced process: the stub, the arguments of execve and
 * the descriptor list.
 */

enum { MAX_DESCRIPTORS = 256 };

struct payload {
    struct memory_patch code, data;
    struct stub_call call;
    int descriptors[MAX_DESCRIPTORS + 1]; /* close-on-exec descriptors that the deputy needs; ends with -1 */
};

/*
 * Writes the payload into the memory of the stopped process. `memory` is a descriptor of /proc/PID/mem.
 * Returns false after calling fail(). In either case, `payload` records the overwritten bytes.
 */
bool install_payload(struct payload *payload, const struct inject_options *options, int memory);

/* Restores the bytes that install_payload() overwrote. */
bool remove_payload(struct payload *payload, int memory);

/*
 * memory-holder.c: krg-holder, a frozen process that keeps the address space alive after the traced process
 * has called execve, so that post-copy can still read the pages.
 */

/*
 * Creates the memory holder. The holder shares the tracee's address space, has no descriptors, leads its own
 * session, is a child of init, and belongs to the frozen cgroup given by `cgroup_procs`. Afterwards the
 * tracee's main thread idles in the stub.
 *
 * @returns the holder's PID, or -1 after calling fail(), in which case no holder remains
 */
pid_t create_memory_holder(const struct tracee *tracee, const struct payload *payload,
                           const char *cgroup_procs, bool *stop_pending);

/*
 * Clears each thread's clear_child_tid address (the word that pthread_join waits on) and robust futex list.
 * The kernel would otherwise write to those locations when the thread ends, which would change memory that
 * the holder or other processes still read. Afterwards all threads idle in the stub.
 */
bool clear_exit_futexes(const struct tracee *tracee, const struct payload *payload, bool *stop_pending);

/* Kills the memory holder during a rollback. Does nothing if there is no holder. */
void kill_memory_holder(void);
