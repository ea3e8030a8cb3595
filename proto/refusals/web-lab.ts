// Refusals about the web interface and the lab. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const WEB_LAB_REFUSALS = {
  'lab-needs-root': {
    kind: 'not-permitted',
    message: () => 'a lab needs root privileges to create namespaces and cgroups',
    summary: 'A user other than root tried to use a lab.',
    remedy: 'Run the command as root, or try `npm run demo`, which works without privileges.',
  },
  'lab-prerequisite-missing': {
    kind: 'not-permitted',
    message: ({ missing }: { missing: string }) => `a lab cannot run here. Missing: ${missing}`,
    summary: 'The machine or container lacks a privilege or kernel feature that virtual nodes need.',
    remedy: 'Use a machine that has it, or try `npm run demo`, which works without privileges.',
  },
  'lab-invalid-name': {
    kind: 'bad-input',
    message: ({ name }: { name: string }) => `invalid lab name ${JSON.stringify(name)}`,
    summary: 'The lab name is too long or has an unsupported character.',
    remedy: 'Use up to 32 letters, digits, hyphens and underscores.',
  },
  'lab-invalid-option': {
    kind: 'bad-input',
    message: ({ option, value, expected }: { option: string; value: string; expected: string }) =>
      `invalid value "${value}" for ${option}: expected ${expected}`,
    summary: 'An option of `krglab` or of the demo has an invalid value.',
    remedy: 'Correct the value.',
  },
  'lab-invalid-node-count': {
    kind: 'bad-input',
    message: ({ nodes }: { nodes: number; max: number }) => `cannot start a lab with ${nodes} nodes`,
    advice: ({ max }: { nodes: number; max: number }) => `Choose a number from 1 to ${max}.`,
    summary: 'The number of nodes is outside the range that the cluster size allows.',
    remedy: 'Choose a number between 1 and the value of --max-nodes.',
  },
  'lab-invalid-cpu-list': {
    kind: 'bad-input',
    message: ({ list }: { list: string }) => `invalid CPU list ${JSON.stringify(list)}`,
    summary: 'The CPU list is malformed.',
    remedy: 'Write a list such as 0,1 or 0-3.',
  },
  'lab-cpu-unavailable': {
    kind: 'bad-input',
    message: ({ cpu }: { cpu: number; available: string }) => `CPU ${cpu} is not available to krglab`,
    advice: ({ available }: { cpu: number; available: string }) => `Choose from CPUs ${available}.`,
    summary: 'The CPU does not exist or is outside the affinity mask of `krglab`.',
    remedy: 'Choose from the available CPUs.',
  },
  'lab-directory-missing': {
    kind: 'bad-input',
    message: ({ option, directory }: { option: string; directory: string }) =>
      `the directory ${directory}, given with ${option}, does not exist`,
    summary: 'The path given with --root or --share is not a directory.',
    remedy: 'Check the path.',
  },
  'lab-root-required': {
    kind: 'bad-input',
    message: ({ node }: { node: string }) =>
      `--systemd needs a root file system for every node, and ${node} has none`,
    advice: ({ node }: { node: string }) => `Add an option such as --root ${node}=/srv/debian.`,
    summary: 'A node that should boot systemd has no root file system.',
    remedy: 'Add a --root option for every node.',
  },
  'lab-command-missing': {
    kind: 'bad-input',
    message: () => 'no command was given',
    summary: '`krglab exec` was called without a command.',
    remedy: 'Use `krglab exec NODE -- COMMAND`.',
  },
  'lab-heal-needs-two-nodes': {
    kind: 'bad-input',
    message: ({ node }: { node: string }) => `only one node (${node}) was given`,
    summary: '`krglab heal` was called with one node.',
    remedy: 'Name two nodes, or none to heal all partitions.',
  },
  'lab-same-node': {
    kind: 'bad-input',
    message: ({ node }: { node: string }) => `${node} cannot be partitioned from itself`,
    summary: 'Both ends of the partition are the same node.',
    remedy: 'Name two different nodes.',
  },
  'lab-cgroup2-missing': {
    kind: 'failed',
    message: () => 'cgroup v2 is not mounted on this machine',
    summary: 'The machine has no cgroup v2 mount.',
    remedy: 'Run `mount -t cgroup2 none /sys/fs/cgroup/unified`.',
  },
  'lab-not-built': {
    kind: 'failed',
    message: ({ path }: { path: string }) => `${path} is missing or cannot be executed`,
    summary: 'A program that the lab needs has not been built.',
    remedy: 'Run `npm run build`.',
  },
  'lab-agent-not-built': {
    kind: 'failed',
    message: () => 'dist/agent/main.js is missing',
    summary: 'The agent has not been built.',
    remedy: 'Run `npm run build`, or start the lab with --no-agent.',
  },
  'lab-already-running': {
    kind: 'busy',
    message: ({ name }: { name: string }) => `lab ${name} is already running`,
    advice: ({ name }: { name: string }) => `Stop it with \`krglab --name ${name} stop\`.`,
    summary: 'A lab with this name is running.',
    remedy: 'Stop the lab, or choose another name.',
  },
  'lab-not-running': {
    kind: 'not-found',
    message: ({ name }: { name: string }) => `no lab named ${name} is running`,
    advice: ({ name }: { name: string }) => `Check the name, or run \`krglab --name ${name} start\`.`,
    summary: 'No lab with this name is running.',
    remedy: 'Check the name, or start the lab.',
  },
  'lab-node-already-running': {
    kind: 'busy',
    message: ({ node }: { node: string }) => `${node} is already running`,
    summary: '`krglab boot` was called for a running node.',
    remedy: 'To reboot the node, run `krglab kill` first.',
  },
  'lab-node-down': {
    kind: 'unreachable',
    message: ({ node }: { node: string; lab: string }) => `${node} is down`,
    advice: ({ node, lab }: { node: string; lab: string }) =>
      `Start it with \`krglab --name ${lab} boot ${node}\`.`,
    summary: 'The node was killed or has powered off.',
    remedy: 'Start the node with `krglab boot`.',
  },
  'lab-node-start-failed': {
    kind: 'failed',
    message: ({ node }: { node: string; log: string }) => `${node} failed to start`,
    advice: ({ log }: { node: string; log: string }) => `Its log ends with:${log}`,
    summary: 'The init process of a node exited or did not become ready.',
    remedy: 'Read the log lines in the message.',
  },
  'lab-agent-not-ready': {
    kind: 'failed',
    message: ({ node, seconds }: { node: string; seconds: number; log: string }) =>
      `the agent on ${node} is not ready after ${seconds} s`,
    advice: ({ log }: { node: string; seconds: number; log: string }) => `Its log ends with:${log}`,
    summary: 'An agent did not become ready in time.',
    remedy: 'Read the log lines in the message.',
  },
  'lab-peers-missing': {
    kind: 'failed',
    message: ({ node, peers, seconds }: { node: string; peers: string; seconds: number; log: string }) =>
      `the agent on ${node} has no contact with ${peers} after ${seconds} s`,
    advice: ({ log }: { node: string; peers: string; seconds: number; log: string }) =>
      `Its log ends with:${log}`,
    summary: 'An agent did not reach all other running nodes in time.',
    remedy: 'Read the log lines in the message.',
  },
  'lab-network-lost': {
    kind: 'failed',
    message: ({ name }: { name: string }) => `the process that holds the network of lab ${name} has exited`,
    summary: 'The network namespace that connects the nodes no longer exists.',
    remedy: 'Stop the lab and start it again.',
  },
  'lab-network-setup-failed': {
    kind: 'failed',
    message: ({ commands, error }: { commands: string; error: string }) =>
      `cannot configure the lab network: "${commands}" failed: ${error}`,
    summary: 'An `ip` command failed in the lab network.',
    remedy: 'Check that iproute2 is installed and that the kernel supports veth and bridge devices.',
  },
  'lab-processes-remain': {
    kind: 'failed',
    message: ({ owner }: { owner: string; cgroup: string }) =>
      `some processes of ${owner} did not exit after SIGKILL`,
    advice: ({ cgroup }: { owner: string; cgroup: string }) =>
      `Look in ${cgroup} for processes in uninterruptible sleep, then try again.`,
    summary: 'Processes of a lab or node were still present after being killed.',
    remedy: 'Look in the cgroup for processes in uninterruptible sleep, then try again.',
  },
  'demo-invalid-arguments': {
    kind: 'bad-input',
    message: () => 'invalid arguments',
    summary: 'The demo was given an unknown or incomplete argument.',
    remedy: 'The only option is --seconds S, the CPU time of one loop.',
  },
  'demo-calibration-failed': {
    kind: 'failed',
    message: () => 'cannot calibrate the demo: the awk loop uses no measurable CPU time',
    summary: 'The installed awk finishes the busy loop instantly.',
    remedy: 'Install another awk, such as mawk or gawk.',
  },
  'demo-agent-failed': {
    kind: 'failed',
    message: ({ node, log }: { node: string; log: string }) =>
      `the rootless agent of ${node} did not become ready. Its log ends with:\n${log}`,
    summary: 'An agent of the demo exited, or did not reach the other agents on loopback.',
    remedy: 'Fix the cause in the log, then run the demo again.',
  },
  'demo-timed-out': {
    kind: 'failed',
    message: ({ seconds }: { seconds: number }) => `the loops have not finished after ${seconds} s`,
    summary: 'The loops of the demo ran far longer than expected.',
    remedy: 'Run the demo again when the machine is less busy.',
  },
  'demo-shell-failed': {
    kind: 'failed',
    message: ({ stderr }: { stderr: string }) =>
      `the shell on the first node exited before all loops had finished: ${stderr}`,
    summary: 'The shell that starts the loops of the demo exited early.',
    remedy: 'Check the error output in the message, then run the demo again.',
  },
  'demo-loop-failed': {
    kind: 'failed',
    message: () => 'a loop exited with an error or wrote incorrect output',
    summary: 'A loop of the demo did not produce the expected result.',
    remedy: 'See the table above, and report this as a bug.',
  },
} satisfies RefusalDefinitions;
