// The CA node's store of diskless machines that root has approved permanently (`krgadm netboot approve
// --remember`). After each reboot, such a machine uses its TPM-sealed key to prove that the hardware and the
// booted software are unchanged (see sealed-key.ts).
import { RecordStore } from '../../platform/daemon/record-store';
import { verifyChallengeSignature, isSealedKey, type SealedKey } from './sealed-key';

/** The store's directory, below the directory of the CA's state. */
export const APPROVALS_DIRECTORY = 'approvals';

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

  /**
   * Stores the machine's sealed key. Returns false, and keeps any earlier key, if the new key is missing or
   * malformed.
   */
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

  /**
   * Returns the node's sealed key, or the empty string if the node is not remembered. The sealed key is no
   * secret, so any machine that claims this node's identity may receive the key.
   */
  sealedOf(id: number | undefined): string {
    return this.machines.get(id ?? 0)?.sealedKey ?? '';
  }

  isProved(id: number | undefined, signature: Buffer, nonce: string, requestPem: string): boolean {
    const machine = this.machines.get(id ?? 0);
    return machine !== undefined && verifyChallengeSignature(signature, nonce, requestPem, machine.publicKey);
  }
}
