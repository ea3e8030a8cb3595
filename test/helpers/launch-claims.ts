// Builds the messages of a launch specification, for tests that take the place of krgrun or of the agent.
import {
  toBits64,
  type LaunchClaims__Output,
  type ProgramState__Output,
} from '../../agent/platform/wire/control';

export const NO_BITS = toBits64(0n);

/** Returns the state of an ordinary program in /. */
export function programState(changes: Partial<ProgramState__Output>): ProgramState__Output {
  return {
    ...{ args: ['sh'], environment: [], directories: ['/'], umask: 0o22, timers: [], descriptors: [] },
    ...{ ignoredSignals: NO_BITS, blockedSignals: NO_BITS },
    ...{ parentDeathSignal: 0, isSubreaper: false, personality: 0, speculation: [] },
    ...changes,
  };
}

/** Returns what an ordinary krgrun claims. */
export function launchClaims(changes: Partial<LaunchClaims__Output> = {}): LaunchClaims__Output {
  return {
    program: programState({}),
    resources: { limits: [], nice: 0, policy: 0, priority: 0, oomScoreAdj: 0 },
    role: 'LEADS_NOTHING',
    ...{ isBackground: false, hasFilter: false, securebits: 0 },
    ...changes,
  };
}
