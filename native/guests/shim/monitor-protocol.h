/*
 * The interface between the two processes of a shim: requests from the unprivileged relay, and replies from
 * the privileged monitor (monitor.h). Each message is one fixed-size structure of numbers. No message
 * contains a path, a length or a descriptor number, and the monitor accepts no descriptor.
 */
#pragma once
#include "guests/shim/blocked-reads.h"
#include "guests/shim/guest-signals.h"

#include <stdbool.h>
#include <stdint.h>

/* monitor-calls.h describes the operations. */
enum monitor_operation {
    MONITOR_WAIT,
    MONITOR_KILL_CRIU,
    MONITOR_KILL_GUEST,
    MONITOR_ENTER_DIRECTORY,
    MONITOR_FINISH_RESTORE,
    MONITOR_CANCEL_RESTORE,
    MONITOR_FREEZE,
    MONITOR_THAW,
    MONITOR_INSPECT,
    MONITOR_SIGNAL,
    MONITOR_SIGNAL_GROUP,
    MONITOR_OPEN_GUEST_END,
    MONITOR_START_OFFSET_KEEPER,
    MONITOR_CHECK_LAST_READER,
    MONITOR_FIND_READER,
    MONITOR_IS_NONBLOCKING,
    MONITOR_READ_CPU_USAGE,
    MONITOR_READ_IO_COUNTERS,
    MONITOR_AWAIT_RESUMED,
    MONITOR_DISMISS_STAND_IN,
    MONITOR_LEAVE_SESSION,
};

struct monitor_request {
    uint32_t operation;
    uint32_t pid;        /* for INSPECT and SIGNAL */
    uint32_t channel_id; /* for OPEN_GUEST_END, CHECK_LAST_READER, FIND_READER and IS_NONBLOCKING */
    struct delivered_signal signal;
    struct group_recipients recipients;
};

struct process_facts {
    bool is_below_root; /* the process is the guest's root process or a descendant of the root */
    bool is_stopped, is_zombie;
    bool is_killed; /* the process has received SIGKILL, but may still be exiting */
    uid_t user;     /* the effective user */
};

struct monitor_reply {
    bool ok;
    long long cpu_time_us; /* the CPU time that a scan has cost the monitor */
    pid_t pid;             /* the child for WAIT, and the last reader for the scans */
    int wait_status;
    uint32_t peak_kib;
    struct process_facts facts;
    struct read_demand demand;
    struct cpu_usage cpu_usage;
    struct io_counters io_counters;
};
