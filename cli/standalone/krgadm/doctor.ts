// `krgadm doctor`: checks this machine and its path to every other node. The checks run in a helper program
// (agent/api/doctor/doctor-main.ts), because they need the agent's code but must work while it is down.
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import type { DoctorRequest, Finding } from '../../../proto/doctor-report';
import { ok, refuse, type Result } from '../../../proto/errors';
import { countFindings, findingLines, summarizeFindings } from '../../format/doctor-lines';
import { printJson, reportRefusal, type Terminal } from '../../in-agent/command';
import { isRootlessAgent, rootlessSocket, socketPath, withAgentAt } from '../connection';
import { findErrorLine } from './bootstrap';
import { NO_INSPECTOR_FLAG } from '../../../proto/inspector-signal';

const PROGRAM = join(__dirname, '../../../agent/api/doctor/doctor-main.js');
// Above the helper's own timeouts for 255 nodes that all hang. Reached only if a local file system hangs.
const HELPER_TIMEOUT_MS = 90_000;

export interface DoctorOptions {
  readonly json?: boolean;
  /** Examine the caller's rootless agent, even if the machine also has a root agent. */
  readonly user?: boolean;
}

/**
 * Prints every finding or, with `json`, one object: `{ ok, failures, warnings, checks: [{ check, level,
 * message, fix?, nodes? }] }`. Returns 1 if a check failed.
 */
export async function doctor({ json, user }: DoctorOptions, terminal: Terminal): Promise<number> {
  const result = await examine(user === true);
  if (!result.ok) return reportRefusal(result.error, terminal);
  const checks = result.value;
  const [failures, warnings] = [countFindings(checks, 'failure'), countFindings(checks, 'warning')];
  if (json === true) printJson({ ok: failures === 0, failures, warnings, checks }, terminal);
  else terminal.print(`${findingLines(checks).join('\n')}\n\n${summarizeFindings(checks)}\n`);
  return failures === 0 ? 0 : 1;
}

/**
 * Runs the checks for `krgadm init` and `join`. Prints a summary to stdout, and only the problems to stderr.
 *
 * @param user true for a new rootless agent, which the user has yet to start
 */
export async function reportProblems(user: boolean, terminal: Terminal): Promise<void> {
  const result = await examine(user);
  if (!result.ok) return void reportRefusal(result.error, terminal);
  // A new cluster cannot have a backup yet, and `krgadm init` already recommends one.
  const expected = user ? ['backup', 'agent'] : ['backup'];
  const problems = result.value.filter(({ fix, check }) => fix !== undefined && !expected.includes(check));
  terminal.print(`krgadm doctor: ${summarizeFindings(problems)}.\n`);
  for (const line of findingLines(problems)) terminal.warn(`${line}\n`);
}

async function examine(user: boolean): Promise<Result<Finding[]>> {
  const request = await withAgentAt(
    user ? rootlessSocket() : socketPath(),
    async (agent): Promise<DoctorRequest> => {
      const [nodes, config, address, authority] = await Promise.all([
        agent.nodes(),
        agent.config(),
        agent.address({}),
        agent.authority({}),
      ]);
      const { file, values = [] } = config.ok ? config.value : {};
      return {
        isRootless: user || isRootlessAgent(),
        configFile: file,
        nodeId: Number(values.find(({ key }) => key === 'node.id')?.value ?? 0),
        agent: nodes.ok ? ok(nodes.value.nodes) : nodes,
        address: address.ok ? address.value : undefined,
        authority: authority.ok ? authority.value : undefined,
      };
    },
  );
  const child = spawn(process.execPath, [NO_INSPECTOR_FLAG, PROGRAM], {
    timeout: HELPER_TIMEOUT_MS,
    killSignal: 'SIGKILL',
  });
  child.on('error', () => undefined); // A failed spawn is detected below, when stdout ends without a reply.
  child.stdin.on('error', () => undefined).end(JSON.stringify(request));
  const stderr = text(child.stderr);
  for await (const line of createInterface({ input: child.stdout })) {
    child.kill('SIGKILL'); // A pending DNS lookup would keep the helper running.
    return ok(JSON.parse(line) as Finding[]);
  }
  return refuse('doctor-failed', { error: child.killed ? 'timed out' : findErrorLine(await stderr) });
}
