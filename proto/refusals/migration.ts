// Refusals about the target node and the steps of a migration. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const MIGRATION_REFUSALS = {
  'criu-unavailable': {
    kind: 'cannot-move',
    message: ({ command }: { command: string }) => `CRIU is not installed or does not run (${command})`,
    summary: 'CRIU is missing or does not start.',
    remedy: 'Reinstall the krg package on that node, or run `krgadm install` there.',
  },
  'criu-untested': {
    kind: 'cannot-move',
    message: (values: { version: string; command: string; min: string; below: string }) =>
      `CRIU ${values.version} (${values.command}) is outside the tested range, at least ${values.min} and below ${values.below}`,
    summary: "krg's workarounds were not tested with this CRIU version.",
    remedy:
      'Install a tested CRIU on that node, or set `allow_untested = true` under `[criu]` in its krg.toml.',
  },
  'criu-self-test-failed': {
    kind: 'cannot-move',
    message: ({ version, error }: { version: string; error: string }) =>
      `CRIU ${version} failed the self-test: ${error}`,
    summary: 'The agent could not dump and restore a test process.',
    remedy:
      "Use the CRIU from krg's package and a distribution kernel on that node. The agent repeats the test every minute.",
  },
  'criu-dump-failed': {
    kind: 'failed',
    message: ({ pid, comm, error }: { pid: number; comm: string; error: string }) =>
      `CRIU could not dump ${pid} (${comm}): ${error}`,
    summary: 'CRIU failed to dump the process tree.',
    remedy: "Check the agent's log on that node.",
  },
  'stale-generation': {
    kind: 'not-found',
    message: ({ pid, node, generation }: { pid: number; node: string; generation: number }) =>
      `process ${pid} on ${node} is not generation ${generation}`,
    summary: 'The request refers to another generation of the tree.',
    remedy: 'Retry the migration.',
  },
  'memory-guard-active': {
    kind: 'busy',
    message: ({ node }: { node: string }) => `${node} is almost out of memory, and suspends load balancing`,
    summary: 'During a memory shortage, the memory guard decides which jobs migrate.',
    remedy: 'The scheduler tries again later.',
  },
  'still-frozen': {
    kind: 'busy',
    message: ({ pid, node }: { pid: number; node: string }) =>
      `process ${pid} is still frozen on ${node} from an earlier migration`,
    summary: 'An earlier migration has not been resolved.',
    remedy: 'Retry in a moment.',
  },
  'relative-migrating': {
    kind: 'busy',
    message: ({ pid, comm }: { pid: number; comm: string }) =>
      `the related process ${pid} (${comm}) is being migrated`,
    summary: 'An ancestor or descendant is being migrated.',
    remedy: 'Retry after that migration completes.',
  },
  'node-out-of-disk': {
    kind: 'no-room',
    message: ({ node, shortage }: { node: string; shortage: string }) => `${node} ${shortage}`,
    summary: "The agent's run or state directory is too full.",
    remedy: 'Free some space in that directory.',
  },
  'pre-copy-failed': {
    kind: 'unreachable',
    message: ({ error }: { error: string }) => `pre-copy failed: ${error}`,
    summary: 'The connection failed during pre-copy.',
    remedy: 'Check the network, then retry.',
  },
  'images-truncated': {
    kind: 'failed',
    message: () => 'the image stream ended before the images were complete',
    summary: 'The image stream ended early.',
    remedy: 'Retry the migration.',
  },
  'migration-in-progress': {
    kind: 'busy',
    message: ({ pid }: { pid: number }) => `process ${pid} is already being migrated`,
    summary: 'The process is being migrated.',
    remedy: 'Retry after the migration completes.',
  },
  'home-leaving-cluster': {
    kind: 'busy',
    message: ({ node }: { node: string }) =>
      `${node} is being removed from the cluster, so its processes must stay on ${node}`,
    summary: '`krgadm nodes del` is removing the home node, which would kill a remote process.',
    remedy: 'Run the program on its home node.',
  },
  'wrong-home-node': {
    kind: 'not-found',
    message: ({ node, pid }: { node: string; pid: number }) =>
      `${node} is not the home node of process ${pid}`,
    summary: 'The request reached a node that is not the home node.',
    remedy: 'Check the PID with `krgps`.',
  },
  'no-better-node': {
    kind: 'no-room',
    message: ({ pid }: { pid: number }) => `no node is better for process ${pid} than its current node`,
    summary: 'The scheduler found no better node.',
    remedy: 'Name a target node to migrate anyway.',
  },
  'empty-description': {
    kind: 'failed',
    message: () => 'the source node sent no description of the process tree',
    summary: 'The source sent an empty reply.',
    remedy: 'Check that all nodes run the same version of krg.',
  },
  'owner-unknown': {
    kind: 'not-found',
    message: () => 'the home node has no record of the user who owns the process tree',
    summary: 'The home node does not know the owner.',
    remedy: 'Check the PID with `krgps`.',
  },
  'home-network-unavailable': {
    kind: 'cannot-move',
    message: ({ socket, node }: { socket: string; node: string }) =>
      `the process tree has ${socket} open, and would have no access to its home node's network on ${node}`,
    summary: "Open sockets need the home node's network.",
    remedy: 'Choose another node, or retry after the program closes the socket.',
  },
  'credentials-not-servable': {
    kind: 'cannot-move',
    message: ({ node, cause }: { node: string; cause: string }) =>
      `the files of the process cannot be served to ${node}: ${cause}`,
    summary: "The file server cannot act with the process's credentials.",
    remedy: 'Run the program as an ordinary user.',
  },
  'root-files-not-exported': {
    kind: 'cannot-move',
    message: ({ node, homeName }: { node: string; homeName: string }) =>
      `the process runs as root and cannot migrate to ${node}, because ${homeName} does not export root's files ([sandbox] allow_root is false)`,
    summary: "The home node does not export root's files.",
    remedy: 'Run the program as an ordinary user, or set `[sandbox] allow_root` to true.',
  },
  'file-hidden': {
    kind: 'cannot-move',
    message: ({ file }: { file: string }) => `${file} is hidden from other nodes ([sandbox] hidden)`,
    summary: 'A file in use is hidden from other nodes.',
    remedy: 'Move the file, or remove its path from `[sandbox] hidden`.',
  },
  'file-node-local': {
    kind: 'cannot-move',
    message: ({ file }: { file: string }) =>
      `${file} is not visible on other nodes, because each node has its own /run; they get only /run/user, /run/lock and /run/media`,
    summary: 'A file in use is in the node-local part of /run.',
    remedy: 'Use a path outside /run.',
  },
  'killed-during-migration': {
    kind: 'not-found',
    message: ({ pid }: { pid: number }) => `process ${pid} was killed during the migration`,
    summary: 'A process was killed during the migration.',
    remedy: 'Restart the program if it is still needed.',
  },
  'process-tainted': {
    kind: 'not-permitted',
    message: ({ pid, comm, node }: { pid: number; comm: string; node: string }) =>
      `${pid} (${comm}) ran on the untrusted node ${node} under krg 0.1, and krg has no sandbox for such a program`,
    summary: 'A process that ran on an untrusted node before the upgrade neither moves nor fails over.',
    remedy: 'End the program, check its files, and start the program again or restart a checkpoint.',
  },
  'node-not-allowed': {
    kind: 'not-permitted',
    message: ({ subject, node, sets }: { subject: string; node: string; sets: string; undo: string }) =>
      `${subject} may not run on ${node}: its user ${sets}`,
    advice: ({ undo }: { undo: string }) => `Run \`${undo}\` to lift the restriction.`,
    summary: "The process's node set excludes the node.",
    remedy: 'Change the node set with `krgadm allow` or `krgadm deny`.',
  },
  'file-missing': {
    kind: 'cannot-move',
    message: ({ file }: { file: string }) => `${file} does not exist`,
    summary: 'A file in use does not exist on the node.',
    remedy: 'Make the same file available at that path on the node.',
  },
  'file-type-differs': {
    kind: 'cannot-move',
    message: ({ file }: { file: string }) => `${file} has a different file type than the one in use`,
    summary: 'The path has a different file type on the node.',
    remedy: 'Make the same file available at that path on the node.',
  },
  'file-owner-differs': {
    kind: 'cannot-move',
    message: ({
      file,
      uid,
      gid,
      expectedUid,
      expectedGid,
    }: {
      file: string;
      uid: number;
      gid: number;
      expectedUid: number;
      expectedGid: number;
    }) => `${file} is owned by ${uid}:${gid} instead of ${expectedUid}:${expectedGid}`,
    summary: 'A file has a different owner on the node.',
    remedy: 'Give the file the same owner and group.',
  },
  'file-mode-differs': {
    kind: 'cannot-move',
    message: ({ file, mode, expectedMode }: { file: string; mode: string; expectedMode: string }) =>
      `${file} has mode ${mode} instead of ${expectedMode}`,
    summary: 'A file has different permissions on the node.',
    remedy: 'Give the file the same permissions.',
  },
  'file-not-readable': {
    kind: 'cannot-move',
    message: ({ file }: { file: string }) => `the program's user may not read ${file}`,
    summary: 'The user may not read a mapped executable.',
    remedy: 'Give the user read access to the file.',
  },
  'file-access-denied': {
    kind: 'cannot-move',
    message: ({ file }: { file: string }) => `the program's user may not open ${file}`,
    summary: 'The user may not open a file in use.',
    remedy: 'Give the user access to the file.',
  },
  'file-differs': {
    kind: 'cannot-move',
    message: ({ file }: { file: string }) => `${file} is not the same file as the one in use`,
    summary: 'The path leads to a different file on the node.',
    remedy: 'Make the same file available at that path on the node.',
  },
  'ptrace-disabled': {
    kind: 'cannot-move',
    message: ({ scope }: { scope: number }) =>
      `kernel.yama.ptrace_scope is ${scope}, which prevents CRIU from tracing any process`,
    summary: 'Yama forbids all tracing.',
    remedy: 'Lower the setting in the sysctl configuration and reboot the node.',
  },
  'ptrace-root-only': {
    kind: 'cannot-move',
    message: ({ scope }: { scope: number }) =>
      `kernel.yama.ptrace_scope is ${scope}, so only root's programs can be dumped and restored`,
    summary: 'Yama allows only root to trace.',
    remedy: 'Set kernel.yama.ptrace_scope to 1 or 0.',
  },
  'descriptor-number-too-high': {
    kind: 'cannot-move',
    message: ({ fd, limit }: { fd: number; limit: number }) =>
      `descriptor ${fd} is open, and CRIU needs higher numbers but is limited to ${limit} descriptors`,
    summary: "A descriptor number is too close to CRIU's limit.",
    remedy: 'Start the program with a lower `ulimit -n`.',
  },
  'uid-mismatch': {
    kind: 'cannot-move',
    message: ({ uid, name, homeName }: { uid: number; name: string; homeName: string }) =>
      `UID ${uid} is ${name} on this node but ${homeName} on the home node`,
    summary: 'The UID belongs to different users on the two nodes.',
    remedy: 'Use the same UIDs on all nodes, or list the user in access.mapped_users on the target.',
  },
  'cannot-map-user': {
    kind: 'cannot-move',
    message: ({ name, cause }: { name: string; cause: string }) =>
      `the UID of ${name} belongs to another user on this node, and ${cause}`,
    summary: 'The UID belongs to different users on the two nodes, and mapping the user is not possible.',
    remedy: 'Start the program there with krgrun, or use the same UIDs on all nodes.',
  },
  'mapped-guest-memory': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) =>
      `the job runs as a mapped user, and has shared memory or a deleted file mapped (${path})`,
    summary:
      "A mapped user's job cannot migrate or be checkpointed with shared memory or a deleted file mapped.",
    remedy: 'Let the job finish where it runs, or start such jobs on a node that has your account.',
  },
  'id-reserved': {
    kind: 'cannot-move',
    message: ({ id }: { id: number }) => `the user or group ID ${id} is reserved for mapped users`,
    summary: 'An ID of the process is between 2013265920 and 2013331455.',
    remedy: 'Give the account or group another ID.',
  },
  'mapped-guest': {
    kind: 'cannot-move',
    message: ({ node }: { node: string }) =>
      `the process belongs to a job that runs as a mapped user on ${node}`,
    summary:
      "A mapped user's job migrates only as a whole, has its checkpoints at home, and cannot control krg.",
    remedy: 'Migrate the whole job, use the default checkpoint directory, or run the command at home.',
  },
  'pid-held-by-deputy': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} was started on this node by a guest, and its deputy still holds the PID`,
    summary: "The process's deputy holds its PID on the target.",
    remedy: 'Choose another node.',
  },
  'pid-in-use': {
    kind: 'busy',
    message: ({ pid }: { pid: number }) => `PID ${pid} is in use`,
    summary: 'A PID of the tree is in use on the target.',
    remedy: 'Retry in a moment, or choose another node.',
  },
  'pid-held-by-survivors': {
    kind: 'busy',
    message: ({ pid }: { pid: number }) => `children of an earlier process with PID ${pid} still run there`,
    summary: "An earlier holder of the tree's PID has left processes on the target.",
    remedy: 'Choose another node, or retry after those processes have ended.',
  },
  'criu-too-old': {
    kind: 'cannot-move',
    message: ({ version, sourceVersion }: { version: string; sourceVersion: string }) =>
      `CRIU ${version} is older than the source node's CRIU ${sourceVersion} and may not read its images`,
    summary: "The target's CRIU is older than the source's.",
    remedy: 'Upgrade CRIU on the target node.',
  },
  'cpu-features-missing': {
    kind: 'cannot-move',
    message: ({ missingFeatures }: { missingFeatures: string }) =>
      `the node's ${missingFeatures}, which the program may use`,
    summary: "The target's CPU lacks features that the program may use.",
    remedy: 'Choose a node with a compatible CPU.',
  },
  'owner-not-stated': {
    kind: 'not-permitted',
    message: () => 'the description of the process tree names neither an ordinary user nor root as the owner',
    summary: 'A description or checkpoint states no valid owner.',
    remedy: 'Install the same version of krg on all nodes.',
  },
  'credentials-changed': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} has a user or group ID that it did not have on its home node`,
    summary: 'The process has changed its credentials, for example through a setuid program.',
    remedy: 'Retry when the setuid program has exited, or start the program as its final user.',
  },
  'freezer-delegated': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `root cannot dump process ${pid}, because an earlier dump on this node ran with the user's credentials`,
    summary:
      "The user may still control the tree's freezer after an earlier dump with the user's credentials.",
    remedy: 'Migrate the process to another node first.',
  },
  'unchecked-child': {
    kind: 'cannot-move',
    message: ({ pid, comm }: { pid: number; comm: string }) =>
      `process ${pid} has a descendant (${comm}) that krg cannot migrate with it`,
    summary: "A descendant runs one of krg's helper programs, or is not an ordinary member of the tree.",
    remedy: 'Retry after that descendant has exited.',
  },
  'path-descriptor-relayed': {
    kind: 'cannot-move',
    message: ({ pid, fd, path }: { pid: number; fd: number; path: string }) =>
      `process ${pid} holds ${path} with O_PATH as descriptor ${fd}, and krg cannot relay such a descriptor`,
    summary: 'A process holds a FIFO, a terminal or an unreadable file only with `O_PATH`.',
    remedy: 'Try again when the program has closed the descriptor.',
  },
  'restored-pids-differ': {
    kind: 'failed',
    message: ({ pid, differingPid }: { pid: number; differingPid: number }) =>
      `the images of ${pid} do not match the description of the process tree: they differ in process ${differingPid}`,
    summary: 'CRIU restored other processes than the source node described.',
    remedy: 'Retry the migration; if the error persists, the images were tampered with.',
  },
  'uid-changed': {
    kind: 'cannot-move',
    message: ({ pid, uid }: { pid: number; uid: number }) =>
      `process ${pid} changed to UID ${uid} after the migration was prepared`,
    summary: 'A process changed its UID during the migration.',
    remedy: 'Retry the migration.',
  },
  'target-out-of-memory': {
    kind: 'no-room',
    message: ({ needed, available }: { needed: string; available: string }) =>
      `the process tree needs ${needed} of memory, and ${available} is available`,
    summary: 'The target has too little free memory.',
    remedy: 'Free memory on the target, or choose another node.',
  },
  'target-out-of-huge-pages': {
    kind: 'no-room',
    message: ({ needed, available }: { needed: string; available: string }) =>
      `the process tree needs ${needed} of huge pages, and ${available} is available`,
    summary: 'The target has too few free huge pages.',
    remedy: 'Raise vm.nr_hugepages on the target, or choose another node.',
  },
  'network-proxy-disabled': {
    kind: 'cannot-move',
    message: () => 'the process tree has network sockets open, but its home node does not proxy its network',
    summary: "Open sockets need the home node's network proxy.",
    remedy: 'Set `[sandbox] network` to true on the home node, and do not use `krgrun --network node`.',
  },
  'home-node-unknown': {
    kind: 'failed',
    message: ({ home }: { home: number }) => `home node ${home} is not known to the target`,
    summary: 'The target does not know the home node.',
    remedy: 'Check the membership with `krgadm nodes`.',
  },
  'home-connection-failed': {
    kind: 'failed',
    message: ({ home, error }: { home: string; error: string }) =>
      `the files and network of ${home} are unavailable: ${error}`,
    summary: 'The target cannot connect to the home node.',
    remedy: 'Check the firewall, or run `krgadm doctor`.',
  },
  'incoming-memory-limit': {
    kind: 'no-room',
    message: ({ pending, needed, maximum }: { pending: string; needed: string; maximum: string }) =>
      `${pending} of memory is already incoming, and another ${needed} would exceed the limit of ${maximum}`,
    summary: 'Too much memory is being transferred to the target.',
    remedy: 'Retry after the other migrations complete.',
  },
  'request-without-tree': {
    kind: 'bad-input',
    message: () => 'the migration request describes no process tree',
    summary: 'A migration request is incomplete.',
    remedy: 'Check that all nodes run the same version of krg.',
  },
  'already-incoming': {
    kind: 'busy',
    message: ({ pid, node }: { pid: number; node: string }) =>
      `process ${pid} is already migrating to ${node}`,
    summary: 'The target is already receiving the process.',
    remedy: 'Retry after the migration completes.',
  },
  'not-paused-on-target': {
    kind: 'not-found',
    message: ({ node, pid }: { node: string; pid: number }) =>
      `${node} has no paused copy of process ${pid} to resume`,
    summary: 'The target has no restored copy to resume.',
    remedy: "Check the agent's log on that node.",
  },
  'restore-out-of-memory': {
    kind: 'no-room',
    message: ({ pid, node }: { pid: number; node: string }) =>
      `${node} aborted the restore of process ${pid}, because the node is running out of memory`,
    summary: 'The target ran out of memory during the restore.',
    remedy: 'Choose another node, or retry when the target has more free memory.',
  },
  'restored-copy-lost': {
    kind: 'failed',
    message: ({ pid, node }: { pid: number; node: string }) =>
      `the restored copy of process ${pid} on ${node} was discarded or died before the commit`,
    summary: 'The restored copy was lost before the commit.',
    remedy: 'Retry the migration.',
  },
  'images-not-expected': {
    kind: 'failed',
    message: ({ node, pid }: { node: string; pid: number }) =>
      `${node} does not expect images of process ${pid}`,
    summary: 'The target aborted or never prepared the migration.',
    remedy: 'Retry the migration.',
  },
  'shim-start-failed': {
    kind: 'cannot-move',
    message: ({ error }: { error: string }) => `the shim could not be started: ${error}`,
    summary: 'The target could not start the shim.',
    remedy: "Check the agent's log on that node.",
  },
  'criu-restore-failed': {
    kind: 'failed',
    message: ({ pid, comm, error }: { pid: number; comm: string; error: string }) =>
      `CRIU could not restore ${pid} (${comm}): ${error}`,
    summary: 'CRIU failed to restore the process tree.',
    remedy: "Check the agent's log on that node.",
  },
  'home-not-in-cluster': {
    kind: 'not-found',
    message: ({ pid, home }: { pid: number; home: number }) =>
      `there is no process ${pid}: its home node would be node ${home}, which is not in this cluster`,
    summary: 'The PID belongs to no node of the cluster.',
    remedy: 'Check the PID with `krgps`.',
  },
  'part-of-tree': {
    kind: 'cannot-move',
    message: ({ pid, root }: { pid: number; root: number }) =>
      `process ${pid} belongs to the process tree of ${root} and migrates with it`,
    advice: ({ root }: { root: number }) => `Migrate ${root} instead.`,
    summary: 'The process belongs to a migrated tree.',
    remedy: 'Migrate the root process instead.',
  },
  'file-server-gone': {
    kind: 'not-found',
    message: () => "the file server for the process's files is no longer running",
    summary: 'The file server has stopped.',
    remedy: 'Check that the node with the files is online.',
  },
  'root-files-withdrawn': {
    kind: 'cannot-move',
    message: () => "the process uses root's files of another node, which no longer exports them",
    summary: "A node no longer exports root's files.",
    remedy: 'Set `[sandbox] allow_root` to true on the node with the files.',
  },
  'guest-not-found': {
    kind: 'not-found',
    message: ({ pid }: { pid: number }) => `process ${pid} is not a guest on this node`,
    summary: 'The guest has exited or migrated.',
    remedy: 'Check its location with `krgps`, then retry.',
  },
  'post-copy-timeout': {
    kind: 'failed',
    message: ({ pid }: { pid: number }) => `process ${pid} has not received all of its memory in time`,
    summary: 'Post-copy did not complete in time.',
    remedy: 'Check the connection to the previous node.',
  },
  'mode-unavailable': {
    kind: 'cannot-move',
    message: ({
      subject,
      mode,
      blocker,
    }: {
      subject: string;
      mode: string;
      blocker: string;
      alternative: string;
    }) => `${subject} cannot migrate by ${mode}: ${blocker}`,
    advice: ({ alternative }: { alternative: string }) => `Use ${alternative} instead.`,
    summary: 'The requested memory transfer mode is unavailable.',
    remedy: 'Use another mode.',
  },
  'target-load-unknown': {
    kind: 'busy',
    message: ({ node }: { node: string }) => `${node} has not measured its load yet`,
    summary: 'The target has just started.',
    remedy: 'Retry in a moment.',
  },
  'too-many-incoming': {
    kind: 'busy',
    message: ({ node, count }: { node: string; count: number }) =>
      `${node} is already receiving ${count} processes, which is its limit`,
    summary: 'The target is receiving too many processes.',
    remedy: 'Retry later, or choose another node.',
  },
  'guest-limit-reached': {
    kind: 'no-room',
    message: ({
      node,
      guests,
      incoming,
      limit,
    }: {
      node: string;
      guests: number;
      incoming: number;
      limit: number;
    }) => `${node} has ${guests} guests and ${incoming} incoming, and its limit is ${limit}`,
    summary: 'The target has reached its guest limit.',
    remedy: 'Retry later, or choose another node.',
  },
  'target-memory-pressure': {
    kind: 'no-room',
    message: ({ node }: { node: string }) => `${node} is low on memory`,
    summary: 'The target is under memory pressure.',
    remedy: 'Retry later, or choose another node.',
  },
  'reservation-exceeds-memory': {
    kind: 'no-room',
    message: ({ node, available, needed }: { node: string; available: string; needed: string }) =>
      `${node} can reserve ${available} of memory, but ${needed} is needed`,
    summary: 'The target cannot reserve enough memory.',
    remedy: 'Retry later, or choose another node.',
  },
  'target-blocked': {
    kind: 'busy',
    message: ({ node }: { node: string }) => `${node} is blocked and accepts no guests`,
    advice: ({ node }: { node: string }) => `Run \`krgadm node noblock ${node}\`.`,
    summary: 'An administrator blocked the target.',
    remedy: 'Run `krgadm node noblock NODE`.',
  },
  'target-not-accepting': {
    kind: 'busy',
    message: ({ node, state }: { node: string; state: string }) =>
      `${node} is ${state} and accepts no processes`,
    summary: 'The target is closed to new processes.',
    remedy: 'Choose another node.',
  },
  'target-overloaded': {
    kind: 'busy',
    message: ({ node, runnable, limit }: { node: string; runnable: number; limit: number }) =>
      `${node} now has ${runnable.toFixed(1)} runnable processes, and migration pays off only up to ${limit.toFixed(1)}`,
    summary: "The target's load rose after it was chosen.",
    remedy: 'Retry later, or choose another node.',
  },
  'unexpected-error': {
    kind: 'failed',
    message: ({ operation, error }: { operation: string; error: string }) => `${operation}: ${error}`,
    summary: 'An operation failed with an error that has no code of its own.',
    remedy: "If the failure persists, check the agent's log.",
  },
  'page-transfer-failed': {
    kind: 'failed',
    message: ({ error }: { error: string }) => `the memory pages could not be transferred: ${error}`,
    summary: 'The connection for memory pages failed.',
    remedy: 'Check the network, then retry.',
  },
  'source-pages-released': {
    kind: 'not-found',
    message: ({ node, pid }: { node: string; pid: number }) =>
      `${node} no longer has the memory pages of process ${pid}`,
    summary: 'The source node released the memory before post-copy finished.',
    remedy: 'Check `krgadm log`, and start the program again.',
  },
} satisfies RefusalDefinitions;
