// Writes what this machine is made of to stdout, as JSON. A process of its own, of user nobody, because
// systeminformation starts a dozen programs of the distribution.
import { totalmem } from 'node:os';
import { blockDevices, cpu, graphics, networkInterfaces, osInfo, system } from 'systeminformation';
import type { Inventory } from '../../../proto';
import { loginUsers } from '../../platform/linux/user-names';

const joinNonEmpty = (...parts: readonly string[]): string => parts.filter((part) => part !== '').join(' ');

async function readInventory(): Promise<Inventory> {
  const [machine, processor, os, disks, { controllers }, interfaces] = await Promise.all([
    system(),
    cpu(),
    osInfo(),
    blockDevices(),
    graphics(),
    networkInterfaces(),
  ]);
  return {
    machine: joinNonEmpty(machine.manufacturer, machine.model),
    processor: joinNonEmpty(processor.manufacturer, processor.brand),
    cpus: processor.cores,
    memoryBytes: totalmem(),
    kernel: os.kernel,
    distribution: joinNonEmpty(os.distro, os.release),
    disks: disks
      .filter(({ type, size }) => type === 'disk' && size > 0)
      .map(({ name, physical, size }) => ({ name, kind: physical, sizeBytes: size })),
    gpus: controllers.map(({ vendor, model }) => joinNonEmpty(vendor, model)),
    networks: interfaces
      .filter(({ internal, virtual }) => !internal && !virtual)
      .map(({ iface, speed }) => ({ name: iface, mbitPerS: Math.max(0, speed ?? 0) })), // -1: its driver does not say
    users: loginUsers(),
  };
}

void readInventory().then((inventory) => process.stdout.write(JSON.stringify(inventory)));
