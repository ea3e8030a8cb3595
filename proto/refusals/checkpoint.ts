// Refusals about checkpoints, restarts and fault-tolerant jobs. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const CHECKPOINT_REFUSALS = {
  'remote-node-returned': {
    kind: 'busy',
    message: ({ node }: { node: string }) => `${node} is reachable again, so the job is not restarted`,
    summary: 'The node that ran the job has returned.',
    remedy: 'Check the job with `krgps`.',
  },
  'checkpoint-missing': {
    kind: 'not-found',
    message: ({ path }: { path: string }) => `the checkpoint in ${path} no longer exists`,
    summary: 'The checkpoint was removed.',
    remedy: 'Start the program again.',
  },
  'no-image-endpoint': {
    kind: 'failed',
    message: () => 'the target node offered no endpoint for the images',
    summary: 'The target is not ready to receive the checkpoint.',
    remedy: 'Check that all nodes run the same version of krg.',
  },
  'checkpoint-foreign-files': {
    kind: 'cannot-move',
    message: () => 'the process uses the files of a node other than its home node',
    summary: "The process does not use its home node's files.",
    remedy: 'Checkpoint the ancestor that started the process.',
  },
  'checkpoint-too-large': {
    kind: 'no-room',
    message: ({ size, quota }: { size: string; quota: string }) =>
      `the checkpoint would take ${size}, and ${quota}`,
    summary: 'The checkpoint exceeds the available space or the quota.',
    remedy: 'Free some space or raise the quota.',
  },
  'checkpoint-owns-terminal': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) =>
      `the process tree owns the terminal ${path}, which a restart cannot recreate`,
    summary: 'The tree owns a pseudo-terminal.',
    remedy: 'Checkpoint the program that runs inside the terminal instead.',
  },
} satisfies RefusalDefinitions;
