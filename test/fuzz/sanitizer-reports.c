/*
 * Linked into every sanitized program (native/instrumented.mk). Copies each sanitizer report into the file
 * sanitizer-reports next to the program, which scripts/test-sanitized creates and checks.
 *
 * The sanitizers' own output would often be lost: a helper has no standard error and, in its sandbox, no file
 * system, and a supervisor restarts a crashed worker before a test notices. The file is therefore mapped at
 * startup. The file begins with a 64-bit count of the bytes that follow.
 */
#include <fcntl.h>
#include <sanitizer/asan_interface.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

enum { FILE_BYTES = 1 << 20 };

static struct {
    _Atomic size_t length;
    char text[FILE_BYTES - sizeof(size_t)];
} *reports;

void __ubsan_get_current_report_data(const char **kind, const char **message, const char **file,
                                     unsigned *line, unsigned *column, char **address);

/* The leak checker needs ptrace(2) and /proc, which the sandboxes deny. */
const char *__asan_default_options(void) {
    return "detect_leaks=0:quarantine_size_mb=16:allocator_may_return_null=1:disable_coredump=0";
}

static void record_report(const char *text) {
    size_t length = strlen(text);
    if (reports == NULL) return;
    size_t offset = atomic_fetch_add(&reports->length, length);
    if (offset + length <= sizeof reports->text) memcpy(reports->text + offset, text, length);
}

/* Called before AddressSanitizer composes its report, which can fail in a sandbox. */
void __asan_on_error(void) {
    extern char *program_invocation_short_name;
    char text[256];
    snprintf(text, sizeof text, "%s: AddressSanitizer: %s\n", program_invocation_short_name,
             __asan_get_report_description());
    record_report(text);
}

void __ubsan_on_report(void) {
    const char *kind, *message, *file;
    char *address, text[1024];
    unsigned line, column;
    __ubsan_get_current_report_data(&kind, &message, &file, &line, &column, &address);
    snprintf(text, sizeof text, "%s:%u:%u: %s\n", file, line, column, message);
    record_report(text);
}

__attribute__((constructor)) static void map_report_file(void) {
    char path[4096] = "";
    if (readlink("/proc/self/exe", path, sizeof path - sizeof "sanitizer-reports") <= 0) return;
    strcpy(strrchr(path, '/') + 1, "sanitizer-reports");
    int fd = open(path, O_RDWR | O_CLOEXEC);
    if (fd < 0) return;
    void *memory = mmap(NULL, FILE_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
    if (memory != MAP_FAILED) reports = memory;
    __asan_set_error_report_callback(record_report);
}

int __real_setrlimit(int resource, const struct rlimit *limit);

/* Skips a program's own memory limit, which would count the terabytes of shadow memory. */
int __wrap_setrlimit(int resource, const struct rlimit *limit) {
    return resource == RLIMIT_DATA || resource == RLIMIT_AS ? 0 : __real_setrlimit(resource, limit);
}
