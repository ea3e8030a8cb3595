// Finds this node's GPUs, and the files that a program needs to use a GPU. Reads only files that root owns.
// See docs/design/gpus-and-labels.md.
import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { basename, join } from 'node:path';
import { MAX_GPUS } from '../../../proto/node-resources';
import { attempt } from './proc/proc';

export interface Gpu {
  /** The device file, such as /dev/nvidia0. */
  readonly device: string;
  /** NVIDIA's name for the GPU, which CUDA_VISIBLE_DEVICES accepts. */
  readonly uuid?: string | undefined;
}

/** The files of this node that a sandbox needs for some GPUs. */
export interface GpuFiles {
  readonly devices: readonly string[];
  readonly libraries: readonly string[];
}

const NVIDIA_DIRECTORY = '/proc/driver/nvidia/gpus';
const DRM_DIRECTORY = '/sys/class/drm';
const ROCM_DEVICE = '/dev/kfd';
/** The devices that all GPUs of a driver share. */
const CONTROL_DEVICES = ['/dev/nvidiactl', '/dev/nvidia-uvm', '/dev/nvidia-uvm-tools', ROCM_DEVICE];
/** NVIDIA's user-space driver, whose version must equal that of the kernel module. AMD has a stable kernel ABI. */
const DRIVER_LIBRARY_PATTERN = /^lib(cuda|cudadebugger|nvcuvid|nvoptix|nvidia-[\w-]+)\.so(\.\d+)*$/;
const MAX_LIBRARIES = 128; // a driver has about 70 names, and each takes one of a sandbox's 300 mounts

/** Detects the GPUs that can compute: those of NVIDIA's driver, and those of amdgpu if ROCm's device exists. */
export class GpuDetector {
  /** By PCI address. Reading the description can wake a suspended GPU, so each GPU is read only once. */
  private readonly nvidiaGpus = new Map<string, Gpu | undefined>();

  /** @param root the directory that contains proc, sys and dev */
  constructor(private readonly root = '/') {}

  /** @param configured the value of `resources.gpus`; a list replaces the detected GPUs */
  list(configured: 'auto' | readonly string[]): Gpu[] {
    if (configured === 'auto') return [...this.listNvidia(), ...this.listAmd()].slice(0, MAX_GPUS);
    const nvidia = configured.length === 0 ? [] : this.listNvidia();
    return [...new Set(configured)].map(
      (device) => nvidia.find((gpu) => gpu.device === device) ?? { device },
    );
  }

  private listNvidia(): Gpu[] {
    const directory = join(this.root, NVIDIA_DIRECTORY);
    return listNames(directory).flatMap((address) => {
      if (!this.nvidiaGpus.has(address))
        this.nvidiaGpus.set(address, readNvidiaGpu(join(directory, address, 'information')));
      return this.nvidiaGpus.get(address) ?? [];
    });
  }

  private listAmd(): Gpu[] {
    if (!existsSync(join(this.root, ROCM_DEVICE))) return [];
    const directory = join(this.root, DRM_DIRECTORY);
    const driverOf = (name: string): string =>
      basename(attempt(() => readlinkSync(join(directory, name, 'device/driver'))) ?? '');
    return listNames(directory)
      .filter((name) => /^renderD\d+$/.test(name) && driverOf(name) === 'amdgpu')
      .map((name) => ({ device: `/dev/dri/${name}` }));
  }
}

function readNvidiaGpu(file: string): Gpu | undefined {
  const text = attempt(() => readFileSync(file, 'latin1')) ?? '';
  const minor = /^Device Minor:\s*(\d+)$/m.exec(text)?.[1];
  // The driver shows question marks until the GPU has been initialized.
  const uuid = /^GPU UUID:\s*(GPU-[\da-f-]+)$/m.exec(text)?.[1];
  return minor === undefined || /^GPU Excluded:\s*Yes/m.test(text)
    ? undefined
    : { device: `/dev/nvidia${minor}`, uuid };
}

/** @param libraryDirectories searched in order for the driver's libraries */
export function findGpuFiles(gpus: readonly Gpu[], libraryDirectories: readonly string[]): GpuFiles {
  const libraries = new Map<string, string>();
  for (const directory of libraryDirectories)
    for (const name of listNames(directory).filter((file) => DRIVER_LIBRARY_PATTERN.test(file)))
      if (!libraries.has(name) && existsSync(join(directory, name)))
        libraries.set(name, join(directory, name));
  return {
    devices: [...new Set([...gpus.map(({ device }) => device), ...CONTROL_DEVICES.filter(existsSync)])],
    libraries: [...libraries.values()].slice(0, MAX_LIBRARIES),
  };
}

/**
 * Returns the value of CUDA_VISIBLE_DEVICES, which AMD's HIP also obeys. Both number the GPUs that a program can
 * open, so the number of a GPU without a UUID depends on the other GPUs that the program sees.
 *
 * @param reachable all GPUs whose devices the program can open
 */
export function formatVisibleGpus(gpus: readonly Gpu[], reachable: readonly Gpu[]): string {
  return gpus
    .map(({ device, uuid }) => uuid ?? reachable.findIndex((gpu) => gpu.device === device))
    .join(',');
}

function listNames(directory: string): string[] {
  return existsSync(directory) ? (attempt(() => readdirSync(directory)) ?? []).sort() : [];
}
