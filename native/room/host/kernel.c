/* The kernel's side of the mount: its requests are kept until they are answered, whatever breaks. */
#include "room/host/kernel.h"

#include "lib/byte-queue.h"
#include "lib/clock.h"
#include "lib/errors.h"
#include "lib/text-files.h"
#include "room/host/changer.h"
#include "room/host/known.h"
#include "room/keeper.h"
#include "room/report.h"
#include "room/wire.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

/* What programs write waits in their own memory when so much of it is here, which cannot be swapped. */
enum { BUCKETS = 4096, MOST_HELD_BYTES = 32 << 20, MOST_REPEATED = 1 << 15 };
/* Who closes a file, or was killed, is let go when the home has not answered for so long. */
static const long long PATIENCE_US = 2000000, KILLED_PATIENCE_US = 500000;
static const long long REPEAT_US = 1000000;
static const int LOOK_MS = 20, MOUNT_PAUSE_MS = 2, STALLED_LOOK_S = 1;

/* What the home has been asked. */
struct question {
    struct question *next;
    uint64_t sequence;
    uint64_t asked;  /* its number as the kernel has it; 0: it is our own */
    uint32_t thread; /* who waits for it */
    long long since_us;
    bool interrupted, awaited; /* by a program */
    struct fuse_in_header in;  /* the rest follows */
};

static int device;
static struct waits *waits; /* shared */
static struct question *buckets[BUCKETS];
static uint64_t sequence;
static int interrupted_count, awaited_count;
static long long awaited_since_us; /* while there are such */
static size_t held_bytes;
static _Atomic bool listening; /* to the kernel; else what it interrupts is not heard */
static struct channel *channel;
/* Who sends has the first, and for a moment the second. */
static pthread_mutex_t sending = PTHREAD_MUTEX_INITIALIZER, using = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t interrupted = PTHREAD_COND_INITIALIZER, answered = PTHREAD_COND_INITIALIZER;

void prepare_kernel(int fuse) {
    device = fuse;
    waits = share_memory(sizeof *waits, false);
}

struct waits count_waits(void) {
    pthread_mutex_lock(&using);
    struct waits until_now = *waits;
    if (awaited_count > 0) until_now.us += (uint64_t)(now_us() - awaited_since_us);
    pthread_mutex_unlock(&using);
    return until_now;
}

/* Who waits for a lock waits for another program. */
static bool is_awaited(uint32_t opcode) {
    return opcode != FUSE_RELEASE && opcode != FUSE_RELEASEDIR && opcode != FUSE_SETLKW;
}

static struct question **find_locked(uint64_t unique) {
    struct question **at = &buckets[(unique >> 1) % BUCKETS];
    while (*at != NULL && (*at)->in.unique != unique) at = &(*at)->next;
    return at;
}

static struct question *take(uint64_t unique) {
    pthread_mutex_lock(&using);
    struct question **at = find_locked(unique), *question = *at;
    if (question != NULL) *at = question->next;
    if (question != NULL && question->interrupted) interrupted_count--;
    if (question != NULL) held_bytes -= question->in.len;
    if (question != NULL && question->awaited) {
        waits->count++;
        if (--awaited_count == 0) waits->us += (uint64_t)(now_us() - awaited_since_us);
    }
    pthread_cond_signal(&answered);
    pthread_mutex_unlock(&using);
    return question;
}

/* That the kernel does not want it any more is no error. */
static void answer_kernel(uint64_t asked, int error, const void *body, size_t size) {
    struct fuse_out_header head = {.len = (uint32_t)(sizeof head + size), .error = error, .unique = asked};
    const struct iovec parts[] = {{&head, sizeof head}, {(void *)(uintptr_t)body, size}};
    if (writev(device, parts, size > 0 ? 2 : 1) < 0) return;
}

/* Under `sending`. */
static void send_locked(const struct fuse_in_header *in) {
    if (channel != NULL && !channel_send(channel, in, in->len)) {
        channel_break(channel);
        channel = NULL;
    }
}

/* Keeps the question and sends it. */
static void ask(struct fuse_in_header *in, uint64_t asked) {
    uint32_t thread = in->pid;
    in->pid = changer_of(in);
    pthread_mutex_lock(&sending);
    if (has_answer(in->opcode)) {
        struct question *question = malloc(sizeof *question - sizeof *in + in->len);
        if (question == NULL) give_up();
        question->asked = asked;
        question->thread = thread;
        question->since_us = now_us();
        question->interrupted = false;
        question->awaited = asked != 0 && is_awaited(in->opcode);
        memcpy(&question->in, in, in->len);
        pthread_mutex_lock(&using);
        struct question **at = find_locked(in->unique);
        question->sequence = sequence++;
        question->next = NULL;
        *at = question;
        held_bytes += in->len;
        if (question->awaited && awaited_count++ == 0) awaited_since_us = question->since_us;
        pthread_mutex_unlock(&using);
    }
    in->unique |= asked & SENT_AGAIN;
    send_locked(in);
    pthread_mutex_unlock(&sending);
}

/* With the last of a file goes the open one that was shared. */
static void release_shared(uint64_t node) {
    static uint64_t count; /* the kernel's own numbers are even, and never so high */
    uint64_t handle = forget_known(node);
    struct {
        struct fuse_in_header in;
        struct fuse_release_in release;
    } message = {.in = {.len = sizeof message, .opcode = FUSE_RELEASE, .nodeid = node},
                 .release = {.fh = handle}};
    if (handle == 0) return;
    message.in.unique = 1ULL << 62 | (uint64_t)getpid() << 32 | ++count << 1;
    ask(&message.in, 0);
}

static void forget_files(const struct fuse_in_header *in) {
    const struct fuse_batch_forget_in *batch = (const void *)(in + 1);
    const struct fuse_forget_one *one = (const void *)(batch + 1);
    if (in->opcode == FUSE_FORGET) release_shared(in->nodeid);
    for (uint32_t i = 0; in->opcode == FUSE_BATCH_FORGET && i < batch->count; i++)
        release_shared(one[i].nodeid);
}

static void note_interrupt(struct fuse_in_header *in) {
    struct fuse_interrupt_in *interrupt = (void *)(in + 1);
    interrupt->unique &= ~SENT_AGAIN;
    pthread_mutex_lock(&using);
    struct question *question = *find_locked(interrupt->unique);
    if (question != NULL && !question->interrupted) {
        question->interrupted = true;
        interrupted_count++;
        pthread_cond_signal(&interrupted);
    }
    pthread_mutex_unlock(&using);
}

static void take_request(struct fuse_in_header *in) {
    static _Alignas(8) char body[MOST_MESSAGE_BYTES]; /* one thread reads */
    uint64_t asked = in->unique;
    int known = answer_from_known(in, sequence, body);
    if (known != NOT_KNOWN) {
        answer_kernel(asked, known < 0 ? known : 0, body, known > 0 ? (size_t)known : 0);
        return;
    }
    in->unique &= ~SENT_AGAIN;
    if (in->opcode == FUSE_INTERRUPT) note_interrupt(in);
    if (in->opcode == FUSE_FORGET || in->opcode == FUSE_BATCH_FORGET) forget_files(in);
    ask(in, asked);
}

static void wait_for_answers(void) {
    pthread_mutex_lock(&using);
    while (held_bytes > MOST_HELD_BYTES) pthread_cond_wait(&answered, &using);
    pthread_mutex_unlock(&using);
}

static void *read_requests(void *unused) {
    struct fuse_in_header *in = malloc(MOST_MESSAGE_BYTES);
    if (in == NULL) give_up();
    for (;;) {
        wait_for_answers();
        listening = true;
        ssize_t length = read(device, in, MOST_MESSAGE_BYTES);
        listening = false;
        if (length > 0) take_request(in);
        else if (errno == ENODEV) report_end("the room is not mounted any more");
        else if (errno == EPERM) poll(NULL, 0, MOUNT_PAUSE_MS); /* it is not mounted yet */
        else if (errno != EINTR && errno != EAGAIN && errno != ENOENT)
            report_end("cannot read from /dev/fuse");
    }
    return unused;
}

/* The kernel lets a program go only when it is answered, even one that was killed. */
static bool is_killed(uint32_t pid) {
    char path[40], text[4096];
    snprintf(path, sizeof path, "/proc/%u/status", pid);
    if (kill((pid_t)pid, 0) != 0 && errno == ESRCH) return true;
    if (read_text(path, text, sizeof text) < 0) return false;
    const char *own = strstr(text, "\nSigPnd:"), *shared = strstr(text, "\nShdPnd:");
    uint64_t pending = (own != NULL ? strtoull(own + 8, NULL, 16) : 0) |
                       (shared != NULL ? strtoull(shared + 8, NULL, 16) : 0);
    return (pending >> (SIGKILL - 1) & 1) != 0;
}

/* By a program, which the kernel would let be interrupted: not what it reads ahead or writes behind. */
static bool is_waited_for(const struct fuse_in_header *in) {
    const struct fuse_write_in *write = (const void *)(in + 1);
    if (in->opcode == FUSE_WRITE) return (write->write_flags & FUSE_WRITE_CACHE) == 0;
    return in->opcode != FUSE_READ && in->opcode != FUSE_RELEASE && in->opcode != FUSE_RELEASEDIR;
}

/* Under `using`. Whose program need not wait any longer for the home; one at a time. */
static struct question *find_released(void) {
    for (int i = 0; i < BUCKETS; i++)
        for (struct question *at = buckets[i]; at != NULL; at = at->next) {
            long long waited_us = channel == NULL ? INT64_MAX : now_us() - at->since_us;
            if (at->asked == 0 || waited_us < KILLED_PATIENCE_US) continue;
            bool stuck = at->interrupted || (!listening && is_waited_for(&at->in));
            bool closes = at->in.opcode == FUSE_FLUSH && waited_us > PATIENCE_US;
            if (closes || (stuck && is_killed(at->thread))) return at;
        }
    return NULL;
}

/* False: there is none now. */
static bool release_one(void) {
    pthread_mutex_lock(&using);
    struct question *question = find_released();
    uint64_t unique = question != NULL ? question->in.unique : 0;
    uint64_t asked = question != NULL ? question->asked : 0;
    bool closes = question != NULL && question->in.opcode == FUSE_FLUSH;
    if (closes) question->asked = 0; /* a file is closed at once, and the home hears of it when it is back */
    pthread_mutex_unlock(&using);
    if (asked == 0) return false;
    struct question *released = closes ? NULL : take(unique); /* NULL: the home has just answered it */
    if (closes || released != NULL) answer_kernel(asked, closes ? 0 : -EINTR, NULL, 0);
    free(released);
    return true;
}

static void *let_killed_go(void *unused) {
    for (;;) {
        struct timespec until;
        clock_gettime(CLOCK_REALTIME, &until);
        until.tv_sec += STALLED_LOOK_S;
        pthread_mutex_lock(&using);
        if (interrupted_count == 0 && channel != NULL) pthread_cond_timedwait(&interrupted, &using, &until);
        pthread_mutex_unlock(&using);
        if (!release_one()) poll(NULL, 0, LOOK_MS);
    }
    return unused;
}

void pass_answer(struct fuse_out_header *answer) {
    struct question *question = take(answer->unique);
    if (question == NULL) return; /* answered already */
    learn(&question->in, question->sequence, sequence, answer);
    if (question->asked != 0)
        answer_kernel(question->asked, answer->error, answer + 1, answer->len - sizeof *answer);
    free(question);
}

struct notice {
    struct notice *next;
    long long again_us;          /* when it is written once more; 0: it has been, or need not */
    struct fuse_out_header head; /* the rest follows */
};
struct notices {
    struct notice *first, **last;
};
static struct notices fresh = {NULL, &fresh.first}, repeated = {NULL, &repeated.first};
static int repeated_count;
static pthread_mutex_t noticing = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t noticed = PTHREAD_COND_INITIALIZER;

static void append_locked(struct notices *notices, struct notice *notice) {
    notice->next = NULL;
    *notices->last = notice;
    notices->last = &notice->next;
}

static struct notice *remove_first_locked(struct notices *notices) {
    struct notice *notice = notices->first;
    notices->first = notice->next;
    if (notices->first == NULL) notices->last = &notices->first;
    return notice;
}

void pass_notice(const struct fuse_out_header *head) {
    struct notice *notice = malloc(sizeof *notice - sizeof *head + head->len);
    if (notice == NULL) give_up();
    if (head->error == FUSE_NOTIFY_INVAL_INODE)
        unlearn(((const struct fuse_notify_inval_inode_out *)(const void *)(head + 1))->ino, sequence);
    memcpy(&notice->head, head, head->len);
    notice->again_us = head->error == FUSE_NOTIFY_INVAL_ENTRY ? now_us() + REPEAT_US : 0;
    pthread_mutex_lock(&noticing);
    append_locked(&fresh, notice);
    pthread_cond_signal(&noticed);
    pthread_mutex_unlock(&noticing);
}

static struct notice *await_notice(void) {
    struct notice *notice = NULL;
    pthread_mutex_lock(&noticing);
    while (notice == NULL) {
        if (fresh.first != NULL) {
            notice = remove_first_locked(&fresh);
        } else if (repeated.first == NULL) {
            pthread_cond_wait(&noticed, &noticing);
        } else if (repeated.first->again_us <= now_us()) {
            notice = remove_first_locked(&repeated);
            notice->again_us = 0;
            repeated_count--;
        } else {
            struct timespec until;
            clock_gettime(CLOCK_REALTIME, &until);
            until.tv_sec++;
            pthread_cond_timedwait(&noticed, &noticing, &until);
        }
    }
    pthread_mutex_unlock(&noticing);
    return notice;
}

/* Who asked for a name that the kernel knew may not have read the answer yet, and would believe it
 * afterwards. Who asked for a new one holds up the notice. */
static bool repeat_later(struct notice *notice) {
    if (notice->again_us == 0 || repeated_count == MOST_REPEATED) return false;
    pthread_mutex_lock(&noticing);
    append_locked(&repeated, notice);
    repeated_count++;
    pthread_mutex_unlock(&noticing);
    return true;
}

static void *write_notices(void *unused) {
    for (;;) {
        struct notice *notice = await_notice();
        bool passed = write(device, &notice->head, notice->head.len) > 0;
        (void)passed; /* the kernel may have forgotten the file */
        if (!repeat_later(notice)) free(notice);
    }
    return unused;
}

void start_kernel(bool again) {
    static void *(*const WORK[])(void *) = {read_requests, write_notices, let_killed_go};
    const struct fuse_out_header resend = {.len = sizeof resend, .error = NOTIFY_RESEND};
    pthread_t thread;
    if (again && write(device, &resend, sizeof resend) < 0)
        report_end("the room's server was killed, and this kernel does not ask again (Linux 6.9 does)");
    for (size_t i = 0; i < sizeof WORK / sizeof *WORK; i++)
        if (pthread_create(&thread, NULL, WORK[i], NULL) != 0) die(EXIT_REFUSED, "no threads");
}

struct place {
    uint64_t sequence, unique;
};

static int by_sequence(const void *left, const void *right) {
    uint64_t one = ((const struct place *)left)->sequence, other = ((const struct place *)right)->sequence;
    return one < other ? -1 : one > other;
}

/* All questions, in the order in which they were asked, and behind them one whose number is 0. */
static struct place *list_questions(void) {
    size_t count = 0;
    pthread_mutex_lock(&using);
    for (int i = 0; i < BUCKETS; i++)
        for (const struct question *at = buckets[i]; at != NULL; at = at->next) count++;
    struct place *places = calloc(count + 1, sizeof *places), *next = places;
    if (places == NULL) give_up();
    for (int i = 0; i < BUCKETS; i++)
        for (const struct question *at = buckets[i]; at != NULL; at = at->next)
            *next++ = (struct place){at->sequence, at->in.unique};
    pthread_mutex_unlock(&using);
    qsort(places, count, sizeof *places, by_sequence);
    return places;
}

/* Under `sending`, so that none is added or sent meanwhile. */
static void ask_again_locked(void) {
    static _Alignas(8) char copy[MOST_MESSAGE_BYTES]; /* it may be answered while it is sent */
    struct fuse_in_header *in = (void *)copy;
    struct place *places = list_questions();
    for (const struct place *at = places; at->unique != 0; at++) {
        pthread_mutex_lock(&using);
        const struct question *question = *find_locked(at->unique);
        if (question != NULL) memcpy(in, &question->in, question->in.len);
        pthread_mutex_unlock(&using);
        in->unique |= SENT_AGAIN;
        if (question != NULL) send_locked(in);
    }
    free(places);
}

void ask_over(struct channel *next) {
    pthread_mutex_lock(&sending);
    channel = next;
    pthread_mutex_lock(&using);
    pthread_cond_signal(&interrupted); /* who was killed need not wait for the next */
    pthread_mutex_unlock(&using);
    if (next != NULL) ask_again_locked();
    pthread_mutex_unlock(&sending);
}
