/* Orders the requests that concern the locks on one file. See lock-order.h. */
#include "sandbox/homefs/home/lock-order.h"

#include "sandbox/homefs/common/protocol.h"

#include <pthread.h>

static struct lock_ticket *newest; /* `next` leads to older tickets */
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t returned = PTHREAD_COND_INITIALIZER;

void take_lock_ticket(struct lock_ticket *ticket, const struct fuse_in_header *in) {
    ticket->is_queued = is_lock_request(in->opcode) || in->opcode == FUSE_FLUSH || in->opcode == FUSE_RELEASE;
    if (!ticket->is_queued) return;
    pthread_mutex_lock(&state_lock);
    ticket->node = in->nodeid;
    ticket->next = newest;
    newest = ticket;
    pthread_mutex_unlock(&state_lock);
}

static bool has_predecessor_locked(const struct lock_ticket *ticket) {
    for (const struct lock_ticket *at = ticket->next; at != NULL; at = at->next)
        if (at->node == ticket->node) return true;
    return false;
}

void await_lock_ticket(const struct lock_ticket *ticket) {
    if (!ticket->is_queued) return;
    pthread_mutex_lock(&state_lock);
    while (has_predecessor_locked(ticket)) pthread_cond_wait(&returned, &state_lock);
    pthread_mutex_unlock(&state_lock);
}

void return_lock_ticket(struct lock_ticket *ticket) {
    if (!ticket->is_queued) return;
    pthread_mutex_lock(&state_lock);
    struct lock_ticket **at = &newest;
    while (*at != ticket) at = &(*at)->next;
    *at = ticket->next;
    pthread_cond_broadcast(&returned);
    pthread_mutex_unlock(&state_lock);
}
