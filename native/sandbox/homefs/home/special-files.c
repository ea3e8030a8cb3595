/* Recalls the process trees that use named pipes, Unix sockets or directory locks. See special-files.h. */
#include "sandbox/homefs/home/special-files.h"

#include "base/system/clock.h"
#include "sandbox/common/agent-link.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/home/inodes.h"

#include <limits.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

enum {
    MAX_RECALLS = 256,
    /* The agent ignores a request while the tree migrates for another reason, and while the agent restarts.
     */
    REPEAT_INTERVAL_MS = 250,
    RECALL_TIMEOUT_MS = 30000,
    /* How long a refusal applies, and how long a recall is remembered after the tree's last request. */
    MEMORY_MS = 1000,
};

static struct recall {
    uint32_t pid;
    bool is_refused;
    long long deadline_ms, repeat_ms, expiry_ms; /* the slot is free after `expiry_ms` */
} recalls[MAX_RECALLS];
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

/*
 * By FUSE node ID, 1 + the generation of a file that is private to the sandbox: a socket that the sandbox has
 * bound, a directory that the sandbox has created for the user alone, or a named pipe in such a directory.
 */
static _Atomic uint32_t *private_files; /* shared memory; outlives a killed worker process */
static uid_t user_id;

void init_special_files(uid_t uid) {
    private_files = allocate_shared(MAX_NODES * sizeof *private_files, false);
    user_id = uid;
}

static bool is_private(uint64_t node) {
    return type_of_node(node) != 0 && private_files[node] == generation_of_node((uint32_t)node) + 1;
}

void note_created_file(uint32_t directory, const struct fuse_entry_out *entry) {
    uint32_t mode = entry->attr.mode;
    bool is_private_pipe = S_ISFIFO(mode) && is_private(directory);
    if (S_ISSOCK(mode) || is_private_pipe || (S_ISDIR(mode) && (mode & 077) == 0))
        private_files[entry->nodeid] = (uint32_t)entry->generation + 1;
}

/* Returns the tree's recall, a new one if necessary, or NULL if the table is full. */
static struct recall *find_recall_locked(uint32_t pid, long long now) {
    struct recall *unused = NULL;
    for (struct recall *at = recalls; at < recalls + MAX_RECALLS; at++)
        if (at->expiry_ms <= now) unused = at;
        else if (at->pid == pid) return at;
    if (unused != NULL) *unused = (struct recall){.pid = pid, .deadline_ms = now + RECALL_TIMEOUT_MS};
    return unused;
}

/* Asks the agent to recall a tree. Returns false if the tree cannot return home. */
static bool recall_tree(uint32_t pid) {
    if (pid == NO_TREE || pid == UNKNOWN_TREE) return false;
    long long now = now_ms();
    pthread_mutex_lock(&state_lock);
    struct recall *recall = find_recall_locked(pid, now);
    bool is_pending = recall == NULL || (!recall->is_refused && now < recall->deadline_ms);
    bool is_due = is_pending && recall != NULL && now >= recall->repeat_ms;
    if (is_due) recall->repeat_ms = now + REPEAT_INTERVAL_MS;
    if (is_pending && recall != NULL) recall->expiry_ms = now + MEMORY_MS;
    pthread_mutex_unlock(&state_lock);
    if (is_due)
        notify_agent(FRAME_RECALL, CONTROL(recall, .n_pids = 1, .pids = &pid, .has_uses_special_file = true,
                                           .uses_special_file = true));
    return is_pending;
}

void handle_recall_refusal(const struct frame *frame) {
    Recall *refused = UNPACK_OR_EXIT(recall, frame);
    long long now = now_ms();
    pthread_mutex_lock(&state_lock);
    for (size_t i = 0; i < refused->n_pids; i++) {
        struct recall *recall = find_recall_locked(refused->pids[i], now);
        if (recall == NULL) continue;
        recall->is_refused = true;
        recall->expiry_ms = now + MEMORY_MS;
    }
    pthread_mutex_unlock(&state_lock);
    free_control(refused);
}

bool is_opted_in_socket(uid_t owner, mode_t mode) {
    return owner == user_id && (mode & S_ISUID) != 0;
}

/*
 * Whether a socket may give access to keys or privileges, and lacks the user's opt-in. ssh-agent, gpg-agent
 * and ssh's connection sharing close their sockets to everybody but the owner. A socket that is open to a
 * group, such as Docker's, can give root privileges. Some versions of sshd protect a forwarded agent only by
 * its directory, hence the name.
 */
static bool is_withheld_socket(uint32_t node) {
    char name[NAME_MAX + 1] = "";
    struct stat file = {0};
    int fd = pin_node(node);
    if (fd < 0) return true;
    bool is_open = fstat(fd, &file) == 0 &&
                   (file.st_uid == user_id ? (file.st_mode & 077) != 0 : (file.st_mode & S_IWOTH) != 0);
    unpin_node(node);
    if (is_opted_in_socket(file.st_uid, file.st_mode)) return false;
    name_of_node(node, name);
    return !is_open || strstr(name, "agent") != NULL;
}

int admit_special_file_use(const struct request *request) {
    uint64_t node = request->in.nodeid;
    uint32_t type = type_of_node(node);
    if (type == S_IFDIR && request->in.opcode == FUSE_GETATTR) /* a lock; bind(2) sends FUSE_MKNOD */
        return recall_tree(request->in.pid) ? -RECALL_PENDING : -WRONG_NODE;
    /* An outside client of a private socket gets an error, but the peer of a named pipe would hang. */
    if (type == 0 || (type != S_IFIFO && is_private(node))) return 0;
    if (type == S_IFSOCK && is_withheld_socket((uint32_t)node)) return -EACCES;
    if (recall_tree(request->in.pid)) return -RECALL_PENDING;
    return type == S_IFDIR || is_private(node) ? 0 : -WRONG_NODE;
}
