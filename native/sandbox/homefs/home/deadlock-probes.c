/* Encodes, queues and decodes deadlock probes. See deadlock-probes.h. */
#include "sandbox/homefs/home/deadlock-probes.h"

#include "sandbox/common/agent-link.h"
#include "sandbox/homefs/home/inodes.h"

#include <pthread.h>

/* Also limits the rate of probes, because the queue is emptied once per retry of the waiting requests. */
enum { MAX_QUEUED = 64 };

static DeadlockProbe queue[MAX_QUEUED];
static _Atomic int queued_count;
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

bool is_probe_queue_full(void) {
    return queued_count == MAX_QUEUED;
}

void queue_probe(const struct lock_chain *chain) {
    const struct flock *range = &chain->next.range;
    uint64_t dev, ino;
    identify_node(chain->next.node, &dev, &ino);
    pthread_mutex_lock(&state_lock);
    if (!is_probe_queue_full())
        queue[queued_count++] =
            *CONTROL(deadlock_probe, .request = chain->request, .since_us = (uint64_t)chain->since_us,
                     .steps = chain->steps, .dev = dev, .inode = ino, .write = range->l_type == F_WRLCK,
                     .start = (uint64_t)range->l_start, .length = (uint64_t)range->l_len);
    pthread_mutex_unlock(&state_lock);
}

static bool dequeue_probe(DeadlockProbe *probe) {
    pthread_mutex_lock(&state_lock);
    bool has_probe = queued_count > 0;
    if (has_probe) *probe = queue[--queued_count];
    pthread_mutex_unlock(&state_lock);
    return has_probe;
}

void send_probes(void) {
    DeadlockProbe probe;
    for (int i = 0; i < MAX_QUEUED && dequeue_probe(&probe); i++) notify_agent(FRAME_DEADLOCK_PROBE, &probe);
}

bool read_probe(const struct frame *frame, struct lock_chain *chain) {
    DeadlockProbe *probe = UNPACK(deadlock_probe, frame);
    if (probe == NULL) return false;
    bool is_valid = (probe->since_us | probe->start | probe->length) <= INT64_MAX;
    *chain = (struct lock_chain){
        .request = probe->request,
        .since_us = (long long)probe->since_us,
        .steps = probe->steps,
        .next = {.node = find_node(&(struct stat){.st_dev = probe->dev, .st_ino = probe->inode}),
                 .range = {.l_type = probe->write ? F_WRLCK : F_RDLCK,
                           .l_start = (off_t)probe->start,
                           .l_len = (off_t)probe->length}}};
    free_control(probe);
    return is_valid && chain->next.node != 0;
}
