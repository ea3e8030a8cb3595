// Builds the command line of krg-restart, which native/migration/restart/plan.c decodes. Does no I/O.
import { encodeControl, type RestartPlan } from '../wire/control';

// The kernel limits one argument to 128 KiB. Must be even, so that no byte is split.
const MAX_ARGUMENT_DIGITS = 64 * 1024;

/** Everything that krg-restart needs for a restore. */
export interface RestartCommand extends RestartPlan {
  /** CRIU's command line. */
  readonly command: readonly string[];
  /** The path at which krg-restart records a successful restore of a job. */
  readonly mark?: string | undefined;
}

/**
 * Returns the arguments of krg-restart. The mark is the first argument, because an agent recognizes the restore
 * of a job by the start of the command line.
 *
 * @throws if the plan cannot be encoded; see `encodeControl`
 */
export function restartArguments({ command, mark, ...plan }: RestartCommand): string[] {
  const { rootOpened = [], rollbacks = [], truncations = [] } = plan;
  const hex = encodeControl('RestartPlan', {
    ...plan,
    rootOpened: rootOpened.map(withoutPath),
    rollbacks: rollbacks.map(withoutPath),
    truncations: truncations.map(withoutPath),
  }).toString('hex');
  return [
    ...(mark === undefined ? [] : [`--mark=${mark}`]),
    ...[...rootOpened, ...rollbacks, ...truncations].map(({ path }) => `--file=${path}`),
    ...(hex.match(new RegExp(`.{1,${MAX_ARGUMENT_DIGITS}}`, 'g')) ?? []),
    '--',
    ...command,
  ];
}

// Hexadecimal would double the size of the paths, and the kernel limits the size of all arguments together.
function withoutPath<File>(file: File): File {
  return { ...file, path: '' };
}
