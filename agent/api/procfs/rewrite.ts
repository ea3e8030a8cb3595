// Rewrites one node's /proc/PID/stat and /proc/PID/status for the cluster-wide /proc: cluster-wide PIDs, the
// parent on the home node, and the CPU time used on all nodes. The start time and the processor number must
// still be converted to the cluster-wide clock and CPU numbering, so those two fields are passed on
// separately. Pure functions.

/** The cluster-wide values that replace the kernel's values for one process or thread. */
export interface Relations {
  readonly pid: number;
  readonly tgid: number;
  readonly ppid: number;
  readonly pgrp: number;
  readonly session: number;
  readonly ttyNr: number;
  readonly tpgid: number;
  /** Replaces the kernel's state letter, unless empty. */
  readonly state: string;
  /** CPU time used on earlier nodes, in clock ticks. */
  readonly priorCpuTicks: number;
  /**
   * Replaces the kernel's start time, which for a migrated process is the time of its arrival. In ticks since
   * this node's boot.
   */
  readonly startTicks: number | undefined;
}

/** A stat line split around its start time (field 22) and processor (field 39). */
export interface SplitStat {
  readonly head: string;
  readonly startTicks: number;
  readonly middle: string;
  readonly processor: number;
  readonly tail: string;
}

const FIELD = {
  state: 3,
  ppid: 4,
  pgrp: 5,
  session: 6,
  ttyNr: 7,
  tpgid: 8,
  userTicks: 14,
  startTicks: 22,
  processor: 39,
} as const; // field numbers from proc(5)
const MIDDLE_ADDRESSES = { before: 3, zeros: 5 }; // keep vsize, rss and rsslim; zero startcode to kstkeip
// Keep rt_priority to cguest_time; zero start_data to env_end, and the exit code.
const TAIL_ADDRESSES = { before: 5, zeros: 8 };

/** Rewrites and splits a line of /proc/PID/stat. */
export function splitStat(text: string, relations: Relations): SplitStat {
  const commEnd = text.lastIndexOf(')');
  const start = endOfField(text, commEnd + 1, FIELD.startTicks - FIELD.state) + 1;
  const middle = text.indexOf(' ', start) + 1;
  const processor = endOfField(text, middle, FIELD.processor - FIELD.startTicks - 1) + 1;
  const end = text.indexOf(' ', processor);
  return {
    head: `${relations.pid} ${text.slice(text.indexOf('('), commEnd + 1)} ${rewriteStatHead(text.slice(commEnd + 2, start - 1), relations)}`,
    startTicks: relations.startTicks ?? Number(text.slice(start, middle - 1)),
    middle: zeroAddressFields(text.slice(middle, processor - 1), MIDDLE_ADDRESSES),
    processor: Number(text.slice(processor, end)),
    tail: zeroAddressFields(text.slice(end + 1).trimEnd(), TAIL_ADDRESSES),
  };
}

// Replaces `zeros` fields with 0, after skipping `before` fields. The kernel hides a process's code and stack
// addresses from readers who may not read its memory. The cluster-wide /proc hides the addresses from
// everyone, including root.
function zeroAddressFields(text: string, { before, zeros }: typeof MIDDLE_ADDRESSES): string {
  const from = endOfField(text, 0, before);
  if (from < 0) return text;
  let to = from;
  for (let remaining = zeros; remaining > 0 && to >= 0; remaining--) to = text.indexOf(' ', to + 1);
  return `${text.slice(0, from)}${' 0'.repeat(zeros)}${to < 0 ? '' : text.slice(to)}`;
}

// Returns the index of the `count`th space after `from`, which is the end of a field. Searching for spaces
// avoids splitting thousands of lines into fifty fields each, which would cost more than reading the lines.
function endOfField(text: string, from: number, count: number): number {
  let offset = from;
  for (let remaining = count; remaining > 0; remaining--) offset = text.indexOf(' ', offset + 1);
  return offset;
}

// Rewrites the fields from the state (3) to the field before the start time (21).
function rewriteStatHead(text: string, relations: Relations): string {
  const fields = text.split(' ');
  const setField = (field: number, value: number | string): void => {
    fields[field - FIELD.state] = String(value);
  };
  if (relations.state !== '') setField(FIELD.state, relations.state);
  setField(FIELD.ppid, relations.ppid);
  setField(FIELD.pgrp, relations.pgrp);
  setField(FIELD.session, relations.session);
  setField(FIELD.ttyNr, relations.ttyNr);
  setField(FIELD.tpgid, relations.tpgid);
  if (relations.priorCpuTicks > 0)
    setField(FIELD.userTicks, Number(fields[FIELD.userTicks - FIELD.state]) + relations.priorCpuTicks);
  return fields.join(' ');
}

/**
 * Rewrites a status file with cluster-wide IDs. The NS* lines keep a single value, because the IDs in this
 * node's PID namespaces mean nothing on other nodes.
 */
export function rewriteStatus(text: string, relations: Relations): string {
  const lines: Readonly<Record<string, string>> = {
    Tgid: String(relations.tgid),
    Pid: String(relations.pid),
    PPid: String(relations.ppid),
    NStgid: String(relations.tgid),
    NSpid: String(relations.pid),
    NSpgid: String(relations.pgrp),
    NSsid: String(relations.session),
  };
  return text.replace(
    /^(Tgid|Pid|PPid|NStgid|NSpid|NSpgid|NSsid|State):\t(.*)$/gm,
    (line: string, name: string, value: string) => {
      if (name === 'State' && relations.state === '') return line;
      if (name === 'State')
        return relations.state === 'R'
          ? 'State:\tR (running)'
          : `State:\t${relations.state}${value.slice(1)}`;
      return `${name}:\t${lines[name] ?? value}`;
    },
  );
}

const UID_PATTERN = /^Uid:\t\d+\t(\d+)/m;
const GID_PATTERN = /^Gid:\t\d+\t(\d+)/m;

/** Extracts the effective UID and GID from a status file. These IDs own the directory /proc/PID. */
export function ownerOf(status: string): { uid: number; gid: number } {
  return { uid: Number(UID_PATTERN.exec(status)?.[1] ?? 0), gid: Number(GID_PATTERN.exec(status)?.[1] ?? 0) };
}
