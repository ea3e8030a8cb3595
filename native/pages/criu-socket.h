/* What `criu restore --lazy-pages` says to its lazy-pages daemon, whose place krg-pages takes: a PID and a
 * userfaultfd a task, and in the end that the restore is finished. */
#pragma once
#include "pages/address-space.h"

#include <poll.h>
#include <stdbool.h>

struct criu_socket {
    int listener, connection; /* -1: none */
    bool connected;           /* criu has come */
    bool finished;            /* it has said so */
    int pid;                  /* whose descriptor comes next; 0: none */
};

enum { CRIU_POLLS = 2 };

/* Listens at lazy-pages.socket in that directory. False with failure(). */
bool criu_listen(struct criu_socket *criu, int directory);

void criu_watch(const struct criu_socket *criu, struct pollfd *pollfds);

/* Takes what has come, after poll(2) over what criu_watch filled in; descriptors go to their spaces. */
void criu_work(struct criu_socket *criu, const struct pollfd *pollfds, struct spaces *spaces);
