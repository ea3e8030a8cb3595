/*
 * Inode table of the homefs file server on the home node. In this file, a "node" is a FUSE inode, not a
 * machine. The table maps each node ID known to the remote kernel to an O_PATH descriptor. The remote kernel
 * can refer only to these files and to names directly below them. When descriptors run short, unused
 * descriptors are closed and later reopened by parent and name.
 */
#include "sandbox/homefs/home/inodes.h"

#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/home/savepoints.h"
#include "sandbox/homefs/home/undo-store.h"
#include "sandbox/homefs/home/watches.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fuse.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

enum { BUCKETS = 1 << 18 };

struct node {
    uint64_t dev, ino, lookups, stamp;
    uint64_t btime_ns; /* birth time, recorded when `fd` is evicted */
    uint32_t uid;      /* the owner, recorded with `btime_ns` */
    uint32_t parent, children, generation, type;
    uint32_t unmount_count; /* the table's count when `fd` was opened */
    uint32_t next;          /* next in the hash bucket or in the free list */
    uint32_t next_named;    /* next in the bucket of `name_buckets` */
    int fd;                 /* -1: evicted; reopened by name when needed */
    int pins;
    bool used, recent;
    bool is_saved;         /* see save_node() */
    bool is_copy, is_gone; /* see load_saved_nodes() */
    char name[NAME_MAX + 1];
};

/* An entry of the undo log's file `nodes`, whose index is the node ID. */
struct saved_node {
    uint64_t dev, ino, btime_ns;
    uint32_t parent; /* 0: the entry is free */
    uint32_t type;
    uint32_t is_deleted; /* the server itself has removed the file's last name */
    uint32_t uid;
    char name[NAME_MAX + 1];
};

struct nodes {
    uint32_t highest;
    _Atomic uint32_t unmount_count;
    struct node entries[MAX_NODES];
};

/*
 * Shared memory, which outlives a killed worker process. A new worker rebuilds the hash buckets, the free
 * list and the counters from this table.
 */
static struct nodes *nodes;
static uint32_t buckets[BUCKETS], name_buckets[BUCKETS], first_free;
static int home_root_fd, fuse_root_fd, saved_nodes_fd = -1;
static int open_count, max_open;
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

static uint32_t *bucket_of(uint64_t dev, uint64_t ino) {
    return &buckets[(uint32_t)((ino * 0x9E3779B97F4A7C15ULL ^ dev * 31) >> 40) % BUCKETS];
}

static uint32_t *name_bucket_of(uint32_t parent, const char *name) {
    uint32_t hash = 2166136261U ^ parent * 0x9E3779B9U; /* FNV-1a */
    while (*name != '\0') hash = (hash ^ (unsigned char)*name++) * 16777619U;
    return &name_buckets[hash % BUCKETS];
}

static void index_name(uint32_t id) {
    struct node *node = &nodes->entries[id];
    uint32_t *bucket = name_bucket_of(node->parent, node->name);
    if (node->name[0] == '\0') return;
    node->next_named = *bucket;
    *bucket = id;
}

static void unindex_name(uint32_t id) {
    const struct node *node = &nodes->entries[id];
    uint32_t *at = name_bucket_of(node->parent, node->name);
    while (*at != 0 && *at != id) at = &nodes->entries[*at].next_named;
    if (*at == id) *at = node->next_named;
}

static uint32_t find_locked(uint64_t dev, uint64_t ino) {
    uint32_t id = *bucket_of(dev, ino);
    while (id != 0 && (nodes->entries[id].dev != dev || nodes->entries[id].ino != ino))
        id = nodes->entries[id].next;
    return id;
}

static uint64_t btime_ns_of(const struct statx *file) {
    return (uint64_t)file->stx_btime.tv_sec * 1000000000 + file->stx_btime.tv_nsec;
}

/* Returns the file's birth time, or 0 if the file system does not record birth times. */
static uint64_t read_btime_ns(int fd) {
    struct statx file = {0};
    statx(fd, "", AT_EMPTY_PATH, STATX_BTIME, &file);
    return btime_ns_of(&file);
}

/* Records the attributes of an open node that is_same_file() needs once the descriptor is gone. */
static void record_identity(struct node *node) {
    struct statx file = {0};
    statx(node->fd, "", AT_EMPTY_PATH, STATX_BTIME | STATX_UID, &file);
    node->btime_ns = btime_ns_of(&file);
    node->uid = file.stx_uid;
}

/*
 * Whether `fd` is the file that an evicted node referred to. A deleted file's inode number can be reused, so
 * the birth time is compared too. Only regular files get that check, because an overlayfs directory gets a
 * new birth time on copy-up. A file with another owner always needs the birth time as proof, because any user
 * can get the name and the inode number of a directory that has vanished from /tmp.
 */
static bool is_same_file(const struct node *node, int fd, const struct stat *file) {
    bool has_same_owner = file->st_uid == node->uid;
    if (!has_same_owner && node->btime_ns == 0) return false;
    return file->st_dev == node->dev && file->st_ino == node->ino && (file->st_mode & S_IFMT) == node->type &&
           ((node->type != S_IFREG && has_same_owner) || read_btime_ns(fd) == node->btime_ns);
}

void init_nodes(int home_root, int empty) {
    nodes = allocate_shared(sizeof *nodes, false);
    home_root_fd = home_root;
    fuse_root_fd = empty;
}

int home_root_descriptor(void) {
    return home_root_fd;
}

static void init_root_node(void) {
    struct stat file = {0};
    fstat(fuse_root_fd, &file);
    nodes->entries[FUSE_ROOT_ID] = (struct node){.dev = file.st_dev,
                                                 .ino = file.st_ino,
                                                 .lookups = 1,
                                                 .type = S_IFDIR,
                                                 .fd = fuse_root_fd,
                                                 .used = true};
    nodes->highest = FUSE_ROOT_ID;
}

void init_saved_nodes(void) {
    if (undo_directory() >= 0) saved_nodes_fd = open_undo_file("nodes");
}

const char *name_of_copy(uint32_t id) {
    static __thread char name[16];
    snprintf(name, sizeof name, "%u", id);
    return name;
}

static bool write_saved_node(uint32_t id, const struct saved_node *saved) {
    bool done = pwrite(saved_nodes_fd, saved, sizeof *saved, (off_t)(id * sizeof *saved)) == sizeof *saved;
    if (!done) mark_store_incomplete(latest_savepoint());
    return done;
}

/* Saves the parent first, so that the file describes a tree at any time. Returns false on a failure. */
static bool save_locked(uint32_t id) {
    struct node *node = &nodes->entries[id];
    struct stat file;
    if (id <= FUSE_ROOT_ID || node->is_saved) return true;
    if (node->fd >= 0) record_identity(node);
    struct saved_node saved = {.dev = node->dev,
                               .ino = node->ino,
                               .btime_ns = node->btime_ns,
                               .uid = node->uid,
                               .parent = node->parent,
                               .type = node->type,
                               .is_deleted = node->name[0] == '\0' && fstat(node->fd, &file) == 0 &&
                                             file.st_nlink == 0};
    strcpy(saved.name, node->name);
    return node->is_saved = save_locked(node->parent) && write_saved_node(id, &saved);
}

void save_node(uint32_t id) {
    if (undo_directory() < 0) return;
    pthread_mutex_lock(&state_lock);
    save_locked(id);
    pthread_mutex_unlock(&state_lock);
}

/* Removes the entry and the copy, before another file gets the node ID. */
static void unsave_locked(uint32_t id) {
    struct node *node = &nodes->entries[id];
    if (node->is_saved) write_saved_node(id, &(struct saved_node){0});
    if (undo_directory() >= 0 && node->name[0] == '\0')
        unlinkat(undo_directory(), name_of_copy(id), node->type == S_IFDIR ? AT_REMOVEDIR : 0);
    node->is_saved = false;
}

/* A named node is loaded as an evicted node, so open_locked() finds the file and checks its identity. */
static void load_node(uint32_t id, const struct saved_node *saved) {
    struct stat copy;
    struct node *node = &nodes->entries[nodes->highest = id];
    *node = (struct node){.dev = saved->dev,
                          .ino = saved->ino,
                          .btime_ns = saved->btime_ns,
                          .uid = saved->uid,
                          .parent = saved->parent,
                          .type = saved->type,
                          .lookups = 1,
                          .fd = -1,
                          .used = true,
                          .is_saved = true};
    memcpy(node->name, saved->name, NAME_MAX);
    if (node->parent == FUSE_ROOT_ID) node->fd = home_root_fd;
    if (!saved->is_deleted) return;
    node->fd = openat(undo_directory(), name_of_copy(id), O_PATH | O_NOFOLLOW | O_CLOEXEC);
    node->is_copy = fstat(node->fd, &copy) == 0;
    node->is_gone = !node->is_copy;
    node->dev = node->is_copy ? copy.st_dev : 0;
    node->ino = node->is_copy ? copy.st_ino : 0;
}

bool load_saved_nodes(void) {
    struct saved_node saved;
    init_root_node();
    for (uint32_t id = FUSE_ROOT_ID + 1; id < MAX_NODES; id++) {
        ssize_t size = pread(saved_nodes_fd, &saved, sizeof saved, (off_t)(id * sizeof saved));
        if (size != sizeof saved) return size >= 0;
        if (saved.parent != 0 && saved.parent < MAX_NODES) load_node(id, &saved);
    }
    return true;
}

bool is_saved_copy(uint32_t id) {
    return id < MAX_NODES && nodes->entries[id].is_copy;
}

bool is_gone_with_server(uint32_t id) {
    return id < MAX_NODES && nodes->entries[id].is_gone;
}

void recover_nodes(void) {
    struct rlimit limit = {0};
    if (!nodes->entries[FUSE_ROOT_ID].used) init_root_node();
    getrlimit(RLIMIT_NOFILE, &limit);
    max_open = limit.rlim_cur > MAX_NODES ? MAX_NODES / 2 : (int)(limit.rlim_cur / 2);
    for (uint32_t id = 1; id <= nodes->highest; id++) nodes->entries[id].children = 0;
    for (uint32_t id = nodes->highest; id > 0; id--) {
        struct node *node = &nodes->entries[id];
        uint32_t *first = node->used ? bucket_of(node->dev, node->ino) : &first_free;
        node->next = *first;
        *first = id;
        node->pins = 0;
        if (!node->used) continue;
        index_name(id);
        nodes->entries[node->parent].children++;
        open_count += node->fd >= 0;
    }
}

/*
 * Returns the node's descriptor or -errno. Reopens an evicted node by name, and returns -ESTALE if the name
 * now refers to another file.
 */
static int open_locked(uint64_t id) {
    struct stat file;
    if (id == 0 || id >= MAX_NODES || !nodes->entries[id].used) return -ESTALE;
    struct node *node = &nodes->entries[id];
    node->recent = true;
    if (node->fd >= 0) return node->fd;
    int parent = open_locked(node->parent);
    if (parent < 0) return parent;
    int fd = openat(parent, node->name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) return errno == ENOENT ? -ESTALE : -errno;
    if (fstat(fd, &file) != 0 || !is_same_file(node, fd, &file)) {
        close(fd);
        return -ESTALE;
    }
    open_count++;
    return node->fd = fd;
}

static void index_node(uint32_t id) {
    uint32_t *bucket = bucket_of(nodes->entries[id].dev, nodes->entries[id].ino);
    nodes->entries[id].next = *bucket;
    *bucket = id;
}

static void unindex_node(uint32_t id) {
    uint32_t *at = bucket_of(nodes->entries[id].dev, nodes->entries[id].ino);
    while (*at != id) at = &nodes->entries[*at].next;
    *at = nodes->entries[id].next;
}

/* Marks a node whose file is gone. The node is no longer found by inode number and is never reopened. */
static void mark_stale_locked(uint32_t id) {
    unindex_node(id);
    nodes->entries[id].dev = nodes->entries[id].ino = 0;
    index_node(id);
}

/*
 * Frees the node if it is unused, and then its unused ancestors. The descriptor is closed only after the
 * table is updated. A crash here can leak the descriptor, but never leaves a descriptor number in the table
 * that another file could reuse.
 */
static void free_locked(uint32_t id) {
    while (id > FUSE_ROOT_ID) {
        struct node *node = &nodes->entries[id];
        uint32_t parent = node->parent;
        if (!node->used || node->lookups > 0 || node->children > 0 || node->pins > 0) return;
        /* Only a descriptor can remove a mark, which would otherwise keep the inode in memory. */
        unwatch_node(id, is_watched(id) ? open_locked(id) : node->fd);
        unindex_node(id);
        unindex_name(id);
        unsave_locked(id);
        int fd = node->fd;
        node->fd = -1;
        node->used = false;
        if (fd >= 0) {
            open_count--;
            close(fd);
        }
        nodes->entries[parent].children--;
        node->next = first_free;
        first_free = id;
        id = parent;
    }
}

/* Closes descriptors that were not used recently, using the clock (second-chance) algorithm. */
static void evict_descriptors(void) {
    static uint32_t clock_hand = FUSE_ROOT_ID;
    for (uint32_t tries = 0; open_count > max_open && tries < 2 * nodes->highest; tries++) {
        clock_hand = clock_hand >= nodes->highest ? FUSE_ROOT_ID + 1 : clock_hand + 1;
        struct node *node = &nodes->entries[clock_hand];
        bool keep_open =
            !node->used || node->fd < 0 || node->pins > 0 || node->name[0] == '\0' || node->recent;
        node->recent = false;
        if (keep_open || clock_hand == FUSE_ROOT_ID) continue;
        int fd = node->fd;
        record_identity(node);
        node->fd = -1;
        open_count--;
        close(fd);
    }
}

int pin_node(uint64_t id) {
    pthread_mutex_lock(&state_lock);
    int fd = open_locked(id);
    if (fd >= 0) nodes->entries[id].pins++;
    if (open_count > max_open) evict_descriptors();
    pthread_mutex_unlock(&state_lock);
    return fd;
}

void unpin_node(uint64_t id) {
    pthread_mutex_lock(&state_lock);
    nodes->entries[id].pins--;
    free_locked((uint32_t)id); /* a FUSE_FORGET may have arrived while the node was pinned */
    pthread_mutex_unlock(&state_lock);
}

/*
 * Whether `id` is `child` or an ancestor of `child`. A directory that is mounted twice can be found below
 * itself, and must then keep its current parent and name.
 */
static bool is_ancestor(uint32_t id, uint32_t child) {
    while (child > FUSE_ROOT_ID && child != id) child = nodes->entries[child].parent;
    return child == id;
}

static void rename_locked(uint32_t id, uint32_t parent, const char *name) {
    struct node *node = &nodes->entries[id];
    uint32_t old = node->parent;
    if ((old == parent && strcmp(node->name, name) == 0) || is_ancestor(id, parent)) return;
    unindex_name(id);
    snprintf(node->name, sizeof node->name, "%s", name);
    nodes->entries[parent].children++;
    node->parent = parent;
    index_name(id);
    if (node->is_saved) {
        node->is_saved = false;
        save_locked(id);
    }
    nodes->entries[old].children--;
    free_locked(old);
}

static uint32_t create_locked(int fd, const struct stat *file) {
    uint32_t id = first_free;
    if (id != 0) first_free = nodes->entries[id].next;
    else if (nodes->highest + 1 < MAX_NODES) id = ++nodes->highest;
    else return 0;
    struct node *node = &nodes->entries[id];
    node->dev = file->st_dev;
    node->ino = file->st_ino;
    node->type = file->st_mode & S_IFMT;
    node->lookups = node->stamp = node->parent = node->children = 0;
    node->pins = 0;
    node->generation++;
    node->fd = fd;
    index_node(id);
    nodes->entries[0].children++; /* node 0 is the parent until the node gets a name */
    open_count += fd >= 0;
    node->used = true;
    return id;
}

uint32_t add_node(int fd, const struct stat *file, uint32_t parent, const char *name) {
    uint32_t unmount_count = nodes->unmount_count;
    pthread_mutex_lock(&state_lock);
    uint32_t id = find_locked(file->st_dev, file->st_ino);
    bool is_stale = id != 0 && nodes->entries[id].fd < 0 && !is_same_file(&nodes->entries[id], fd, file);
    if (is_stale) mark_stale_locked(id);
    bool is_new = id == 0 || is_stale;
    if (is_new) id = create_locked(fd, file);
    if (id == 0 || (!is_new && nodes->entries[id].fd >= 0)) {
        if (id != 0 && nodes->entries[id].unmount_count != unmount_count)
            dup3(fd, nodes->entries[id].fd, O_CLOEXEC);
        close(fd);
    } else if (!is_new) {
        nodes->entries[id].fd = fd;
        open_count++;
    }
    if (id != 0) {
        nodes->entries[id].lookups++;
        nodes->entries[id].unmount_count = unmount_count;
        rename_locked(id, parent, name);
    }
    if (open_count > max_open) evict_descriptors();
    pthread_mutex_unlock(&state_lock);
    return id;
}

uint32_t add_stale_node(uint32_t type, uint32_t parent) {
    pthread_mutex_lock(&state_lock);
    uint32_t id = create_locked(-1, &(struct stat){.st_mode = type});
    if (id != 0) {
        nodes->entries[id].lookups++;
        rename_locked(id, parent, "");
    }
    pthread_mutex_unlock(&state_lock);
    return id;
}

void supersede_descriptors(void) {
    nodes->unmount_count++;
}

void retain_node(uint32_t id) {
    pthread_mutex_lock(&state_lock);
    nodes->entries[id].lookups++;
    pthread_mutex_unlock(&state_lock);
}

bool has_single_lookup(uint32_t id) {
    pthread_mutex_lock(&state_lock);
    bool is_single = nodes->entries[id].lookups == 1;
    pthread_mutex_unlock(&state_lock);
    return is_single;
}

void forget_node(uint64_t id, uint64_t count) {
    if ((id & STUB_BIT) != 0) id = node_of_stub(id);
    pthread_mutex_lock(&state_lock);
    if (id > FUSE_ROOT_ID && id < MAX_NODES && nodes->entries[id].used) {
        struct node *node = &nodes->entries[id];
        node->lookups = node->lookups > count ? node->lookups - count : 0;
        free_locked((uint32_t)id);
    }
    pthread_mutex_unlock(&state_lock);
}

uint32_t find_node(const struct stat *file) {
    pthread_mutex_lock(&state_lock);
    uint32_t id = find_locked(file->st_dev, file->st_ino);
    pthread_mutex_unlock(&state_lock);
    return id;
}

bool has_node_on_device(uint64_t dev) {
    bool is_found = false;
    pthread_mutex_lock(&state_lock);
    for (uint32_t id = FUSE_ROOT_ID; !is_found && id <= nodes->highest; id++)
        is_found = nodes->entries[id].used && nodes->entries[id].dev == dev;
    pthread_mutex_unlock(&state_lock);
    return is_found;
}

bool is_node_below(uint32_t id, uint32_t directory) {
    pthread_mutex_lock(&state_lock);
    bool is_below = id != directory && nodes->entries[id].used && is_ancestor(directory, id);
    pthread_mutex_unlock(&state_lock);
    return is_below;
}

size_t find_named_nodes(uint32_t parent, const char *name, uint32_t *into, size_t capacity) {
    size_t count = 0;
    pthread_mutex_lock(&state_lock);
    for (uint32_t id = *name_bucket_of(parent, name); id != 0 && count < capacity;
         id = nodes->entries[id].next_named)
        if (nodes->entries[id].parent == parent && strcmp(nodes->entries[id].name, name) == 0)
            into[count++] = id;
    pthread_mutex_unlock(&state_lock);
    return count;
}

void unlist_node(uint32_t id) {
    pthread_mutex_lock(&state_lock);
    unindex_name(id);
    pthread_mutex_unlock(&state_lock);
}

void rename_node(uint32_t id, uint32_t parent, const char *name) {
    pthread_mutex_lock(&state_lock);
    if (nodes->entries[id].used && nodes->entries[parent].used) rename_locked(id, parent, name);
    pthread_mutex_unlock(&state_lock);
}

uint32_t highest_node(void) {
    return nodes->highest;
}

uint32_t type_of_node(uint64_t id) {
    return id < MAX_NODES && nodes->entries[id].used ? nodes->entries[id].type : 0;
}

uint32_t generation_of_node(uint32_t id) {
    return nodes->entries[id].generation;
}

uint32_t parent_of_node(uint32_t id) {
    return id < MAX_NODES ? nodes->entries[id].parent : 0;
}

bool update_node_stamp(uint32_t id, uint64_t stamp) {
    return __atomic_exchange_n(&nodes->entries[id].stamp, stamp, __ATOMIC_RELAXED) == stamp;
}

void identify_node(uint64_t id, uint64_t *dev, uint64_t *ino) {
    bool used = id < MAX_NODES && nodes->entries[id].used;
    *dev = used ? nodes->entries[id].dev : 0;
    *ino = used ? nodes->entries[id].ino : 0;
}

uint64_t device_of_node(uint64_t id) {
    uint64_t dev, ino;
    identify_node(id, &dev, &ino);
    return dev;
}

uint32_t name_of_node(uint32_t id, char *name) {
    pthread_mutex_lock(&state_lock);
    const struct node *node = &nodes->entries[id];
    bool named = node->used && node->name[0] != '\0';
    if (named) strcpy(name, node->name);
    uint32_t parent = named ? node->parent : 0;
    pthread_mutex_unlock(&state_lock);
    return parent;
}

size_t list_node_descriptors(int *into, size_t count) {
    into[count++] = home_root_fd;
    into[count++] = saved_nodes_fd;
    for (uint32_t id = 1; id <= nodes->highest; id++)
        if (nodes->entries[id].used && nodes->entries[id].fd >= 0) into[count++] = nodes->entries[id].fd;
    return count;
}
