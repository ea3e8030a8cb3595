/* Creates the file server's fanotify groups, and places each mark in one of them. See fanotify-groups.h. */
#include "sandbox/homefs/home/fanotify-groups.h"

#include "sandbox/homefs/home/proc-path.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/securebits.h>
#include <sys/epoll.h>
#include <sys/fanotify.h>
#include <sys/prctl.h>
#include <unistd.h>

static int groups[MAX_FANOTIFY_GROUPS], indicator;
static size_t group_count;

static void create_groups(size_t wanted) {
    const unsigned flags = FAN_CLASS_NOTIF | FAN_CLOEXEC | FAN_NONBLOCK | FAN_REPORT_DFID_NAME |
                           FAN_REPORT_FID | FAN_UNLIMITED_MARKS;
    for (group_count = 0; group_count < wanted; group_count++) {
        int group = groups[group_count] = fanotify_init(flags, O_RDONLY | O_CLOEXEC);
        if (epoll_ctl(indicator, EPOLL_CTL_ADD, group, &(struct epoll_event){.events = EPOLLIN}) != 0) return;
    }
}

/*
 * The kernel allows 128 groups per effective UID (fs.fanotify.max_user_groups), and a home node has a server
 * for each user and remote node, and for each job. Every server therefore charges its groups to an unused UID
 * of its own, and keeps root's capabilities meanwhile.
 */
bool init_fanotify_groups(void) {
    static const uid_t FIRST_UNUSED_UID = 0xff000000;
    indicator = epoll_create1(EPOLL_CLOEXEC);
    int secure_bits = prctl(PR_GET_SECUREBITS);
    bool keeps_capabilities = prctl(PR_SET_SECUREBITS, secure_bits | SECBIT_NO_SETUID_FIXUP) == 0;
    bool is_switched = keeps_capabilities && seteuid(FIRST_UNUSED_UID + (uid_t)getpid()) == 0;
    create_groups(is_switched ? MAX_FANOTIFY_GROUPS : 1);
    return (!is_switched || seteuid(0) == 0) &&
           (!keeps_capabilities || prctl(PR_SET_SECUREBITS, secure_bits) == 0) && group_count > 0;
}

int fanotify_indicator(void) {
    return indicator;
}

size_t list_fanotify_groups(int *into, size_t count) {
    for (size_t i = 0; i < group_count; i++) into[count++] = groups[i];
    return count;
}

bool add_fanotify_mark(int fd, uint64_t events) {
    for (size_t i = 0; i < group_count; i++) {
        if (fanotify_mark(groups[i], FAN_MARK_ADD, events, AT_FDCWD, proc_path(fd)) == 0) return true;
        if (errno != EXDEV) break;
    }
    return false;
}

void remove_fanotify_mark(int fd, uint64_t events) {
    for (size_t i = 0; i < group_count; i++)
        if (fanotify_mark(groups[i], FAN_MARK_REMOVE, events, AT_FDCWD, proc_path(fd)) == 0) return;
}

void remove_all_fanotify_marks(void) {
    for (size_t i = 0; i < group_count; i++) fanotify_mark(groups[i], FAN_MARK_FLUSH, 0, AT_FDCWD, NULL);
}
