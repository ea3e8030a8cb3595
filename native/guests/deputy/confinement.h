/*
 * Confines the deputy before it reads frames from the remote node. The deputy must
 * keep the user's IDs, because they decide who may signal the process. Without confinement, a memory error
 * would therefore give the remote node all of the user's access. See docs/design/privilege-separation.md.
 */
#pragma once
#include "transport/streams/channel-frames.h"

/*
 * Restricts the deputy and its future children to their open descriptors. Call when the channels and the
 * listening socket are open. Returns false if the seccomp allowlist cannot be installed.
 */
bool confine_deputy(const struct streams *streams);
