// Tells a program that starts on this node by remote exec which GPUs the program holds. Does no I/O.
import { formatVisibleGpus } from '../../platform/linux/gpus';
import { decodeControl, encodeControl } from '../../platform/wire/control';
import type { GpuAllocation } from '../trees/gpu-allocations';

/** GPU_LIBRARY_DIRECTORY in native/sandbox/homefs/remote/sandbox.c. */
const LIBRARY_DIRECTORY = '/run/krg-gpu';

/**
 * Returns the encoded LaunchSpecification with CUDA_VISIBLE_DEVICES set.
 *
 * @param hasHomeFiles whether the program runs in a sandbox with homefs. The program then sees only its own GPUs,
 *   and must prefer the libraries of this node's driver to those of the home node.
 */
export function withGpuEnvironment(
  specification: Buffer,
  { gpus, accessible }: Pick<GpuAllocation, 'gpus' | 'accessible'>,
  hasHomeFiles: boolean,
): Buffer {
  const { privileged, program } = decodeControl('LaunchSpecification', specification);
  const state = decodeControl('ProgramState', program);
  const visible = formatVisibleGpus(gpus, hasHomeFiles ? gpus : accessible);
  const withGpus = withVariable(state.environment, 'CUDA_VISIBLE_DEVICES', () => visible);
  // An empty element of the path would stand for the working directory.
  const prepend = (path: string): string =>
    path === '' ? LIBRARY_DIRECTORY : `${LIBRARY_DIRECTORY}:${path}`;
  const environment = hasHomeFiles ? withVariable(withGpus, 'LD_LIBRARY_PATH', prepend) : withGpus;
  return encodeControl('LaunchSpecification', {
    privileged,
    program: encodeControl('ProgramState', { ...state, environment }),
  });
}

function withVariable(
  environment: readonly string[],
  name: string,
  update: (old: string) => string,
): string[] {
  const prefix = `${name}=`;
  const old = environment.find((text) => text.startsWith(prefix))?.slice(prefix.length) ?? '';
  return [...environment.filter((text) => !text.startsWith(prefix)), prefix + update(old)];
}
