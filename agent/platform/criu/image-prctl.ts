// Carries the settings of prctl(2) that CRIU drops: the timer slack and the mitigations of speculation of each
// thread, and PR_SET_MDWE and PR_SET_MEMORY_MERGE of each process. /proc shows the first two, and krg-skip.so
// asks each process for the others during the dump (native/migration/preload/hidden-state.c). The settings travel as an
// additional image, a list of calls that krg-ctty.so repeats (native/migration/preload/prctl-settings.c).
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { attempt, readStatusText } from '../linux/proc/proc';
import { readProcFile } from '../linux/proc/read-text';
import { readImage } from './image-format';

/** The file in the image directory to which krg-skip.so appends a `struct answers` for each thread it asks. */
export const ANSWERS_FILE = 'krg-answers.img';
const ANSWER_BYTES = 16;
const CALLS_FILE = 'krg-prctl.img';

const PR_SET = { timerSlack: 29, speculation: 53, mdwe: 65, memoryMerge: 67 } as const;
const DEFAULT_TIMER_SLACK_NS = 50_000n;
// In the order of PR_SPEC_STORE_BYPASS and PR_SPEC_INDIRECT_BRANCH. The other values in /proc/PID/status describe
// a thread without the mitigation, or a setting of the whole machine.
const MITIGATIONS = [
  /^Speculation_Store_Bypass:\tthread (force )?mitigated$/m,
  /^SpeculationIndirectBranch:\tconditional (force )?disabled$/m,
] as const;
const PR_SPEC = { disable: 4, forceDisable: 8 } as const;

/** The results of the system calls that a thread made during the dump. An error is a negative errno. */
export interface Answers {
  readonly mdwe: number;
  readonly memoryMerge: number;
  /** The result of the check for Landlock (native/migration/tracing/outsider.h), or 0 if the worker had no outsider. */
  readonly outsiderAccess: number;
}

/** A call of prctl(2). `tid` is the thread's ID in the images. */
export type PrctlCall = readonly [tid: number, option: number, first: number | bigint, second: number];

/**
 * Returns the answers of a finished dump by the thread ID in the images, and removes their file. Keeps only the
 * answers of `threads`, because a user's CRIU can invent a million IDs that collide in a Map.
 */
export function takeAnswers(directory: string, threads: { has(tid: number): boolean }): Map<number, Answers> {
  const file = join(directory, ANSWERS_FILE);
  const bytes = existsSync(file) ? readImage(file) : Buffer.alloc(0);
  rmSync(file, { force: true });
  const answers = new Map<number, Answers>();
  for (let at = 0; at + ANSWER_BYTES <= bytes.length; at += ANSWER_BYTES)
    if (threads.has(bytes.readInt32LE(at)))
      answers.set(bytes.readInt32LE(at), {
        mdwe: bytes.readInt32LE(at + 4),
        memoryMerge: bytes.readInt32LE(at + 8),
        outsiderAccess: bytes.readInt32LE(at + 12),
      });
  return answers;
}

/** Returns whether the dump has this thread, and the thread's process is not a zombie. */
export function isDumpedAlive(directory: string, pid: number, tid: number): boolean {
  return existsSync(join(directory, `mm-${pid}.img`)) && existsSync(join(directory, `core-${tid}.img`));
}

/** Returns the calls that restore a frozen thread's settings. `tid` is the thread's ID in the images. */
export function readThreadCalls(outerTid: number, tid: number): PrctlCall[] {
  const status = readStatusText(outerTid) ?? '';
  const calls = MITIGATIONS.flatMap((pattern, feature): PrctlCall[] => {
    const match = pattern.exec(status);
    const control = match?.[1] === undefined ? PR_SPEC.disable : PR_SPEC.forceDisable;
    return match === null ? [] : [[tid, PR_SET.speculation, feature, control]];
  });
  // The kernel sets the slack of a real-time thread to 0.
  const slackNs = attempt(() => BigInt(readProcFile(`/proc/${outerTid}/timerslack_ns`))) ?? 0n;
  if (slackNs !== 0n && slackNs !== DEFAULT_TIMER_SLACK_NS) calls.push([tid, PR_SET.timerSlack, slackNs, 0]);
  return calls;
}

/** Adds the list of calls to the images, unless all settings have their defaults. */
export function writePrctlCalls(
  directory: string,
  threadCalls: readonly PrctlCall[],
  answers: ReadonlyMap<number, Answers>,
): void {
  const calls = [...threadCalls];
  for (const [pid, { mdwe, memoryMerge }] of answers) {
    if (mdwe > 0) calls.push([pid, PR_SET.mdwe, mdwe, 0]);
    if (memoryMerge > 0) calls.push([pid, PR_SET.memoryMerge, 1, 0]);
  }
  if (calls.length > 0)
    writeFileSync(join(directory, CALLS_FILE), BigUint64Array.from(calls.flat().map(BigInt)));
}
