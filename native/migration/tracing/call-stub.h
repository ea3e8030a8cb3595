/*
 * Makes a stopped, traced thread repeat its interrupted system call with other arguments. The thread makes
 * the call in a stub, which restores the original argument registers, adds a partial count of the interrupted
 * call to the result, and jumps back. The thread then needs no tracer, and can be dumped or resumed. A signal
 * handler still ends the call early. short-transfers.h and timed-waits.h are the users.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/user.h>

/* The size of the stub's own data. During the repeated call, the editor's last data is at rsp + this size. */
enum { CALL_STUB_FRAME_BYTES = 56 };

/*
 * Changes the first four arguments in `call`, or returns false if the call is not to be repeated. `memory` is
 * the thread's open /proc/TID/mem. An editor stores data by lowering `call->rsp`. The data of an earlier
 * repetition may be at the same addresses, so an editor must read before it writes.
 */
typedef bool argument_editor(int memory, struct user_regs_struct *call, const void *context);

/*
 * Changes `registers` so that the thread repeats its call. The caller must set the registers. Leaves
 * `registers` unchanged if `edit` declines, or if the process's memory cannot be changed.
 */
void repeat_in_stub(pid_t tid, struct user_regs_struct *registers, argument_editor *edit,
                    const void *context);

/* Each function returns whether all `size` bytes were transferred. */
bool read_tracee(int memory, uint64_t address, void *data, size_t size);
bool write_tracee(int memory, uint64_t address, const void *data, size_t size);
