// Parses krgrun's description of a program for remote exec (PROGRAM in docs/reference/native-protocol.md).
// The home node extracts only the fields that it needs, and forwards the full text to the target node. The
// module does no I/O.

const COMM_BYTES = 15; // the kernel's TASK_COMM_LEN, without the NUL

export interface ProgramSpec {
  /** The raw description, which is forwarded to the target. */
  readonly text: Buffer;
  readonly args: string[];
  /** The file to execute. Undefined means that `args[0]` is looked up instead. */
  readonly file: string | undefined;
  /** The process name after the exec. */
  readonly comm: string;
  readonly cwd: string;
  /** The value of HOME in the program's environment. */
  readonly home: string | undefined;
  /** The PATH that is searched for a command without a slash. */
  readonly path: string;
}

/** Parses NUL-terminated `key=value` strings. Returns undefined if the text has no `arg` entry. */
export function parseProgram(text: Buffer): ProgramSpec | undefined {
  const strings = text.toString('utf8').split('\0');
  const values = (key: string): string[] =>
    strings.filter((string) => string.startsWith(`${key}=`)).map((string) => string.slice(key.length + 1));
  const args = values('arg');
  const [command] = args;
  if (command === undefined) return undefined;
  const environment = values('env');
  const variable = (name: string): string | undefined =>
    environment.find((text) => text.startsWith(`${name}=`))?.slice(name.length + 1);
  const path = variable('PATH') ?? '/usr/local/bin:/bin:/usr/bin'; // the default of krgrun's C library
  const [file] = values('exec');
  const comm = Buffer.from((file ?? command).split('/').at(-1) ?? '')
    .subarray(0, COMM_BYTES)
    .toString();
  return { text, args, file, comm, cwd: values('cwd')[0] ?? '/', home: variable('HOME'), path };
}

// As root, systemctl connects directly to the node's systemd, which is invisible from the guest PID
// namespace. This variable makes systemctl use D-Bus instead.
const SYSTEMCTL_ENV_LINE = 'env=SYSTEMCTL_FORCE_BUS=1';

/**
 * Returns the complete PROGRAM text for the target node, including the descriptor lines.
 *
 * @param nodeFiles true if the program sees the target's file system. If the user's home directory is the
 *   working directory and is missing there, the program starts in /, as under sshd.
 */
export function withDescriptors(
  program: ProgramSpec,
  descriptors: readonly string[],
  nodeFiles = false,
): Buffer {
  const cwdLines = nodeFiles && program.cwd === program.home ? ['cwd=/'] : [];
  const environment = nodeFiles ? [SYSTEMCTL_ENV_LINE] : [];
  return Buffer.concat([
    program.text,
    ...[...cwdLines, ...environment, ...descriptors].map((line) => Buffer.from(`${line}\0`)),
  ]);
}
