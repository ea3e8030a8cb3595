/* Switches the network namespace of krg-listener; see netns.h. */
#include "services/listener/netns.h"

#include "base/system/errors.h"

#include <fcntl.h>
#include <sched.h>
#include <unistd.h>

static int agent_netns = -1;

bool enter_netns(int netns) {
    if (netns < 0) return false;
    if (agent_netns < 0) agent_netns = open("/proc/self/ns/net", O_RDONLY | O_CLOEXEC);
    const bool has_entered = agent_netns >= 0 && setns(netns, CLONE_NEWNET) == 0;
    close(netns);
    return has_entered;
}

void leave_netns(void) {
    if (setns(agent_netns, CLONE_NEWNET) != 0)
        die(EXIT_REFUSED, "cannot return to the agent's network namespace: %m");
}
