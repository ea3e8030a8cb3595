// Why a target is missed, and what would come next, by the words of its row. What was measured is said so; the rest
// is what the mechanism suggests.
import { isMissed, type Row } from './rows';

interface Shortfall {
  readonly cause: string;
  readonly nextStep: string;
}

const SHORTFALLS: Readonly<Record<string, Shortfall>> = {
  'krgrun --node n2 true': {
    cause:
      'A birth is three calls in a row and a fourth where 5 ms have passed, each a turn of both agents, and the start of a shim in between. Not profiled in this form.',
    nextStep: 'shims that wait in the guest namespace, and one message that prepares and holds.',
  },
  'gap of a small program': {
    cause:
      "CRIU's dump and restore are about half of it, as `migrate --trace` shows; the rest is six turns of the two agents, of up to 11 ms each. A profile of an agent over 60 moves is flat: no function has more than 8 %.",
    nextStep:
      'look the unit over while CRIU dumps, and send one message from source to target to home instead of answers and new questions.',
  },
  'gap of a small program, busy programs on both nodes': {
    cause:
      'As on idle nodes, and after `go` the program waits for its turn among the loops, as it does under plain CRIU.',
    nextStep: 'as there.',
  },
  'gap of a busy program, 1 GiB': {
    cause:
      "One that sleeps stands still for less than half as long. One that works needs its pages at once, and the CPU that its node's agent and `krg-pages` have just then. Not profiled.",
    nextStep: 'send what it has touched last before the freeze, which the tracker of userfaultfd knows.',
  },
  'gap of a busy program, 4 GiB': {
    cause: 'As with 1 GiB.',
    nextStep: 'as there.',
  },
  'idle agent, 3 nodes, 200 processes': {
    cause:
      'Waking up alone costs half of the target on the machine of these figures, as the Node.js beside it shows. The rest is probes and news through gRPC and TLS, and one read a second for each process.',
    nextStep:
      "no look at processes while the node's cgroup says that nobody ran; probes by UDP in a small C program, which wakes the agent for news alone.",
  },
  'a minute of 10,000 nodes in the simulator': {
    cause:
      'Each node tells its news five times a second. A profile of 1,000 nodes is flat: merging news takes a fifth, samples as much, and no function more than 8 %.',
    nextStep: 'fewer events: a node whose load has not changed tells less often.',
  },
  'gap, 16 MiB': {
    cause: 'As for a small program.',
    nextStep: 'as there.',
  },
  'longest later stall, 1024 MiB touched at random': {
    cause:
      'A missing page waits behind what is under way, and behind the turns of sender, receiver and program on two CPUs. Not profiled.',
    nextStep: 'a smaller bound for what is under way as long as faults come; a connection for faults alone.',
  },
  'standstill of checkpoint, 1 GiB': {
    cause:
      "The freeze itself is about that of a small program. On a virtual machine single writes of the program were seen to wait for up to 52 ms after a save, most likely for the host's page tables.",
    nextStep: 'measure on hardware.',
  },
  'whole transfer of 1024 MiB over one TLS socket': {
    cause:
      'The total holds some 100 ms before the first page and the tidying up after the last; the target also places every page, which the socket beside it does not.',
    nextStep: 'read ahead while CRIU restores; place pages in a second thread where there are more CPUs.',
  },
  'relayed pipe, 256 MiB through a moved cat': {
    cause:
      'JavaScript turns for every 16 KiB of TLS in the agents: 3.1 of 4.4 ns a byte, measured on a busy machine.',
    nextStep: 'a switch of frames in C beside `krg-pages`.',
  },
  '50 small processes off a node': {
    cause:
      'Both nodes share two CPUs here, and each move starts CRIU and `krg-pages` twice, with a TLS handshake for 112 KiB.',
    nextStep:
      "a CRIU that is linked once and forks; images of small units through the agents' own connection.",
  },
  'a task of 1 MB stands still': {
    cause: 'Most of it is the way over both agents, from process to process (docs/performance.md, tasks).',
    nextStep: 'a connection between the two processes, made before.',
  },
  'one of 100 MB, 1 MB of it written to': {
    cause: 'The whole state is written, signed, compared and read, each time in memory that is touched anew.',
    nextStep: "codes of the state's blocks, so that signing and comparing are one pass.",
  },
  'one of 100 MB, all of it written to': {
    cause: 'As where little is written to.',
    nextStep: 'as there.',
  },
};

/** The part of latest.md about the rows that miss their targets, as paragraphs; none where all are reached. */
export function shortfalls(rows: readonly Row[]): string[] {
  const lines = rows.filter(isMissed).map(({ what }) => {
    const shortfall = SHORTFALLS[what];
    return `- **${what}.** ${shortfall === undefined ? 'Not looked into.' : `${shortfall.cause} Next: ${shortfall.nextStep}`}`;
  });
  return lines.length === 0 ? [] : ['## What is missed, why, and what comes next', lines.join('\n')];
}
