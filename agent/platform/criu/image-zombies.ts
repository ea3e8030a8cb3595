// Writes the exit status of a zombie, a child that has exited and has not been reaped, into CRIU's core image.
// A user's CRIU reads the status 0 for a zombie that is not dumpable, which includes every zombie that CRIU
// has restored with a fatal signal. CRIU's restore also changes some statuses; see native/migration/preload/zombies.c.
import { bytesIn, changeEntries, changeField, changeImage, numberIn, withFields } from './image-format';

const PROCESS = 3; // core_entry.tc
const FIELD = { state: 1, status: 2, comm: 6 } as const; // of task_core_entry
const DEAD = 2; // COMPEL_TASK_DEAD
const SIGKILL = 9;
const NAME_PREFIX = 'krg-zombie-status:';

/** Sets the wait status of a zombie. `pid` is the PID in CRIU's PID namespace. */
export function setZombieStatus(directory: string, pid: number, status: number): void {
  changeImage(directory, `core-${pid}.img`, (image) => withZombieStatus(image, status));
}

/**
 * Returns a zombie's core image with the given wait status, in the form that krg-ctty.so expects: the status
 * precedes the process's name, and the image asks for SIGKILL. Any other core image is returned unchanged.
 */
export function withZombieStatus(image: Buffer, status: number): Buffer {
  return changeEntries(image, (core) =>
    changeField(core, PROCESS, (process) => {
      if (numberIn(process, FIELD.state) !== DEAD) return process;
      const name = bytesIn(process, FIELD.comm) ?? Buffer.alloc(0);
      return withFields(
        process,
        new Map<number, number | Buffer>([
          [FIELD.status, SIGKILL],
          [FIELD.comm, Buffer.concat([Buffer.from(`${NAME_PREFIX}${status}:`), name])],
        ]),
      );
    }),
  );
}
