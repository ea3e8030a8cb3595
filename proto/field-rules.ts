// The rules for message fields that need more, or less, than the defaults of validate.ts. A key is
// MESSAGE.FIELD, and a rule for a list applies to each element. A rule must accept everything that an honest
// node can send, because one invalid field invalidates the whole message. Pure functions.
import { LABEL_PATTERN, MAX_GPUS, MAX_LABELS } from './node-resources';
import { MAX_NODE } from './pid';

/** Returns the reason why a value is invalid, or undefined if the value is valid. */
export type Validator = (value: unknown) => string | undefined;

/** The longest deadline that a drain accepts. */
export const MAX_DRAIN_DEADLINE_MS = 3_600_000;

/** The most targets of one kill or renice request. Each target takes some of the agent's main thread. */
export const MAX_CONTROL_TARGETS = 4096;

const KIB = 1 << 10;
const MAX_DATE_MS = 8.64e15; // the range of `Date`
const MAX_UPTIME_MS = 100 * 365 * 86_400_000;
const MAX_ERRNO = 4095;
const MAX_SCHEDULING_POLICY = 7; // SCHED_EXT
const RESOURCE_COUNT = 16; // RLIM_NLIMITS

const matches =
  (pattern: RegExp, expected: string): Validator =>
  (value) =>
    pattern.test(String(value)) ? undefined : `is not ${expected}`;
const between =
  (min: number, max: number): Validator =>
  (value) =>
    Number(value) >= min && Number(value) <= max ? undefined : `is not between ${min} and ${max}`;
const maxLength =
  (max: number): Validator =>
  (value) =>
    (value as Uint8Array | string).length <= max ? undefined : 'is too long';

/** An identifier that krg itself chooses. Empty, or safe in a path, a command line and a terminal. */
const identifier = matches(/^(?!\.)[\w.+~-]{0,128}$/, 'a valid identifier');
const shortAscii = matches(/^[ -~]{0,128}$/, 'short printable ASCII');
const processName: Validator = (value) =>
  String(value).includes('\0') ? 'contains a NUL character' : maxLength(255)(value);
/** A path within the kernel's limits, PATH_MAX and NAME_MAX. */
const filePath: Validator = (value) =>
  maxLength(4096)(value) ??
  String(value)
    .split('/')
    .map(processName)
    .find((error) => error !== undefined);
const date = between(0, MAX_DATE_MS);
const duration = between(0, MAX_UPTIME_MS);
const cpuCount = between(0, 65_536);
const resourceLimit = between(-1, Number.MAX_SAFE_INTEGER);
const speed = between(0, 1e6);
const migrationId: Validator = (value) =>
  Number.isSafeInteger(value) && Number(value) >= 0 ? undefined : 'is not a valid migration ID';
/** Infinity means "no limit" or "never". */
const numberOrInfinity: Validator = (value) =>
  Number.isFinite(value) || value === Infinity ? undefined : 'is not a finite number';

/**
 * The machine-wide /proc files that a node may report, with their largest sizes. The names become file names
 * on the reader's node. The sizes allow for thousands of CPUs.
 */
const MACHINE_FILE_BYTES: ReadonlyMap<string, number> = new Map([
  ['stat', 512 * KIB],
  ['cpuinfo', 4096 * KIB],
  ['meminfo', 32 * KIB],
  ['vmstat', 32 * KIB],
  ['loadavg', KIB],
  ['uptime', KIB],
]);

const machineFile: Validator = (value) => {
  const { name, text } = value as { readonly name: string; readonly text: Uint8Array };
  const maxBytes = MACHINE_FILE_BYTES.get(name);
  return maxBytes === undefined ? 'names an unknown file' : maxLength(maxBytes)(text);
};

/** The rules that replace a field's default rule. */
export const FIELD_RULES: Readonly<Record<string, Validator | undefined>> = {
  'Refusal.kind': identifier,
  'Refusal.code': identifier,
  'TreeRef.migrationId': migrationId,
  'TransferEnd.migrationId': migrationId,
  'TransferEnd.checkpointToken': identifier,
  'ProcessDescription.comm': processName,
  'Process.state': shortAscii,
  'Process.tty': shortAscii,
  'LogEntry.timeMs': date,
  'LogEntry.kind': identifier,
  'LogEntry.id': identifier,
  'ProgressReply.phase': matches(/^[a-z0-9 -]{0,40}$/, 'a valid phase'),
  'MigrateReply.mode': identifier,
  'DumpReply.mode': identifier,
  'Step.name': shortAscii,
  // The receiver derives values from these three for its own log and /proc rows, which must stay valid.
  'Step.ms': duration,
  'Step.overlapMs': duration,
  'TreeDescription.startTimeMs': date,
  'TreeDescription.openDirectories': identifier,
  'Channel.kind': identifier,
  'Channel.direction': identifier,
  'FileLock.kind': identifier,
  'SandboxRef.id': identifier,
  'DataEndpoint.token': identifier,
  'HomeFiles.token': identifier,
  'ImageChunk.file': identifier,
  'ProcViewReply.uptimeMs': duration,
  'ProcViewReply.machine': machineFile,
  'ProcFileReply.error': between(0, MAX_ERRNO),
  'ControlResult.errno': between(0, MAX_ERRNO),
  'AttributeChanges.nice': between(-20, 19),
  'AttributeChanges.policy': between(0, MAX_SCHEDULING_POLICY),
  'AttributeChanges.priority': between(0, 99),
  'AttributeChanges.oomScoreAdj': between(-1000, 1000),
  'LimitChange.resource': between(0, RESOURCE_COUNT - 1),
  'LimitChange.soft': resourceLimit,
  'LimitChange.hard': resourceLimit,
  'AwaitExitReply.status': between(0, 0xffff),
  'NodeFacts.cpus': cpuCount,
  'NodeFacts.speed': speed,
  'NodeFacts.bootId': maxLength(16),
  'NodeFacts.mac': maxLength(6),
  'NodeFacts.agentVersion': identifier,
  'NodeFacts.cpuFeatures': matches(/^\w{0,24}$/, 'a valid CPU feature'),
  'TreeDescription.cpuFeatures': matches(/^\w{0,24}$/, 'a valid CPU feature'),
  'NodeFacts.labels': matches(LABEL_PATTERN, 'a valid label'),
  'NodeFacts.gpus': between(0, MAX_GPUS),
  'PrepareRequest.gpus': between(0, MAX_GPUS),
  'MemberRumor.bootId': maxLength(16),
  'StealRequest.speed': speed,
  'ReserveReply.refusalKind': identifier,
  'NodeScheduler.id': between(0, MAX_NODE),
  'NodeScheduler.policy': identifier,
  'Diagnosis.version': identifier,
  'Diagnosis.receivedMs': date,
  'Diagnosis.repliedMs': date,
  'Checkpoint.timeMs': date,
  'FinishedJob.startedMs': date,
  'FinishedJob.endedMs': date,
  'FinishedJob.status': between(-1, 0xffff),
  'DrainRequest.deadlineMs': between(0, MAX_DRAIN_DEADLINE_MS),
  'Job.state': identifier,
  'Job.nextCheckpointMs': numberOrInfinity,
  'NodeLoadHistory.startMs': date,
  'HistorySpan.startMs': date,
  'HistorySpan.endMs': date,
  'TaskStart.file': filePath,
  'TaskChunk.text': () => undefined, // a task's own error message, which may contain anything
  'ApprovalReply.timeMs': date,
  'ApprovalReply.approvalCode': identifier,
  'MigrateRequest.limitRunnable': numberOrInfinity,
  'PrepareRequest.limitRunnable': numberOrInfinity,
  'ReserveRequest.limitRunnable': numberOrInfinity,
  'TaskStart.limitRunnable': numberOrInfinity,
};

const FEW_PER_NODE = 4 * MAX_NODE;
const MAX_CHANNELS = 128; // at most 64 open channels, and those that the guest has closed
const MAX_STEPS = 256; // a migration has a few dozen

/** The lists that must be shorter than the default, with their largest lengths. */
export const LIST_LENGTHS: Readonly<Record<string, number | undefined>> = {
  'ProcViewReply.machine': MACHINE_FILE_BYTES.size,
  'GossipMessage.facts': FEW_PER_NODE,
  'GossipMessage.swim': FEW_PER_NODE,
  'SwimPacket.rumors': FEW_PER_NODE,
  'LoadWindow.reports': FEW_PER_NODE,
  'NodeFacts.cpuFeatures': 256, // the lists of all nodes must fit into one gossip message
  'TreeDescription.cpuFeatures': 1024, // the agent puts these strings, which may be digits, into a Set
  'NodeFacts.labels': MAX_LABELS,
  'ReserveReply.updates': FEW_PER_NODE,
  'Roster.certificates': MAX_NODE,
  'Roster.removals': MAX_NODE,
  'Roster.addresses': MAX_NODE,
  'Process.allow': FEW_PER_NODE,
  'Process.deny': FEW_PER_NODE,
  'FinishedJob.nodes': FEW_PER_NODE,
  'QueueReport.usage': FEW_PER_NODE,
  'QueueReport.waitingUids': FEW_PER_NODE,
  'QueueReport.usedMemory': FEW_PER_NODE,
  'TreeDescription.channels': MAX_CHANNELS,
  'DumpReply.channels': MAX_CHANNELS,
  'DumpReply.steps': MAX_STEPS,
  'Outcome.steps': MAX_STEPS,
  'AttributeChanges.limits': RESOURCE_COUNT,
  'ControlRequest.targets': MAX_CONTROL_TARGETS,
  'ControlReply.results': MAX_CONTROL_TARGETS,
};

/**
 * The texts that are only shown to people. Honest nodes put the names of users' files and processes into
 * these texts, so no character is invalid. Instead, `sanitizeMessage` replaces the control characters.
 */
export const DISPLAY_TEXTS: ReadonlySet<string> = new Set([
  ...['Refusal.message', 'Refusal.detail', 'ControlResult.message', 'CapabilityReply.note'],
  ...['Process.comm', 'Process.args', 'Process.cantmove', 'Process.noAutoReason', 'HistorySpan.comm'],
  ...['LogEntry.text', 'LoggedMigration.comm', 'LoggedMigration.reason'],
  ...['FinishedJob.command', 'FinishedJob.arguments'],
  ...[
    'MigrateReply.note',
    'MigrateReply.modeReason',
    'DumpReply.modeReason',
    'DataEndpoint.noPostcopyReason',
  ],
  ...['TreeDescription.lockObstacle', 'DestinationsReply.cantmove', 'Destination.message'],
  ...['CheckpointReply.noPrecopyReason', 'Checkpoint.command', 'Job.command', 'Job.reason'],
  ...['ReserveReply.reason', 'StealReply.reason', 'WhyReply.reasons', 'NodeScheduler.speedReason'],
  ...['SchedulerKnob.name', 'SchedulerKnob.value', 'SchedulerKnob.defaultValue', 'SchedulerKnob.reason'],
  ...['DrainEvent.nodeName', 'DrainEvent.comm', 'DrainEvent.target', 'DrainEvent.reason'],
  ...['Inventory.machine', 'Inventory.processor', 'Inventory.kernel', 'Inventory.distribution'],
  ...['Inventory.gpus', 'Disk.name', 'Disk.kind', 'NetworkCard.name'],
]);
