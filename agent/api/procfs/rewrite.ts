// Texts of one node's /proc in the words of the cluster: its PIDs, the parent at home, the CPU time of all
// nodes. Start time and processor go by the reader's figures, so they are handed on beside. Pure.

/** How the cluster calls whom a process is related to. */
export interface Relations {
  readonly pid: number;
  readonly tgid: number;
  readonly ppid: number;
  readonly pgrp: number;
  readonly session: number;
  readonly ttyNr: number;
  readonly tpgid: number;
  /** In place of the kernel's letter; empty: the kernel's. */
  readonly state: string;
  /** What it used on the nodes it was on before, in ticks. */
  readonly priorCpuTicks: number;
  /** In place of the kernel's start time, which for a body is when it arrived; in ticks of the same clock. */
  readonly startTicks: number | undefined;
}

/** A stat line without its start time (field 22) and processor (39). */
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
} as const; // proc(5)
const MIDDLE_ADDRESSES = { before: 3, zeros: 5 }; // vsize, rss and its limit, then startcode to kstkeip
// behind rt_priority to cguest_time: start_data to env_end, and the exit code
const TAIL_ADDRESSES = { before: 5, zeros: 8 };

/** A line of /proc/PID/stat for the cluster. Fields behind the processor are missing in old kernels. */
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
    processor: Number(end < 0 ? text.slice(processor) : text.slice(processor, end)),
    tail: end < 0 ? '' : zeroAddressFields(text.slice(end + 1).trimEnd(), TAIL_ADDRESSES),
  };
}

// Where a program has its code and stack the kernel tells nobody who may not read its memory: in the view
// nobody, root included.
function zeroAddressFields(text: string, { before, zeros }: typeof MIDDLE_ADDRESSES): string {
  const from = endOfField(text, 0, before);
  if (from < 0) return text;
  let to = from;
  for (let remaining = zeros; remaining > 0 && to >= 0; remaining--) to = text.indexOf(' ', to + 1);
  return `${text.slice(0, from)}${' 0'.repeat(zeros)}${to < 0 ? '' : text.slice(to)}`;
}

// Where the field ends that is `count` fields behind the one that begins at `from`: the place of a blank. A
// search for blanks, because a list of all fifty fields of thousands of lines costs more than reading them.
function endOfField(text: string, from: number, count: number): number {
  let offset = from;
  for (let remaining = count; remaining > 0; remaining--) offset = text.indexOf(' ', offset + 1);
  return offset;
}

// The fields from the state to the one before the start time.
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
 * A status file for the cluster: its identities, and no numbers of PID namespaces, which are nobody's
 * business elsewhere.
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

/** Effective user and group of a status file, who own the directory of the process. */
export function ownerOf(status: string): { uid: number; gid: number } {
  return { uid: Number(UID_PATTERN.exec(status)?.[1] ?? 0), gid: Number(GID_PATTERN.exec(status)?.[1] ?? 0) };
}
