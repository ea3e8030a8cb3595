/*
 * The report of a job's automatic restart. krg-job-streams and its child krg-restart write RestartEvent
 * messages (proto/native/control.proto) to one descriptor, and the agent reads that descriptor until EOF.
 * The functions need no system call beyond the base allowlist of base/privileges/syscall-filter.c.
 */
#pragma once

/* Sends the messages of die() and warn() to `fd`, as notes of the report. */
void start_restart_report(int fd);

/* Reports why the program's files cannot be rolled back. Without a report, prints a warning instead. */
void report_rollback_obstacle(const char *reason);

/* Reports that the job runs. Raises SIGPIPE if the agent has exited. */
void report_job_running(void);

/* Closes the report's descriptor. Later messages go to standard error. */
void close_restart_report(void);
