/* The home's end of a room: serves the files of this node to one user's programs on one host. */
#include "room/home/home.h"

#include "lib/errors.h"
#include "lib/pairs.h"
#include "lib/text-files.h"
#include "room/home/appended.h"
#include "room/home/arrivals.h"
#include "room/home/changes.h"
#include "room/home/contents.h"
#include "room/home/cover.h"
#include "room/home/door.h"
#include "room/home/handles.h"
#include "room/home/hidden.h"
#include "room/home/lent.h"
#include "room/home/locks.h"
#include "room/home/name-journal.h"
#include "room/home/nodes.h"
#include "room/home/owners.h"
#include "room/home/programs.h"
#include "room/home/requests.h"
#include "room/keeper.h"
#include "room/report.h"
#include "room/rights.h"

#include <linux/capability.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* What root may do with files, for programs of root's; all others have what their user has. */
static const uint64_t FILE_CAPABILITIES =
    1ULL << CAP_CHOWN | 1ULL << CAP_DAC_OVERRIDE | 1ULL << CAP_DAC_READ_SEARCH | 1ULL << CAP_FOWNER |
    1ULL << CAP_FSETID | 1ULL << CAP_LINUX_IMMUTABLE | 1ULL << CAP_MKNOD | 1ULL << CAP_SETFCAP;

/* What LISTEN says. */
static struct order {
    bool told;
    const char *address, *locks;
    long port;
    unsigned char token[TLS_TOKEN_BYTES];
    bool has_token, has_user;
    struct user user;
    char *hidden[MOST_HIDDEN];
    size_t hidden_count;
    bool lends;       /* nothing is served but what is lent */
    const char *home; /* the user's home directory */
} order;

static bool take_pair(const char *key, char *value) {
    if (strcmp(key, "address") == 0) order.address = value;
    if (strcmp(key, "locks") == 0) order.locks = value;
    if (strcmp(key, "port") == 0 && !parse_number(value, 0, 65535, &order.port))
        return fail("port=%.20s is no port", value);
    if (strcmp(key, "token") == 0) order.has_token = parse_hex(value, order.token, sizeof order.token);
    if (strcmp(key, "user") == 0) order.has_user = parse_user(value, &order.user);
    if (strcmp(key, "lends") == 0) order.lends = true;
    if (strcmp(key, "home") == 0) order.home = value;
    if (strcmp(key, "hide") != 0) return true;
    if (order.hidden_count == MOST_HIDDEN) return fail("more than %d paths are hidden", MOST_HIDDEN);
    order.hidden[order.hidden_count++] = value;
    return true;
}

static void take_order(void *context, const struct frame *frame) {
    char *key, *value;
    (void)context;
    if (frame->type == FRAME_END) exit(0);
    if (frame->type != FRAME_LISTEN || order.told) return;
    struct pairs pairs = make_pairs(frame->payload, frame->size); /* the order keeps its strings */
    while (next_pair(&pairs, &key, &value))
        if (!take_pair(key, value)) report_end(failure());
    if (!order.has_token || !order.has_user) report_end("token= and user= must be given");
    order.told = true;
}

static void lend_all(const struct frame *frame) {
    char *path, *value;
    struct pairs pairs = make_pairs(frame->payload, frame->size);
    while (next_pair(&pairs, &path, &value))
        if (strcmp(path, "path") == 0) lend(value);
    free_pairs(&pairs);
    reply(FRAME_LEND, NULL, 0);
}

static void undo_changes(const struct frame *frame) {
    struct reader reader = make_reader(frame->payload, frame->size);
    uint64_t until_ms = frame->type == FRAME_UNDO ? read_u64(&reader) : UINT64_MAX;
    begin_undoing(reader);
    doubt_names(until_ms);
    undo_contents(until_ms);
    cut_appended();
    undo_names(until_ms);
    end_undoing(frame->type, reader);
    if (frame->type == FRAME_UNDO) tell_of_all(); /* others live there */
}

static void take_frame(void *context, const struct frame *frame) {
    static char text[FRAME_MOST_BYTES / 2];
    (void)context;
    if (frame->type == FRAME_END) say_goodbye();
    if (frame->type == FRAME_LOCKS) reply(FRAME_LOCKS, text, describe_locks(text, sizeof text));
    if (frame->type == FRAME_LEND) lend_all(frame);
    if (frame->type == FRAME_MARK) {
        take_mark(frame);
        uint64_t mark = last_mark();
        reply(FRAME_MARK, &mark, sizeof mark);
    }
    if (frame->type == FRAME_CUT) refuse_requests();
    if (frame->type == FRAME_CUT || frame->type == FRAME_UNDO) undo_changes(frame);
    if (frame->type == FRAME_COMING || frame->type == FRAME_CAME) note_arrivals(frame);
}

/* The keeper's part: what takes root, and then nobody is root any more. */
static void prepare(void) {
    umask(0); /* the kernel there has applied that of the program */
    if (!open_door(order.address, order.port, order.token)) report_end(failure());
    if (order.locks != NULL && !prepare_arrivals(order.locks)) report_end("cannot listen for locks");
    if (!prepare_changes()) report_end("this kernel does not tell of changes (fanotify)");
    int empty, top = cover_files(order.hidden, order.hidden_count, &order.user, &empty);
    if (top < 0) report_end(failure());
    prepare_nodes(top, empty);
    prepare_handles();
    prepare_owners();
    prepare_programs();
    prepare_appended();
    prepare_name_journal();
    prepare_answers();
    if (order.lends) prepare_lent(order.home);
    if (!become(&order.user, order.user.uid == 0 ? FILE_CAPABILITIES : 0) || !refuse_calls(false))
        report_end("cannot take the rights of the user");
    prepare_contents();
}

static void close_what_is_left(void) {
    static int kept[MOST_NODES + MOST_HANDLES + MOST_LENT + (1 << 14)];
    size_t count = list_node_descriptors(kept, 0);
    count = list_handle_descriptors(kept, count);
    count = list_owned_descriptors(kept, count);
    count = list_lent_descriptors(kept, count);
    kept[count++] = door_descriptor();
    kept[count++] = change_descriptor();
    kept[count++] = contents_descriptor();
    count = list_report_descriptors(kept, count);
    kept[count++] = arrival_descriptor();
    close_all_but(kept, count);
    restore_report();
}

void home_run(void) {
    prepare_report();
    follow_agent(take_order, &order.told);
    prepare();
    bool again = keep_worker();
    restore_nodes();
    restore_appended();
    restore_name_journal();
    restore_contents();
    restore_handles();
    if (again) close_what_is_left();
    restore_answers();
    restore_changes(again);
    restore_locks();
    uint16_t port = door_port();
    report(FRAME_LISTENING, &port, sizeof port);
    start_serving();
    if (order.locks != NULL) start_arrivals();
    follow_agent(take_frame, NULL);
    exit(0);
}
