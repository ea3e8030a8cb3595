// Tests the detection of GPUs against imitations of the drivers' files.
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { findGpuFiles, formatVisibleGpus, GpuDetector } from '../../../../../agent/platform/linux/gpus';

const UUID = 'GPU-8932f937-d72c-4106-c12f-20bd9faed9f6';
let root: string;

beforeEach(() => void (root = mkdtempSync(join(tmpdir(), 'krg-gpus-'))));
afterEach(() => rmSync(root, { recursive: true }));

function write(path: string, text = ''): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), text);
}

function addNvidia(address: string, minor: number, uuid: string, excluded = 'No'): void {
  const text = `Model: \t\t Tesla T4\nGPU UUID: \t ${uuid}\nDevice Minor: \t ${minor}\nGPU Excluded:\t ${excluded}\n`;
  write(`proc/driver/nvidia/gpus/${address}/information`, text);
}

function addDrm(name: string, driver: string): void {
  write(`sys/class/drm/${name}/device/vendor`);
  symlinkSync(`../../bus/pci/drivers/${driver}`, join(root, 'sys/class/drm', name, 'device/driver'));
}

test("detects NVIDIA's GPUs, and lets a configured list replace them", () => {
  addNvidia('0000:01:00.0', 1, UUID);
  addNvidia('0000:02:00.0', 0, 'GPU-????????-????-????-????-????????????');
  addNvidia('0000:03:00.0', 2, UUID, 'Yes');
  const detector = new GpuDetector(root);
  expect(detector.list('auto')).toEqual([{ device: '/dev/nvidia1', uuid: UUID }, { device: '/dev/nvidia0' }]);
  expect(detector.list(['/dev/nvidia1', '/dev/accel0', '/dev/accel0'])).toEqual([
    { device: '/dev/nvidia1', uuid: UUID },
    { device: '/dev/accel0' },
  ]);
  expect(detector.list([])).toEqual([]);
});

test("detects AMD's render nodes only if ROCm can use them", () => {
  addDrm('card1', 'amdgpu');
  addDrm('renderD128', 'i915');
  addDrm('renderD129', 'amdgpu');
  expect(new GpuDetector(root).list('auto')).toEqual([]);
  write('dev/kfd');
  expect(new GpuDetector(root).list('auto')).toEqual([{ device: '/dev/dri/renderD129' }]);
});

test("selects the driver's libraries, but not the toolkit's, and prefers the first directory", () => {
  for (const path of ['a/libcuda.so.1', 'a/libcudart.so.12', 'b/libcuda.so.1', 'b/libnvidia-ml.so.550.54.14'])
    write(path);
  symlinkSync('missing', join(root, 'a/libcuda.so'));
  const directories = ['a', 'b', 'c'].map((name) => join(root, name));
  expect(findGpuFiles([], directories).libraries).toEqual([
    join(root, 'a/libcuda.so.1'),
    join(root, 'b/libnvidia-ml.so.550.54.14'),
  ]);
});

test('names a GPU by its UUID, or else by its position among the reachable GPUs', () => {
  const [first, second] = [{ device: '/dev/nvidia0', uuid: UUID }, { device: '/dev/nvidia1' }];
  expect(formatVisibleGpus([first, second], [first, second])).toBe(`${UUID},1`);
  expect(formatVisibleGpus([second], [second])).toBe('0');
});
