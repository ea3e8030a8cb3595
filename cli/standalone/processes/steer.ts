// Sends signals and changes nice values across the cluster for top and htop running under krgtop. The preload
// library (native/commands/preload/steer.c) forwards those system calls as one request per line, and this module
// answers each request with an errno.
import { constants } from 'node:os';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { requestControl, succeeded, type ControlAction } from '../../in-agent/process-control';
import type { LocalAgent } from '../../in-agent/agent-client';
import { withAgent } from '../connection';
import type { Terminal } from '../../in-agent/command';

const { EHOSTUNREACH, EINVAL } = constants.errno;
const REQUEST_PATTERN = /^(?<act>kill|renice) (?<pid>\d{1,10}) (?<value>-?\d{1,3})$/;

/** Parses `kill PID SIGNAL` or `renice PID PRIORITY`. Returns undefined for any other line. */
export function parseRequest(line: string): ControlAction | undefined {
  const { act, pid, value } = REQUEST_PATTERN.exec(line)?.groups ?? {};
  if (act === undefined) return undefined;
  return {
    action: act as ControlAction['action'],
    value: Number(value),
    targets: [{ kind: 'process', id: Number(pid) }],
  };
}

/** Answers requests until the input ends. */
export function steer(requests: Readable, terminal: Terminal): Promise<number> {
  return withAgent(async (agent) => {
    for await (const line of createInterface({ input: requests }))
      terminal.print(`${await handleRequest(agent, line, terminal)}\n`);
    return 0;
  });
}

/**
 * Performs one request and returns the errno that the system call would have set, or 0 on success. Returns
 * EHOSTUNREACH if the request failed without an errno, for example because the local agent did not respond.
 */
async function handleRequest(agent: LocalAgent, line: string, terminal: Terminal): Promise<number> {
  const request = parseRequest(line);
  if (request === undefined) return EINVAL;
  const results = await requestControl(agent, request, terminal);
  const [result] = typeof results === 'number' ? [] : results;
  if (result === undefined) return EHOSTUNREACH;
  if (succeeded(result)) return 0;
  return result.errno === 0 ? EHOSTUNREACH : result.errno;
}
