/*
 * `krg-pages fetch` takes the place of CRIU's lazy-pages daemon on the target node of a migration. This
 * module receives the messages that `criu restore --lazy-pages` sends to that daemon: a PID and a userfaultfd
 * for each restored process, and finally a marker that the restore has finished.
 */
#pragma once
#include "migration/pages/address-space.h"

#include <poll.h>
#include <stdbool.h>

struct criu_socket {
    int listener, connection; /* -1: none */
    bool connected;           /* CRIU has connected */
    bool finished;            /* CRIU reported the end of the restore */
    bool has_failed;          /* a userfaultfd could not be set up; see failure() */
    int pid;                  /* process whose userfaultfd comes next; 0: none */
};

enum { CRIU_POLLS = 2 };

/*
 * Listens on lazy-pages.socket in the open directory `directory`. Returns false on error, with the reason in
 * failure().
 */
bool criu_listen(struct criu_socket *criu, int directory);

/* Fills in CRIU_POLLS entries for poll(2). */
void criu_watch(const struct criu_socket *criu, struct pollfd *pollfds);

/*
 * Handles CRIU's messages, after poll(2) on the entries from criu_watch(). Each received userfaultfd is
 * stored in the address space of its process.
 */
void criu_work(struct criu_socket *criu, const struct pollfd *pollfds, struct spaces *spaces);
