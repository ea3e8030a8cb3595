// Nodes without a disk that root has approved once for all, on the first node: after a new start each has to show that it is
// that machine, and runs what it ran then.
import { RecordStore } from '../../platform/daemon/record-store';
import { verifyChallengeSignature, isSealedKey, type SealedKey } from './sealed-key';

interface Remembered extends SealedKey {
  readonly id: number;
}

export class RememberedMachines {
  private readonly store: RecordStore<Remembered>;
  private readonly machines: Map<number, Remembered>;

  constructor(directory: string) {
    this.store = new RecordStore(directory, 'power');
    this.machines = new Map(this.store.readAll().map((machine) => [machine.id, machine]));
  }

  get ids(): readonly number[] {
    return [...this.machines.keys()];
  }

  /** False: it has sent no key, or nothing that could be one. One that was remembered by another key stays so. */
  remember(id: number, { sealedKey, publicKey }: SealedKey): boolean {
    if (!isSealedKey({ sealedKey, publicKey })) return false;
    const machine = { id, sealedKey, publicKey };
    this.store.write(id, machine);
    this.machines.set(id, machine);
    return true;
  }

  forget(id: number): void {
    if (this.machines.delete(id)) this.store.remove(id);
  }

  /** What the machine of a node was remembered by; whoever says that he is it may have it. Empty: it is not. */
  sealedOf(id: number | undefined): string {
    return this.machines.get(id ?? 0)?.sealedKey ?? '';
  }

  isProved(id: number | undefined, signature: Buffer, nonce: string, requestPem: string): boolean {
    const machine = this.machines.get(id ?? 0);
    return machine !== undefined && verifyChallengeSignature(signature, nonce, requestPem, machine.publicKey);
  }
}
