// Refusals about starting a program on another node. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const REMOTE_EXEC_REFUSALS = {
  'remote-launch-failed': {
    kind: 'failed',
    message: ({ comm, node, error }: { comm: string; node: string; error: string }) =>
      `${comm} could not be started on ${node}: ${error}`,
    summary: 'The program could not be started on the remote node.',
    remedy: "Check the agent's log on that node.",
  },
  'placement-contradicts-node-sets': {
    kind: 'bad-input',
    message: ({ option, node, nodeSets }: { option: string; node: string; nodeSets: string }) =>
      `${option}: the program may not run on ${node}: the user ${nodeSets}`,
    summary: '`--allow` or `--deny` excludes the requested node.',
    remedy: 'Choose another node, or change `--allow` or `--deny`.',
  },
  'placement-denied-by-node-sets': {
    kind: 'not-permitted',
    message: ({ option, node, nodeSets }: { option: string; node: string; nodeSets: string }) =>
      `${option}: the program may not run on ${node}: an inherited setting ${nodeSets}`,
    summary: 'The inherited node sets exclude the requested node.',
    remedy: 'Override them with `--allow` or `--deny`.',
  },
  'launch-canceled': {
    kind: 'not-found',
    message: ({ pid }: { pid: number }) => `process ${pid} exited before its launch completed`,
    summary: 'krgrun exited or was killed during the launch.',
    remedy: 'Run the command again.',
  },
  'launch-pid-in-use': {
    kind: 'busy',
    message: ({ pid }: { pid: number }) => `an earlier process with the PID ${pid} has not ended completely`,
    summary: "The home node still has the record of an earlier process with krgrun's PID.",
    remedy: 'Run the command again.',
  },
  'launch-interrupted': {
    kind: 'failed',
    message: ({ node }: { node: string }) => `the agent on ${node} was restarted during the migration`,
    summary: 'The home agent was restarted while it migrated krgrun.',
    remedy: 'Run the command again.',
  },
  'launch-failure-unknown': {
    kind: 'failed',
    message: ({ pid }: { pid: number }) => `the agent has no record of why process ${pid} was not migrated`,
    summary: 'The agent no longer has the cause of the failure.',
    remedy: 'Check `krgadm log`.',
  },
  'queue-memory-impossible': {
    kind: 'bad-input',
    message: ({ wanted, largest }: { wanted: string; largest: string }) =>
      `--memory asks for ${wanted}, but no allowed node can provide more than ${largest}`,
    summary: 'No allowed node has as much memory as `--memory` requests.',
    remedy: 'Lower or omit `--memory`, or allow a larger node.',
  },
  'krgrun-connection-limit': {
    kind: 'busy',
    message: ({ limit }: { limit: string }) => limit,
    summary: 'The user has too many connections to the agent.',
    remedy: 'Retry when fewer commands are running.',
  },
  'caller-not-on-node': {
    kind: 'not-found',
    message: () => 'the agent cannot find the calling process on this node',
    summary: 'The caller has exited or is hidden from the agent.',
    remedy: 'Run krgrun directly on the node.',
  },
  'caller-credentials-changed': {
    kind: 'not-permitted',
    message: ({ pid }: { pid: number }) => `(${pid}): Operation not permitted`,
    summary: 'The calling process no longer belongs to the user who connected.',
    remedy: 'Run krgrun without changing credentials.',
  },
  'invalid-krgrun-request': {
    kind: 'bad-input',
    message: () => 'the agent received an invalid krgrun request',
    summary: 'The request has an unknown type.',
    remedy: 'Check that krgrun and krgd have the same version.',
  },
  'unregistered-process-not-found': {
    kind: 'not-found',
    message: ({ pid }: { pid: number }) => `this user has no process ${pid} to register with the agent`,
    summary: 'A program that was started without an agent has exited or belongs to another user.',
    remedy: 'Check the PID with `krgps`.',
  },
  'no-allowed-node-available': {
    kind: 'no-room',
    message: ({ nodeSets }: { nodeSets: string }) =>
      `no allowed node can accept the program now: the user ${nodeSets}`,
    summary: 'Every node that the node sets allow is full or unreachable.',
    remedy: 'Retry later, or allow more nodes.',
  },
  'launch-executable-not-found': {
    kind: 'cannot-move',
    message: ({ error }: { error: string }) => `the executable could not be resolved: ${error}`,
    summary: 'The home node cannot find the executable.',
    remedy: 'Check the command and PATH.',
  },
  'launch-quota-exceeded': {
    kind: 'busy',
    message: ({ uid }: { uid: number }) => `the pending launches of user ${uid} exceed the quota`,
    summary: 'The user has too many launches in progress.',
    remedy: 'Retry when those launches complete.',
  },
  'launch-description-invalid': {
    kind: 'cannot-move',
    message: () => 'krgrun sent an incomplete or invalid description of the program',
    summary: 'The agent could not read the arguments, environment and attributes of the program.',
    remedy: 'Start the program on its home node.',
  },
  'launch-from-guest': {
    kind: 'cannot-move',
    message: () => 'remote exec is not available to a process in the guest namespace',
    summary: 'The caller is a guest or a descendant of one.',
    remedy: 'Start the program on its home node.',
  },
  'launch-has-child': {
    kind: 'cannot-move',
    message: ({ pid, comm }: { pid: number; comm: string }) =>
      `the process already has a child, ${pid} (${comm})`,
    summary: 'Remote exec requires a process without children.',
    remedy: 'Run krgrun in a new process.',
  },
  'launch-private-namespace': {
    kind: 'cannot-move',
    message: ({ name }: { name: string }) => `the process runs in a private ${name} namespace`,
    summary: 'Remote exec cannot recreate the namespace.',
    remedy: 'Run krgrun outside that namespace.',
  },
  'launch-too-many-descriptors': {
    kind: 'cannot-move',
    message: ({ count, max }: { count: number; max: number }) =>
      `the program inherits ${count} descriptors, and remote exec supports ${max}`,
    summary: 'The program inherits too many descriptors.',
    remedy: 'Close the descriptors that the program does not need.',
  },
  'launch-descriptor-without-path': {
    kind: 'cannot-move',
    message: ({ path, fd }: { path: string; fd: number }) =>
      `${path} (descriptor ${fd}) cannot be opened by path on another node`,
    summary: 'An inherited descriptor cannot be reopened.',
    remedy: 'Close that descriptor before running krgrun.',
  },
  'launch-read-write-file': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) =>
      `${path} is open for both reading and writing and cannot be relayed from the home node`,
    summary: 'An inherited file can be relayed in only one direction.',
    remedy: 'Open the file in one direction, or use `--files home`.',
  },
  'launch-too-many-files': {
    kind: 'cannot-move',
    message: ({ count }: { count: number }) =>
      `the program inherits ${count} files, too many to relay from the home node`,
    summary: 'The inherited files need more channels than a deputy has.',
    remedy: 'Close some files, or use `--files home`.',
  },
} satisfies RefusalDefinitions;
