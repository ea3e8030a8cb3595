/* Writes the report of a job's automatic restart for the agent; see restart-report.h. */
#include "migration/common/restart-report.h"

#include "base/agent/control.h"
#include "base/system/errors.h"

#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

static int report_fd = -1;

/* Writes the frame with one call, because several processes share the descriptor. */
static void write_event(const RestartEvent *event) {
    size_t size;
    unsigned char header[FRAME_HEADER_BYTES], *payload = pack_control(event, &size);
    write_u8(write_u32(header, (uint32_t)(1 + size)), FRAME_HELPER_REPLY);
    writev(report_fd, (struct iovec[]){{header, sizeof header}, {payload, size}}, 2);
    free(payload);
}

static void write_note(const char *message, bool is_fatal) {
    (void)is_fatal;
    write_event(CONTROL(restart_event, .note = control_string(message)));
}

void start_restart_report(int fd) {
    report_fd = fd;
    error_writer = write_note;
}

void report_rollback_obstacle(const char *reason) {
    if (report_fd < 0) warn("no rollback: %s", reason);
    else write_event(CONTROL(restart_event, .rollback_obstacle = control_string(reason)));
}

void report_job_running(void) {
    write_event(CONTROL(restart_event, .has_is_running = true, .is_running = true));
}

void close_restart_report(void) {
    close(report_fd);
    report_fd = -1;
    error_writer = NULL;
}
