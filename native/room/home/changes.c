/* What others change at home, told to the other kernel, which believes all else for long. */
#include "room/home/changes.h"

#include "lib/errors.h"
#include "room/home/answers.h"
#include "room/home/contents.h"
#include "room/home/nodes.h"
#include "room/keeper.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stddef.h>
#include <string.h>
#include <sys/fanotify.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    HANDLE_BYTES = 48, /* as of Linux 6.18 the longest are those of btrfs, 40 */
    BUCKETS = 1 << 16,
    /* As many may be under way when a connection breaks. */
    MOST_NOTICES = 1 << 14,
    MOST_ABSENCES = 1 << 16,
    MOST_RECENT = 256,
    /* Linux 6.5: a handle that need not lead back to the file, which overlays have too. */
    HANDLE_FID = 0x200,
};

static const uint64_t WATCHED = FAN_CREATE | FAN_DELETE | FAN_MOVED_FROM | FAN_MOVED_TO | FAN_MODIFY |
                                FAN_ATTRIB | FAN_EVENT_ON_CHILD | FAN_ONDIR;
static const uint64_t OF_NAMES = FAN_CREATE | FAN_DELETE | FAN_MOVED_FROM | FAN_MOVED_TO;

struct watch {
    bool told; /* of what changes there */
    uint32_t next, length;
    unsigned char handle[HANDLE_BYTES];
};

/* A name that was looked for and not found. */
struct absence {
    uint32_t directory;
    char name[60]; /* longer ones are looked for each time */
};

struct changes {
    uint64_t count, notices;
    uint32_t recent[MOST_RECENT]; /* what has changed, by the count; 0: nobody knows what */
    uint32_t next_absence;
    struct absence absences[MOST_ABSENCES];
    struct watch watches[MOST_NODES]; /* by the number of the directory */
};

struct notice {
    struct fuse_out_header head;
    union {
        struct fuse_notify_inval_inode_out inode;
        struct {
            struct fuse_notify_inval_entry_out entry;
            char name[NAME_MAX + 1];
        };
    };
};

static struct changes *changes; /* shared */
static int group;               /* of fanotify */
static uint32_t buckets[BUCKETS];
static pthread_mutex_t watching = PTHREAD_MUTEX_INITIALIZER, noticing = PTHREAD_MUTEX_INITIALIZER;
static struct notice notices[MOST_NOTICES]; /* by their number */
static uint64_t first_notice;               /* that is there */

bool prepare_changes(void) {
    changes = share_memory(sizeof *changes, false);
    unsigned told = FAN_REPORT_DFID_NAME | FAN_REPORT_FID;
    group = fanotify_init(FAN_CLASS_NOTIF | FAN_CLOEXEC | told | FAN_UNLIMITED_MARKS, O_RDONLY | O_CLOEXEC);
    return group >= 0;
}

static uint32_t *bucket_of(const unsigned char *handle, size_t length) {
    uint32_t hash = 2166136261U; /* FNV-1a */
    while (length-- > 0) hash = (hash ^ *handle++) * 16777619U;
    return &buckets[hash % BUCKETS];
}

static void enter_watch(uint32_t id) {
    struct watch *watch = &changes->watches[id];
    uint32_t *bucket = bucket_of(watch->handle, watch->length);
    watch->next = *bucket;
    *bucket = id;
}

static bool mark(int action, int fd) {
    return fanotify_mark(group, (unsigned)action, WATCHED, AT_FDCWD, proc_path(fd)) == 0;
}

static bool read_handle(struct watch *watch, int fd) {
    struct {
        struct file_handle head;
        unsigned char bytes[HANDLE_BYTES];
    } handle = {.head.handle_bytes = HANDLE_BYTES};
    int mount;
    if (name_to_handle_at(fd, "", &handle.head, &mount, AT_EMPTY_PATH | HANDLE_FID) != 0 &&
        name_to_handle_at(fd, "", &handle.head, &mount, AT_EMPTY_PATH) != 0)
        return false;
    watch->length = handle.head.handle_bytes;
    memcpy(watch->handle, handle.bytes, watch->length);
    return true;
}

void watch_node(uint32_t id, int fd) {
    struct watch *watch = &changes->watches[id];
    pthread_mutex_lock(&watching);
    if (!watch->told && read_handle(watch, fd) && mark(FAN_MARK_ADD, fd)) {
        enter_watch(id);
        watch->told = true;
    }
    pthread_mutex_unlock(&watching);
}

void unwatch_node(uint32_t id, int fd) {
    struct watch *watch = &changes->watches[id];
    pthread_mutex_lock(&watching);
    if (watch->told) {
        uint32_t *at = bucket_of(watch->handle, watch->length);
        while (*at != id) at = &changes->watches[*at].next;
        *at = watch->next;
        if (fd >= 0) mark(FAN_MARK_REMOVE, fd);
    }
    watch->told = false;
    pthread_mutex_unlock(&watching);
}

bool is_watched(uint32_t id) {
    return id < MOST_NODES && changes->watches[id].told;
}

uint64_t count_changes(void) {
    return __atomic_load_n(&changes->count, __ATOMIC_ACQUIRE);
}

bool has_changed(uint64_t since, uint32_t id) {
    uint64_t now = count_changes();
    if (now - since >= MOST_RECENT) return true;
    for (; since < now; since++) {
        uint32_t changed = __atomic_load_n(&changes->recent[(since + 1) % MOST_RECENT], __ATOMIC_RELAXED);
        if (changed == 0 || changed == id) return true;
    }
    return false;
}

/* Several threads may find that all has changed. */
static void count_change(uint32_t id) {
    static pthread_mutex_t counting = PTHREAD_MUTEX_INITIALIZER;
    pthread_mutex_lock(&counting);
    uint64_t count = changes->count + 1;
    __atomic_store_n(&changes->recent[count % MOST_RECENT], id, __ATOMIC_RELAXED);
    __atomic_store_n(&changes->count, count, __ATOMIC_RELEASE);
    pthread_mutex_unlock(&counting);
}

int change_descriptor(void) {
    return group;
}

/* Notices are sent in the order of their numbers, and kept until others take their place. */
static void tell(struct notice *notice, int code, size_t size) {
    notice->head = (struct fuse_out_header){.len = (uint32_t)(sizeof notice->head + size), .error = code};
    pthread_mutex_lock(&noticing);
    uint64_t number = ++changes->notices;
    notices[number % MOST_NOTICES] = *notice;
    if (number - first_notice >= MOST_NOTICES) first_notice = number - MOST_NOTICES + 1;
    send_notice(&notice->head);
    pthread_mutex_unlock(&noticing);
}

static void tell_of_node(uint32_t id, bool data) {
    struct notice notice = {.inode = {.ino = id, .off = data ? 0 : -1}};
    tell(&notice, FUSE_NOTIFY_INVAL_INODE, sizeof notice.inode);
}

/* The name is only asked for again: what is mounted on it there, or has it as working directory, stays. */
static void tell_of_name(uint32_t directory, const char *name) {
    size_t length = strnlen(name, NAME_MAX);
    struct notice notice = {
        .entry = {.parent = directory, .namelen = (uint32_t)length, .flags = FUSE_EXPIRE_ONLY}};
    memcpy(notice.name, name, length);
    tell(&notice, FUSE_NOTIFY_INVAL_ENTRY, sizeof notice.entry + length + 1);
}

/* By the name as well, where the kernel waits until whoever looks for it has what he was told: what is said
 * of a file that it does not know yet is lost. */
static void tell_of_file(uint32_t id, bool data) {
    char name[NAME_MAX + 1];
    uint32_t directory = name_of_node(id, name);
    if (directory != 0) tell_of_name(directory, name);
    if (type_of_node(id) != 0) tell_of_node(id, data);
}

void tell_of_all(void) {
    count_change(0);
    for (uint32_t id = 1; id <= highest_node(); id++) tell_of_file(id, true);
    for (const struct absence *at = changes->absences; at < changes->absences + MOST_ABSENCES; at++)
        if (at->directory != 0) tell_of_name(at->directory, at->name);
}

bool note_absence(uint32_t directory, const char *name) {
    if (!is_watched(directory) || strlen(name) >= sizeof changes->absences->name) return false;
    pthread_mutex_lock(&watching);
    struct absence *place = &changes->absences[changes->next_absence++ % MOST_ABSENCES], last = *place;
    place->directory = directory;
    strcpy(place->name, name);
    pthread_mutex_unlock(&watching);
    if (last.directory != 0) tell_of_name(last.directory, last.name);
    return true;
}

static void tell_of_change(uint32_t directory, const char *name, uint64_t what) {
    struct stat file;
    count_change(directory);
    if (name[0] == '\0' || strcmp(name, ".") == 0) {
        tell_of_node(directory, false);
        return;
    }
    tell_of_name(directory, name);                             /* as above */
    if ((what & OF_NAMES) != 0) tell_of_node(directory, true); /* its listing */
    int fd = take_node(directory);
    if (fd < 0) return;
    bool found = fstatat(fd, name, &file, AT_SYMLINK_NOFOLLOW) == 0;
    put_node(directory);
    if (found && (what & FAN_MODIFY) != 0) note_others(NO_PROGRAM, &file);
    uint32_t id = found ? find_node(&file) : 0;
    if (id == 0) return;
    count_change(id);
    tell_of_node(id, (what & FAN_MODIFY) != 0);
}

static uint32_t find_watch(const struct file_handle *handle) {
    pthread_mutex_lock(&watching);
    uint32_t id = *bucket_of(handle->f_handle, handle->handle_bytes);
    while (id != 0 && (changes->watches[id].length != handle->handle_bytes ||
                       memcmp(changes->watches[id].handle, handle->f_handle, handle->handle_bytes) != 0))
        id = changes->watches[id].next;
    pthread_mutex_unlock(&watching);
    return id;
}

static void take_event(const struct fanotify_event_metadata *event, pid_t self) {
    const char *at = (const char *)(event + 1), *end = (const char *)event + event->event_len;
    const struct fanotify_event_info_fid *info;
    if ((event->mask & FAN_Q_OVERFLOW) != 0) {
        note_others(NO_PROGRAM, NULL);
        tell_of_all();
    }
    /* What the programs of the room do themselves their kernel knows. */
    if (event->pid == self) return;
    /* The directory with the name in it, and the file: either may be watched. */
    for (; at + sizeof *info < end; at += info->hdr.len) {
        info = (const void *)at;
        const struct file_handle *handle = (const void *)info->handle;
        uint32_t id = find_watch(handle);
        if (id == 0) continue;
        if (info->hdr.info_type == FAN_EVENT_INFO_TYPE_DFID_NAME) {
            tell_of_change(id, (const char *)handle->f_handle + handle->handle_bytes, event->mask);
        } else {
            count_change(id);
            tell_of_file(id, (event->mask & FAN_MODIFY) != 0);
        }
    }
}

/* Events are as long as their names, and so lie anywhere. */
static void take_events(const char *at, const char *end, pid_t self) {
    _Alignas(8) char copy[1024];
    struct fanotify_event_metadata *event = (void *)copy;
    for (; at < end; at += event->event_len) {
        size_t left = (size_t)(end - at);
        memcpy(copy, at, left < sizeof copy ? left : sizeof copy);
        take_event(event, self);
    }
}

static void *read_events(void *unused) {
    static char buffer[1 << 16];
    const pid_t self = getpid();
    for (;;) {
        ssize_t length = read(group, buffer, sizeof buffer);
        if (length < 0 && errno != EINTR) return unused;
        if (length > 0) take_events(buffer, buffer + length, self);
    }
}

void restore_changes(bool again) {
    pthread_t thread;
    for (uint32_t id = 1; id <= highest_node(); id++)
        if (changes->watches[id].told) enter_watch(id);
    if (!changes->watches[FUSE_ROOT_ID].told) {
        int root = take_node(FUSE_ROOT_ID);
        fanotify_mark(group, FAN_MARK_FLUSH, 0, AT_FDCWD, NULL); /* those of an earlier session */
        watch_node(FUSE_ROOT_ID, root);
        put_node(FUSE_ROOT_ID);
    }
    changes->notices += again; /* one that nobody has heard */
    first_notice = changes->notices + 1;
    if (pthread_create(&thread, NULL, read_events, NULL) != 0) die(EXIT_REFUSED, "no threads");
}

bool welcome(struct channel *channel, struct hello *hello) {
    pthread_mutex_lock(&noticing);
    bool known = hello->notices <= changes->notices && hello->notices + 1 >= first_notice;
    if (!known) hello->notices = changes->notices;
    bool sent = channel_send(channel, hello, sizeof *hello);
    if (sent) use_channel(channel);
    for (uint64_t number = hello->notices + 1; sent && number <= changes->notices; number++)
        send_notice(&notices[number % MOST_NOTICES].head);
    pthread_mutex_unlock(&noticing);
    if (sent && !known) tell_of_all();
    return sent;
}
