// Decides whether a task can restart after the node that ran the task has failed. A task is a JavaScript
// program that declares its state and migrates without CRIU. The function is pure;
// agent/migration/tasks/home-task.ts acts on the result on the task's home node.

/** The home node's information about a task whose node has failed. */
export interface LostTask {
  /** Bytes of output delivered to the user since the last checkpoint. A restart would repeat this output. */
  readonly deliveredSinceCheckpoint: number;
  /** Number of times the task was lost since its last checkpoint. */
  readonly losses: number;
}

const MAX_LOSSES = 5; // by then the task itself is probably crashing its nodes

/**
 * Returns why the task cannot restart from its latest checkpoint, or undefined if it can. The text completes
 * a message that starts with "the task".
 */
export function whyNotRestartable({ deliveredSinceCheckpoint, losses }: LostTask): string | undefined {
  if (losses >= MAX_LOSSES) return `was lost ${losses} times without making progress`;
  if (deliveredSinceCheckpoint === 0) return undefined;
  return 'cannot restart because it would repeat output that was already delivered. Use --checkpoint-every to allow a restart';
}
