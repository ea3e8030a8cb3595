// Provides a rootless agent's tasks (JavaScript programs that migrate without CRIU) to the cluster watch
// (node-watch.ts).
import type { ActiveMigration, Process } from '../../../proto';
import type { HomeTasks } from '../../migration/tasks/home-tasks';
import type { ProcessSource } from './node-watch';

const SECOND_MS = 1000;

export class TaskProcessSource implements ProcessSource {
  constructor(private readonly tasks: Pick<HomeTasks, 'list'>) {}

  get samples(): number {
    return Math.floor(performance.now() / SECOND_MS);
  }

  activeMigrations(): ActiveMigration[] {
    return [];
  }

  scan(): { processes: Process[]; idle: number } {
    return { processes: this.tasks.list([]).map(toWatchRow), idle: 0 };
  }
}

/**
 * Converts a task's row from its home node for the watch stream. A task is assumed to compute all the time,
 * so its CPU demand equals its load.
 */
export function toWatchRow(task: Process): Process {
  return { ...task, args: [], demand: task.load ?? 0 };
}
