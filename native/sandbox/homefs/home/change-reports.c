/* Translates fanotify events into NOTIFY_CHANGE messages. See change-reports.h. */
#include "sandbox/homefs/home/change-reports.h"

#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/invalidations.h"

#include <stdio.h>
#include <sys/inotify.h>

/* fanotify and inotify use the same bits for these events. */
static const uint32_t REMOVALS = IN_MOVED_FROM | IN_DELETE, ARRIVALS = IN_CREATE | IN_MOVED_TO;

static struct node_handle handle_of(uint32_t id) {
    return (struct node_handle){id, id == 0 ? 0 : generation_of_node(id)};
}

static void report(struct change change, uint32_t mask, uint32_t file) {
    if (mask == 0) return;
    change.mask |= mask;
    change.file = handle_of(file);
    send_change(&change);
}

static bool is_deleted(uint32_t id) {
    struct stat file;
    int fd = pin_node(id);
    if (fd < 0) return false;
    bool has_no_link = fstat(fd, &file) == 0 && file.st_nlink == 0;
    unpin_node(id);
    return has_no_link;
}

/* Returns a number that stays the same for consecutive events of one process. */
static uint32_t cookie_of(uint32_t pid) {
    static uint32_t last_pid, cookie;
    cookie += pid != last_pid;
    last_pid = pid;
    return cookie;
}

static void report_removal(const struct name_change *from, struct change change, uint32_t former) {
    for (size_t i = 0; i < from->named_count; i++)
        if (from->named[i] != from->file && is_deleted(from->named[i]))
            report(change, IN_DELETE_SELF, from->named[i]);
    report(change, from->mask & IN_DELETE, former);
    report(change, from->mask & IN_MOVED_FROM, former);
}

/* fanotify merges the queued events of a name, so the order follows from whether the name exists now. */
uint32_t report_name_change(const struct name_change *from) {
    struct change change = {.mask = from->mask & IN_ISDIR,
                            .cookie = cookie_of(from->pid),
                            .directory = handle_of(from->directory)};
    uint32_t former = 0;
    for (size_t i = 0; i < from->named_count && former == 0; i++)
        if (from->named[i] != from->file) former = from->named[i];
    snprintf(change.name, sizeof change.name, "%s", from->name);
    bool is_removed_last = !from->exists || (from->mask & ARRIVALS) == 0;
    bool is_former = !from->exists || (is_removed_last && (from->mask & REMOVALS) != 0);
    uint32_t file = is_former ? former : from->file;
    if (!is_removed_last && (from->mask & REMOVALS) != 0) report_removal(from, change, former);
    report(change, from->mask & IN_CREATE, from->file);
    report(change, from->mask & IN_MOVED_TO, from->file);
    change.is_former = is_former;
    report(change, from->mask & CONTENT_EVENTS, file);
    /* A rename removes the file that had the name before. */
    bool has_removal = (from->mask & REMOVALS) != 0 ? is_removed_last : (from->mask & IN_MOVED_TO) != 0;
    if (has_removal) report_removal(from, change, former);
    return file;
}

void report_file_change(uint32_t file, uint64_t mask) {
    struct change named = {0};
    named.directory = handle_of(name_of_node(file, named.name));
    bool is_gone = (mask & IN_ATTRIB) != 0 && is_deleted(file);
    /* Only a directory is sure to have been changed under its known name. */
    bool is_directory = type_of_node(file) == S_IFDIR;
    named.mask = is_directory ? IN_ISDIR : 0;
    report(is_directory ? named : (struct change){0}, mask & CONTENT_EVENTS & ~(is_gone ? IN_ATTRIB : 0U),
           file);
    if (is_gone) report(named, IN_DELETE_SELF, file);
}

void report_lost_changes(void) {
    report((struct change){0}, IN_Q_OVERFLOW, 0);
}
