/*
 * The privileged operations of the shim, as the relay calls them (see monitor.h). Each call blocks until the
 * monitor has replied. Before the split, the shim performs the operations itself.
 */
#pragma once
#include "guests/shim/monitor-protocol.h"

struct shim;

/* Call once at startup. */
void monitor_prepare(struct shim *shim);

/* Directs all later calls to the monitor at the other end of `socket`. */
void monitor_connect(int socket);

/*
 * Requests an operation that has no arguments and no result:
 * - MONITOR_KILL_CRIU, MONITOR_KILL_GUEST: sends SIGKILL to CRIU, or to the processes of the plan.
 * - MONITOR_ENTER_DIRECTORY: moves CRIU into a working directory that the guest's user may not enter.
 * - MONITOR_FINISH_RESTORE: performs the steps that need root on the paused guest. Works only once.
 * - MONITOR_CANCEL_RESTORE: releases the terminals and channels of a restore that will not finish.
 * - MONITOR_FREEZE, MONITOR_THAW: freezes or thaws the guest's cgroups.
 * - MONITOR_DISMISS_STAND_IN: ends the guest's parent on this node (stand-in.h).
 * - MONITOR_LEAVE_SESSION: takes the monitor out of a shared session (group-leader.h).
 * - MONITOR_AWAIT_RESUMED: waits until the restored threads have resumed (resumed-threads.h). Works only
 * once.
 */
void monitor_do(enum monitor_operation operation);

/*
 * Like waitpid(2) for any state change of CRIU or the guest's root, without blocking. Can also return
 * PARENT_SIGNALED (guests/common/stand-in-protocol.h). `peak_kib` receives ru_maxrss, or 0 if that is
 * unknown.
 */
pid_t monitor_wait(int *status, uint32_t *peak_kib);

/* Returns the state of a process. If the process is not the guest's, all flags are false and the user is -1.
 */
struct process_facts monitor_inspect(uint32_t pid);

/* Sends a signal as deliver_signal() does. Does nothing if the process is not the guest's. */
void monitor_signal(uint32_t pid, const struct delivered_signal *delivered);

/* Sends a signal as deliver_to_group() does. */
void monitor_signal_group(const struct group_recipients *recipients,
                          const struct delivered_signal *delivered);

/*
 * Returns a new descriptor of the guest's side of a channel, or -1: a non-blocking reading end of an input
 * pipe, or the guest's socket.
 */
int monitor_open_guest_end(const struct channel *channel);

/* Starts krg-offsets (offset-keeper.h), at most once. Returns the socket to that helper, or -1. */
int monitor_start_offset_keeper(void);

/*
 * Inspects the guest's threads for demand-driven reads (demand.h). `pid` in the reply is the process that was
 * last seen waiting for input, or 0.
 * - MONITOR_CHECK_LAST_READER: `demand` is the read on `channel` in which the last reader is blocked.
 * - MONITOR_FIND_READER: `demand` is the read on `channel` in which any thread is blocked.
 * - MONITOR_IS_NONBLOCKING: `ok` tells whether a process has `channel` open with O_NONBLOCK or O_ASYNC.
 * - MONITOR_READ_CPU_USAGE: sets `cpu_usage` for the whole guest.
 * - MONITOR_READ_IO_COUNTERS: sets `io_counters` for the last reader, or clears `ok`.
 */
struct monitor_reply monitor_scan(enum monitor_operation operation, const struct channel *channel);

/* Returns the CPU time of the calling process in microseconds. */
long long own_cpu_time_us(void);

/* Returns the CPU time of the relay plus the CPU time of all monitor_scan() calls, in microseconds. */
long long shim_cpu_time_us(void);
