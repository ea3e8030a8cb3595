/* Passes descriptors between krg-stand-in and krg-shim across execve; see stand-in-protocol.h. */
#include "guests/common/stand-in-protocol.h"

#include "base/system/errors.h"
#include "base/system/linux-calls.h"

#include <fcntl.h>

void exec_with_link(char *const *argv, int listener, int link) {
    const int first_free = INHERITED_LINK_FD + 1;
    const int high_listener = fcntl(listener, F_DUPFD, first_free),
              high_link = fcntl(link, F_DUPFD, first_free);
    if (dup2(high_listener, INHERITED_LISTENER_FD) >= 0 && dup2(high_link, INHERITED_LINK_FD) >= 0 &&
        close_from((unsigned)first_free) == 0)
        execv(argv[0], argv);
    _exit(EXIT_REFUSED);
}
