// Decodes krgrun's description of a program for remote exec, extracts the fields that the home node needs, and
// encodes the launch specification for the target node (proto/native/control.proto). Does no I/O.
import { bytesOf } from '../../../proto/byte-text';
import {
  decodeControl,
  encodeControl,
  type LaunchClaims__Output,
  type LaunchDescriptor,
} from '../../platform/wire/control';
import type { VerifiedLaunch } from '../../platform/native/program-credentials';

const COMM_BYTES = 15; // the kernel's TASK_COMM_LEN, without the NUL

export interface ProgramSpec extends VerifiedLaunch {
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

// A tag and a length for each of the 65,536 arguments and 65,536 variables that a target accepts, and the other fields.
const MAX_CLAIMS_VARINTS = 300_000;

/** Returns undefined if the message is malformed or too long, has no arguments, or has a string that C would truncate. */
export function decodeClaims(bytes: Buffer): LaunchClaims__Output | undefined {
  try {
    const claims = decodeControl('LaunchClaims', bytes, MAX_CLAIMS_VARINTS);
    const { args, file = '', environment, directories } = claims.program;
    const hasNul = [args, [file], environment, directories].some((texts) =>
      texts.some((text) => text.includes('\0')),
    );
    return args.length === 0 || hasNul ? undefined : claims;
  } catch {
    return undefined;
  }
}

/** Adds the values that the home node needs for its checks and records. */
export function summarizeProgram(launch: VerifiedLaunch): ProgramSpec {
  const { args, file, environment, directories } = launch.state;
  const variable = (name: string): string | undefined =>
    environment.find((text) => text.startsWith(`${name}=`))?.slice(name.length + 1);
  const path = variable('PATH') ?? '/usr/local/bin:/bin:/usr/bin'; // the default of krgrun's C library
  const command = file ?? args[0] ?? '';
  const comm = bytesOf(command.slice(command.lastIndexOf('/') + 1))
    .subarray(0, COMM_BYTES)
    .toString();
  return { ...launch, args: [...args], file, comm, cwd: directories[0] ?? '/', home: variable('HOME'), path };
}

// As root, systemctl connects directly to the node's systemd, which is invisible from the guest PID
// namespace. This variable makes systemctl use D-Bus instead.
const SYSTEMCTL_VARIABLE = 'SYSTEMCTL_FORCE_BUS=1';

/**
 * Returns the encoded LaunchSpecification for the target node, including the descriptors.
 *
 * @param nodeFiles true if the program sees the target's file system. If the user's home directory is the
 *   working directory and is missing there, the program starts in /, as under sshd.
 */
export function withDescriptors(
  { privileged, state, cwd, home }: ProgramSpec,
  descriptors: readonly LaunchDescriptor[],
  nodeFiles = false,
): Buffer {
  const program = encodeControl('ProgramState', {
    ...state,
    directories: nodeFiles && cwd === home ? [cwd, '/'] : [cwd],
    directoryOwner: nodeFiles ? (state.directoryOwner ?? 0) : undefined,
    environment: nodeFiles ? [...state.environment, SYSTEMCTL_VARIABLE] : state.environment,
    descriptors,
  });
  return encodeControl('LaunchSpecification', { privileged, program });
}
