// Hand-written explanations for the benchmark report, latest.md: why a target is missed, and what to try
// next. The keys are the labels of the result rows. An explanation says so when it rests on a measurement;
// the other explanations are inferred from the design.
import { isMissed, type Row } from './rows';

interface Shortfall {
  readonly cause: string;
  readonly nextStep: string;
}

const BUILD_ON_FAST_NETWORK: Shortfall = {
  cause:
    'One of these compilations takes about 200 ms of CPU time, and a remote start about 100 ms, half of it on the home node. The home node also serves every header. Two builds launched 4 and 16 of their compilations on the other node. Tried: launching the compiler instead of its driver (11.1 s against 11.2 s), and launching every program above 10 ms of CPU time (9.5 to 13.6 s in three builds, against 10.8 s on one node).',
  nextStep: 'the same remedy as for the CPU time of a warm remote start.',
};

const DOWNTIME_FROM_SANDBOX: Shortfall = {
  cause:
    "Profiled at 1 and 512 MiB on a busy machine. A source other than the home node queries the home node for locks, and its CRIU runs in a sandbox and has the images copied afterward. Two of the three nodes also share a CPU here. Kept: CRIU's `fstatfs` for each file no longer reaches the home node, which saves four round trips for this program. At 512 MiB, the downtimes for leaving home, onward and homeward went from 105, 120 and 136 ms to 99, 124 and 120 ms (medians of ten interleaved rounds), which is close to the noise. Tried and not kept: discarding the source's copy only after the resume (92, 115 and 124 ms), which also delays the streams.",
  nextStep:
    'overlap the query for locks with the preflight when a process returns home, and measure with one CPU per node.',
};

const FILE_CREATION: Shortfall = {
  cause:
    "Each file costs five requests under tar: lookup, creation, write, change of times and release. In a profile of tar that includes the lab's switch (26 %), krg-homefs took 60 %, the agents 7 % and tar 6 %; git's profile is similar. The kernel took 67 % and OpenSSL 8 %, and creating and writing the files at home took 4 %. Two prototypes were measured in three interleaved rounds on a busy machine, against 5.7 s for tar and 5.2 s for git (0.26 and 0.31 s at home). Write-behind, together with a local answer to git's second lookup of each name, gave 5.9 and 5.0 s. Also executing short requests in the server's receiving thread gave 5.4 and 5.2 s, but lets one slow file system block all requests. All differences are within the noise, and neither prototype was kept.",
  nextStep:
    'delegate a new directory to its creator, and send its files in batches. The target leaves the CPU time of about one request per file.',
};

const SHORTFALLS: Readonly<Record<string, Shortfall>> = {
  'krgrun --node n2 true': {
    cause:
      'A remote exec takes three sequential RPCs, a fourth if 5 ms have passed, and the startup of a shim. Each RPC wakes both agents. The current implementation has not been profiled.',
    nextStep:
      'keep a pool of shims in the guest namespace, and prepare and start the paused process with one RPC.',
  },
  'downtime of a small program': {
    cause:
      "CRIU's dump and restore take about half of the downtime, as `migrate --trace` shows. The rest is six exchanges between the two agents, of up to 11 ms each. An agent's profile over 60 migrations is flat: no function exceeds 8 %.",
    nextStep:
      'inspect the process tree during the dump, and forward one message from source to target to home node instead of making separate RPCs.',
  },
  'downtime of a small program, busy programs on both nodes': {
    cause:
      'The causes are the same as on idle nodes. In addition, the resumed program competes with the loops for the CPU, as it does under plain CRIU.',
    nextStep: 'the same remedy as for that case.',
  },
  'downtime of a busy program, 1 GiB': {
    cause:
      'A sleeping program has less than half the downtime. A busy program needs its pages immediately, and competes with the agent and `krg-pages` for the CPU. Not profiled.',
    nextStep: 'send the most recently touched pages, as tracked by userfaultfd, before the freeze.',
  },
  'downtime of a busy program, 4 GiB': {
    cause: 'The cause is the same as with 1 GiB.',
    nextStep: 'the same remedy as for that case.',
  },
  'idle agent, 3 nodes, 200 processes': {
    cause:
      'Timer wakeups alone cost half of the target on this machine, as the bare Node.js baseline shows. The rest is probes and gossip over gRPC and TLS, and one read per second for each process.',
    nextStep:
      "skip the process scan while the node's cgroup reports no CPU use, and send probes over UDP from a small C program that wakes the agent only for updates.",
  },
  'simulating 10,000 nodes for one minute': {
    cause:
      'Each node gossips five times per second. The profile for 1,000 nodes is flat: merging load reports and sampling take a fifth each, and no function exceeds 8 %.',
    nextStep: 'reduce the number of events by gossiping less often while the load is unchanged.',
  },
  'downtime, 16 MiB': {
    cause: 'The cause is the same as for a small program.',
    nextStep: 'the same remedy as for that case.',
  },
  'longest post-copy stall, 1024 MiB touched at random': {
    cause:
      'A faulting page queues behind data that is already in flight, and the sender, receiver and program share two CPUs. Not profiled.',
    nextStep: 'allow less data in flight while page faults occur, and use a separate connection for faults.',
  },
  'checkpoint downtime, 1 GiB': {
    cause:
      "The freeze takes about as long as for a small program. On a virtual machine, individual writes stalled for up to 52 ms after a checkpoint, most likely on the hypervisor's page tables.",
    nextStep: 'measure on hardware.',
  },
  'throughput of migrating 1024 MiB, relative to one TLS socket': {
    cause:
      'The total includes about 100 ms of setup before the first page, and cleanup after the last. The target also installs every page, which the socket baseline does not.',
    nextStep:
      'read ahead while CRIU restores; install pages in a second thread when more CPUs are available.',
  },
  'relayed pipe throughput, 256 MiB through a migrated cat': {
    cause:
      'The agents run JavaScript for every 16 KiB TLS record, which costs 3.1 of 4.4 ns per byte, measured on a busy machine.',
    nextStep: 'forward frames in a C helper similar to `krg-pages`.',
  },
  'draining 50 small processes': {
    cause:
      'Both nodes share two CPUs here, and each migration starts CRIU and `krg-pages` twice, with a TLS handshake for 112 KiB.',
    nextStep:
      "fork CRIU from a preloaded process, and send the images of small process trees over the agents' existing connection.",
  },
  'draining 50 small processes, over plain CRIU': {
    cause:
      "Profiled on a busy machine. One migration takes about 210 ms of CPU time: 62 and 65 ms in the two agents, 25 ms in CRIU, 23 ms in `krg-pages`, and the rest in other helpers. The agents' profiles are flat: refreshing the process table takes 12 ms in total, garbage collection 7 ms, and the search for traced processes 5 ms. Kept: `krg-criu-guard` skips an unrelated process with one system call, and takes 6 ms instead of 88 ms. In three interleaved rounds, a drain then took 11.9 to 13.8 s of CPU time instead of 16.8 to 18.9 s. Leftover guards had also slowed the baseline, so the earlier ratio of 1.8 was too low. Tried and not kept: eight concurrent migrations instead of four (11.9 to 14.3 s), and two refreshes fewer with a search that omits krg's helpers (11.9 to 13.5 s).",
    nextStep: 'migrate several trees with one set of RPCs, one process scan and one `krg-pages` connection.',
  },
  '200 jobs of 0.2 s, over parallel -M with ssh': {
    cause:
      'Profiled with 60 jobs on a busy machine, of which about half ran remotely. A job took 324 ms of CPU time, including 200 ms for the job itself and 19 ms for GNU parallel. The home agent used 47 ms per job, the remote agent 30 ms, and homefs 15 ms. The profiles of the agents are flat. In the home agent, reads through `krg-proc-reader` take 12 % and garbage collection 10 %. Two approaches were measured in five interleaved rounds of 50 jobs on an idle machine, against 8.5 s and 313 ms of CPU time per job. Kept: the balancer runs no preflight for a tree younger than 750 ms, which gave 8.3 s and 300 ms, and cut the home agent from 43 to 35 ms. Tried and not kept: resuming TLS sessions for the relay (8.7 s and 311 ms), which also skips the check of the certificate.',
    nextStep: 'the same remedy as for the CPU time of a warm remote start.',
  },
  'downtime at 1 MiB, over plain CRIU': {
    cause:
      "Profiled on a busy machine. During a downtime of 68 ms, the source's agent uses 31 ms of CPU time, the target's agent 12 ms, CRIU 16 ms and `krg-pages` 8 ms. Each node has one CPU, so little of that work overlaps. The source repeats the preflight, describes the tree and edits the images, and no step exceeds 3 ms. About 70 reads through `krg-proc-reader` take 4 ms. Tried and not kept, with 24 interleaved migrations each, against 77 ms: ending the target's `krg-pages` only after the resume (76 ms), and describing the tree after the dump instead of beside it (84 ms).",
    nextStep:
      'run the preflight of the frozen tree and the image edits in C, and forward one message from source to target to home node.',
  },
  'downtime at 1024 MiB, onward over leaving home': DOWNTIME_FROM_SANDBOX,
  'downtime at 1024 MiB, homeward over leaving home': DOWNTIME_FROM_SANDBOX,
  'round trips of the downtime of a small process': {
    cause:
      'Traced at 50 ms each way on a busy machine. Sending 1.1 MiB over a new TCP connection takes about seven round trips because of slow start. The vote takes one, and `Resume` half of one. Tried, in three interleaved rounds against 970 ms: sending 3 MiB of padding before the freeze, to open the congestion window, gave 343 ms, or under three round trips. The prototype was not kept, because it multiplies the traffic and lengthens the migration, and could save only about 1 ms at 0.1 ms each way. Requesting the vote before the dump gave 842 ms, but no gain onward or homeward, and was not kept either.',
    nextStep:
      "send a small process's memory over the `krg-pages` connection before the freeze, which opens the window with useful data.",
  },
  'idle agent, over an idle Node.js timer loop': {
    cause:
      "Profiled with 200 sleeping processes and two nodes: the load sample takes 42 % of the time, a third of which reads one file per process. Receiving gossip takes 15 %. Three prototypes were measured in seven interleaved rounds with three nodes on a busy machine, against 1.14 % of a CPU. Skipping the process scan altogether gave 0.94 %, load gossip every 5 s gave 1.03 %, and running all periodic tasks every 5 s gave 0.82 %. All three together gave 0.71 %, which is still several times the target. The failure detector's probes remain, and each gRPC message costs about 1 ms. None was kept, because each delays the reaction to new load.",
    nextStep: 'the same remedies as for the absolute CPU use of an idle agent.',
  },
  'CPU time of a warm remote start, both nodes': {
    cause:
      "On a busy machine the home agent used 45 ms and the remote agent 36 ms; the shim with its helpers used 10 ms, and krg-user-files and krg-confinement 5 ms. In the agents, V8's builtins and runtime take 50 %, the kernel 15 %, OpenSSL 11 % and garbage collection 5 %, and no JavaScript function exceeds 2 %. Tried, with five interleaved rounds of 20 starts each: a larger heap that keeps its bytecode saved 8 % but needed 4.5 MB more; V8's default threshold for optimization cost 4 % more; and skipping the process scan after a guest's exit saved 2 % of the remote agent's system calls and no measurable time. None was kept.",
    nextStep:
      'start programs in an existing sandbox without involving the agents, and reuse one relay connection per user.',
  },
  'make -j4 of libiberty at 0.1 ms, over distcc': BUILD_ON_FAST_NETWORK,
  'make -j4 of libiberty at 1 ms, over distcc': BUILD_ON_FAST_NETWORK,
  'make -j4 of libiberty at 10 ms, over one node': {
    cause:
      'The build stays at home: three builds launched and migrated no program, against 45 programs before placement weighed the latency. The remaining cost is the home agent, which used 6 % of a CPU during one build on a busy machine.',
    nextStep: 'skip the placement queries and the preflight while no node is near enough.',
  },
  'plain krgps, over ps -e': {
    cause:
      "The preflight behind the CANTMOVE column takes more than half of the CPU time: 29 ms with the column, 13 ms without, and 5.7 ms for `ps -e` (medians of nine interleaved rounds on a busy machine). Even a free preflight would therefore miss the target. With 50 sleeping processes, the figures were 202, 26 and 13 ms. The agent's profile was flat: 16 % for listing the descriptors of all processes, 13 % for garbage collection, 7 % for the process table and 2 % for the mount table. Kept: the cached pipes and sockets of idle processes survive a listing, and fewer checks read `/etc/passwd`. Together, these changes gave 0.92 and 0.95 of the CPU time in two series of nine rounds, and 0.98 with 50 sleeping processes, which is close to the noise. Tried and not kept: no preflight for the rows that krgps hides, which saved 19 %, but needs the caller's PID in the request, so that concurrent listings could no longer share one result. A verdict cannot be cached while its process sleeps, because the verdict also depends on other processes.",
    nextStep:
      'compute the column only on request, and list the descriptors of all processes in `krg-user-files`.',
  },
  'CPU time of tar x with 5,000 files, over home': FILE_CREATION,
  'CPU time of git clone with 5,000 files, over home': FILE_CREATION,
  'round trips of import ssl, json, asyncio on a new node': {
    cause:
      "A trace counts 256 requests: 184 lookups (42 of missing names), 13 opens, 27 reads of large files, 25 requests for listings and 7 for symbolic links. The import needs 142 existing names, so no protocol that fetches one name per request can reach the target. Kept: a small file in the reply to its open (from 511 round trips to 358), the open in the reply to its lookup (91 of 359 requests fewer), and a mark on the last entry of a listing (12 fewer). Recognizing an open costs 0.11 ms of CPU time per lookup, so lookups are sampled while no process opens files. Tried and not kept: sending files of up to 1 MiB with the open, which saved 11 requests but transfers a whole file for a program that reads only the header. Rejected without a trial: failing lookups from a list of the directory's names, which would save at most 42 requests and is wrong for case-insensitive directories.",
    nextStep:
      'the same remedy as for a node that ran the import yesterday, whose prototype also applies here.',
  },
  'round trips of import ssl, json, asyncio on a node that ran it yesterday': {
    cause:
      "A node keeps no file after its sandbox has ended, so the requests are those of a new node. Two approaches were measured at 50 ms each way on a busy machine, where the import took 26 to 29 s, or about 280 round trips (n=3). A prototype that first requests the 273 paths of an earlier run concurrently took 1.7 to 2.1 s including the import, or about 20 round trips (n=3). The prototype got its paths from strace; krg does not record them yet. With `sandbox.cache_ttl_s = 86400`, the import took 1.7 and 0.3 s after pauses of 75 s. That setting is not the default, because the node then keeps access to the user's files for a day, and cached names still expire after an hour.",
    nextStep:
      'record on the home node which paths each executable has used, and request those paths concurrently from a new sandbox.',
  },
  'round trips of a warm make of 6 files': {
    cause:
      "In a trace, the build made 48 writes, 42 requests for attributes, 12 each of lookups, creations, opens, reads, removals and closes, and 6 requests for an ACL. The assembler asks for its file's attributes after most writes. Three prototypes were measured in three interleaved rounds at 20 ms and at 0.1 ms, against 144 round trips. Write-behind left the count at 144. Also caching missing ACLs, and the attributes of directories across removals, gave 131. Also answering the requests for attributes locally after a write gave 99, but reports a wrong modification time. None was kept.",
    nextStep:
      "keep a compiler's temporary files on the remote node, and delegate new files with their times to their creator.",
  },
  'round trips of writing 2.7 MB in 4 KiB pieces': {
    cause:
      "Each of the 660 writes waits for the home node, so that no channel can reveal a write before its bytes. Two approaches reach the target, but gave wrong results and were not kept. The kernel's `FUSE_WRITEBACK_CACHE` took 5 to 11 round trips (n=3), but the kernel then trusts its own file size, and a remote `cat` missed a line that was appended at home. Write-behind in homefs, with barriers before output, packets, signals and freezes, took 1.6 round trips. In a review, a late `ENOSPC` let a shell exit with status 0 and a truncated file. The only remedy found was to kill all guests of the sandbox, and a `rename` that was already sent could still replace a good file.",
    nextStep:
      'reserve the space on the home node before a write is deferred, and make the server fail every request that follows a failed write.',
  },
  'task downtime, 1 MB': {
    cause:
      'Most of the downtime is spent relaying the state through both agents (see tasks in docs/reference/performance.md).',
    nextStep: 'open a direct connection between the two processes in advance.',
  },
  'task downtime, 100 MB with 1 MB modified': {
    cause: 'The whole state is written, signed, compared and read, each time in newly allocated memory.',
    nextStep: 'compute a MAC for each block of the state, so that signing and comparing take one pass.',
  },
  'task downtime, 100 MB fully modified': {
    cause: 'The cause is the same as for a mostly unmodified state.',
    nextStep: 'the same remedy as for that case.',
  },
};

/**
 * Returns the Markdown blocks of latest.md that explain the missed targets, or an empty array if no target is
 * missed.
 */
export function shortfalls(rows: readonly Row[]): string[] {
  const lines = rows.filter(isMissed).map(({ what }) => {
    const shortfall = SHORTFALLS[what];
    return `- **${what}.** ${shortfall === undefined ? 'Not investigated.' : `${shortfall.cause} Next: ${shortfall.nextStep}`}`;
  });
  return lines.length === 0 ? [] : ['## Missed targets: causes and next steps', lines.join('\n')];
}
