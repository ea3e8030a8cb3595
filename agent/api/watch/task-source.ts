// The tasks of an agent of a user as whoever watches the cluster is told of them.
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

/** A task as its home tells of it: it computes all the time. */
export function toWatchRow(task: Process): Process {
  return { ...task, args: [], demand: task.load ?? 0 };
}
