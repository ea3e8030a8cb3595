// What becomes of a task whose node is gone. Pure; agent/migration/tasks/home-task.ts does it.

/** What its home knows of a task when it has lost it. */
export interface LostTask {
  /** Bytes of output that its user has, and that it would write again. */
  readonly deliveredSinceCheckpoint: number;
  /** How often it was lost since its last state came. */
  readonly losses: number;
}

const MAX_LOSSES = 5; // then it is most likely the task that ends its nodes

/** Why it cannot begin again from its newest state; undefined: it can. Goes on after "the task". */
export function whyNotRestartable({ deliveredSinceCheckpoint, losses }: LostTask): string | undefined {
  if (losses >= MAX_LOSSES) return `was lost ${losses} times without making progress`;
  if (deliveredSinceCheckpoint === 0) return undefined;
  return 'cannot restart because it would repeat output that was already delivered. Use --checkpoint-every to allow a restart';
}
