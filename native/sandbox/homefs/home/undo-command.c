/* `krg-homefs undo`, on the home node. See undo-command.h. */
#include "sandbox/homefs/home/undo-command.h"

#include "base/process/daemon.h"
#include "base/system/errors.h"
#include "sandbox/homefs/common/syscalls.h"
#include "sandbox/homefs/home/content-log.h"
#include "sandbox/homefs/home/hidden-paths.h"
#include "sandbox/homefs/home/home.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/mask-mounts.h"
#include "sandbox/homefs/home/name-log.h"
#include "sandbox/homefs/home/savepoints.h"
#include "sandbox/homefs/home/undo-log.h"
#include "sandbox/homefs/home/undo-store.h"

#include <stdio.h>
#include <unistd.h>

static UndoRequest *read_request(void) {
    static unsigned char input[2 * FRAME_MAX_BYTES];
    UndoRequest *request = undo_request__unpack(NULL, fread(input, 1, sizeof input, stdin), input);
    if (request == NULL || request->n_hidden_paths > MAX_HIDDEN) die(EXIT_USAGE, "invalid undo request");
    return request;
}

/* Returns false if there is no usable log. */
static bool load_log(const UndoRequest *request) {
    static struct user user;
    if (!read_user(request->user, &user)) die(EXIT_USAGE, "%s", failure());
    if (!reopen_undo_store(request->directory, &user)) return false;
    raise_descriptor_limit();
    int empty, home_root = mask_files(request->hidden_paths, request->n_hidden_paths, &user, &empty);
    if (home_root < 0) die(EXIT_REFUSED, "%s", failure());
    init_nodes(home_root, empty);
    if (!switch_credentials(&user, user.uid == 0 ? FILE_CAPABILITIES : 0))
        die(EXIT_REFUSED, "cannot switch to the user's credentials");
    bool is_usable = init_undo_log(-1);
    if (!allow_server_syscalls()) die(EXIT_REFUSED, "%s", failure());
    if (!is_usable || !is_store_complete(request->rollback->tree->savepoint) || !load_saved_nodes())
        return false;
    recover_nodes();
    recover_name_log();
    recover_content_log();
    return true;
}

static _Noreturn void print_result(const RollbackResult *result) {
    size_t size;
    unsigned char *packed = pack_control(&result->base, &size);
    /* LeakSanitizer would need /proc, which is masked here. */
    _exit(fwrite(packed, 1, size, stdout) == size && fflush(stdout) == 0 ? 0 : EXIT_REFUSED);
}

void run_undo(void) {
    UndoRequest *request = read_request();
    RollbackResult result = ROLLBACK_RESULT__INIT;
    umask(0);
    setvbuf(stdout, NULL, _IONBF, 0);
    result.outcome = ROLLBACK_OUTCOME__LOG_INCOMPLETE;
    result.path = (char[]){""};
    if (load_log(request)) result = run_rollback(request->rollback);
    print_result(&result);
}
