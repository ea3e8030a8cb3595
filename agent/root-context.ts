// The root agent's shared services, extended with those for tasks (JavaScript programs that migrate by
// serializing their state). root-agent.ts builds the services. Types only.
import type { HomeTasks } from './migration/tasks/home-tasks';
import type { AgentContext } from './context';
import type { TaskHost } from './migration/tasks/task-host';

export interface RootAgentContext extends AgentContext {
  /** The tasks launched on this node (`tasks`), and the tasks that run on this node (`taskHost`). */
  readonly tasks: HomeTasks;
  readonly taskHost: TaskHost;
}
