// The subset of the RPCs of the agent (krgd) that krgview uses. Tests substitute test/view/fake-cluster.ts.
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
