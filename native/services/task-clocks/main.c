/*
 * krg-task-clocks: reads the scheduler's task clock of each given CPU. The agent uses these clocks to find
 * the start of a thread's sleep; see agent/platform/linux/task-clocks.ts.
 *
 * Answers a TaskClockQuery with TaskClocks. The kernel shows the clock only as the time at which a thread
 * last ran, so the program starts one thread on each CPU.
 */
#include "base/agent/control.h"
#include "base/files/read-line.h"
#include "base/system/errors.h"

#include <pthread.h>
#include <sched.h>
#include <stdio.h>

enum { STACK_BYTES = 256 << 10 };

/* Completes the TaskClock `result`, and returns `result`. Returns NULL if the kernel does not show the clock.
 */
static void *read_task_clock(void *result) {
    TaskClock *clock = result;
    char line[128];
    bool is_found = false;
    FILE *file = fopen("/proc/thread-self/sched", "re");
    if (file == NULL) return NULL;
    while (!is_found && read_line(line, sizeof line, file))
        is_found = sscanf(line, "se.exec_start : %lf", &clock->clock_ms) == 1;
    fclose(file);
    clock->cpu = (uint32_t)sched_getcpu();
    return is_found ? clock : NULL;
}

static bool start_on_cpu(pthread_t *thread, size_t cpu, TaskClock *result) {
    pthread_attr_t attributes;
    cpu_set_t cpus;
    CPU_ZERO(&cpus);
    CPU_SET(cpu, &cpus);
    pthread_attr_init(&attributes);
    bool ok = pthread_attr_setstacksize(&attributes, STACK_BYTES) == 0 &&
              pthread_attr_setaffinity_np(&attributes, sizeof cpus, &cpus) == 0 &&
              pthread_create(thread, &attributes, read_task_clock, result) == 0;
    pthread_attr_destroy(&attributes);
    return ok;
}

int main(void) {
    static pthread_t threads[CPU_SETSIZE];
    static TaskClock clocks[CPU_SETSIZE], *found[CPU_SETSIZE];
    size_t thread_count = 0, found_count = 0;
    program_name = "krg-task-clocks";
    const TaskClockQuery *query = READ_REQUEST(task_clock_query);
    for (size_t i = 0; i < query->n_cpus; i++) {
        if (i == CPU_SETSIZE || query->cpus[i] >= CPU_SETSIZE)
            die(EXIT_USAGE, "invalid CPU %u", query->cpus[i]);
        task_clock__init(&clocks[i]);
        if (start_on_cpu(&threads[thread_count], query->cpus[i], &clocks[i])) thread_count++;
    }
    for (size_t i = 0; i < thread_count; i++) {
        void *clock;
        if (pthread_join(threads[i], &clock) == 0 && clock != NULL) found[found_count++] = clock;
    }
    write_reply(CONTROL(task_clocks, .n_clocks = found_count, .clocks = found));
    return 0;
}
