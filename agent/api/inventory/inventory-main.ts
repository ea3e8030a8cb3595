// Writes this machine's hardware and software inventory to stdout as JSON. The agent (inventory.ts) runs this
// script as a separate process. A root agent runs the script without privileges, because the
// systeminformation package starts about a dozen of the distribution's programs.
import { totalmem } from 'node:os';
import { blockDevices, cpu, graphics, networkInterfaces, osInfo, system } from 'systeminformation';
import { disableInspectorSignal } from '../../../proto/inspector-signal';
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
      // The speed is -1 if the driver does not report a speed, and can be fractional for Wi-Fi.
      .map(({ iface, speed }) => ({ name: iface, mbitPerS: Math.round(Math.max(0, speed ?? 0)) })),
    users: loginUsers(),
  };
}

disableInspectorSignal(process);
void readInventory().then((inventory) => process.stdout.write(JSON.stringify(inventory)));
