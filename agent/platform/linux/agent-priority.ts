// The agent's own precedence on its node, which krg saturates on purpose: an agent that starves looks dead to
// the others. child-process.ts starts programs without it.
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Cgroups } from './cgroups';
import type { Logger } from '../daemon/log';
import { findCgroup2Mount, readCgroupPath } from './proc/proc';

const AGENT_CGROUP = 'krgd';
const HIGHEST_WEIGHT = '10000'; // of 1 to 10000; everybody else has 100
const PROTECTED_BYTES = 128 << 20; // what it has resident at most, and half as much again
const OOM_SCORE_EXEMPT = '-1000';
const OOM_FILE = '/proc/self/oom_score_adj';
const CHRT_TIMEOUT_MS = 2000;

/** Runs what begins a process. */
type Starter = <T>(start: () => T) => T;

let runWithOriginalOomScore: Starter = (start) => start();
let originalProcsFile: string | undefined;

/** cgroup.procs of where the agent was started; undefined while it is still there. */
export function originalCgroupProcsFile(): string | undefined {
  return originalProcsFile;
}

/**
 * Runs `start`, which begins a process, while the agent is as likely to be killed for want of memory as it
 * was when it started.
 */
export function withOriginalOomScore<T>(start: () => T): T {
  return runWithOriginalOomScore(start);
}

/**
 * Makes `file`, an oom_score_adj, say that it is never killed, and returns what runs something as it was
 * before. Throws when that is not allowed (CAP_SYS_RESOURCE).
 */
export function exemptFromOomKiller(file: string): Starter {
  const before = readFileSync(file, 'latin1').trim();
  // a service manager may have given it to the agent alone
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
 * Whether systemd looks after this cgroup: a service's weight and protection are its unit's
 * (systemd/krgd.service), and leaving it would hide the agent from systemctl.
 */
export function isSystemdServiceCgroup(cgroup: string): boolean {
  return /\.service(\/|$)/.test(cgroup);
}

/**
 * To be called once, before anything is started. What the machine does not allow is logged and done without.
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
 * Makes the agent's group beside all others and enters it, where the hierarchy at `mount` hands out CPU or
 * memory; returns the cgroup.procs of `from`, where it was, or undefined when there is nothing to gain. Which
 * controllers are handed out is not ours to change: it would concern every process.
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

// A weight does nothing without the cpu controller, and autogroup weighs each session alike. A real-time
// policy comes first, leaves others a part of each second (sched_rt_runtime_us), and is not inherited.
function useRealtimePolicy(): void {
  execFileSync('chrt', ['--reset-on-fork', '--rr', '--pid', '1', String(process.pid)], {
    timeout: CHRT_TIMEOUT_MS,
    stdio: ['ignore', 'ignore', 'pipe'],
  });
}
