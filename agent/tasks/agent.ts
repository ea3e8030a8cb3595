// The parts of an agent that know each other, as types only: machine-agent.ts builds them and hands each what
// it needs.
import type { HomeTasks } from './home-tasks';
import type { AgentContext } from '../units/machine';
import type { TaskHost } from './task-host';

export interface RootAgentContext extends AgentContext {
  /** Tasks whose home is here, and those that run here. */
  readonly tasks: HomeTasks;
  readonly taskHost: TaskHost;
}
