// What krgrun says of its program (docs/native-protocol.md, PROGRAM), read only as far as the home must know
// it. Pure.

const COMM_BYTES = 15; // TASK_COMM_LEN of the kernel, without the end

export interface ProgramSpec {
  /** As krgrun wrote it. */
  readonly text: Buffer;
  readonly args: string[];
  /** What is executed, when it is not looked for by the name in `args`. */
  readonly file: string | undefined;
  /** Its name, once it runs. */
  readonly comm: string;
  readonly cwd: string;
  /** The home directory of its user, by its environment. */
  readonly home: string | undefined;
  /** The directories in which a command without a slash is looked for. */
  readonly path: string;
}

/** Reads `key=value` strings, each ended by NUL. Undefined when there is no command among them. */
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
  const path = variable('PATH') ?? '/usr/local/bin:/bin:/usr/bin'; // the default of the C library that looks
  const [file] = values('exec');
  const comm = Buffer.from((file ?? command).split('/').at(-1) ?? '')
    .subarray(0, COMM_BYTES)
    .toString();
  return { text, args, file, comm, cwd: values('cwd')[0] ?? '/', home: variable('HOME'), path };
}

// Root's systemctl asks the node's systemd itself, whom nobody sees in the PID namespace of guests, unless it is told to use D-Bus.
const SYSTEMCTL_ENV_LINE = 'env=SYSTEMCTL_FORCE_BUS=1';

/**
 * The whole text for the node where the program begins. `nodeFiles`: it sees that node's, and who has no home
 * directory there begins in /, as with sshd.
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
