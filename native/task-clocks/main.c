/*
 * krg-task-clocks: prints the scheduler's task clock of each given CPU. The agent uses these clocks to find
 * the start of a thread's sleep; see agent/platform/linux/task-clocks.ts.
 *
 *   krg-task-clocks CPU...
 *
 * Each line of the output has a CPU's number and its clock in milliseconds. A CPU is omitted if the program
 * may not run there, or if the kernel lacks /proc/PID/sched. The kernel shows the clock only as the time at
 * which a thread last ran, so the program starts one thread on each CPU.
 */
#include "lib/errors.h"
#include "lib/text-files.h"

#include <pthread.h>
#include <sched.h>
#include <stdio.h>

enum { STACK_BYTES = 256 << 10 };

static void *print_task_clock(void *unused) {
    char line[128], clock_ms[32];
    FILE *file = fopen("/proc/thread-self/sched", "re");
    if (file == NULL) return unused;
    while (fgets(line, sizeof line, file) != NULL)
        if (sscanf(line, "se.exec_start : %31s", clock_ms) == 1) printf("%d %s\n", sched_getcpu(), clock_ms);
    fclose(file);
    return unused;
}

static bool start_on_cpu(pthread_t *thread, size_t cpu) {
    pthread_attr_t attributes;
    cpu_set_t cpus;
    CPU_ZERO(&cpus);
    CPU_SET(cpu, &cpus);
    pthread_attr_init(&attributes);
    bool ok = pthread_attr_setstacksize(&attributes, STACK_BYTES) == 0 &&
              pthread_attr_setaffinity_np(&attributes, sizeof cpus, &cpus) == 0 &&
              pthread_create(thread, &attributes, print_task_clock, NULL) == 0;
    pthread_attr_destroy(&attributes);
    return ok;
}

int main(int argc, char **argv) {
    static pthread_t threads[CPU_SETSIZE];
    size_t count = 0;
    program_name = "krg-task-clocks";
    if (argc < 2 || argc > CPU_SETSIZE + 1) die(EXIT_USAGE, "usage: krg-task-clocks CPU...");
    for (int i = 1; i < argc; i++) {
        long cpu;
        if (!parse_number(argv[i], 0, CPU_SETSIZE - 1, &cpu)) die(EXIT_USAGE, "invalid CPU %s", argv[i]);
        if (start_on_cpu(&threads[count], (size_t)cpu)) count++;
    }
    while (count > 0) pthread_join(threads[--count], NULL);
    return fflush(stdout) == 0 ? 0 : EXIT_REFUSED;
}
