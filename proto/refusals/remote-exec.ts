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
} satisfies RefusalDefinitions;
