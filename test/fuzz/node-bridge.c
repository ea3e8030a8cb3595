/*
 * Connects libFuzzer to the TypeScript target that the variable KRG_FUZZ_TARGET names. Sends each input to
 * scripts/lib/fuzz-worker.cjs, and receives the coverage counters of the JavaScript code in return. If the
 * worker exits instead, the input counts as a crash.
 */
#include <errno.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { COUNTERS = 1 << 15, WORKER_FD = 3 }; /* as in fuzz-worker.cjs */

/* libFuzzer treats this section like the counters of compiled code. */
__attribute__((section("__libfuzzer_extra_counters"), aligned(64))) static uint8_t counters[COUNTERS];
static int worker = -1;

/* libFuzzer's timer interrupts system calls. */
static void receive_counters(void) {
    for (size_t received = 0; received < sizeof counters;) {
        ssize_t size = read(worker, counters + received, sizeof counters - received);
        if (size > 0) received += (size_t)size;
        else if (size == 0 || errno != EINTR) abort();
    }
}

/* The worker's CPU time counts for this process only after wait(2). */
static void stop_worker(void) {
    close(worker);
    while (wait(NULL) < 0 && errno == EINTR) continue;
}

/* Waits until the worker has compiled the target, so that the first input cannot time out. */
int LLVMFuzzerInitialize(int *argument_count, char ***arguments) {
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM, 0, ends) != 0) abort();
    if (fork() == 0) {
        close(ends[0]);
        dup2(ends[1], WORKER_FD);
        execlp("node", "node", "--max-old-space-size=512", "scripts/lib/fuzz-worker.cjs",
               getenv("KRG_FUZZ_TARGET"), (char *)NULL);
        _exit(127);
    }
    close(ends[1]);
    worker = ends[0];
    atexit(stop_worker);
    receive_counters();
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    uint32_t length = (uint32_t)size;
    struct iovec parts[] = {{&length, sizeof length}, {(void *)data, size}};
    sendmsg(worker, &(struct msghdr){.msg_iov = parts, .msg_iovlen = 2}, MSG_NOSIGNAL);
    receive_counters();
    return 0;
}
