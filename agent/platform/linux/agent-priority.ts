// Raises the agent's CPU priority and protects its memory. krg deliberately saturates the nodes, and a
// starved agent would look dead to the other nodes. child-process.ts keeps these privileges from the agent's
// long-running children.
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Cgroups } from './cgroups';
import type { Logger } from '../daemon/log';
import { findCgroup2Mount, readCgroupPath } from './proc/proc';

const AGENT_CGROUP = 'krgd';
const HIGHEST_WEIGHT = '10000'; // cpu.weight ranges from 1 to 10000; the default is 100
const PROTECTED_BYTES = 128 << 20; // 1.5 times the agent's peak resident size
const OOM_SCORE_EXEMPT = '-1000';
const OOM_FILE = '/proc/self/oom_score_adj';
const CHRT_TIMEOUT_MS = 2000;

/** Wraps a function that starts a child process. */
type Starter = <T>(start: () => T) => T;

let runWithOriginalOomScore: Starter = (start) => start();
let originalProcsFile: string | undefined;

/**
 * Returns the cgroup.procs file of the cgroup in which the agent started, or undefined if the agent has not
 * left that cgroup.
 */
export function originalCgroupProcsFile(): string | undefined {
  return originalProcsFile;
}

/**
 * Runs `start` with the agent's original oom_score_adj, so that a child process does not inherit the
 * exemption from the OOM killer.
 */
export function withOriginalOomScore<T>(start: () => T): T {
  return runWithOriginalOomScore(start);
}

/**
 * Writes -1000 to `file`, an oom_score_adj file, which exempts the process from the OOM killer.
 *
 * @returns a wrapper that restores the original value while a function runs
 * @throws if the process lacks CAP_SYS_RESOURCE
 */
export function exemptFromOomKiller(file: string): Starter {
  const before = readFileSync(file, 'latin1').trim();
  // A service manager may already have set the exemption, which is meant only for the agent.
  const ordinary = before === OOM_SCORE_EXEMPT ? '0' : before;
  writeFileSync(file, OOM_SCORE_EXEMPT);
  return (start) => {
    writeFileSync(file, ordinary);
    try {
      return start();
    } finally {
      writeFileSync(file, OOM_SCORE_EXEMPT);
    }
  };
}

/**
 * Whether the cgroup belongs to a systemd service. The agent stays in such a cgroup: the unit file
 * (systemd/krgd.service) sets the CPU weight and memory protection, and leaving would hide the agent from
 * systemctl.
 */
export function isSystemdServiceCgroup(cgroup: string): boolean {
  return /\.service(\/|$)/.test(cgroup);
}

/**
 * Gives the agent a dedicated cgroup, real-time priority and an exemption from the OOM killer. Call once,
 * before starting any child process. A step that the system forbids is logged and skipped.
 */
export function raiseAgentPriority(log: Logger): void {
  const attempt = (feature: string, act: () => void): void => {
    try {
      act();
    } catch (error) {
      log.warn(
        { error: error instanceof Error ? error.message : String(error) },
        `the agent runs without ${feature}`,
      );
    }
  };
  attempt('a dedicated cgroup', () => {
    const mount = findCgroup2Mount();
    const currentCgroup = readCgroupPath('self') ?? '';
    originalProcsFile =
      mount === undefined || isSystemdServiceCgroup(currentCgroup)
        ? undefined
        : enterAgentCgroup(mount, join(mount, currentCgroup));
  });
  attempt('real-time priority', useRealtimePolicy);
  attempt('protection from the out-of-memory killer', () => {
    runWithOriginalOomScore = exemptFromOomKiller(OOM_FILE);
  });
}

/**
 * Moves the agent into a new top-level cgroup with the highest CPU weight and protected memory. Uses only the
 * controllers that are already enabled at `mount`, because enabling a controller there would affect every
 * process.
 *
 * @returns the cgroup.procs file of `from`, the agent's previous cgroup, or undefined if neither the cpu nor
 *   the memory controller is enabled
 */
export function enterAgentCgroup(mount: string, from: string): string | undefined {
  const controllers = readFileSync(join(mount, 'cgroup.subtree_control'), 'latin1').trim().split(' ');
  const wanted = [
    ['cpu', 'cpu.weight', HIGHEST_WEIGHT],
    ['memory', 'memory.min', String(PROTECTED_BYTES)],
  ] as const;
  const found = wanted.filter(([controller]) => controllers.includes(controller));
  if (found.length === 0) return undefined;
  const group = join(mount, AGENT_CGROUP);
  Cgroups.ensure(group);
  for (const [, file, value] of found) writeFileSync(join(group, file), value);
  Cgroups.add(group, process.pid);
  return join(from, 'cgroup.procs');
}

// A CPU weight has no effect without the cpu controller, and autogroup scheduling weighs all sessions
// equally. A real-time policy always takes precedence, and sched_rt_runtime_us still leaves part of each
// second to other processes. --reset-on-fork keeps children from inheriting the policy.
function useRealtimePolicy(): void {
  execFileSync('chrt', ['--reset-on-fork', '--rr', '--pid', '1', String(process.pid)], {
    timeout: CHRT_TIMEOUT_MS,
    stdio: ['ignore', 'ignore', 'pipe'],
  });
}
