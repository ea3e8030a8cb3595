// Refusals about JavaScript tasks. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const TASKS_REFUSALS = {
  'task-not-found': {
    kind: 'not-found',
    message: ({ pid }: { pid: number }) => `there is no task ${pid}`,
    summary: 'No task in the cluster has that PID.',
    remedy: 'List the tasks with `krgps`.',
  },
  'task-already-running': {
    kind: 'busy',
    message: ({ pid }: { pid: number }) => `process ${pid} already runs a task`,
    summary: 'One krgrun process can run only one task.',
    remedy: 'Start another krgrun.',
  },
  'task-start-aborted': {
    kind: 'failed',
    message: () => 'the start of the task was aborted',
    summary: 'The home node closed the connection while it waited for a reply.',
    remedy: 'Check `krgadm log`.',
  },
  'task-startup-failed': {
    kind: 'failed',
    message: ({ error }: { error: string }) => `Node.js did not start: ${error}`,
    summary: 'The process that runs the task exited before the task started.',
    remedy: 'Check NODE_OPTIONS and the resource limits, which the task inherits from krgrun.',
  },
  'task-node-timeout': {
    kind: 'unreachable',
    message: ({ node, seconds }: { node: string; seconds: number }) =>
      `${node} did not respond within ${seconds} s`,
    summary: 'The node did not confirm the task in time.',
    remedy: 'Check the node with `krgadm nodes`.',
  },
  'task-lost': {
    kind: 'unreachable',
    message: ({ error }: { error: string }) => `the task was lost: ${error}`,
    summary: 'The connection to the node that runs the task failed.',
    remedy: 'Check the node with `krgadm nodes`.',
  },
  'invalid-task-start': {
    kind: 'failed',
    message: () => 'the request to start a task is empty or repeated',
    summary: 'The home node violated the task protocol.',
    remedy: 'Check that all nodes run the same version of krg.',
  },
  'task-bundle-mismatch': {
    kind: 'failed',
    message: () => "the task's code does not match the announced hash",
    summary: 'The received bundle has the wrong hash.',
    remedy: 'Start the task again.',
  },
  'task-bundle-too-large': {
    kind: 'bad-input',
    message: ({ limitMiB }: { limitMiB: number }) =>
      `the task's code, with its imports, exceeds ${limitMiB} MiB`,
    summary: "A task's bundled code is too large.",
    remedy: 'Read large data from a file instead of importing it.',
  },
  'task-caller-exited': {
    kind: 'not-found',
    message: ({ pid }: { pid: number }) => `process ${pid}, which requested the task, has exited`,
    summary: 'krgrun exited before the task started.',
    remedy: 'Start the task again.',
  },
  'task-checkpoint-timeout': {
    kind: 'cannot-move',
    message: ({ seconds }: { seconds: number }) =>
      `the task has not reached a checkpoint for ${seconds} s and keeps running where it is`,
    summary: 'A task can migrate only at a checkpoint.',
    remedy: 'Call `ctx.checkpoint()` more often.',
  },
  'task-exited': {
    kind: 'not-found',
    message: () => 'the task has exited',
    summary: 'The task exited during the operation.',
    remedy: 'Check the PID with `krgps`.',
  },
  'not-a-task-checkpoint': {
    kind: 'bad-input',
    message: () => 'the data is not a task checkpoint',
    summary: 'The header of the checkpoint is missing or invalid.',
    remedy: 'Remove the checkpoint and start the task again.',
  },
  'task-checkpoint-format-unsupported': {
    kind: 'failed',
    message: ({ format, supported }: { format: number; supported: number }) =>
      `the checkpoint has format ${format}, but this version of krg reads formats up to ${supported}`,
    summary: 'A newer version of krg wrote the checkpoint.',
    remedy: 'Upgrade krg.',
  },
  'task-checkpoint-signature-invalid': {
    kind: 'not-permitted',
    message: () => 'the checkpoint was modified or signed with another key',
    summary: 'The signature of the checkpoint does not match.',
    remedy: 'Remove the checkpoint and start the task again.',
  },
  'task-checkpoint-corrupt': {
    kind: 'failed',
    message: ({ problem }: { problem: string }) => `the checkpoint is corrupt: ${problem}`,
    summary: 'The state in the checkpoint is truncated or modified.',
    remedy: 'Remove the checkpoint and start the task again.',
  },
  'task-state-unreadable': {
    kind: 'failed',
    message: ({ error }: { error: string }) => error,
    summary: 'The state could not be deserialized.',
    remedy: "Check the task's codecs and the versions of Node.js.",
  },
  'task-runtime-too-old': {
    kind: 'failed',
    message: ({ writer, reader }: { writer: string; reader: string }) =>
      `the checkpoint was written by ${writer}, and ${reader} on this node is too old to read it`,
    summary: 'The V8 serialization format is newer than this node supports.',
    remedy: 'Upgrade Node.js, or use another node.',
  },
  'task-program-not-loaded': {
    kind: 'failed',
    message: () => "a checkpoint arrived before the task's code",
    summary: 'The runner received its messages out of order.',
    remedy: 'Check that all nodes run the same version of krg.',
  },
  'task-delta-without-base': {
    kind: 'failed',
    message: () => 'an incremental checkpoint arrived without its base state',
    summary: 'The pre-copied state is missing or does not match the delta.',
    remedy: 'Retry the migration.',
  },
  'task-checkpoint-other-program': {
    kind: 'failed',
    message: () => 'the checkpoint belongs to a different program',
    summary: "The task's code has changed since the checkpoint.",
    remedy: 'Use the original code, or remove the checkpoint.',
  },
  'task-checkpoint-unverifiable': {
    kind: 'failed',
    message: ({ file }: { file: string }) =>
      `the checkpoint is from krg 0.1.0, which recorded only a hash of the bundled code, and ${file} does not give that hash: the source has changed, or that krg used another version of esbuild`,
    summary: "A checkpoint of krg 0.1.0 does not match the task's code.",
    remedy: 'Use the original code, finish the task with the krg that started it, or remove the checkpoint.',
  },
  'task-directory-unsafe': {
    kind: 'not-permitted',
    message: ({ directory }: { directory: string }) =>
      `${directory} must be owned by you and writable only by you`,
    summary: 'Another user could change the checkpoint directory.',
    remedy: 'Fix the permissions, or choose another directory.',
  },
  'task-checkpoint-exists': {
    kind: 'bad-input',
    message: ({ path }: { path: string }) => `the checkpoint ${path} already exists`,
    summary: 'A new run would overwrite an existing checkpoint.',
    remedy: 'Resume from it with `--restart`, or remove it.',
  },
  'task-directory-unusable': {
    kind: 'failed',
    message: ({ directory, error }: { directory: string; error: string }) =>
      `cannot store checkpoints in ${directory}: ${error}`,
    summary: 'The checkpoint directory cannot be created or accessed.',
    remedy: 'Choose another directory.',
  },
  'task-key-invalid': {
    kind: 'not-permitted',
    message: ({ path, bytes }: { path: string; bytes: number }) =>
      `the key ${path} must be ${bytes} bytes long and readable only by you`,
    summary: 'The signing key has the wrong size or permissions.',
    remedy: 'Fix the permissions, or remove the key and its checkpoints.',
  },
  'task-file-missing': {
    kind: 'bad-input',
    message: ({ usage }: { usage: string }) => `--task requires a file (usage: ${usage})`,
    summary: 'No file follows `--task`.',
    remedy: "Give the task's file after `--task`.",
  },
  'task-restart-without-directory': {
    kind: 'bad-input',
    message: () => '--restart requires a checkpoint directory',
    summary: '`--restart` was given without `--checkpoint-dir`.',
    remedy: 'Add `--checkpoint-dir DIRECTORY`.',
  },
  'invalid-checkpoint-interval': {
    kind: 'bad-input',
    message: ({ text }: { text: string }) => `invalid value ${text} for --checkpoint-every`,
    summary: 'The interval is malformed or out of range.',
    remedy: 'Give a time from 100ms to 1d, such as 10s.',
  },
  'task-bundle-failed': {
    kind: 'bad-input',
    message: ({ error }: { error: string }) => error,
    summary: "The task's source code could not be bundled.",
    remedy: "Check the task's file and its imports.",
  },
  'task-user-not-accepted': {
    kind: 'not-permitted',
    message: ({ restriction }: { restriction: string }) => restriction,
    summary: 'The target is the rootless agent of another user or primary group.',
    remedy: 'Choose another node.',
  },
} satisfies RefusalDefinitions;
