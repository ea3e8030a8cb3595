// Tests that a guest's streams resume after a dump, also under a shim that an older build has started.
import { EventEmitter } from 'node:events';
import { Guest } from '../../../../../agent/migration/trees/guest';
import { FRAME } from '../../../../../agent/platform/wire/frames';

/** Imitates the replies of native/shim/main.c, starting with detached streams. */
function detachedShim(answersReattach: boolean): EventEmitter {
  let [isDetached, hasReplied] = [true, false];
  return Object.assign(new EventEmitter(), {
    send(type: number): void {
      if (type === FRAME.reattach) isDetached = false;
      if (!isDetached && (type === FRAME.release || answersReattach)) hasReplied = true;
    },
    async expect(): Promise<void> {
      await new Promise(setImmediate);
      if (!hasReplied) throw new Error('no reply');
    },
  });
}

test.each([true, false])('resumes the streams if the shim answers REATTACH: %s', async (answersReattach) => {
  const guest = new Guest({ pid: 70_000 } as never, detachedShim(answersReattach) as never, () => undefined);
  await expect(guest.resumeStreams()).resolves.toBeUndefined();
});
