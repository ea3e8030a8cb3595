// What the page needs of the agent.
import type { LocalAgent } from '../cli/in-agent/agent-client';

export type ViewAgent = Pick<
  LocalAgent,
  | 'control'
  | 'balance'
  | 'capabilities'
  | 'destinations'
  | 'drain'
  | 'listProcesses'
  | 'log'
  | 'migrate'
  | 'history'
  | 'watch'
  | 'why'
>;
