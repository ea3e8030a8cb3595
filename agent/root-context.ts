// The parts of an agent that know each other, as types only: machine-agent.ts builds them and hands each what
// it needs.
import type { HomeTasks } from './migration/tasks/home-tasks';
import type { AgentContext } from './context';
import type { TaskHost } from './migration/tasks/task-host';

export interface RootAgentContext extends AgentContext {
  /** Tasks whose home is here, and those that run here. */
  readonly tasks: HomeTasks;
  readonly taskHost: TaskHost;
}
