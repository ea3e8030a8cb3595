// Refusals about command-line usage and configuration. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const USAGE_REFUSALS = {
  'unknown-capability-set': {
    kind: 'bad-input',
    message: ({ name }: { name: string }) => `there is no capability set named ${name}`,
    summary: 'The capability set does not exist.',
    remedy: 'See `krgcapset --help`.',
  },
  'invalid-pid': {
    kind: 'bad-input',
    message: ({ value }: { value: string }) => `invalid PID ${value}`,
    summary: 'The argument is not a PID.',
    remedy: 'Use a number such as 65601.',
  },
  'invalid-signal': {
    kind: 'bad-input',
    message: ({ value }: { value: string }) => `invalid signal ${value}`,
    summary: 'The argument is not the name or number of a signal.',
    remedy: 'Use a name or number from `krgkill -l`, such as TERM or 15.',
  },
  'invalid-priority': {
    kind: 'bad-input',
    message: ({ value }: { value: string }) => `invalid priority ${value}`,
    summary: 'The argument is not a nice value.',
    remedy: 'Use a number from -20 to 19.',
  },
  'invalid-user': {
    kind: 'bad-input',
    message: ({ value }: { value: string }) => `there is no user ${value}`,
    summary: 'This node has no user with that name.',
    remedy: 'Use an existing user name or a UID.',
  },
  'invalid-pattern': {
    kind: 'bad-input',
    message: ({ value }: { value: string }) => `invalid regular expression ${value}`,
    summary: 'The pattern is not an extended regular expression.',
    remedy: 'Escape special characters with a backslash.',
  },
  'pattern-too-long': {
    kind: 'bad-input',
    message: ({ value }: { value: string }) =>
      `pattern ${value} cannot match, because process names have at most 15 characters`,
    summary: 'The pattern is longer than any process name.',
    remedy: 'Use --full to match command lines.',
  },
  'invalid-process-age': {
    kind: 'bad-input',
    message: ({ value }: { value: string }) => `invalid value ${value} for --older`,
    summary: 'The value of `krgpkill --older` is not a number.',
    remedy: 'Use a whole number of seconds.',
  },
  'missing-match-criteria': {
    kind: 'bad-input',
    message: () => 'no matching criteria specified',
    summary: '`krgpkill` was not told which processes to signal.',
    remedy: 'Specify a pattern, or one of -u, -P, -n and -o.',
  },
  'missing-process-argument': {
    kind: 'bad-input',
    message: () => 'no process specified',
    summary: 'The command needs a process or a process group.',
    remedy: 'Specify a PID such as 65601, or see --help for process groups.',
  },
  'signal-to-all-processes': {
    kind: 'bad-input',
    message: () => '-1 would signal every process on every node',
    summary: '`krgkill` does not accept the PID -1.',
    remedy: 'List the processes to signal.',
  },
  'unknown-column': {
    kind: 'bad-input',
    message: ({ usage, key }: { usage: string; key: string; validKeys: string }) => `unknown ${usage} ${key}`,
    advice: ({ validKeys }: { usage: string; key: string; validKeys: string }) =>
      `Use ${validKeys}, or a name from \`ps L\`.`,
    summary: '`krgps` has no column with that name.',
    remedy: 'Use a name from `krgps --help` or `ps L`.',
  },
  'ps-failed': {
    kind: 'failed',
    message: ({ error }: { error: string }) => `could not run ps: ${error}`,
    summary: '`krgps` could not run ps.',
    remedy: 'Check that procps is installed and that krgd is running.',
  },
  'ps-rejected-arguments': {
    kind: 'bad-input',
    message: ({ error }: { error: string }) => `${error}`,
    summary: 'ps rejected the arguments that `krgps` passed on.',
    remedy: 'See `krgps --help` and `man ps`.',
  },
  'unrecognized-option': {
    kind: 'bad-input',
    message: ({ option }: { option: string; command: string }) => `unrecognized option ${option}`,
    advice: ({ command }: { option: string; command: string }) => `See \`${command} --help\`.`,
    summary: 'The command has no such option.',
    remedy: 'Run the command with --help.',
  },
  'ambiguous-option': {
    kind: 'bad-input',
    message: ({ option, candidates }: { option: string; candidates: string }) =>
      `option ${option} is ambiguous: it could be ${candidates}`,
    summary: 'The abbreviation matches several options.',
    remedy: 'Use the full name.',
  },
  'option-takes-no-value': {
    kind: 'bad-input',
    message: ({ option }: { option: string }) => `${option} takes no value`,
    summary: 'A value was given to an option that takes none.',
    remedy: 'Remove the value.',
  },
  'option-needs-value': {
    kind: 'bad-input',
    message: ({ option }: { option: string; example: string }) => `${option} needs a value`,
    advice: ({ example }: { option: string; example: string }) => `For example: ${example}.`,
    summary: 'The value of an option is missing.',
    remedy: 'Add the value.',
  },
  'exclusive-options': {
    kind: 'bad-input',
    message: ({ options }: { options: string }) => `${options} are mutually exclusive`,
    summary: 'The options cannot be combined.',
    remedy: 'Use only one of them.',
  },
  'repeated-pid-option': {
    kind: 'bad-input',
    message: () => '-k (or --pid) was specified twice',
    summary: '`krgcapset` acts on a single process.',
    remedy: 'Specify one process.',
  },
  'show-with-changes': {
    kind: 'bad-input',
    message: () => '--show cannot be combined with changes',
    summary: '`krgcapset` either shows or changes capabilities.',
    remedy: 'Change the sets first, then show them with a second command.',
  },
  'unrecognized-capability': {
    kind: 'bad-input',
    message: ({ name }: { name: string; supported: string }) => `Unrecognized capability: ${name}`,
    advice: ({ supported }: { name: string; supported: string }) =>
      `Authorized capability names are: ${supported}.`,
    summary: 'The capability does not exist.',
    remedy: 'Use a name from `krgcapset --help`.',
  },
  'invalid-capability-mask': {
    kind: 'bad-input',
    message: ({ value }: { value: string }) => `${value} is not a number`,
    summary: 'The capability mask is malformed.',
    remedy: 'Use 07 (octal), 0x7, 7, or capability names.',
  },
  'capability-mask-too-large': {
    kind: 'bad-input',
    message: ({ value, maximum }: { value: string; maximum: string }) =>
      `capability mask ${value} exceeds the maximum of ${maximum}`,
    summary: 'The mask has bits that belong to no capability.',
    remedy: 'Use a smaller mask, or capability names.',
  },
  'capability-sets-not-nested': {
    kind: 'failed',
    message: ({ capabilities, inner, outer }: { capabilities: string; inner: string; outer: string }) =>
      `${capabilities} would be in the ${inner} set but not in the ${outer} set`,
    summary: 'One capability set must be a subset of another.',
    remedy: 'Change both sets in the same command.',
  },
  'capability-sets-missing': {
    kind: 'failed',
    message: () => 'the reply of the agent contains no capability sets',
    summary: 'The agent sent an incomplete reply.',
    remedy: 'Check that krgcapset and krgd have the same version.',
  },
  'invalid-account-name': {
    kind: 'bad-input',
    message: ({ accountType, value }: { accountType: string; value: string }) =>
      `invalid ${accountType} name ${value}`,
    summary: 'The value of --user or --group is not a valid name.',
    remedy: 'Check the spelling.',
  },
  'malformed-scheduler-setting': {
    kind: 'bad-input',
    message: ({ value }: { value: string }) => `invalid setting ${value}`,
    summary: 'The setting has no name or no value.',
    remedy: 'Use NAME=VALUE, such as policy=mosix.',
  },
  'invalid-migration-mode': {
    kind: 'bad-input',
    message: ({ value }: { value: string }) => `invalid migration mode "${value}"`,
    summary: 'The migration mode does not exist.',
    remedy: 'Use auto, copy, postcopy or precopy.',
  },
  'invalid-drain-deadline': {
    kind: 'bad-input',
    message: ({ text }: { text: string }) => `invalid deadline ${JSON.stringify(text)}`,
    summary: 'The deadline of a drain is not a duration from one second to one hour.',
    remedy: 'Give a duration from 1s to 1h, such as `--deadline 30s`.',
  },
  'invalid-cluster-size': {
    kind: 'bad-input',
    message: ({ value }: { value: string }) => `invalid value ${value} for --max-nodes`,
    summary: 'krg does not support that cluster size.',
    remedy: 'Use 63, 127 or 255.',
  },
  'missing-node-argument': {
    kind: 'bad-input',
    message: () => 'no node specified',
    summary: 'The node argument is empty.',
    remedy: 'Use a node ID such as 2, or a node name.',
  },
  'invalid-node-list': {
    kind: 'bad-input',
    message: ({ value }: { value: string }) => `invalid node list ${value}`,
    summary: 'The node list has an empty item.',
    remedy: 'Use IDs, ranges or names, such as 1,3-5.',
  },
  'node-list-too-long': {
    kind: 'bad-input',
    message: ({ length }: { length: number }) => `a node list of ${length} characters is too long`,
    summary: 'The node list exceeds the length limit.',
    remedy: 'Use ranges such as 1-5.',
  },
  'reversed-node-range': {
    kind: 'bad-input',
    message: ({ first, last }: { first: number; last: number }) => `invalid node range ${first}-${last}`,
    advice: ({ first, last }: { first: number; last: number }) => `Use ${last}-${first}.`,
    summary: 'The range ends before it starts.',
    remedy: 'Put the lower ID first.',
  },
  'node-id-out-of-range': {
    kind: 'bad-input',
    message: ({ id }: { id: number; min: number; max: number }) => `node ID ${id} is out of range`,
    advice: ({ min, max }: { id: number; min: number; max: number }) => `Use an ID from ${min} to ${max}.`,
    summary: 'No cluster can have a node with that ID.',
    remedy: 'Use an ID from `krgadm nodes`.',
  },
  'unknown-node-id': {
    kind: 'not-found',
    message: ({ id }: { id: number; known: string }) => `there is no node with ID ${id}`,
    advice: ({ known }: { id: number; known: string }) => `Known nodes: ${known}.`,
    summary: 'The cluster has no node with that ID.',
    remedy: 'List the nodes with `krgadm nodes`.',
  },
  'unknown-node-name': {
    kind: 'not-found',
    message: ({ name }: { name: string; known: string }) => `there is no node named ${name}`,
    advice: ({ known }: { name: string; known: string }) => `Known nodes: ${known}.`,
    summary: 'The cluster has no node with that name.',
    remedy: 'List the nodes with `krgadm nodes`.',
  },
  'ambiguous-node-name': {
    kind: 'bad-input',
    message: ({ first, second, name }: { first: number; second: number; name: string }) =>
      `nodes ${first} and ${second} are both named ${name}`,
    summary: 'Two nodes have the same name.',
    remedy: 'Use the node ID instead.',
  },
  'unknown-node-argument': {
    kind: 'bad-input',
    message: ({ node }: { node: string }) => `there is no node ${node}`,
    summary: 'An argument names a node that is not in the cluster.',
    remedy: 'List the nodes with `krgadm nodes`.',
  },
  'ambiguous-port-argument': {
    kind: 'bad-input',
    message: ({ number, name }: { number: string; name: string }) =>
      `-p ${number} ${name} can mean a port and the node ${name}, or the node ${number} and the command ${name}`,
    summary: 'The option `-p` of krgsh precedes a node ID and the name of a node that is not trusted.',
    remedy: 'Omit the port, or select the node with `-n`.',
  },
  'empty-node-set': {
    kind: 'bad-input',
    message: () => 'the process would not be allowed to run on any node',
    summary: 'The allowed and denied nodes together exclude every node.',
    remedy: 'Allow another node, or deny fewer nodes.',
  },
  'missing-command-argument': {
    kind: 'bad-input',
    message: ({}: { usage: string }) => 'no command specified',
    advice: ({ usage }: { usage: string }) => `Usage: ${usage}`,
    summary: 'The command to run is missing.',
    remedy: 'Add the command.',
  },
  'unsupported-classic-option': {
    kind: 'bad-input',
    message: ({ option }: { option: string; supported: string }) => `option ${option} is not supported`,
    advice: ({ supported }: { option: string; supported: string }) => `Supported options: ${supported}.`,
    summary: 'krg does not implement this option of mosrun or bpsh.',
    remedy: 'Remove the option.',
  },
  'unsupported-mosrun-feature': {
    kind: 'bad-input',
    message: ({ option }: { option: string; hint: string }) => `option ${option} is not supported`,
    advice: ({ hint }: { option: string; hint: string }) => `${hint}`,
    summary: 'The option controls an openMosix feature that krg does not have.',
    remedy: 'Remove the option.',
  },
  'no-master-node': {
    kind: 'bad-input',
    message: ({ node }: { node: string }) => `invalid node ${node}: krg has no master node`,
    summary: '`bpsh` was given the master node of BProc.',
    remedy: 'Specify nodes such as 1,3-5, or -a for all nodes.',
  },
  'requested-nodes-down': {
    kind: 'unreachable',
    message: ({ nodes }: { nodes: string }) => `no requested node is up (${nodes})`,
    summary: 'All nodes given to `mosrun` are down.',
    remedy: 'Use -F to start the command on any node.',
  },
  'options-need-node-list': {
    kind: 'bad-input',
    message: () => '-p and -s require a list of nodes',
    summary: 'These options of `krgsh` apply to commands on several nodes.',
    remedy: 'Specify the nodes, or -a for all nodes.',
  },
  'option-needs-node': {
    kind: 'bad-input',
    message: ({ option }: { option: string }) => `${option} requires a node`,
    summary: 'This option of `krgsh` applies to a command on a specific node.',
    remedy: 'Specify the node with -n.',
  },
  'home-network-needs-home-files': {
    kind: 'bad-input',
    message: () => '--network home requires --files home',
    summary: 'A command that uses the files of a node also uses its network.',
    remedy: 'Add --files home, or remove --network home.',
  },
  'invalid-resource-source': {
    kind: 'bad-input',
    message: ({ option }: { option: string }) => `missing or invalid value for ${option}`,
    summary: 'The value of `krgsh --files` or `--network` is invalid.',
    remedy: 'Use home or node.',
  },
  'shell-on-several-nodes': {
    kind: 'bad-input',
    message: () => 'cannot start a login shell on several nodes',
    summary: '`krgsh` was given several nodes and no command.',
    remedy: 'Specify a command, or a single node.',
  },
  'pid-ambiguous': {
    kind: 'busy',
    message: ({ pid, nodes }: { pid: number; nodes: string }) =>
      `PID ${pid} belongs to a different process on each of ${nodes}`,
    summary: 'Several processes that guests have forked have that PID.',
    remedy: "Select the process by user or name with `krgpkill`, or use the PID of its tree's root.",
  },
  'pid-not-found': {
    kind: 'not-found',
    message: ({ pid }: { pid: number }) => `there is no process ${pid}`,
    summary: 'No process in the cluster has that PID.',
    remedy: 'List the processes with `krgps`.',
  },
  'config-syntax-error': {
    kind: 'bad-input',
    message: ({ file, line, column, error }: { file: string; line: number; column: number; error: string }) =>
      `${file}: line ${line}, column ${column}: invalid TOML: ${error}`,
    summary: 'krg.toml is not valid TOML.',
    remedy: 'Correct the syntax.',
  },
  'config-unknown-key': {
    kind: 'bad-input',
    message: ({ location, key }: { location: string; key: string }) => `${location}: unknown key ${key}`,
    summary: 'krg.toml has a key that krg does not know.',
    remedy: 'Correct the spelling or remove the key.',
  },
  'config-misspelled-key': {
    kind: 'bad-input',
    message: ({ location, key }: { location: string; key: string; suggestion: string }) =>
      `${location}: unknown key ${key}`,
    advice: ({ suggestion }: { location: string; key: string; suggestion: string }) =>
      `Did you mean ${suggestion}?`,
    summary: 'A key in krg.toml is misspelled or in the wrong table.',
    remedy: 'Use the suggested key.',
  },
  'config-missing-key': {
    kind: 'bad-input',
    message: ({ location, key }: { location: string; key: string }) => `${location}: ${key} is missing`,
    summary: 'krg.toml lacks a required key or table.',
    remedy: 'Add it to the file.',
  },
  'config-invalid-value': {
    kind: 'bad-input',
    message: ({
      location,
      key,
      value,
      expected,
    }: {
      location: string;
      key: string;
      value: string;
      expected: string;
    }) => `${location}: ${key} is ${value}, expected ${expected}`,
    summary: 'A value in krg.toml has the wrong type or is out of range.',
    remedy: 'Correct the value.',
  },
  'config-peer-is-self': {
    kind: 'bad-input',
    message: ({ location, key, id }: { location: string; key: string; id: number }) =>
      `${location}: ${key} is ${id}, which is this node's own ID`,
    summary: 'krg.toml lists the node as its own peer.',
    remedy: 'List only the other nodes under `[[peers]]`.',
  },
  'config-duplicate-peer': {
    kind: 'bad-input',
    message: ({ location, key, value }: { location: string; key: string; value: string }) =>
      `${location}: ${key} is ${value}, which another node already uses`,
    summary: 'Two nodes in krg.toml have the same ID or name.',
    remedy: 'Give each node a unique ID and name.',
  },
  'config-unreadable': {
    kind: 'failed',
    message: ({ file, error }: { file: string; error: string }) => `cannot read ${file}: ${error}`,
    summary: 'krg.toml cannot be read.',
    remedy: 'Check that the file exists and that the agent can read it.',
  },
} satisfies RefusalDefinitions;
